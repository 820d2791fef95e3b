"""Calls to servers of other datacenters: over yamux, waiting, given up, refused, and when servers are gone."""

import asyncio
import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest

from pyconsul.codec.duration import SECOND
from pyconsul.errors import CallerError, RpcError
from pyconsul.gossip.member import FAILED, LEAVING, LEFT
from pyconsul.net.dial import Dialer
from pyconsul.rpc.wire import client as caller
from pyconsul.rpc.wire import router as module
from pyconsul.rpc.wire import yamux
from pyconsul.rpc.wire.calls import pack
from pyconsul.rpc.wire.grpc_status import ABORTED, GrpcStatusError
from pyconsul.rpc.wire.router import WanRouter, timeout_for
from pyconsul.rpc.wire.yamux import STREAM_IDS, ClientSession, YamuxSession
from pyconsul.server.tags import ServerInfo
from pyconsul.system.retry import RetryPolicy
from pyconsul.testing.local_backend import LocalBackend
from tests.kit.virtual_time import elapsed
from tests.support.consul_client import CallError, ConsulClient
from tests.support.consul_port import Port, served_port
from tests.support.seeds import seeded_random
from tests.unit.rpc.wire.wan_members import server


@pytest.fixture
async def wan_router(port: Port) -> Any:
    """Of dc2; the port is that of a server in dc1."""
    made = WanRouter("dc2", "server.{}.consul".format, Dialer(), seeded_random(1))
    made.update([server(port.number)])
    yield made
    await made.stop()


def entry(key: str, value: str = "") -> dict[str, Any]:
    return {"Op": "set", "DirEnt": {"Key": key, "Value": value}}


async def test_many_calls_share_a_connection(wan_router: WanRouter) -> None:
    keys = [f"k{number}" for number in range(600)]
    written = await asyncio.gather(*(wan_router.call("dc1", "KVS.Apply", entry(key, key)) for key in keys))
    assert written == [True] * 600
    found = await asyncio.gather(*(wan_router.call("dc1", "KVS.Get", {"Key": key}) for key in keys))
    assert [each["Entries"][0]["Value"] for each in found] == keys


async def test_a_connection_that_runs_out_of_stream_ids_is_replaced(
    wan_router: WanRouter, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Twice, with a restart of the server in between, and with a blocking query on the old connection."""
    left, begin = 5, ClientSession.__init__

    def near_the_end(session: ClientSession) -> None:
        begin(session)
        session._newest += 2 * (STREAM_IDS - left)

    monkeypatch.setattr(ClientSession, "__init__", near_the_end)
    monkeypatch.setattr(caller, "STREAM_IDS", left)
    for _ in range(2):
        async with served_port() as port, asyncio.timeout(60):
            wan_router.update([server(port.number)])
            index = (await wan_router.call("dc1", "KVS.Get", {"Key": "a"}))["Index"]
            waiting = asyncio.create_task(wan_router.call("dc1", "KVS.Get", {"Key": "a", "MinQueryIndex": index}, 60))
            for number in range(4 * left):
                assert await wan_router.call("dc1", "KVS.Apply", entry(f"k{number}"), repeatable=False)
            assert not waiting.done()
            await wan_router.call("dc1", "KVS.Apply", entry("a", "1"))
            assert (await waiting)["Entries"][0]["Value"] == "1"
            while len(port.listener.accepted) > 1:
                await asyncio.sleep(0)


async def test_a_call_does_not_wait_for_blocking_queries_that_fill_a_connection(
    wan_router: WanRouter, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(caller, "STREAMS_MAX", 3)
    monkeypatch.setattr(yamux, "STREAMS_MAX", 3)
    async with asyncio.timeout(30), asyncio.TaskGroup() as group:
        query = {"Key": "a", "MinQueryIndex": (await wan_router.call("dc1", "KVS.Get", {"Key": "a"}))["Index"]}
        waiting = [group.create_task(wan_router.call("dc1", "KVS.Get", query, 60)) for _ in range(8)]
        await asyncio.sleep(0)
        await wan_router.call("dc1", "KVS.Apply", entry("a", "1"))
    assert [each.result()["Entries"][0]["Value"] for each in waiting] == ["1"] * 8


async def test_a_reply_larger_than_the_window_arrives_whole(wan_router: WanRouter) -> None:
    for number in range(4):
        await wan_router.call("dc1", "KVS.Apply", entry(f"a{number}", "x" * 400_000))
    found = await wan_router.call("dc1", "KVS.List", {"Key": "a"})
    assert [len(each["Value"]) for each in found["Entries"]] == [400_000] * 4


async def test_cancelling_a_blocking_query_frees_its_remote_watch_and_spares_other_queries(
    wan_router: WanRouter, port: Port
) -> None:
    watches = port.backend.consensus.store.watches
    index = (await wan_router.call("dc1", "KVS.Get", {"Key": "a"}))["Index"]
    before = len(watches)
    reads = [
        asyncio.create_task(wan_router.call("dc1", "KVS.Get", {"Key": "a", "MinQueryIndex": index})) for _ in range(2)
    ]
    while len(watches) < before + 2:
        await asyncio.sleep(0)
    reads[0].cancel()
    while len(watches) > before + 1:
        await asyncio.sleep(0)
    await wan_router.call("dc1", "KVS.Apply", entry("a", "1"))
    assert (await reads[1])["Entries"][0]["Value"] == "1"


async def test_a_timeout_names_the_method_and_the_datacenter(wan_router: WanRouter) -> None:
    index = (await wan_router.call("dc1", "KVS.Get", {"Key": "a"}))["Index"]
    with pytest.raises(RpcError, match=r"KVS\.Get in datacenter dc1: no answer in 0\.01 s"):
        await wan_router.call("dc1", "KVS.Get", {"Key": "a", "MinQueryIndex": index}, 0.01)


async def test_an_unknown_method_or_datacenter_raises_an_error_that_says_so(wan_router: WanRouter) -> None:
    with pytest.raises(CallerError, match=r"can't find method No\.Such"):
        await wan_router.call("dc1", "No.Such", {})
    with pytest.raises(CallerError, match="No path to datacenter"):
        await wan_router.call("dc3", "Status.Leader", {})


async def test_the_next_server_is_asked_when_one_is_gone(
    wan_router: WanRouter, port: Port, caplog: pytest.LogCaptureFixture
) -> None:
    async with served_port() as other:
        gone = other.number
    wan_router.update([server(gone)])
    with pytest.raises(RpcError, match=r"in datacenter dc1: failed to get conn: dial tcp .*connection refused"):
        await wan_router.call("dc1", "Status.Leader", {})
    assert [record.message for record in caplog.records] == ["RPC failed to server in DC"]
    wan_router.update([server(gone), server(port.number)])
    assert (await wan_router.call("dc1", "Status.Leader", {})).endswith(":8300")


@pytest.mark.storage
async def test_a_refused_dial_for_a_snapshot_switches_to_the_next_server(wan_router: WanRouter, port: Port) -> None:
    async with served_port() as other:
        gone = server(other.number)
    wan_router.update([gone])
    wan_router.update([gone, server(port.number)])
    with pytest.raises(RpcError, match="connection refused"):
        await wan_router.reach(gone, lambda *_: caller.ClientConnection(print))
    assert wan_router.servers("dc1").current == server(port.number)


async def test_a_server_that_gossip_reports_as_failed_gets_no_calls(wan_router: WanRouter, port: Port) -> None:
    wan_router.update([server(port.number, status=FAILED)])
    assert wan_router.datacenters() == ["dc1"]
    with pytest.raises(CallerError, match="no server currently reachable: dc1"):
        await wan_router.call("dc1", "Status.Leader", {})


async def test_a_blocking_query_fails_over_when_its_server_is_removed(wan_router: WanRouter, port: Port) -> None:
    async with served_port() as other:
        wan_router.update([server(other.number)])
        index = (await wan_router.call("dc1", "KVS.Get", {"Key": "a"}))["Index"]
        before = len(other.backend.consensus.store.watches)
        read = asyncio.create_task(wan_router.call("dc1", "KVS.Get", {"Key": "a", "MinQueryIndex": index}))
        while len(other.backend.consensus.store.watches) == before:
            await asyncio.sleep(0)
        wan_router.update([server(port.number)])
        await wan_router.call("dc1", "KVS.Apply", entry("a", "1"))
        assert (await read)["Entries"][0]["Value"] == "1"


@pytest.mark.parametrize("status", [FAILED, LEAVING, LEFT])
async def test_a_blocking_query_fails_when_the_last_server_of_the_remote_datacenter_fails_or_leaves(
    wan_router: WanRouter, port: Port, status: int
) -> None:
    index = (await wan_router.call("dc1", "KVS.Get", {"Key": "a"}))["Index"]
    watches = port.backend.consensus.store.watches
    before = len(watches)
    read = asyncio.create_task(wan_router.call("dc1", "KVS.Get", {"Key": "a", "MinQueryIndex": index}))
    while len(watches) == before:
        await asyncio.sleep(0)
    wan_router.update([server(port.number, status=status)])
    with pytest.raises(RpcError, match="in datacenter dc1: the server has failed or left"):
        await read


async def test_consul_rpc_calls_for_another_datacenter_are_forwarded_and_return_its_result_or_error(
    wan_router: WanRouter,
) -> None:
    async with served_port(LocalBackend(datacenter="dc2"), wan_router=wan_router) as near:
        client = await ConsulClient.connect("127.0.0.1", near.number)
        assert await client.call("KVS.Apply", {**entry("a", "1"), "Datacenter": "dc1"}) is True
        assert (await client.call("KVS.Get", {"Key": "a"}))["Entries"] is None
        assert (await client.call("KVS.Get", {"Key": "a", "Datacenter": "dc1"}))["Entries"][0]["Value"] == "1"
        with pytest.raises(CallError, match=r"rpc error making call: rpc: can't find method No\.Such"):
            await client.call("No.Such", {"Datacenter": "dc1"})
        with pytest.raises(CallError, match="No path to datacenter"):
            await client.call("KVS.Get", {"Key": "a", "Datacenter": "dc7"})
        await client.close()


async def test_periodic_rebalancing_changes_the_current_server(
    wan_router: WanRouter, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "REBALANCE_SECONDS", (0.0, 0.0))
    wan_router.update([server(1), server(2)])
    before = wan_router.servers("dc1").current
    task = asyncio.create_task(wan_router.rebalance())
    while wan_router.servers("dc1").current == before:
        await asyncio.sleep(0)
    task.cancel()


@asynccontextmanager
async def first_server(wan_router: WanRouter, port: Port, error: str | None) -> AsyncIterator[None]:
    """Puts a server before that of ``port`` which answers each call with ``error``. None: it says nothing at all."""
    transports: list[asyncio.Transport] = []

    class Failing(asyncio.Protocol):
        def connection_made(self, transport: Any) -> None:
            self.transport, self.session, self.protocol_bytes = transport, YamuxSession(), 1
            transports.append(transport)

        def data_received(self, data: bytes) -> None:
            data, self.protocol_bytes = data[self.protocol_bytes :], 0
            if error is not None:
                for stream, _ in self.session.feed(data):
                    self.session.send(stream, pack({"Error": error}) + pack({}))
                self.transport.write(self.session.to_send())

    async with await asyncio.get_running_loop().create_server(Failing, "127.0.0.1", 0) as listener:
        failing = server(listener.sockets[0].getsockname()[1])
        wan_router.update([failing])
        wan_router.update([failing, server(port.number)])
        try:
            yield
        finally:
            while not transports:
                await asyncio.sleep(0)
            for transport in transports:
                transport.abort()


@pytest.mark.consensus
@pytest.mark.parametrize("error", ["No cluster leader", "rpc error making call: No cluster leader: a full disk"])
async def test_a_refused_write_goes_to_the_next_server(wan_router: WanRouter, port: Port, error: str) -> None:
    async with first_server(wan_router, port, error):
        assert await wan_router.call("dc1", "KVS.Apply", entry("a"), repeatable=False) is True
    assert not wan_router.in_flight


class Scripted:
    """In place of the connections to all servers. ``calls``: the port, the argument and the callback of each."""

    def __init__(self, wan_router: WanRouter, monkeypatch: pytest.MonkeyPatch, count: int) -> None:
        self.calls: list[tuple[int, Any, Any]] = []
        self.results: list[Any] = []
        self.skipped = 0.0
        loop = asyncio.get_running_loop()
        monkeypatch.setattr(loop, "time", lambda real=loop.time: real() + self.skipped)
        monkeypatch.setattr(wan_router, "caller", self._caller)
        monkeypatch.setattr("pyconsul.rpc.wire.router.ALL_FAILED_RETRY", RetryPolicy(0.0))
        wan_router.update([server(number) for number in range(1, count + 1)])

    def _caller(self, info: ServerInfo) -> Any:
        def call(method: str, argument: Any, done: Any) -> None:
            self.calls.append((info.rpc_address, argument, done))

        return SimpleNamespace(address=info.rpc_address, call=call, forget=lambda number: None)

    async def reply(self, result: Any, then_seconds: float = 0.0) -> None:
        self.calls[-1][2](result)
        self.skipped += then_seconds
        for _ in range(3):
            await asyncio.sleep(0)


REFUSALS = [caller.remote_error("No cluster leader"), {"Status": 500, "Body": "No cluster leader"}]


@pytest.mark.parametrize("refusal", REFUSALS)
async def test_a_call_that_all_servers_refuse_is_retried_until_the_hold_timeout(
    wan_router, monkeypatch, refusal
) -> None:
    remote, wan_router.hold_seconds = Scripted(wan_router, monkeypatch, 2), 700.0
    wan_router.begin("dc1", "KVS.Apply", entry("a"), remote.results.append, repeatable=False, seconds_max=0)
    while not remote.results:
        await remote.reply(refusal)
        await remote.reply(refusal, then_seconds=400)
    assert (len(remote.calls), remote.results, wan_router.in_flight) == (6, [refusal], {})


async def test_a_refused_blocking_query_is_retried_with_max_query_time_reduced_by_the_elapsed_time(
    wan_router, monkeypatch
) -> None:
    remote, argument = Scripted(wan_router, monkeypatch, 2), {"MinQueryIndex": 7, "MaxQueryTime": 600 * SECOND}
    wan_router.begin("dc1", "KVS.Get", argument, remote.results.append, seconds_max=timeout_for(argument))
    for _ in range(3):
        remote.skipped += 100
        await remote.reply(REFUSALS[0])
    assert [round(each["MaxQueryTime"] / SECOND, -2) for _, each, _ in remote.calls] == [600, 500, 400, 300]
    await remote.reply({"Index": 8})
    assert remote.results == [{"Index": 8}]


@pytest.mark.virtual_time
async def test_reads_fail_over_from_a_silent_server_but_writes_do_not(
    wan_router: WanRouter, port: Port, monkeypatch
) -> None:
    monkeypatch.setattr(caller, "KEEPALIVE_SECONDS", 0.001)
    monkeypatch.setattr(caller, "SILENT_INTERVALS_MAX", math.inf)
    async with first_server(wan_router, port, None):
        write = asyncio.create_task(wan_router.call("dc1", "KVS.Apply", entry("a"), 60, repeatable=False))
        assert (await wan_router.call("dc1", "KVS.Get", {"Key": "a"}, 60))["Entries"] is None
        assert not write.done()
    with pytest.raises(RpcError) as lost:
        await write
    assert lost.value.sent
    assert not len(port.backend.consensus.store.kv.under(b""))


def begin_write(wan_router: WanRouter) -> asyncio.Future[Any]:
    """Begins a call that must not be repeated. The future gets its result or its error."""
    outcome = asyncio.get_running_loop().create_future()
    wan_router.begin("dc1", "KVS.Apply", {**entry("a"), "Datacenter": "dc1"}, outcome.set_result, repeatable=False)
    return outcome


def report_status(wan_router: WanRouter, info: ServerInfo | None, status: int, *alive: ServerInfo) -> None:
    """Updates the router as gossip does after a server's status has changed."""
    assert info is not None
    wan_router.update([server(info.port, status=status), *alive])


@pytest.mark.parametrize("statuses", [[LEFT], [LEAVING, LEFT]])
async def test_a_write_in_flight_completes_although_its_server_is_leaving(
    wan_router: WanRouter, port: Port, statuses: list[int]
) -> None:
    await wan_router.call("dc1", "Status.Leader", {})
    write = begin_write(wan_router)
    for status in statuses:
        wan_router.update([server(port.number, status=status)])
    assert await write is True


async def test_an_unsent_write_avoids_a_leaving_server(wan_router: WanRouter, port: Port) -> None:
    async with served_port() as other:
        write = begin_write(wan_router)
        wan_router.update([server(port.number, status=LEFT), server(other.number)])
        assert await write is True
        assert [len(each.backend.consensus.store.kv.under(b"")) for each in (port, other)] == [0, 1]


@pytest.mark.virtual_time
async def test_when_a_hung_server_leaves_reads_fail_over_at_once_and_writes_fail_later(
    wan_router: WanRouter, port: Port
) -> None:
    async with first_server(wan_router, port, None):
        write = begin_write(wan_router)
        read = asyncio.create_task(wan_router.call("dc1", "KVS.Get", {"Key": "a"}))
        assert not (await asyncio.wait([write, read], timeout=1))[0]
        report_status(wan_router, wan_router.servers("dc1").current, LEFT, server(port.number))
        assert (await read)["Entries"] is None
        assert elapsed() < 1.5 and not write.done()
        assert str(await write).endswith("the server has failed or left")
        assert elapsed() < 4.5


@pytest.mark.virtual_time
async def test_a_stream_ends_at_once_when_its_server_leaves(wan_router: WanRouter, port: Port) -> None:
    async with first_server(wan_router, port, None):
        chunk = asyncio.ensure_future(anext(wan_router.stream("dc1", b"/", b"")))
        assert not (await asyncio.wait([chunk], timeout=1))[0]
        report_status(wan_router, wan_router.servers("dc1").current, LEFT)
        with pytest.raises(CallerError, match="No path to datacenter"):
            await chunk
        assert elapsed() < 1.5


@pytest.mark.virtual_time
@pytest.mark.parametrize(("status", "silent_seconds"), [(FAILED, 1), (LEAVING, 5), (LEFT, 5)])
async def test_writes_at_a_dead_server_fail_as_soon_as_gossip_reports_it(
    wan_router: WanRouter, port: Port, status: int, silent_seconds: float
) -> None:
    """After ``force-leave``, or a crash during its leave, gossip reports a dead server as leaving or left."""
    async with first_server(wan_router, port, None):
        dead, write = wan_router.servers("dc1").current, begin_write(wan_router)
        assert not (await asyncio.wait([write], timeout=silent_seconds))[0]
        report_status(wan_router, dead, status, server(port.number))
        assert str(write.result()).endswith("the server has failed or left")


@pytest.mark.parametrize("began", [False, True])
async def test_a_stream_aborted_with_no_cluster_leader_switches_the_current_server(
    wan_router, monkeypatch, began: bool
) -> None:
    wan_router.update([server(1), server(2)])
    sick = wan_router.servers("dc1").current

    async def stream(info: ServerInfo, path: bytes, request: bytes) -> AsyncIterator[bytes]:
        if began or info != sick:
            yield b"event"
        if info == sick:
            raise GrpcStatusError(ABORTED, "No cluster leader: this server is behind the leader")

    monkeypatch.setattr(
        wan_router, "caller", lambda info: SimpleNamespace(grpc=SimpleNamespace(stream=partial(stream, info)))
    )
    with pytest.raises(GrpcStatusError) if began else nullcontext():
        assert [chunk async for chunk in wan_router.stream("dc1", b"/", b"")] == [b"event"]
    assert wan_router.servers("dc1").current != sick


@pytest.mark.parametrize(
    "error",
    [
        "leadership lost while committing log",
        "rpc error getting client: failed to get conn",
        "rate limit exceeded, try again later",
    ],
)
async def test_a_leadership_connection_or_rate_limit_error_fails_the_write_and_switches_the_server(
    wan_router: WanRouter, port: Port, error: str
) -> None:
    async with first_server(wan_router, port, error):
        with pytest.raises(CallerError, match=error):
            await wan_router.call("dc1", "KVS.Apply", entry("a"), repeatable=False)
        assert await wan_router.call("dc1", "KVS.Apply", entry("a"), repeatable=False) is True


@pytest.mark.access_control
async def test_a_denied_token_causes_no_failover(wan_router: WanRouter, port: Port) -> None:
    async with first_server(wan_router, port, "Permission denied"):
        for _ in range(2):
            with pytest.raises(CallerError, match="Permission denied"):
                await wan_router.call("dc1", "KVS.Get", {"Key": "a"})


async def test_after_a_timeout_the_next_server_gets_the_calls(wan_router: WanRouter, port: Port) -> None:
    async with first_server(wan_router, port, None):
        with pytest.raises(RpcError, match="no answer in"):
            await wan_router.call("dc1", "KVS.Get", {"Key": "a"}, 0.01)
        assert await wan_router.call("dc1", "KVS.Apply", entry("a")) is True


@pytest.mark.virtual_time
async def test_the_configured_timeout_applies_only_to_non_blocking_calls(wan_router: WanRouter, port: Port) -> None:
    wan_router.timeout_seconds = 0.01
    results: asyncio.Queue[Any] = asyncio.Queue()
    async with first_server(wan_router, port, None):
        calls = [
            wan_router.begin("dc1", method, argument, results.put_nowait, seconds_max=timeout_for(argument))
            for method, argument in (("KVS.List", {"MinQueryIndex": 7}), ("KVS.Get", {"MinQueryIndex": 0}))
        ]
        assert str(await results.get()).endswith("KVS.Get in datacenter dc1: no answer in 0.01 s")
        calls[0].cancel()


async def test_keepalives_trigger_failover_from_a_silent_server_even_if_calls_are_cancelled(
    wan_router: WanRouter, port: Port, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(caller, "KEEPALIVE_SECONDS", 0.001)
    async with first_server(wan_router, port, None), asyncio.timeout(60):
        silent = wan_router.servers("dc1").current
        wan_router.begin("dc1", "KVS.Get", {"Key": "a"}, print).cancel()
        while wan_router.servers("dc1").current == silent:
            await asyncio.sleep(0)


async def test_a_server_that_answers_pings_keeps_its_connection(wan_router: WanRouter, port: Port) -> None:
    await wan_router.call("dc1", "Status.Leader", {})
    connection = wan_router.caller(server(port.number))._connection
    assert connection is not None
    async with asyncio.timeout(60):
        for _ in range(caller.SILENT_INTERVALS_MAX):
            connection._keep_alive()
            connection._keep_alive()
            while connection._silent_intervals:
                await asyncio.sleep(0)
    assert not connection.closed


@pytest.mark.parametrize(("limited", "limit"), [(caller, "REPLY_BYTES_MAX"), (caller._SizeScanner, "VALUES_MAX")])
async def test_an_oversized_reply_gives_an_error_that_advises_asking_for_less(
    wan_router: WanRouter, monkeypatch: pytest.MonkeyPatch, limited: object, limit: str
) -> None:
    await asyncio.gather(*(wan_router.call("dc1", "KVS.Apply", entry(f"a{n}", "x" * 200)) for n in range(400)))
    monkeypatch.setattr(limited, limit, 4096)
    with pytest.raises(
        CallerError, match=r"List in datacenter dc1: an answer of more than .*4096.*ask for less"
    ) as end:
        await wan_router.call("dc1", "KVS.List", {"Key": "a"})
    assert end.value.status == 500
    assert len((await wan_router.call("dc1", "KVS.Get", {"Key": "a1"}))["Entries"]) == 1


@pytest.mark.parametrize(("limited", "limit"), [(caller, "REPLY_BYTES_MAX"), (caller._SizeScanner, "VALUES_MAX")])
def test_a_list_for_replication_may_be_larger_than_other_replies(
    monkeypatch: pytest.MonkeyPatch, limited: object, limit: str
) -> None:
    def is_read(method: str, rows: int) -> bool:
        reply, data = caller._PartialReply(), caller.pack({"ServiceMethod": method}) + caller.pack([[0] * 9] * rows)
        return any(reply.feed(data[at : at + 1000]) for at in range(0, len(data), 1000))

    monkeypatch.setattr(limited, limit, 10_000)
    assert is_read("ACL.TokenList", 2500)
    for method, rows, size in (("KVS.List", 2500, 10_000), ("ACL.TokenList", 3500, 30_000)):
        with pytest.raises(caller.DecodeError, match=f" {size} "):
            is_read(method, rows)
