"""Makes one server sick, heals it, and waits until the cluster is healthy again. So a healthy quorum always exists,
except during a recovery by ``peers.json``.

cut-off, deaf, mute              it loses the other servers in both directions, inwards, or outwards
late, very-late                  it gets the other servers' messages 0.8 s late, or 2 to 6 s
full-disk, slow-disk, hung-disk  it cannot write, takes up to 4 s for a write, or finishes none
paused, killed, power-loss       it stands still, dies, or goes silent and loses what was not synced
peers-json                       it misses some writes, survives alone, is recovered, and gets two empty servers
"""

import asyncio
import json
from collections.abc import Sequence
from typing import TYPE_CHECKING

from pyconsul.server.config import TICK_SECONDS
from pyconsul.server.replication.sick_leader import HUNG_TICKS
from tests.sim.agents.http import request
from tests.sim.agents.machine import SERVERS, AgentMachine
from tests.sim.runtime import Violation
from tests.sim.servers.sockets import RETRY_MAX

if TYPE_CHECKING:
    from tests.sim.agents.cluster import AgentSimulation

KINDS = (
    "cut-off", "hung-disk", "late", "paused", "deaf", "full-disk", "very-late", "killed", "mute", "slow-disk",
    "power-loss", "peers-json",
)  # fmt: skip
FAULTS = tuple(f"{kind}:{role}" for kind in KINDS for role in ("follower", "leader"))
SICK_SECONDS = 6.0, 12.0
"""Longer than the bound of the liveness check, and sometimes longer than a server holds a request."""
SETTLE_SECONDS_MAX = 60.0
POLL_SECONDS = 0.5


class Nemesis:
    """``fault``: the one that is present, or from which the cluster recovers."""

    def __init__(self, cluster: AgentSimulation) -> None:
        self.fault = "no fault"
        self._is_first_fault = True
        self._cluster = cluster
        self._runtime, self._network, self._liveness = cluster.runtime, cluster.network, cluster.liveness

    async def run(self, faults: Sequence[str]) -> None:
        cluster, chance = self._cluster, self._runtime.random
        for fault in faults:
            await asyncio.sleep(chance.uniform(0.5, 1.5))
            kind, role = fault.split(":")
            victim, self.fault = await self._choose(role), fault
            cluster.log("--", f"nemesis: {fault} {victim.name}")
            cluster.count(f"nemesis: {kind}")
            await getattr(self, f"_{kind.replace('-', '_')}")(victim)
            cluster.log("--", "nemesis: healed")
            self._is_first_fault = False
            await self.settle()

    async def settle(self) -> None:
        """Waits as an operator would before he touches the next server."""
        deadline = self._runtime.now + SETTLE_SECONDS_MAX
        while problem := await self._problem():
            if self._runtime.now > deadline:
                raise Violation(f"the cluster does not recover ({self.fault}): {problem}")
            await asyncio.sleep(POLL_SECONDS)
        for excuses in (self._liveness.unusable, self._liveness.silent):
            excuses.end_all(self._runtime.now)
        self._cluster.log("--", "nemesis: all are healthy")

    async def _problem(self) -> str:
        cluster = self._cluster
        for each in (*cluster.servers, *cluster.clients):
            ready = await request(each, "GET", "/v1/status/ready")
            if ready.status != 200 or each.agent is None:
                return f"{each.name} is not ready: {ready}"
        for each in cluster.clients:
            if len(each.agent.rpc.servers) < SERVERS:
                return f"{each.name} does not know all servers"
        health = await request(cluster.servers[0], "GET", "/v1/operator/autopilot/health")
        return (
            "" if health.status == 200 and json.loads(health.body)["FailureTolerance"] == 1 else f"autopilot: {health}"
        )

    async def _choose(self, role: str) -> AgentMachine:
        """Of the followers, one that a client agent uses."""
        cluster = self._cluster
        while sum(each.leads for each in cluster.servers) != 1:
            await asyncio.sleep(POLL_SECONDS)
        candidates = [each for each in cluster.servers if each.leads == (role == "leader")]
        used = {server.rpc_address for each in cluster.clients if (server := each.agent.rpc.servers.current)}
        return self._runtime.random.choice([each for each in candidates if each.address in used] or candidates)

    async def _while_sick(self) -> None:
        await asyncio.sleep(self._runtime.random.uniform(*SICK_SECONDS))

    # The network between the servers. Client agents and users reach all of them.

    def _links(self, victim: AgentMachine, inward: bool, outward: bool) -> list[tuple[str, str]]:
        others = [each.name for each in self._cluster.servers if each is not victim]
        return [(each, victim.name) for each in others if inward] + [(victim.name, each) for each in others if outward]

    async def _cut_off(self, victim: AgentMachine, inward: bool = True, outward: bool = True) -> None:
        self._liveness.unusable.begin(victim)
        self._network.blocked = set(self._links(victim, inward, outward))
        await self._while_sick()
        self._network.blocked = set()
        await asyncio.sleep(RETRY_MAX)  # until TCP has tried again on every connection

    async def _deaf(self, victim: AgentMachine) -> None:
        await self._cut_off(victim, outward=False)

    async def _mute(self, victim: AgentMachine) -> None:
        await self._cut_off(victim, inward=False)

    async def _late(self, victim: AgentMachine, seconds: float = 0.8) -> None:
        self._network.late = dict.fromkeys(self._links(victim, inward=True, outward=False), seconds)
        await self._while_sick()
        self._network.late = {}
        await asyncio.sleep(seconds)

    async def _very_late(self, victim: AgentMachine) -> None:
        self._liveness.unusable.begin(victim)
        await self._late(victim, self._runtime.random.uniform(2.0, 6.0))

    # Disks. Such a server has to serve its own users too.

    async def _full_disk(self, victim: AgentMachine) -> None:
        victim.disk_is_full = True
        await self._while_it_cannot_store(victim)
        victim.disk_is_full = False

    async def _hung_disk(self, victim: AgentMachine) -> None:
        victim.process.hang_disk()
        if victim.leads and self._is_first_fault:  # after another one, the leader may have to back off
            await asyncio.sleep(HUNG_TICKS * TICK_SECONDS)
            await self._while_it_cannot_store(victim)
        else:
            await self._while_sick()
        victim.process.release_disk()

    async def _slow_disk(self, victim: AgentMachine) -> None:
        before, victim.disk_seconds = victim.disk_seconds, self._runtime.random.choice([0.5, 1.5, 4.0])
        await self._while_sick()
        victim.disk_seconds = before

    async def _while_it_cannot_store(self, victim: AgentMachine) -> None:
        """Its users would not notice that it still leads: the followers commit without it."""
        await self._while_sick()
        if victim.leads:
            raise Violation(f"{victim.name} still leads, although it cannot store entries ({self.fault})")

    # Processes

    def _silence(self, machine: AgentMachine) -> None:
        self._liveness.unusable.begin(machine)
        self._liveness.silent.begin(machine)

    async def _paused(self, victim: AgentMachine) -> None:
        self._silence(victim)
        victim.process.stand_still()
        await self._while_sick()
        victim.process.go_on(input_first=self._runtime.chance(0.5))

    async def _killed(self, victim: AgentMachine) -> None:
        self._liveness.unusable.begin(victim)
        victim.kill()
        await self._while_sick()
        victim.start()

    async def _power_loss(self, victim: AgentMachine) -> None:
        self._silence(victim)
        victim.kill(power=True)
        await self._while_sick()
        self._give_up_streams(victim)
        victim.start()
        await asyncio.sleep(RETRY_MAX)

    def _give_up_streams(self, silent: AgentMachine) -> None:
        """Users do so at last."""
        for stream in list(self._cluster.users.sockets.streams):
            if stream.remote[0] == silent.host:
                stream.abort()

    async def _peers_json(self, survivor: AgentMachine) -> None:
        """The other two are lost with their disks, and with the writes that the survivor has missed just before."""
        cluster, chance = self._cluster, self._runtime.random
        for each in (*cluster.servers, *cluster.clients):
            self._silence(each)
        self._network.blocked = set(self._links(survivor, inward=True, outward=True))
        await asyncio.sleep(chance.uniform(0.0, 2.0))
        for each in cluster.servers:
            each.kill()
        await asyncio.sleep(chance.uniform(0.1, 2.0))
        self._network.blocked = set()
        survivor.write_peers_file()
        survivor.start()
        while not survivor.leads:
            await asyncio.sleep(POLL_SECONDS)
        for each in cluster.servers:
            if each is not survivor:
                each.replace_disk()
                each.start()
        await asyncio.sleep(RETRY_MAX)
        for watcher in cluster.watchers:
            watcher.begin_anew()
