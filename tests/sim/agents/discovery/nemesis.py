"""The faults of agents/nemesis.py, some of them also at a client agent, and these:

broken-disk    every write fails with an I/O error
other-address  a script keeps writing another address for the node, and its agent restarts
new-disk       a server comes back without data, and gets the state over a late link
no-quorum      two servers are down

reboots.py has those that reboot hosts, and tokens.py those that delete ACL tokens.
"""

import asyncio
import json

from tests.sim.agents.discovery import reboots, tokens
from tests.sim.agents.http import request
from tests.sim.agents.machine import AgentMachine
from tests.sim.agents.nemesis import FAULTS as SERVER_FAULTS
from tests.sim.agents.nemesis import POLL_SECONDS
from tests.sim.runtime import io_error

_AT_CLIENTS = ("hung-disk", "full-disk", "broken-disk", "other-address", "killed", "power-loss", "cut-off")
OWN_FAULTS = (
    *(f"{kind}:client" for kind in _AT_CLIENTS), "new-disk:follower", "no-quorum:follower", *reboots.FAULTS,
    *tokens.FAULTS,
)  # fmt: skip
FAULTS = (*OWN_FAULTS, *(each for each in SERVER_FAULTS if not each.startswith("peers-json")))
SICK_SECONDS = 10.0, 15.0
"""Longer than the bounds of the invariants."""


class DiscoveryNemesis(reboots.Reboots, tokens.DeletedTokens):
    async def _choose(self, role: str) -> AgentMachine:
        """Programs die and recover just then, so that the fault meets writes in flight. The ``server`` has some."""
        cluster = self._cluster
        hosts = {"client": cluster.clients, "server": cluster.servers[:1]}.get(role)
        victim = self._runtime.random.choice(hosts) if hosts else await super()._choose(role)
        for program in cluster.programs.values():
            if program.service == "api" and not program.is_steady and cluster.hosts[program.at].is_on.is_set():
                program.die_or_recover()
        return victim

    async def _while_sick(self) -> None:
        await asyncio.sleep(self._runtime.random.uniform(*SICK_SECONDS))

    async def _late(self, victim: AgentMachine, seconds: float = 0.8) -> None:
        """A sync takes a round trip for each write, so that of the victim falls behind."""
        self._liveness.unusable.begin(victim)
        await super()._late(victim, seconds)

    async def _broken_disk(self, victim: AgentMachine) -> None:
        def fail(operation: str, after: bool) -> None:
            raise io_error()

        before, victim.files.on_operation = victim.files.on_operation, fail
        await self._while_sick()
        victim.files.on_operation = before

    async def _other_address(self, victim: AgentMachine) -> None:
        async def keep_writing() -> None:
            node = json.dumps({"Node": victim.name, "Address": "10.9.9.9"}).encode()
            while True:
                await request(self._cluster.servers[0], "PUT", "/v1/catalog/register", node)
                await asyncio.sleep(POLL_SECONDS)

        script = self._cluster.begin(keep_writing())
        self._liveness.unusable.begin(victim)
        victim.kill()
        await asyncio.sleep(POLL_SECONDS)
        victim.start()
        while (await request(victim, "GET", "/v1/catalog/nodes")).status != 200:
            await asyncio.sleep(POLL_SECONDS)
        self._liveness.unusable.end_all(self._runtime.now)
        await self._while_sick()
        script.cancel()

    async def _new_disk(self, _: AgentMachine) -> None:
        """Not that of a server with services, which would go with it."""
        victim = next(each for each in self._cluster.servers if not each.leads and each not in self._cluster.hosts)
        self._liveness.unusable.begin(victim)
        victim.kill()
        victim.replace_disk()
        await asyncio.sleep(POLL_SECONDS)
        victim.start()
        await self._late(victim)

    async def _no_quorum(self, survivor: AgentMachine) -> None:
        cluster = self._cluster
        for each in (*cluster.servers, *cluster.clients):
            self._liveness.unusable.begin(each)
        await asyncio.gather(*(self._killed(each) for each in cluster.servers if each is not survivor))
