"""Plays pyconsul's client agents with their own RPC client: the phases of ``consul_agents/fleet.go``, in one process.

It is a player as ``player.py`` describes it.
"""

import asyncio
import gc
import json
import logging
import random
import re
import ssl
import sys
import time
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import nullcontext
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

import msgspec
import uvloop

from compat.bench.fleet.plan import LEADER_KILLED, RPC_PORT, Plan, Tally, node_name
from pyconsul.api.blocking import buffered, response_of
from pyconsul.api.caller import Caller
from pyconsul.api.catalog.health import ROUTES
from pyconsul.api.query import Query
from pyconsul.errors import CallerError, PyconsulError
from pyconsul.model.catalog import Check, Node, Service
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Response
from pyconsul.rpc.forwarding.client_side import ClientRpc
from pyconsul.rpc.forwarding.consensus import ClientConsensus
from pyconsul.rpc.forwarding.http_messages import HttpAnswer
from pyconsul.rpc.forwarding.routes import ViewedEndpoint
from pyconsul.rpc.forwarding.server_list import ServerList
from pyconsul.rpc.forwarding.server_monitor import poll_seconds
from pyconsul.rpc.forwarding.view_messages import VIEWED_PATH
from pyconsul.server.backend import ReadMode
from pyconsul.server.peer_rpc.rpc_methods import SERVER_HEALTH
from pyconsul.server.tags import parse_server, server_tags
from pyconsul.state.fsm.commands import Register
from pyconsul.system.clock import SystemClock
from pyconsul.testing.config import agent_config
from tests.kit.memory import MemoryAgent

HOLD_SECONDS = 7.0
ALIVE = 1
HANDSHAKES_MAX = 300
"""This one process could not finish more TLS handshakes within the timeout of a dial."""
STAMP = re.compile(rb'"Output":"(\d+)"')
(HEALTH,) = (route.endpoints[b"GET"] for route in ROUTES if route.template == VIEWED_PATH)

parsed = lru_cache(Query.parse)
stamps: dict[tuple[int, int], int] = {}
"""The newest stamp by service and index, so that thousands of equal responses are searched once."""


class Counts:
    """What the current phase has seen."""

    def __init__(self) -> None:
        self.delays_ms: list[float] = []
        self.errors: list[str] = []

    def take(self, finished: bool) -> Tally:
        delays, errors = sorted(self.delays_ms), self.errors
        self.delays_ms, self.errors = [], []
        quantiles = [delays[len(delays) * percent // 100] for percent in (50, 99) if delays]
        return Tally(finished, len(errors), errors[-1] if errors else "", len(delays), *quantiles)


@dataclass
class Watcher:
    """A change writes its time into the output of a check. ``seen``: the newest such stamp; -1 before any response."""

    service: int
    seen: int = -1


class Agent:
    def __init__(self, plan: Plan, number: int, tls: ssl.SSLContext | None, counts: Counts, caller: Caller) -> None:
        self._node = Node("", node_name(number), plan.address(number), "dc1")
        self._token = plan.token(number)
        self._counts = counts
        self.syncing = asyncio.Lock()
        """An agent sends its changes one after the other."""
        servers, tags = ServerList(random), server_tags("", "dc1", RPC_PORT, False, 0, None)
        servers.update([parse_server(address, address, ALIVE, tags) for address in plan.servers])
        self._rpc = ClientRpc(servers, SystemClock(), random, HOLD_SECONDS)
        self._rpc.dialer.context, self._rpc.dialer.server_name = tls, "server.dc1.consul" if tls else ""
        self._rpc.dialer.bind(self._node.address, logging.getLogger())  # servers limit the connections of each address
        self._consensus = ClientConsensus(self._rpc, self._node.node, lambda command: self._token)
        self._caller = msgspec.structs.replace(caller, node=self._node.node)
        self._health = ViewedEndpoint(HEALTH, VIEWED_PATH, self._rpc).serve
        self._headers = {b"x-consul-token": self._token.encode()}
        self._mode = b"" if plan.protocol == "default-views" else b"stale&"

    async def _retried[T](self, request: Callable[[], Awaitable[T]]) -> T:
        while True:
            try:
                return await request()
            except PyconsulError as error:
                self._counts.errors.append(str(error))
                await asyncio.sleep(random.uniform(0.2, 1.0))

    async def _http(self, method: bytes, target: str, body: bytes = b"") -> HttpAnswer:
        async def request() -> HttpAnswer:
            answer = await self._rpc.request(self._node.node, method, target.encode(), body, self._token)
            if answer.status != 200:
                raise CallerError(answer.body.decode(), answer.status)
            return answer

        return await self._retried(request)

    async def register(self, service: int, slot: int, status: str, stamp: int) -> None:
        node, name, id_ = self._node.node, f"svc-{service}", f"svc-{service}-{slot}"
        instance = Service(node, id_, name, ["v1", "zone-a"], port=8000 + slot)
        check = Check(node, f"service:{id_}", "health", status, output=str(stamp), service_id=id_)
        await self._retried(lambda: self._consensus.write(Register(self._node, instance, [check])))

    async def follow(self, watcher: Watcher) -> None:
        index = 1  # already the first query opens the view

        async def query() -> Response:
            name, parameters = b"svc-%d" % watcher.service, b"%bindex=%d&wait=5m" % (self._mode, index)
            request = Request(b"GET", b"/v1/health/service/%b?%b" % (name, parameters), self._headers)
            response = await buffered(await response_of(self._health(self._caller, request, name, parsed(parameters))))
            if response.status != 200:
                raise CallerError(response.body.decode(), response.status)
            return response

        while True:
            response = await self._retried(query)
            index = response.info.index or 0
            if (watcher.service, index) not in stamps:
                stamps[watcher.service, index] = max(map(int, STAMP.findall(response.body)), default=-1)
            newest = stamps[watcher.service, index]
            if newest > max(0, watcher.seen):
                self._counts.delays_ms.append((time.time_ns() - newest) / 1e6)
            watcher.seen = max(watcher.seen, newest)

    async def send_coordinate(self) -> None:
        position = {"Vec": [random.random() / 1000, *[0.0] * 7], "Error": 1.5, "Adjustment": 0.0, "Height": 1e-5}
        body = json.dumps({"Node": self._node.node, "Coord": position}).encode()
        await self._http(b"PUT", "/v1/coordinate/update", body)

    async def poll_servers(self) -> None:
        """The requests of ``ServerMonitor``, which would take the delays of this process for those of a server."""
        for address in self._rpc.addresses_in_use():
            self._rpc.pool.client(address).call(SERVER_HEALTH, None, lambda failure, report: None)

    async def read_own_node(self) -> None:
        await self._retried(lambda: self._consensus.read(ReadMode.STALE))


class Fleet:
    """Instances are numbered through all agents, and belong to the services in turn. All agents follow service 0."""

    def __init__(self, plan: Plan, tasks: asyncio.TaskGroup) -> None:
        self.counts = Counts()
        self._plan = plan
        self._tasks = tasks
        self._dialing = asyncio.Semaphore(HANDSHAKES_MAX)
        tls = tls_context(plan.certificates) if plan.certificates else None
        caller = MemoryAgent(agent_config(use_streaming_backend=plan.protocol != "forwarding")).caller
        self._agents = [Agent(plan, number, tls, self.counts, caller) for number in range(plan.agents)]
        self._instances = range(plan.agents * plan.per_agent)
        self._services = max(1, len(self._instances) // plan.instances)
        self._newest = [0] * self._services
        self._watchers: list[Watcher] = []
        self.phases: dict[str, Callable[[], Awaitable[object]]] = {
            "register": lambda: asyncio.gather(*map(self._register, range(plan.agents))),
            "follow": self._follow,
            "idle": lambda: asyncio.sleep(plan.seconds / 4),
            "changes": lambda: self._deliver(*map(self._change_in_turn, range(plan.changes))),
            "rollout": lambda: self._deliver(*map(self._change, self._instances[:: self._services])),
            LEADER_KILLED: lambda: self._deliver(*map(self._change, range(self._services))),
        }

    async def _register(self, number: int) -> None:
        for slot in range(self._plan.per_agent):
            service = (number * self._plan.per_agent + slot) % self._services
            async with nullcontext() if slot or not self._plan.certificates else self._dialing:
                await self._agents[number].register(service, slot, "passing", 0)

    async def _follow(self) -> None:
        count = self._plan.agents
        for number, agent in enumerate(self._agents):
            self._tasks.create_task(every(max(15, count / 64), agent.send_coordinate))
            self._tasks.create_task(every(60 * (1 + ((count - 1) // 128).bit_length()), agent.read_own_node))
            self._tasks.create_task(every(poll_seconds(count, len(self._plan.servers)), agent.poll_servers))
            for watch in range(self._plan.watches):
                self._watchers.append(Watcher(watch and (number * 7 + watch * 13) % self._services))
                self._tasks.create_task(agent.follow(self._watchers[-1]))
        await self._deliver()

    async def _deliver(self, *changes: Coroutine[Any, Any, None]) -> None:
        """Returns when every watcher has the last change of its service."""
        await asyncio.gather(*changes)
        for watcher in self._watchers:
            while watcher.seen < self._newest[watcher.service]:
                await asyncio.sleep(0.01)

    async def _change_in_turn(self, number: int) -> None:
        await asyncio.sleep(number / self._plan.rate)
        await self._change(random.choice(self._instances) if number % self._plan.rate else 0)

    async def _change(self, instance: int) -> None:
        (number, slot), service = divmod(instance, self._plan.per_agent), instance % self._services
        async with self._agents[number].syncing:
            stamp = self._newest[service] = time.time_ns()
            await self._agents[number].register(service, slot, random.choice(("passing", "critical")), stamp)


def tls_context(folder: str) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(f"{folder}/consul-agent-ca.pem")
    context.load_cert_chain(f"{folder}/dc1-client-consul-0.pem", f"{folder}/dc1-client-consul-0-key.pem")
    return context


async def every(seconds: float, work: Callable[[], Awaitable[None]]) -> None:
    await asyncio.sleep(random.uniform(0, seconds))
    while True:
        await work()
        await asyncio.sleep(seconds)


async def main() -> None:
    gc.disable()  # a collection of thousands of agents would show as latency of the servers
    plan = msgspec.json.decode(sys.stdin.readline(), type=Plan)
    async with asyncio.TaskGroup() as tasks:
        fleet = Fleet(plan, tasks)
        while phase := (await asyncio.to_thread(sys.stdin.readline)).strip():
            try:
                await asyncio.wait_for(fleet.phases[phase](), plan.patience)
                finished = True
            except TimeoutError:
                finished = False
            print(msgspec.json.encode(fleet.counts.take(finished)).decode(), flush=True)
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            task.cancel()


if __name__ == "__main__":
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(main())
