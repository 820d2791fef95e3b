"""Subscribers of the change feed that behave like Consul's client agents, at servers without sockets."""

import asyncio
from collections.abc import Callable, Iterator
from typing import Any

import msgspec

from pyconsul.acl.resolver import Resolver
from pyconsul.acl.rules import parse_rules
from pyconsul.api.blocking import response_of
from pyconsul.api.query import ReadOptions
from pyconsul.codec.protobuf import integer, read, sized, text
from pyconsul.model.acl import Policy
from pyconsul.model.catalog import write_health
from pyconsul.rpc.consul.endpoints import EndpointRequest, joined_body
from pyconsul.rpc.consul.subscription import subscribe
from pyconsul.rpc.forwarding.tokens import RemoteResolver, TokenRules
from pyconsul.rpc.wire.grpc_status import ABORTED
from pyconsul.server.backend import ReadMode
from pyconsul.server.tokens import TokenResolver
from pyconsul.state.fsm.commands import AclSet
from pyconsul.system.time_slices import TimeSlices
from pyconsul.telemetry.names import Metric
from pyconsul.testing.local_backend import LocalBackend
from pyconsul.testing.memory_server import MovableClock
from tests.kit.memory import MemoryAgent
from tests.support.settable_health import SettableHealth

View = dict[tuple[bytes, bytes], bytes]
"""Encoded instances by node and service ID."""


def set_policy(name: str, rules: str) -> AclSet:
    return AclSet(Policy(name, name, "", rules, parse_rules(rules), []))


class FeedServer:
    """``resolver``: makes the server's resolver of its local one; None: ACLs are disabled."""

    def __init__(self, resolver: Callable[[FeedServer, Resolver], Resolver] | None = lambda _, local: local) -> None:
        backend, self.clock = LocalBackend(), MovableClock()
        agent = self.agent = MemoryAgent(backend=backend, clock=self.clock)
        self.metrics = agent.api.metrics
        self.consensus, self.apply = backend.consensus, backend.consensus.apply
        self.health = self.consensus.health = SettableHealth()
        local = TokenResolver(lambda: self.consensus.store, self.clock, "dc1", default=False)
        agent.api.resolver = None if resolver is None else resolver(self, local)
        self.endpoints, self.time_slices = agent.rpc_endpoints, TimeSlices(self.clock)
        self.publisher, self.app = self.endpoints.publisher, agent.app

    def count(self, metric: Metric) -> int:
        return int(self.metrics.count(metric).total)

    async def settle(self) -> None:
        """Until nothing is left to deliver. The pauses between rounds must be off, or the subscribers few."""
        idle = 0
        while idle < 3:
            await asyncio.sleep(0)
            idle = 0 if self.publisher._queue or self.publisher._turn else idle + 1

    async def plain_read(self, agent: Agent) -> View:
        """What HTTP shows to the agent's token; nothing if it is refused."""
        path = f"GET /v1/health/{'connect' if agent.connect else 'service'}/{{service}}"
        asked = EndpointRequest(path, agent.service.encode(), options=ReadOptions(ReadMode.STALE))
        response = await response_of(self.endpoints.request(self.time_slices, asked, agent.secret.encode(), b""))
        if response.status == 403:
            return {}
        rows = msgspec.json.decode(await joined_body(response, self.time_slices))
        return dict(_keyed(read(write_health(2, row))[2]) for row in rows)


def through_primary(server: FeedServer, primary: Resolver) -> Resolver:
    async def ask(secret: str) -> TokenRules:
        token = primary.resolve(secret)
        return TokenRules(token.accessor_id, token.authorizer.rules)

    return RemoteResolver(ask, server.clock, 30, "deny", default=False, metrics=server.metrics)


class Agent:
    """A ``GrpcStream``, and the materialized view behind it. ``status``: how the stream ended; None: it is open."""

    def __init__(self, service: str, secret: str = "", connect: bool = False) -> None:
        self.service, self.secret, self.connect = service, secret, connect
        self.view: View = {}
        self.index = self.unsent_bytes = 0
        self.writes: list[bytes] = []
        self.status: int | None = 0
        self.is_slow = False
        self.on_drain: Callable[[], None] | None = None
        self.on_close: Callable[[], None] | None = None
        self._snapshot: list[bytes] | None = None

    def subscribe(self, server: FeedServer) -> Agent:
        self.disconnect()
        self.status, self.unsent_bytes, self._snapshot = None, 0, None if self.index else []
        request = integer(1, 1 + self.connect) + text(3, self.secret) + integer(4, self.index)
        subscribe(server.endpoints, server.time_slices, request + sized(10, text(1, self.service)), self)
        return self

    def disconnect(self) -> None:
        if self.status is None and self.on_close is not None:
            self.status = 0
            self.on_close()

    def drain(self) -> None:
        self.is_slow, self.unsent_bytes = False, 0
        if self.status is None and self.on_drain is not None:
            self.on_drain()

    def end(self, code: int, message: str) -> None:
        assert self.status is None
        assert message != "internal error"
        self.status = code
        if code == ABORTED:
            self.view, self.index = {}, 0

    def write(self, data: bytes) -> None:
        self.writes.append(data)
        self.unsent_bytes += len(data) * self.is_slow
        at = 0
        while at < len(data):
            end = at + 5 + int.from_bytes(data[at + 1 : at + 5], "big")
            self._handle(read(data[at + 5 : end]))
            at = end

    def _handle(self, event: dict[int, Any]) -> None:
        if 3 in event:
            self.view, self.index, self._snapshot = {}, 0, []
        elif 2 in event:
            assert self._snapshot is not None
            self._update(self._snapshot, event[1])
            self._snapshot = None
        elif self._snapshot is not None:
            self._snapshot.append(event[4])
        else:
            assert event[1] > self.index or (event[1] == self.index and not event[4])
            self._update([event[4]], event[1])

    def _update(self, batches: list[bytes], index: int) -> None:
        self.index = index
        for change in (change for batch in batches for change in _repeated(batch)):
            update: Any = read(read(change)[10])
            key, instance = _keyed(update[2])
            if update.get(1):
                del self.view[key]  # only what it was shown: a removal names the instance
            else:
                self.view[key] = instance


def _keyed(instance: Any) -> tuple[tuple[Any, Any], bytes]:
    parts: Any = read(instance)
    return (read(parts[1])[2], read(parts[2])[2]), instance


def _repeated(batch: bytes) -> Iterator[bytes]:
    at = 0
    while at < len(batch):
        size = shift = 0
        while True:
            at += 1
            size |= (batch[at] & 127) << shift
            shift += 7
            if batch[at] < 128:
                break
        yield batch[at + 1 : at + 1 + size]
        at += 1 + size
