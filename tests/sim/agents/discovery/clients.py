"""Load balancers, which ask an agent for the passing instances of a service in every way that it offers."""

import asyncio
import contextlib
import itertools
import json
from typing import TYPE_CHECKING, Any, NamedTuple

import dns.message
import dns.rcode

from tests.sim.agents.discovery.invariants import Ports
from tests.sim.agents.discovery.programs import SERVICES
from tests.sim.agents.history import UNDERSTATED_SECONDS_MAX
from tests.sim.agents.http import request
from tests.sim.agents.machine import AgentMachine
from tests.sim.runtime import Violation
from tests.sim.servers.sockets import SimSocket

if TYPE_CHECKING:
    from tests.sim.agents.discovery.cluster import DiscoverySimulation

DNS_PORT = 8600
WAYS = ("default", "stale", "cached", "DNS")
LAG_SECONDS = 5.0
"""How far watchers, caches and DNS may be behind the catalog, while their agent reaches a quorum."""
APPLY_SECONDS = 0.1
"""How long after the first server the leader may apply a write, and acknowledge it."""


class Result(NamedTuple):
    passing: Ports
    index: int | None = None
    last_contact_seconds: float = 0.0


class _Resolver(asyncio.DatagramProtocol):
    def __init__(self) -> None:
        self.answers: asyncio.Queue[bytes] = asyncio.Queue()

    def datagram_received(self, data: bytes, addr: Any) -> None:
        self.answers.put_nowait(data)


class LoadBalancers:
    def __init__(self, cluster: DiscoverySimulation) -> None:
        self._cluster, self._runtime, self._checker = cluster, cluster.runtime, cluster.history
        self._ports = itertools.count(1024)
        self._watched: dict[tuple[AgentMachine, str, str], Result] = {}

    async def poll(self, at: AgentMachine) -> None:
        chance = self._runtime.random
        while True:
            await asyncio.sleep(chance.uniform(0.1, 0.7))
            self._cluster.begin(self._read(at, chance.choice(WAYS), chance.choice(SERVICES)))

    async def watch(self, at: AgentMachine, way: str, service: str) -> None:
        """With blocking queries, none of which times out before a missed change is noticed."""
        result = self._watched[at, way, service] = Result(Ports(), 0)
        while True:
            process = at.process
            query = self._cluster.begin(self._get(at, way, service, f"&index={result.index}", None))
            while not query.done() and at.process is process:  # after a power loss, no response ever comes
                await asyncio.wait([query], timeout=1.0)
            if not query.cancel() and query.result() is not None:
                result = self._watched[at, way, service] = query.result()
                self._check_watcher(at, way, service)
                self._cluster.count("blocking queries")
            else:
                await asyncio.sleep(0.5)

    def check_watchers(self) -> None:
        for watcher in self._watched:
            self._check_watcher(*watcher)

    def _check_watcher(self, at: AgentMachine, way: str, service: str) -> None:
        who, result = f"a {way} watcher of {service} at {at.name}", self._watched[at, way, service]
        since = self._checker.outdated_since(who, service, result.passing, result.index)
        if self._checker.seconds_since(since, at) > LAG_SECONDS:
            raise Violation(f"{who} misses the change at {since:.1f}: {result} ({self._cluster.nemesis.fault})")

    async def _read(self, at: AgentMachine, way: str, service: str) -> None:
        called, disk_since, who = self._runtime.now, at.disk_since, f"a {way} read of {service} at {at.name}"
        result = await (self._resolve(at, service) if way == "DNS" else self._get(at, way, service, "", 10.0))
        self._cluster.count(f"reads: {way}" if result else f"failed: {way} read")
        if result is None:
            return
        since = self._checker.outdated_since(who, service, result.passing, result.index)
        if since < disk_since:
            raise Violation(f"{who} shows a state from before that server's disk: {result}")
        if way == "default":
            is_too_old = called - since > APPLY_SECONDS
        elif way == "stale":
            is_too_old = called - since > result.last_contact_seconds + UNDERSTATED_SECONDS_MAX
        else:
            is_too_old = self._checker.seconds_since(since, at) - (self._runtime.now - called) > LAG_SECONDS
        if is_too_old:
            raise Violation(f"{who} is outdated by {called - since:.1f} s: {result} ({self._cluster.nemesis.fault})")

    async def _get(
        self, at: AgentMachine, way: str, service: str, more: str, seconds_max: float | None
    ) -> Result | None:
        target = f"/v1/health/service/{service}?passing{'' if way == 'default' else '&' + way}{more}"
        response = await request(at, "GET", target, seconds_max=seconds_max)
        if response.status != 200:
            return None
        passing, headers = Ports(each["Service"]["Port"] for each in json.loads(response.body)), response.headers
        return Result(passing, int(headers["x-consul-index"]), int(headers["x-consul-lastcontact"]) / 1000)

    async def _resolve(self, at: AgentMachine, service: str) -> Result | None:
        question = dns.message.make_query(f"{service}.service.consul", "SRV", use_edns=0, payload=4096, id=1)
        sock = SimSocket((self._cluster.users.host, next(self._ports)))
        transport, resolver = await asyncio.get_running_loop().create_datagram_endpoint(_Resolver, sock=sock)
        with contextlib.closing(transport), contextlib.suppress(TimeoutError):
            transport.sendto(question.to_wire(), (at.host, DNS_PORT))
            async with asyncio.timeout(5.0):
                answer = dns.message.from_wire(await resolver.answers.get())
            if answer.rcode() in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN):
                return Result(Ports(record.port for records in answer.answer for record in records))
        return None
