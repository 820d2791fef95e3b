"""The programs that offer services on a machine, and their deployments. They are the truth that discovery must tell.

api  is registered once over HTTP, with a TCP or a TTL check, and then only dies and recovers. Its steady programs have
     a lenient check that runs rarely, and die only with their host
web  also gets other checks and IDs over HTTP, goes into maintenance, and is replaced by new programs
db   is in the agent's configuration, and reloads change its IDs, its checks and its programs
"""

import asyncio
import contextlib
import json
import math
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from tests.sim.agents.http import request
from tests.sim.agents.machine import AgentMachine

if TYPE_CHECKING:
    from tests.sim.agents.discovery.cluster import DiscoverySimulation

SERVICES = ("api", "web", "db")
INTERVAL_SECONDS, TTL_SECONDS = 1, 3
STEADY_CHECK = {"interval": "60s", "FailuresBeforeCritical": 3}
FIRST_PORT = 20_000


class Program:
    """Its ``port`` identifies it, under whatever ID it is registered.

    ``is_offered``: it is registered and not in maintenance; None while a request to change that has no response.
    """

    def __init__(self, cluster: DiscoverySimulation, at: AgentMachine, service: str, is_alive: bool) -> None:
        self.at, self.service, self.port = at, service, FIRST_PORT + len(cluster.programs)
        self.id, self.check_id = f"{service}-{self.port}", f"check-{self.port}"
        self.has_ttl = self.is_steady = False
        self.is_alive = is_alive
        self.is_offered: bool | None = False
        self.since = -math.inf
        """When ``is_healthy`` last changed."""
        self._runtime = cluster.runtime
        cluster.programs[self.port] = self

    def __str__(self) -> str:
        return f"{self.service} at {self.at.name}:{self.port}"

    @property
    def is_healthy(self) -> bool | None:
        return self.is_alive and self.is_offered

    @contextlib.contextmanager
    def changing(self) -> Iterator[None]:
        before = self.is_healthy
        yield
        if self.is_healthy is not before:
            self.since = self._runtime.now
            self.at.cluster.log("--", f"{self}: healthy: {self.is_healthy}")

    def offer(self, is_offered: bool | None) -> None:
        with self.changing():
            self.is_offered = is_offered

    def die_or_recover(self) -> None:
        with self.changing():
            self.is_alive = not self.is_alive

    def check(self) -> dict[str, Any]:
        """Without its ID. It begins with the true status."""
        probe = {"tcp": f"{self.at.host}:{self.port}", "interval": f"{INTERVAL_SECONDS}s"}
        probe |= STEADY_CHECK if self.is_steady else {}
        status = "passing" if self.is_alive else "critical"
        return {"status": status, **({"ttl": f"{TTL_SECONDS}s"} if self.has_ttl else probe)}


class Deployments:
    """Those of one machine. ``pause_seconds``: the mean time between the changes of ``web``, and of ``db``."""

    def __init__(self, cluster: DiscoverySimulation, at: AgentMachine, pause_seconds: float) -> None:
        self._cluster, self._at, self._chance = cluster, at, cluster.runtime.random
        self._pause_seconds = pause_seconds
        self._configured: list[Program] = []
        self.with_token: list[tuple[Program, str]] = []
        """Further programs in the agent's configuration, each with the secret of its own ACL token."""
        self.steady: list[Program] = []
        self.is_on = asyncio.Event()
        self.is_on.set()

    def switch_off(self) -> None:
        self.is_on.clear()
        for program in self._programs():
            if program.is_alive:
                program.die_or_recover()

    def boot(self) -> None:
        """About half of the programs come back."""
        for program in self._programs():
            if self._chance.random() < 0.5:
                program.die_or_recover()
        self.is_on.set()

    def _programs(self) -> list[Program]:
        return [each for each in self._cluster.programs.values() if each.at is self._at]

    def begin(self) -> None:
        for _ in range(3):
            steady = Program(self._cluster, self._at, "api", is_alive=True)
            steady.is_steady = True
            self.steady.append(steady)
            self._cluster.begin(self._register(steady))
        for work in (self._run_api(has_ttl=False), self._run_api(has_ttl=True), self._run_web(), self._run_db()):
            self._cluster.begin(work)

    def hcl(self) -> str:
        """The services of the agent's configuration."""
        blocks = []
        for each, secret in (*((each, "") for each in self._configured), *self.with_token):
            check = ", ".join(f'{key} = "{value}"' for key, value in {"id": each.check_id, **each.check()}.items())
            service = f'name = "{each.service}", id = "{each.id}", port = {each.port}, token = "{secret}"'
            blocks.append(f"{{ {service}, check = {{ {check} }} }}")
        return f"services = [{', '.join(blocks)}]"

    async def _run_api(self, has_ttl: bool) -> None:
        program = Program(self._cluster, self._at, "api", is_alive=True)
        program.has_ttl = has_ttl
        await self._register(program)
        if has_ttl:
            self._cluster.begin(self._send_heartbeats(program))
        while True:
            since = program.since
            await asyncio.sleep(self._chance.uniform(1.0, 12.0))
            await self.is_on.wait()
            if program.since == since:  # what the nemesis has done lasts for a while, too
                program.die_or_recover()

    async def _send_heartbeats(self, program: Program) -> None:
        while True:
            await asyncio.sleep(INTERVAL_SECONDS)
            if program.is_alive:
                self._cluster.begin(request(self._at, "PUT", f"/v1/agent/check/pass/{program.check_id}"))

    async def _run_web(self) -> None:
        program = self._new_program("web")
        await self._register(program)
        while True:
            match await self._next_change("health", "check ID", "check ID", "ID", "program", "maintenance"):
                case "health":
                    program.die_or_recover()
                case "check ID":
                    program.check_id = self._other_id(program.check_id)
                    await self._register(program)
                case "ID":
                    old_id, program.id, program.check_id = program.id, program.id + "x", program.check_id + "x"
                    await self._register(program)
                    await self._put(f"service/deregister/{old_id}", {})
                case "program":
                    old, program = program, self._new_program("web")
                    await self._register(program)
                    await self._put(f"service/deregister/{old.id}", {old: False})
                case "maintenance":
                    await self._put(f"service/maintenance/{program.id}?enable=true", {program: False})
                    await asyncio.sleep(self._chance.uniform(0.0, 10.0))
                    await self._put(f"service/maintenance/{program.id}?enable=false", {program: True})

    async def _run_db(self) -> None:
        change = "program"
        while True:
            old = self._configured
            if change == "program":
                self._configured = [self._new_program("db") for _ in range(2)]
            for each in old:
                if change in ("ID", "both IDs"):
                    each.id = self._other_id(each.id)
                if change in ("check ID", "both IDs"):
                    each.check_id = self._other_id(each.check_id)
            await self._put("reload", dict.fromkeys(old, False) | dict.fromkeys(self._configured, True))
            while (change := await self._next_change("health", "ID", "check ID", "both IDs", "program")) == "health":
                self._chance.choice(self._configured).die_or_recover()

    def _new_program(self, service: str) -> Program:
        return Program(self._cluster, self._at, service, is_alive=self._chance.random() < 0.6)

    def _other_id(self, id_: str) -> str:
        return id_.swapcase() if self._chance.random() < 0.25 else id_ + "x"

    async def _next_change(self, *kinds: str) -> str:
        await asyncio.sleep(self._chance.expovariate(1 / self._pause_seconds))
        await self.is_on.wait()
        kind = self._chance.choice(kinds)
        self._cluster.count(f"changes: {kind}")
        return kind

    async def _register(self, program: Program) -> None:
        check = {"CheckID": program.check_id, **program.check()}
        service = {"Name": program.service, "ID": program.id, "Port": program.port, "Check": check}
        await self._put("service/register?replace-existing-checks", {program: True}, service)

    async def _put(self, path: str, offers: dict[Program, bool], body: Any = None) -> None:
        """Repeats a request until it is acknowledged. ``offers``: what it does to ``is_offered``."""
        for program, is_offered in offers.items():
            if program.is_offered != is_offered:
                program.offer(None)
        data = b"" if body is None else json.dumps(body).encode()
        while True:
            await self.is_on.wait()
            response = await request(self._at, "PUT", f"/v1/agent/{path}", data)
            self._cluster.log("--", f"{path} at {self._at.name} {data.decode()}: {response}")
            if response.status == 200 or (response.status == 404 and "deregister" in path):
                break
            self._cluster.count("failed: deployment")
            await asyncio.sleep(1.0)
        for program, is_offered in offers.items():
            program.offer(is_offered)
