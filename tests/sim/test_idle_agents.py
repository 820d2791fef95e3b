"""How often timers and messages wake agents that get no requests. It decides the CPU time of an idle agent."""

import asyncio
from collections import defaultdict

from tests.sim.agents.cluster import AgentSimulation
from tests.sim.runtime import Process, SimHandle, SimLoop

SECONDS = 10
WAKE_UPS_PER_SECOND_MAX = {"leader": 54, "follower": 25, "client agent": 10}


class IdleSimulation(AgentSimulation):
    is_step_empty = False
    """The simulator runs a cancelled timer as an empty step, whereas an event loop does not wake for it."""

    async def _play(self) -> None:
        await self.nemesis.settle()
        await asyncio.sleep(SECONDS)
        moments = defaultdict(set)

        def count(process: Process) -> None:
            if not self.is_step_empty:
                moments[process.name].add(self.runtime.now)
            self.is_step_empty = False

        self.runtime.after_step = count
        await asyncio.sleep(SECONDS)
        roles = {each.name: "leader" if each.leads else "follower" for each in self.servers}
        roles |= {each.name: "client agent" for each in self.clients}
        self.rates = [(role, len(moments[name]) / SECONDS) for name, role in roles.items()]


def test_idle_agents_stay_within_their_budget_of_wake_ups(monkeypatch):
    call_later, run = SimLoop.call_later, SimHandle.run

    def rounded_as_by_uvloop(loop, delay, *arguments, **named):
        return call_later(loop, max(round(delay, 3), 0.00002), *arguments, **named)

    def run_and_note(handle):
        cluster.is_step_empty = handle.callback is None
        run(handle)

    monkeypatch.setattr(SimLoop, "call_later", rounded_as_by_uvloop)
    monkeypatch.setattr(SimHandle, "run", run_and_note)
    cluster = IdleSimulation(1, faults=())
    cluster.run()
    assert all(0 < rate <= WAKE_UPS_PER_SECOND_MAX[role] for role, rate in cluster.rates), cluster.rates
