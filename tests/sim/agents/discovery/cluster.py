"""A run: both client agents and one server have services, and load balancers ask all agents, during faults."""

import asyncio
import errno
import random
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any
from unittest import mock

from pyconsul.local import check_sockets
from pyconsul.local.anti_entropy import AntiEntropy
from pyconsul.state.fsm import commands
from pyconsul.system import time_slices
from tests.sim.agents.cluster import AgentSimulation, acl_settings
from tests.sim.agents.discovery import tokens
from tests.sim.agents.discovery.clients import DNS_PORT, LoadBalancers
from tests.sim.agents.discovery.invariants import SYNC_SECONDS, DiscoveryChecker
from tests.sim.agents.discovery.nemesis import FAULTS, DiscoveryNemesis
from tests.sim.agents.discovery.programs import SERVICES, TTL_SECONDS, Deployments, Program
from tests.sim.agents.http import request
from tests.sim.agents.liveness import CHECK_SECONDS
from tests.sim.agents.machine import AgentMachine
from tests.sim.runtime import Violation, current_process, os_error

PAUSES_SECONDS = (0.7, 2.0, 30.0)
"""Between deployments, one for each host. At a busy one, the next change would make up for a sync that is missing."""


class DiscoverySimulation(AgentSimulation):
    """``faults``: instead of the two of the seed. ``programs``: by port. ``hosts``: the machines that have some.
    ``lost``: former ``clients``, which never return.
    """

    seconds_per_fault = 200.0

    def __init__(self, seed: int, faults: Sequence[str] | None = None, story: bool = False) -> None:
        chance = random.Random(f"discovery of {seed}")
        drawn = [FAULTS[seed % len(FAULTS)], chance.choice(FAULTS)]
        super().__init__(seed, drawn if faults is None else faults, story=story)
        self.programs: dict[int, Program] = {}
        self.lost: list[AgentMachine] = []
        self.has_acls = not set(self.setting.faults).isdisjoint(tokens.FAULTS)
        self.agent_secrets: dict[AgentMachine, str] = {}
        self.history = DiscoveryChecker(self)
        self.nemesis = DiscoveryNemesis(self)
        pauses = zip((*self.clients, self.servers[0]), chance.sample(PAUSES_SECONDS, 3), strict=True)
        self.hosts = {at: Deployments(self, at, seconds) for at, seconds in pauses}
        self.runtime.after_step = self.history.after_step

    def more_settings(self, machine: AgentMachine) -> str:
        cache = "dns_config { use_cache = true }" if machine.name == "c1" else ""
        services = self.hosts[machine].hcl() if machine in self.hosts else ""
        acls = acl_settings(agent=self.agent_secrets.get(machine, "")) if self.has_acls else ""
        return f"ports {{ dns = {DNS_PORT} }}\n{cache}\n{services}\n{acls}"

    def run(self) -> None:
        write = AntiEntropy._write

        async def watched_write(sync: AntiEntropy, command: Any, *more: Any) -> bool:
            with self.history.awaiting(current_process().owner, commands.encode(command)):
                return await write(sync, command, *more)

        with (
            mock.patch.object(AntiEntropy, "_write", watched_write),
            mock.patch.object(check_sockets, "dial_socket", self._dial),
            mock.patch.object(time_slices, "SystemClock", SimpleNamespace(monotonic=lambda: self.runtime.now)),
        ):
            super().run()

    async def _dial(self, address: str) -> SimpleNamespace:
        await asyncio.sleep(self.network.delay())
        if not self.programs[int(address.rpartition(":")[2])].is_alive:
            raise os_error(errno.ECONNREFUSED)
        return SimpleNamespace(close=lambda: None)

    async def _play(self) -> None:
        await self.nemesis.settle()
        balancers = LoadBalancers(self)
        for deployments in self.hosts.values():
            deployments.begin()
        for at in (*self.servers, *self.clients):
            self.begin(balancers.poll(at))
        for at in self.clients:
            for way, service in zip(
                ("default", "stale", "cached"), self.runtime.random.sample(SERVICES, 3), strict=True
            ):
                self.begin(balancers.watch(at, way, service))
        self.begin(self._keep_checking(balancers))
        await asyncio.sleep(2.0)
        await self.nemesis.run(self.setting.faults)
        await asyncio.sleep(SYNC_SECONDS + TTL_SECONDS + 2 * CHECK_SECONDS)  # what is still wrong is found out
        for at in (each for each in self.hosts if each not in self.lost):
            response = await request(at, "PUT", "/v1/agent/service/register", b'{"Name": "last"}')
            if response.status != 200:
                raise Violation(f"{at.name} refuses registrations after the faults: {response}")

    async def _keep_checking(self, balancers: LoadBalancers) -> None:
        """A bound can also pass while nothing happens."""
        while True:
            await asyncio.sleep(CHECK_SECONDS)
            self.history.check_catalog()
            balancers.check_watchers()
