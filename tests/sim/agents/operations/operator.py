"""Takes one step after the other, some with a mistake. After each, it puts the mistake right, and waits.

two-at-once   another step runs at the same time
killed        servers are killed or restarted in the middle of the step
closed-port   the server port is closed between two groups of servers, in one or both directions, while gossip works
sleeper       a server is off meanwhile, and boots again afterwards. So may those that were retired
leftovers     a new or wiped server gets the bootstrap setting and the join addresses of an earlier one, and may start
              while the others are off

Without a mistake, the cluster must become whole by itself. After one, the operator may also do what a message says.
"""

import asyncio
import contextlib
import inspect
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from tests.sim.agents.http import request
from tests.sim.agents.operations.hosts import BOOTSTRAP, Host, expects
from tests.sim.agents.operations.programs import PREFIX, Bystander
from tests.sim.agents.operations.remedies import Remedies
from tests.sim.agents.operations.steps import FOUNDINGS, GROWINGS, SERVERS_MAX, GivenUp, Steps
from tests.sim.agents.operations.steps import STEPS as ALL_STEPS
from tests.sim.runtime import Violation

if TYPE_CHECKING:
    from tests.sim.agents.operations.cluster import OperatorSimulation

MISTAKES = ("two-at-once", "killed", "closed-port", "sleeper", "leftovers")
ON_ANY_CLUSTER = (*FOUNDINGS, *GROWINGS, "grow", "move-all", "restore", "power-cut")
"""The other steps need three servers."""
PATIENCE_SECONDS = 100.0
"""Gossip takes up to a minute to give a name to a new address, and autopilot some more seconds."""
LONG_PATIENCE_SECONDS = 200.0
"""After a mistake, autopilot may wait for a server that may only be late. And when several servers move at once, a
client agent may tell one of them the old addresses of the others, which then take a few push/pulls to correct.
"""
REMEDIES_MAX = 6
POLL_SECONDS = 0.5
SERVER_PORT = 8300


class Operator:
    """``has_erred``, ``has_moved_several``: in this step. ``outages``: how often a majority may have been down."""

    def __init__(self, cluster: OperatorSimulation) -> None:
        self.cluster = cluster
        self.has_erred = self.has_moved_several = False
        self.outages = self.recoveries = 0
        self._mistake = ""
        self._steps: list[Steps] = []
        self._sleepers: list[Host] = []
        self._bystanders: list[Bystander] = []
        self._chance = cluster.runtime.random

    async def run(self, plan: Sequence[str]) -> None:
        client = Host(self.cluster, "c", is_server=False)
        for each in plan:
            name, _, mistake = each.partition(":")
            if name not in ON_ANY_CLUSTER:
                with contextlib.suppress(GivenUp):
                    await Steps(self).at_least_three()
                await self._settle("growing to three")
            self._mistake, self.has_erred = mistake, bool(mistake)
            self.outages += self.has_erred
            await self._take(name)
            self._mistake = ""
            if not self._bystanders:
                self.start(client)
                await self.add_bystander(client)
            await self._settle(each)

    async def _take(self, name: str) -> None:
        self.cluster.count(f"mistake: {self._mistake or 'none'}")
        if self._mistake == "sleeper":
            await self._sleeper(name)
            return
        step = self.cluster.begin(self._step(name))
        await (getattr(self, f"_{self._mistake.replace('-', '_')}")(step) if self._mistake else step)

    async def _step(self, name: str) -> None:
        self._steps.append(steps := Steps(self))
        with contextlib.suppress(GivenUp):
            await steps.run(name)
        self._steps.remove(steps)

    # Mistakes

    async def _two_at_once(self, step: asyncio.Task[None]) -> None:
        await asyncio.sleep(self._chance.choice([0.0, 1.0, 10.0]))
        await self._step(self._chance.choice(ALL_STEPS))
        await step

    async def _killed(self, step: asyncio.Task[None]) -> None:
        for _ in range(self._chance.randint(1, 3)):
            await asyncio.sleep(self._chance.choice([0.05, 0.5, 3.0, 12.0]) * self._chance.random())
            if running := [each for each in self.cluster.hosts if each.runs and each.is_server]:
                victim = self._chance.choice([each for each in running if each.leads] + running)
                if self._chance.random() < 0.3:
                    await victim.stop()
                victim.kill(power=self._chance.random() < 0.3)
                await asyncio.sleep(self._chance.choice([0.1, 2.0, 25.0]))
                if victim.is_wanted:
                    victim.start()
        await step

    async def _closed_port(self, step: asyncio.Task[None]) -> None:
        """Between the servers from before the step and all later ones, or between any one and all others."""
        before = [each.name for each in self.cluster.servers]
        group = before if before and self._chance.random() < 0.6 else [self._chance.choice(before or ["s1"])]
        others = [name for number in range(1, 30) if (name := f"s{number}") not in group]
        inward, outward = self._chance.choice([(True, True), (True, False), (False, True)])
        links = [(one, other) for one in group for other in others]
        closed = {link[::-1] for link in links if inward} | {link for link in links if outward}
        self.cluster.log("--", f"operator: the server port of {group} is closed: {inward=}, {outward=}")
        self.cluster.network.close_port(SERVER_PORT, closed, rejects=self._chance.random() < 0.5)
        await asyncio.wait([step], timeout=self._chance.uniform(30.0, 50.0))
        self.cluster.log("--", "operator: the server port is open")
        self.cluster.network.close_port(SERVER_PORT, set())
        await step

    async def _sleeper(self, name: str) -> None:
        if len(servers := self.cluster.servers) >= 3:
            sleeper = self._chance.choice(servers)
            sleeper.kill(power=True)
            self._sleepers.append(sleeper)
        before = self.cluster.servers
        await self._step(name)
        self._sleepers.clear()
        retired_return = self._chance.random() < 0.5
        for each in before:
            each.is_wanted |= retired_return and each.log is not None and len(self.cluster.servers) <= SERVERS_MAX
            if each.is_wanted:
                self.start(each)
        if name not in FOUNDINGS:
            await asyncio.sleep(10.0)
            await self._step("grow" if len(self.cluster.servers) < SERVERS_MAX else "replace")

    async def _leftovers(self, step: asyncio.Task[None]) -> None:
        """Half of the time, nothing answers the servers that start with an empty disk."""
        if self._chance.random() < 0.5:
            await asyncio.sleep(0.05)
            others = [each for each in self.cluster.servers if each.runs and not self.has_taken(each)]
            for each in others:
                each.kill(power=True)
            await asyncio.wait([step], timeout=40.0)
            for each in others:
                if each.is_wanted:
                    each.start()
        await step
        agents = [*self.cluster.servers, *self.cluster.clients]
        for each in agents:
            each.retry_join = [server.host for server in self.cluster.servers]
        await Remedies(self).join(agents)

    # For the steps

    def has_taken(self, host: Host) -> bool:
        return host in self._sleepers or any(host in steps.chosen for steps in self._steps)

    def setting_for_a_new_disk(self, like: Host) -> str:
        if self._mistake == "leftovers":
            return self._chance.choice([like.founding, BOOTSTRAP, expects(1), expects(2)])
        return expects(0) if like.founding in (BOOTSTRAP, expects(1)) else like.founding

    def start(self, host: Host) -> None:
        """With the present addresses of the servers, unless the former ones are left over."""
        if not (self._mistake == "leftovers" and host.retry_join):
            host.retry_join = [each.host for each in self.cluster.servers]
        host.start()

    async def add_bystander(self, at: Host) -> None:
        self._bystanders.append(bystander := Bystander(self.cluster, at))
        self.cluster.begin(bystander.resolve())
        if at.was_ready:
            await bystander.check()

    async def recover(self, survivors: Sequence[Host], cut_off: Sequence[Host] = ()) -> None:
        """By the manual: all servers within reach stop, and the one with the longest log starts first."""
        self.outages += 1
        self.recoveries += 1
        await asyncio.gather(*(each.stop() for each in self.cluster.hosts if each.is_server and each not in cut_off))
        survivors = sorted((each for each in survivors if each.applied and each.is_server), key=lambda it: -it.applied)
        self.cluster.log("--", f"operator: peers.json for {[each.name for each in survivors]}")
        for each in survivors:
            each.kill()
            each.write_peers(survivors)
        for each in (*survivors, *self.cluster.servers):
            if each not in self._sleepers:
                self.start(each)
                await asyncio.sleep(0.5)

    async def until(self, condition: Callable[[], object], is_step: bool = False) -> bool:
        """``is_step``: the wait is within a step, which a mistake may keep from ever ending."""
        is_slow = self.has_moved_several or (self.has_erred and not is_step)
        deadline = self.cluster.runtime.now + (LONG_PATIENCE_SECONDS if is_slow else PATIENCE_SECONDS)
        while not (await found if inspect.isawaitable(found := condition()) else found):
            if self.cluster.runtime.now > deadline:
                return False
            await asyncio.sleep(POLL_SECONDS)
        return True

    async def is_ready(self, host: Host) -> bool:
        """The first time after its start, a server must have a vote, and its predecessors must have none."""
        if host.agent is None or (await request(host, "GET", "/v1/status/ready")).status != 200:
            return False
        core = host.core
        if core is not None and not host.was_ready and not self.has_erred:
            if not core.is_voter or core.is_incomplete:
                raise Violation(f"{host.name} is ready, and cannot vote")
            if host.began_empty and self._dead_voters(host):
                raise Violation(f"{host.name} is ready, and the dead keep their votes: {self._dead_voters(host)}")
        host.was_ready = host.agent is not None
        return True

    def _dead_voters(self, at: Host) -> list[str]:
        """The voters whose identities are gone for good, if they enlarge the quorum and autopilot may remove them."""
        voters, known = at.core.voters, {each.node_id for each in self.cluster.hosts}
        is_due = len(voters) in (4, 6) and self.cluster.setting.autopilot_removes_one_of(len(voters))
        return [each for each in voters if each not in known and is_due]

    async def remove_kept_voters(self) -> None:
        """Removes the voters that are gone for good by hand, where autopilot's settings keep them."""
        for leader in self.cluster.servers:
            voters, wanted = leader.core.voters if leader.leads else (), {each.node_id for each in self.cluster.servers}
            if len(voters) > 3 and not self.cluster.setting.autopilot_removes_one_of(len(voters)):
                for each in sorted(set(voters) - wanted):
                    await request(leader, "DELETE", f"/v1/operator/raft/peer?id={each}")

    # After a step

    async def _settle(self, after: str) -> None:
        remedies = Remedies(self)
        for _ in range(REMEDIES_MAX):
            for each in (*self.cluster.servers, *self.cluster.clients):
                if not each.says("cannot go on"):
                    each.start()
            if await self.until(self._is_whole):
                break
            problem = f"the cluster does not heal after {after}: {await self._problem()}"
            remedies.check_nobody_else_is_kept_out()
            if not await remedies.follow_a_message():
                raise Violation(problem)
        else:
            raise Violation(f"the messages do not heal the cluster after {after}: {await self._problem()}")
        self.cluster.log("--", "operator: the cluster is whole")
        self.has_erred = self.has_moved_several = False
        for each in self.cluster.servers:
            promised = dict(each.log.promised)
            keys = await request(each, "GET", f"/v1/kv/{PREFIX}?keys")
            if keys.status in (200, 404):
                self.cluster.history.check_keys(each, promised, set(keys.body.decode().split('"')))
        for bystander in self._bystanders:
            await bystander.check()

    async def _is_whole(self) -> bool:
        await self.remove_kept_voters()
        return not await self._problem()

    async def _problem(self) -> str:
        """Empty if all servers vote in one cluster, and no other identity does that autopilot may remove."""
        servers = self.cluster.servers
        leader = next((each for each in servers if each.leads), None)
        if leader is None:
            return "there is no leader"
        wanted, voters = {each.node_id for each in servers}, set(leader.core.voters)
        if apart := [each.name for each in servers if each.node_id not in voters or each.log is not leader.log]:
            return f"{', '.join(apart)} cannot vote in the cluster of {leader.name}"
        if voters - wanted and self.cluster.setting.autopilot_removes_one_of(len(voters)):
            return f"the dead keep their votes: {sorted(voters - wanted)}"
        for each in (*servers, *self.cluster.clients):
            if not await self.is_ready(each):
                return f"{each.name} is not ready"
            if strangers := [server.name for server in servers if not (each.knows(server) and server.knows(each))]:
                return f"{each.name} and {strangers[0]} do not know each other"
        return ""
