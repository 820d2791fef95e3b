"""How often timers and messages wake agents that get no requests. It decides the CPU time of an idle agent."""

import asyncio
from collections import defaultdict

from tests.sim.agents.cluster import AgentSimulation
from tests.sim.runtime import SimLoop

SECONDS = 10
WAKE_UPS_PER_SECOND_MAX = {"leader": 78, "follower": 78, "client agent": 17}
"""They include cancelled timers, which the simulator runs as empty steps."""


class IdleSimulation(AgentSimulation):
    async def _play(self) -> None:
        await self.nemesis.settle()
        await asyncio.sleep(SECONDS)
        moments = defaultdict(set)
        self.runtime.after_step = lambda process: moments[process.name].add(self.runtime.now)
        await asyncio.sleep(SECONDS)
        roles = {each.name: "leader" if each.leads else "follower" for each in self.servers}
        roles |= {each.name: "client agent" for each in self.clients}
        self.rates = [(role, len(moments[name]) / SECONDS) for name, role in roles.items()]


def test_idle_agents_stay_within_their_budget_of_wake_ups(monkeypatch):
    call_later = SimLoop.call_later

    def rounded_as_by_uvloop(loop, delay, *arguments, **named):
        return call_later(loop, max(round(delay, 3), 0.00002), *arguments, **named)

    monkeypatch.setattr(SimLoop, "call_later", rounded_as_by_uvloop)
    cluster = IdleSimulation(1, faults=())
    cluster.run()
    assert all(0 < rate <= WAKE_UPS_PER_SECOND_MAX[role] for role, rate in cluster.rates), cluster.rates
