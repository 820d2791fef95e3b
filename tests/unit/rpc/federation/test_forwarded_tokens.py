"""What a server of dc1 forwards to dc2: calls and subscriptions, without local tokens, judged where the data is."""

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, closing, suppress
from typing import Any

import pytest

from pyconsul.acl.resolver import ANONYMOUS_ID, ANONYMOUS_SECRET
from pyconsul.acl.rules import parse_rules
from pyconsul.api.blocking import response_of
from pyconsul.codec.protobuf import text
from pyconsul.errors import CallerError
from pyconsul.gossip.member import ALIVE
from pyconsul.model.acl import Policy, Token
from pyconsul.model.catalog import Check, Node, Service
from pyconsul.model.prepared_query import Failover, PreparedQuery, ServiceQuery
from pyconsul.net.admission import RefusalLog
from pyconsul.net.dial import Dialer
from pyconsul.net.http.request import Request
from pyconsul.rpc.consul import remote_subscription
from pyconsul.rpc.consul.config_entries import packed_argument
from pyconsul.rpc.consul.grpc import GrpcConnection
from pyconsul.rpc.consul.subscription_messages import SUBSCRIBE
from pyconsul.rpc.federation.forward import DatacenterForwarder
from pyconsul.rpc.federation.search import RemoteSearch
from pyconsul.rpc.wire import grpc_client
from pyconsul.rpc.wire.grpc_status import ABORTED, GRPC, UNAVAILABLE, UNIMPLEMENTED, UNKNOWN, GrpcStatusError
from pyconsul.rpc.wire.router import WanRouter
from pyconsul.rpc.wire.shared_bytes import SharedBytes
from pyconsul.server.tags import ServerInfo
from pyconsul.state.acl import TOKENS
from pyconsul.state.changes.feed import SERVICE
from pyconsul.state.fsm.commands import AclDelete, AclSet, Register
from pyconsul.system.clock import SystemClock
from pyconsul.system.time_slices import TimeSlices
from pyconsul.testing.local_backend import LocalBackend, local_server, tokens_of
from tests.kit.memory import DEFAULT_CONFIG, MANAGEMENT
from tests.support.consul_client import CallError, ConsulClient
from tests.support.consul_port import Port, served_port
from tests.support.seeds import seeded_random
from tests.unit.rpc.consul.grpc_follower import PATH, Follower, asked, changes

pytestmark = pytest.mark.access_control

LOCAL, GLOBAL = "local-secret", "global-secret"
READS = 'node_prefix "" { policy = "read" } service "%s" { policy = "read" }'


def server_at(port: int, name: str = "s") -> ServerInfo:
    return ServerInfo(f"{name}.dc2", "", "dc2", "127.0.0.1", port, 0, False, False, "3", "1.16.1", ALIVE)


class Federation:
    """In dc2, the anonymous token may read the service ``public``, and GLOBAL ``web``. LOCAL is a token of dc1."""

    near: Port
    far: Port

    def __init__(self, stack: AsyncExitStack) -> None:
        self.wan_router = WanRouter("dc1", str, Dialer(), seeded_random(1))
        self.came = bytearray()
        """All that dc2 was sent."""
        self._stack = stack
        self._taps: list[object] = []
        """The event loop holds tasks weakly, and one whose connection is half closed could be collected."""

    async def start(self) -> None:
        here, there = LocalBackend(), LocalBackend(datacenter="dc2")
        self.resolver = resolver = await tokens_of(here, MANAGEMENT)
        here.consensus.apply(AclSet(Token("l", LOCAL, local=True)))
        self.far = await self._stack.enter_async_context(served_port(there, await tokens_of(there, MANAGEMENT)))
        self.near = await self._stack.enter_async_context(served_port(here, resolver, self.wan_router))
        for accessor, secret, service in ((ANONYMOUS_ID, ANONYMOUS_SECRET, "public"), ("g", GLOBAL, "web")):
            self.allow(service, READS % service)
            there.consensus.apply(AclSet(Token(accessor, secret, policies=[service])))
            self.register("n1", service)
        tap = await asyncio.start_server(self._tap, "127.0.0.1", 0)
        self._stack.callback(tap.close)
        self._stack.push_async_callback(self.wan_router.stop)
        self.server = server_at(tap.sockets[0].getsockname()[1])
        self.wan_router.update([self.server])

    async def _tap(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        async def copy(source: asyncio.StreamReader, sink: asyncio.StreamWriter, seen: bytearray) -> None:
            with suppress(ConnectionError):
                while data := await source.read(65_536):
                    seen += data
                    sink.write(data)
            if not sink.is_closing():
                sink.write_eof()

        self._taps.append(asyncio.current_task())
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", self.far.number)
        with closing(writer), closing(far_writer):
            await asyncio.gather(copy(reader, far_writer, self.came), copy(far_reader, writer, bytearray()))

    def allow(self, policy: str, rules: str) -> None:
        self.far.backend.consensus.apply(AclSet(Policy(policy, policy, "", rules, parse_rules(rules), [])))

    def register(self, node: str, service: str, output: str = "") -> None:
        checks = [Check(node, "c", "c", output=output)] if output else []
        self.far.backend.consensus.apply(
            Register(Node("", node, "10.0.0.1", "dc2"), Service(node, service, service), checks, False)
        )

    async def follow(self, service: str, secret: str, datacenter: str = "dc2") -> Follower:
        reader, writer = await asyncio.open_connection("127.0.0.1", self.near.number)
        self._stack.callback(writer.close)
        return Follower(reader, writer, asked(service) + text(3, secret) + text(5, datacenter), PATH)

    async def following(self, service: str, secret: str) -> Follower:
        """After the snapshot."""
        events = await self.follow(service, secret)
        assert changes(await events.event()) == [(0, "n1", service)]
        assert (await events.event())[2] == 1
        return events


@pytest.fixture
async def federation(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Federation]:
    monkeypatch.setattr(remote_subscription, "POLL_SECONDS", 0.01)
    async with AsyncExitStack() as stack:
        made = Federation(stack)
        await made.start()
        yield made


async def status_of(events: Follower) -> int:
    assert await events.event() is None
    return int(events.trailers["grpc-status"])


async def test_no_forwarding_path_sends_a_local_token_to_another_datacenter(federation: Federation) -> None:
    """The anonymous token of the other one counts."""
    server = await local_server(DEFAULT_CONFIG, LocalBackend())
    server.app.api.resolver = federation.resolver
    server.app.api.server.forward_dc = DatacenterForwarder(federation.wan_router)

    async def over_http(method: bytes, target: bytes) -> int:
        request = Request(method, target + b"?dc=dc2", {b"x-consul-token": LOCAL.encode()})
        return (await response_of(server.app.handle(request))).status

    assert await over_http(b"GET", b"/v1/health/service/public") == 200
    assert await over_http(b"GET", b"/v1/snapshot") == 403
    assert await over_http(b"DELETE", b"/v1/config/service-defaults/web") == 403
    server.app.api.consensus.close()

    client = await ConsulClient.connect("127.0.0.1", federation.near.number)
    for place in ({"Token": LOCAL}, {"WriteRequest": {"Token": LOCAL}}):
        found = await client.call("Health.ServiceNodes", {"Datacenter": "dc2", "ServiceName": "public", **place})
        assert len(found["Nodes"]) == 1
    entry = {"Datacenter": "dc2", "Kind": "service-defaults", "Op": "upsert", "Entry": {"Name": "web"}, "Token": LOCAL}
    with pytest.raises(CallError, match="anonymous token lacks permission"):
        await client.call("ConfigEntry.Apply", packed_argument(entry))
    await client.close()

    search = RemoteSearch(federation.wan_router, federation.resolver, lambda: ["dc1", "dc2"], logging.getLogger("test"))
    assert len((await search.service("dc2", "public", "", False, LOCAL)).instances) == 1
    query = PreparedQuery(service=ServiceQuery("public", failover=Failover(nearest_n=1)))
    assert len((await search.fail_over(query, LOCAL)).instances) == 1
    with pytest.raises(CallerError, match="anonymous token lacks permission"):
        await search.usage(LOCAL)

    await federation.following("public", LOCAL)
    assert LOCAL.encode() not in federation.came
    await federation.following("web", GLOBAL)
    assert GLOBAL.encode() in federation.came, "this datacenter does not know it"


@pytest.mark.parametrize("change", ["policy", "token", "restore"])
async def test_a_remote_subscription_is_aborted_by_an_acl_change_or_a_restore(
    federation: Federation, change: str
) -> None:
    consensus = federation.far.backend.consensus
    older = list(consensus.machine.snapshot())
    events = await federation.following("web", GLOBAL)
    federation.register("n2", "web")
    assert changes(await events.event()) == [(0, "n2", "web")]
    if change == "policy":
        federation.allow("web", "")
    elif change == "token":
        consensus.apply(AclDelete(TOKENS, [GLOBAL]))
    else:
        consensus.machine.restore(older)
    federation.register("n3", "web")
    assert await status_of(events) == ABORTED


async def test_a_refused_remote_subscription_ends_with_the_original_error_text(federation: Federation) -> None:
    for datacenter, words in (("dc2", "ACL not found"), ("dc3", "No path to datacenter")):
        events = await federation.follow("web", "unknown", datacenter)
        assert await status_of(events) == UNKNOWN
        assert words in events.trailers["grpc-message"]


async def test_a_remote_subscription_skips_a_broken_server_and_ends_when_its_server_leaves(
    federation: Federation,
) -> None:
    refusing = await asyncio.start_server(lambda reader, writer: writer.close(), "127.0.0.1", 0)
    broken = server_at(refusing.sockets[0].getsockname()[1], "broken")
    federation.wan_router.update([broken])
    federation.wan_router.update([broken, federation.server])
    events = await federation.following("web", GLOBAL)
    assert federation.came[0] == GRPC
    federation.wan_router.update([broken])
    assert await status_of(events) == UNAVAILABLE
    refusing.close()


@pytest.mark.parametrize("lacks", ["the protocol", "the method"])
async def test_a_remote_subscription_falls_back_to_polling_if_the_server_lacks_streaming(
    federation: Federation, lacks: str
) -> None:
    class WithoutStreaming(GrpcConnection):
        def _reply(self, request: Any) -> Any:
            raise GrpcStatusError(UNIMPLEMENTED, "unknown service")

    protocols = federation.far.listener.protocols
    del protocols[GRPC]
    if lacks == "the method":
        refusals = RefusalLog(logging.getLogger("test"), "")
        protocols[GRPC] = lambda: WithoutStreaming(None, TimeSlices(SystemClock()), SharedBytes(), refusals)
    events = await federation.following("web", GLOBAL)
    federation.allow("web", "")
    assert changes(await events.event()) == [(1, "n1", "web")]


async def test_a_slow_remote_subscriber_blocks_no_other_and_buffers_less_than_64_kib(federation: Federation) -> None:
    for number in range(2, 200):
        federation.register(f"n{number}", "web", "x" * 4096)
    request = asked("web") + text(3, GLOBAL)
    slow, quick = (federation.wan_router.stream("dc2", SUBSCRIBE, request) for _ in range(2))
    await anext(slow)
    size = 0
    while size < 198 * 4096:
        size += len(await anext(quick))
    assert len(await anext(slow)) < 2**16
    await slow.aclose()
    await quick.aclose()


async def test_remote_subscriptions_share_connections_and_free_their_topic_when_closed(
    federation: Federation, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(grpc_client, "STREAMS_MAX", 4)
    topics = federation.far.backend.consensus.store.watches.feed.topics
    streams = [federation.wan_router.stream("dc2", SUBSCRIBE, asked("public")) for _ in range(10)]
    await asyncio.gather(*map(anext, streams))
    assert federation.came.count(b"PRI * HTTP/2.0") == 3
    async with asyncio.timeout(30):
        assert list(topics) == [(SERVICE, "public")]
        for stream in streams:
            await stream.aclose()
        while topics:
            await asyncio.sleep(0)
