"""Large replies take bounded memory, and cost no agent that reads its connection."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, closing

import pytest

from pyconsul.rpc.consul import large_replies
from pyconsul.rpc.wire.calls import pack
from pyconsul.rpc.wire.yamux import DATA, HEADER, SYN, WINDOW, header
from pyconsul.state.fsm.commands import KVSet
from pyconsul.system.clock import SystemClock
from pyconsul.system.time_slices import TimeSlices
from tests.support.consul_client import CallError, ConsulClient
from tests.support.consul_port import Port, served_port

LIMIT, VALUE, KEYS = 6 * 1024 * 1024, 100_000, 20
LIST = {"Key": "large/0/"}


@pytest.fixture
async def port(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Port]:
    """With folders of 2 MB: the limit holds two of them, or three."""
    monkeypatch.setattr(large_replies, "RESERVE_BYTES", LIMIT // 16)
    async with served_port(unread_bytes_max=LIMIT) as port:
        for number in range(4 * KEYS):
            port.backend.consensus.apply(KVSet(b"large/%d/%d" % divmod(number, KEYS), bytes(VALUE)))
        yield port


async def test_an_oversized_reply_fails_only_its_own_call(client: ConsulClient) -> None:
    waiting = asyncio.create_task(client.call("KVS.Get", {"Key": "a", "MinQueryIndex": 2**32}))
    with pytest.raises(CallError, match="more than 6 MiB: ask for less at a time"):
        await client.call("KVS.List", {"Key": "large/"})
    assert len((await client.call("KVS.List", LIST))["Entries"]) == KEYS
    assert not waiting.done()
    waiting.cancel()


@pytest.mark.parametrize(("agents", "calls"), [(1, 12), (12, 1)])
async def test_concurrent_large_replies_all_arrive(
    port: Port, agents: int, calls: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(large_replies, "WAIT_SECONDS", 60.0)
    async with AsyncExitStack() as stack:
        clients = [await ConsulClient.connect("127.0.0.1", port.number) for _ in range(agents)]
        for client in clients:
            stack.push_async_callback(client.close)
        found = await asyncio.gather(*(client.call("KVS.List", LIST) for client in clients * calls))
    assert [[len(entry["Value"]) for entry in each["Entries"]] for each in found] == [[VALUE] * KEYS] * 12


@pytest.mark.virtual_time
async def test_a_stalled_readers_connection_is_closed_to_free_memory_for_another_large_reply(
    port: Port, client: ConsulClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(large_replies, "WAIT_SECONDS", 0.1)
    call = pack({"ServiceMethod": "KVS.List", "Seq": 1}) + pack(LIST)
    async with AsyncExitStack() as stack, asyncio.timeout(60):
        for count in range(1, 4):
            _, writer = await asyncio.open_connection("127.0.0.1", port.number)
            stack.callback(writer.close)
            writer.write(b"\x04" + header(WINDOW, SYN, 1, 0) + header(DATA, 0, 1, len(call)) + call)
            while len(port.listener.unread) < count:
                await asyncio.sleep(0)
        assert len((await client.call("KVS.List", LIST))["Entries"]) == KEYS
        assert len(port.listener.accepted) == 3, "one of the three is closed"


async def test_a_large_reply_arrives_after_earlier_calls_with_large_replies_were_cancelled(
    client: ConsulClient,
) -> None:
    for _ in range(5):
        stream = client.begin()
        client.send(stream, "KVS.List", LIST)
        await client.call("Status.Ping", {})
        client.end(stream)
    assert len((await client.call("KVS.List", LIST))["Entries"]) == KEYS


@pytest.mark.virtual_time
async def test_one_unread_large_reply_delays_no_call_and_a_second_one_pauses_the_connection(port: Port) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", port.number)

    async def reply_begins(stream: int, method: str) -> None:
        call = pack({"ServiceMethod": method, "Seq": 1}) + pack(LIST)
        writer.write(header(WINDOW, SYN, stream, 0) + header(DATA, 0, stream, len(call)) + call)
        async with asyncio.timeout(5):
            while True:
                _, kind, _, number, length = HEADER.unpack(await reader.readexactly(HEADER.size))
                if kind == DATA and await reader.readexactly(length) and number == stream:
                    return

    with closing(writer):
        writer.write(b"\x04")
        for stream, method in ((1, "KVS.List"), (3, "Status.Ping"), (5, "KVS.List")):
            await reply_begins(stream, method)
        with pytest.raises(TimeoutError):
            await reply_begins(7, "Status.Ping")


@pytest.mark.virtual_time
@pytest.mark.parametrize(("bytes_per_second", "waits"), [(2_500_000, True), (1000, False)])
async def test_a_large_reply_waits_for_buffer_space_while_earlier_replies_drain_over_a_slow_link(
    bytes_per_second: int, waits: bool
) -> None:
    loop, limit = asyncio.get_running_loop(), large_replies.BYTES_MAX
    began = loop.time()

    def unread() -> int:
        return int(limit - (loop.time() - began) * bytes_per_second)

    async def fill(reply: bytearray, pause: large_replies.Pause) -> None:
        reply += bytes(20_000_000)

    reply = await large_replies.LargeReplies(unread).build(b"", fill, TimeSlices(SystemClock()))
    assert (unread() + len(reply) <= limit) is waits
