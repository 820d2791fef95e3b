"""Calls over a real connection: in turns, waiting, cancelled, and bounded."""

import asyncio
from typing import Any
from unittest.mock import Mock

import msgpack
import pytest

from pyconsul.errors import DecodeError
from pyconsul.net.buffer_budget import SECONDS_MAX, BufferBudget
from pyconsul.rpc.wire.calls import pack
from pyconsul.rpc.wire.yamux import ACK, DATA, PING, RST, SYN, WINDOW, header
from tests.kit.virtual_time import until
from tests.support.consul_client import CallError, ConsulClient


def entry(key: str, value: bytes = b"", **more: Any) -> dict[str, Any]:
    return {"Op": "set", "DirEnt": {"Key": key, "Value": value.decode("utf-8", "surrogateescape"), **more}}


async def test_a_binary_kv_value_is_read_back_unchanged(client: ConsulClient) -> None:
    assert await client.call("KVS.Apply", entry("a//b", b"\x00\xff", Flags=7)) is True
    found = await client.call("KVS.Get", {"Key": "a//b"})
    assert found["Index"] == found["Entries"][0]["ModifyIndex"]
    assert found["Entries"][0]["Value"].encode("utf-8", "surrogateescape") == b"\x00\xff"
    assert found["Entries"][0]["Flags"] == 7
    assert (await client.call("KVS.Get", {"Key": "nothing"}))["Entries"] is None


async def test_a_blocking_query_returns_the_new_value_when_its_key_is_written(client: ConsulClient) -> None:
    index = (await client.call("KVS.Get", {"Key": "a"}))["Index"]
    waiting = asyncio.create_task(client.call("KVS.Get", {"Key": "a", "MinQueryIndex": index}))
    await client.call("KVS.Apply", entry("a", b"1"))
    assert (await waiting)["Entries"][0]["Value"] == "1"


async def test_pipelined_calls_on_one_stream_run_in_order(client: ConsulClient) -> None:
    stream = client.begin()
    for number in range(3):
        client.send(stream, "KVS.Apply", entry("a", b"%d" % number), number)
    assert [await client.answer(stream) for _ in range(3)] == [True] * 3
    assert (await client.call("KVS.Get", {"Key": "a"}))["Entries"][0]["Value"] == "2"


async def test_closing_a_stream_cancels_its_blocking_query(client: ConsulClient, port: Any) -> None:
    watches = port.backend.consensus.store.watches
    index = (await client.call("KVS.Get", {"Key": "a"}))["Index"]
    before = len(watches)
    stream = client.begin()
    client.send(stream, "KVS.Get", {"Key": "a", "MinQueryIndex": index})
    while len(watches) == before:
        await asyncio.sleep(0)
    client.end(stream)
    while stream not in client.ended:
        await asyncio.sleep(0)
    assert len(watches) == before


async def test_an_invalid_call_gets_an_error_reply(client: ConsulClient) -> None:
    with pytest.raises(CallError, match="can't find method"):
        await client.call("No.Such", {})
    with pytest.raises(CallError, match="field Key: int instead of str"):
        await client.call("KVS.Get", {"Key": 5})
    with pytest.raises(CallError, match="No path to datacenter"):
        await client.call("KVS.Get", {"Key": "a", "Datacenter": "elsewhere"})


@pytest.mark.parametrize(("method", "argument"), [("KVS.Get", {"Key": "a"}), ("KVS.Apply", entry("a"))])
async def test_a_call_whose_result_cannot_be_encoded_gets_an_error_reply(
    client: ConsulClient, monkeypatch: pytest.MonkeyPatch, method: str, argument: dict[str, Any]
) -> None:
    monkeypatch.setattr("pyconsul.rpc.consul.dispatch.encode_result", Mock(side_effect=DecodeError("cannot encode")))
    with pytest.raises(CallError, match="cannot encode"):
        await asyncio.wait_for(client.call(method, argument), 10)


async def test_calls_are_served_without_yamux(port: Any) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", port.number)
    writer.write(b"\x00" + pack({"ServiceMethod": "Status.Leader", "Seq": 3}) + pack({}))
    unpacker = msgpack.Unpacker()
    found: list[Any] = []
    while len(found) < 2:
        unpacker.feed(await reader.read(1000))
        found.extend(unpacker)
    assert found[0]["Seq"] == 3
    assert found[1].endswith(":8300")
    writer.close()


async def test_a_key_list_larger_than_the_yamux_window_arrives_complete(client: ConsulClient) -> None:
    for number in range(40):
        await client.call("KVS.Apply", entry(f"large/{number:02}", bytes(100_000)))
    found = await client.call("KVS.List", {"Key": "large/"})
    assert [len(each["Value"]) for each in found["Entries"]] == [100_000] * 40


async def test_a_malformed_call_resets_its_stream_and_the_next_call_is_not_executed(
    client: ConsulClient, port: Any
) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", port.number)
    unreadable = b"\xdd\xff\xff\xff\xff"
    behind = pack({"ServiceMethod": "KVS.Apply", "Seq": 1}) + pack(entry("behind", b"1"))
    frames = [header(WINDOW, SYN, 1, 0), *(header(DATA, 0, 1, len(each)) + each for each in (unreadable, behind))]
    writer.write(b"\x04" + b"".join(frames))
    async with asyncio.timeout(30):
        while (await reader.readexactly(12))[2:4] != RST.to_bytes(2, "big"):
            pass
    await client.call("KVS.Apply", entry("other", b"1"))
    assert (await client.call("KVS.Get", {"Key": "behind"}))["Entries"] is None
    writer.close()


async def test_a_keepalive_is_answered_while_calls_wait(port: Any) -> None:
    """Consul's agents close a connection whose ping is not answered within 10 s."""
    port.listener.time_slices.hold()
    reader, writer = await asyncio.open_connection("127.0.0.1", port.number)
    call = pack({"ServiceMethod": "Status.Ping", "Seq": 1}) + pack({})
    writer.write(b"\x04" + header(WINDOW, SYN, 1, 0) + header(DATA, 0, 1, len(call)) + call)
    async with asyncio.timeout(30):
        await reader.readexactly(12)  # the stream is acknowledged
        writer.write(header(PING, SYN, 0, 7))
        assert await reader.readexactly(12) == header(PING, ACK, 0, 7)
    writer.close()


async def sweep_for_long(port: Any) -> None:
    for _ in range(3 * int(SECONDS_MAX)):
        port.listener.sweep()
        await asyncio.sleep(0)


async def test_a_call_queued_behind_a_blocking_query_is_not_timed_out_as_partial(
    port: Any, client: ConsulClient
) -> None:
    """The second waits behind a blocking query, and once it is answered, nothing is left."""
    index = (await client.call("KVS.Get", {"Key": "a"}))["Index"]
    stream = client.begin()
    client.send(stream, "KVS.Get", {"Key": "a", "MinQueryIndex": index})
    client.send(stream, "Status.Ping", {}, 1)
    while not port.listener.partial_frames.bytes:
        await asyncio.sleep(0)
    await sweep_for_long(port)
    await client.call("KVS.Apply", entry("a", b"1"))
    assert (await client.answer(stream))["Entries"]
    assert await client.answer(stream) == {}
    await sweep_for_long(port)
    assert (port.listener.refusals.count, port.listener.partial_frames.bytes) == (0, 0)


async def test_a_partially_received_call_times_out(port: Any, client: ConsulClient) -> None:
    part = pack({"ServiceMethod": "Status.Ping", "Seq": 1})
    client.writer.write(header(DATA, 0, client.begin(), len(part)) + part)
    while not port.listener.partial_frames.bytes:
        await asyncio.sleep(0)
    await sweep_for_long(port)
    assert port.listener.refusals.count == 1


async def test_the_memory_of_partial_calls_is_bounded(port: Any) -> None:
    port.listener.partial_frames = BufferBudget("half frames", port.listener.partial_frames.drop, 1_000_000)
    reader, writer = await asyncio.open_connection("127.0.0.1", port.number)
    writer.write(b"\x04")
    part = b"\xdb\x00\xf0\x00\x00" + bytes(200_000)  # a text of 15 MB, of which only this comes
    for stream in range(1, 13, 2):
        writer.write(header(WINDOW, SYN, stream, 0) + header(DATA, 0, stream, len(part)) + part)
    with pytest.raises((asyncio.IncompleteReadError, ConnectionResetError)):
        await asyncio.wait_for(reader.readexactly(1_000_000), 30)
    assert port.listener.partial_frames.bytes <= 1_000_000


@pytest.mark.virtual_time
async def test_a_client_that_never_reads_replies_is_dropped_within_the_buffer_budget(
    port: Any, client: ConsulClient
) -> None:
    """Who takes nothing of its answers gets no more of them, and is closed in the end."""
    port.listener.unread = BufferBudget("answers", port.listener.unread.drop, 3_000_000)
    for number in range(10):
        await client.call("KVS.Apply", entry(f"large/{number}", bytes(100_000)))
    reader, writer = await asyncio.open_connection("127.0.0.1", port.number)
    question = pack({"ServiceMethod": "KVS.List", "Seq": 1}) + pack({"Key": "large/"})
    writer.write(b"\x04")
    for stream in range(1, 201, 2):
        writer.write(header(WINDOW, SYN, stream, 0) + header(DATA, 0, stream, len(question)) + question)

    def is_closed() -> bool:
        assert port.listener.unread.bytes <= 3_000_000
        return bool(port.listener.refusals.count)

    await until(is_closed, "the end of the connection")
    assert (await client.call("Status.Ping", {})) == {}
    del reader
    writer.close()


async def snapshot(port: Any, operation: int, archive: bytes = b"") -> tuple[dict[str, Any], bytes]:
    reader, writer = await asyncio.open_connection("127.0.0.1", port.number)
    writer.write(b"\x05" + pack({"Datacenter": "dc1", "Token": "", "AllowStale": False, "Op": operation}) + archive)
    writer.write_eof()
    answer = await asyncio.wait_for(reader.read(), 30)
    writer.close()
    unpacker = msgpack.Unpacker()
    unpacker.feed(answer)
    return unpacker.unpack(), answer[unpacker.tell() :]


@pytest.mark.storage
async def test_a_snapshot_is_taken_and_restored(port: Any, client: ConsulClient) -> None:
    await client.call("KVS.Apply", entry("a", b"1"))
    told, archive = await snapshot(port, 0)
    assert (told["Error"], archive[:2]) == ("", b"\x1f\x8b")
    await client.call("KVS.Apply", entry("a", b"2"))
    told, rest = await snapshot(port, 1, archive)
    assert (told["Error"], rest) == ("", b"")
    assert (await client.call("KVS.Get", {"Key": "a"}))["Entries"][0]["Value"] == "1"


@pytest.mark.storage
async def test_a_restore_batches_the_nodes_of_a_snapshot_into_few_raft_entries(port: Any, client: ConsulClient) -> None:
    """An archive has each node with its services and checks. While a cluster moves, nobody can write meanwhile."""
    for number in range(30):
        node = {"Node": f"n{number}", "Address": "10.0.0.1"}
        await client.call("Catalog.Register", {**node, "Service": {"Service": "web"}, "Check": {"Name": "up"}})
    found = (await client.call("Health.ServiceNodes", {"ServiceName": "web"}))["Nodes"]
    _, archive = await snapshot(port, 0)
    before = port.backend.consensus.store.applied_index
    await snapshot(port, 1, archive)
    assert port.backend.consensus.store.applied_index - before < 20
    assert (await client.call("Health.ServiceNodes", {"ServiceName": "web"}))["Nodes"] == found


@pytest.mark.storage
async def test_an_invalid_snapshot_archive_or_operation_is_refused(port: Any) -> None:
    told, _ = await snapshot(port, 1, b"no archive")
    assert told["Error"]
    told, _ = await snapshot(port, 7)
    assert told["Error"] == "unrecognized snapshot op 7"


async def test_a_refused_snapshot_upload_is_drained_so_the_client_can_read_the_error(port: Any) -> None:
    """Agents read the answer after that, and would miss it if the connection ended before."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port.number)
    writer.write(b"\x05" + pack({"Datacenter": "elsewhere", "Op": 1}))
    told = await asyncio.wait_for(reader.read(1), 30)
    for _ in range(100):
        writer.write(bytes(100_000))
        await asyncio.wait_for(writer.drain(), 30)
    writer.write_eof()
    told += await asyncio.wait_for(reader.read(), 30)
    writer.close()
    assert msgpack.unpackb(told)["Error"]


async def test_large_replies_that_are_not_lists_arrive_whole(client: ConsulClient) -> None:
    services = [{"Service": f"web-{number}", "ID": f"{number}", "Meta": {"a": "x" * 200}} for number in range(300)]
    for service in services:
        await client.call("Catalog.Register", {"Node": "n", "Address": "10.0.0.1", "Service": service})
    found = await client.call("Catalog.NodeServices", {"Node": "n"})
    assert len(found["NodeServices"]["Services"]) == 300
    found = await client.call("Internal.ServiceDump", {})
    assert len(found["Nodes"]) >= 300
