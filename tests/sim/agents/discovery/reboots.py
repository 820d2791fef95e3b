"""Faults that reboot hosts. Their programs end, and about half of them come back.

reboot, power-cut             one host, in order or not. In order, a client agent leaves, and a server only stops
full-reboot, blackout         all hosts, which boot at different times. After a blackout, each still has its lock
…-and-loss                    the same, but the chosen host never returns. Its instances must go, and its lock
"""

import asyncio
import json
from collections.abc import Sequence

from pyconsul.server.leadership.lost_members import LOST_SECONDS
from tests.sim.agents.http import request
from tests.sim.agents.machine import AgentMachine
from tests.sim.agents.nemesis import POLL_SECONDS, Nemesis
from tests.sim.runtime import Violation
from tests.sim.servers.sockets import RETRY_MAX

FAULTS = (
    *(f"{kind}:{role}" for kind in ("reboot", "power-cut") for role in ("client", "server")),
    *(f"{kind}{loss}:client" for kind in ("full-reboot", "blackout") for loss in ("", "-and-loss")),
)
OFF_SECONDS = 1.0, 20.0
"""Shorter and longer than gossip takes to find a failure."""
LATE_BOOT_SECONDS = 25.0
"""How long after the servers a client agent may return."""
GONE_SECONDS = 45.0
"""From when the other hosts are ready until a lost one has left discovery."""
assert LATE_BOOT_SECONDS < LOST_SECONDS


class Reboots(Nemesis):
    async def _reboot(self, victim: AgentMachine, in_order: bool = True) -> None:
        await self._switch_off(victim, in_order)
        await self._boot(victim, self._runtime.random.uniform(*OFF_SECONDS))

    async def _power_cut(self, victim: AgentMachine) -> None:
        await self._reboot(victim, in_order=False)

    async def _full_reboot(self, _: AgentMachine) -> None:
        await self._outage(in_order=True)

    async def _blackout(self, _: AgentMachine) -> None:
        await self._outage(in_order=False)

    async def _full_reboot_and_loss(self, victim: AgentMachine) -> None:
        await self._outage(in_order=True, lost=[victim])

    async def _blackout_and_loss(self, victim: AgentMachine) -> None:
        await self._outage(in_order=False, lost=[victim])

    async def _outage(self, in_order: bool, lost: Sequence[AgentMachine] = ()) -> None:
        cluster, chance = self._cluster, self._runtime.random
        everybody = [*cluster.servers, *cluster.clients]
        lost = lost if len(cluster.clients) > 1 else ()  # later faults need a client agent
        locks = {each: await self._lock(each) for each in everybody}
        for each in everybody:
            self._silence(each)
        await asyncio.gather(*(self._switch_off(each, in_order) for each in everybody))
        for each in lost:
            cluster.clients.remove(each)
            cluster.lost.append(each)
        await asyncio.sleep(chance.uniform(*OFF_SECONDS))
        await asyncio.gather(
            *(self._boot(each, chance.uniform(0.0, 10.0)) for each in cluster.servers),
            *(self._boot(each, chance.uniform(0.0, LATE_BOOT_SECONDS)) for each in cluster.clients),
        )
        await self.settle()
        if lost:
            await asyncio.sleep(GONE_SECONDS)
        for each, key in locks.items():
            if each in lost:
                cluster.history.check_gone(each)
                if await self._is_locked(key):
                    raise Violation(f"{each.name} has not returned, and keeps its lock ({self.fault})")
            elif not in_order and not await self._is_locked(key):
                raise Violation(f"{each.name} has returned in time, and has lost its lock ({self.fault})")

    async def _switch_off(self, host: AgentMachine, in_order: bool) -> None:
        self._silence(host)
        if in_order:
            await asyncio.sleep(self._runtime.random.uniform(0.0, 5.0))
            await (host.terminate(power=True) if host.is_server else host.leave(power=True))
        else:
            host.kill(power=True)
        if host in self._cluster.hosts:
            self._cluster.hosts[host].switch_off()

    async def _boot(self, host: AgentMachine, after_seconds: float) -> None:
        await asyncio.sleep(after_seconds)
        self._give_up_streams(host)
        if host in self._cluster.hosts:
            self._cluster.hosts[host].boot()
        host.start()
        await asyncio.sleep(RETRY_MAX)

    async def _lock(self, at: AgentMachine) -> str:
        """Returns the key. Its session has no TTL, so it depends on the node's health alone."""
        key = f"/v1/kv/locks/{at.name}/{self._runtime.now}"
        session = json.loads(await self._response(at, "PUT", "/v1/session/create"))["ID"]
        await self._response(at, "PUT", f"{key}?acquire={session}")
        return key

    async def _is_locked(self, key: str) -> bool:
        return "Session" in json.loads(await self._response(self._cluster.servers[0], "GET", key))[0]

    async def _response(self, at: AgentMachine, method: str, target: str) -> bytes:
        while True:
            if (response := await request(at, method, target)).status == 200:
                return response.body
            await asyncio.sleep(POLL_SECONDS)
