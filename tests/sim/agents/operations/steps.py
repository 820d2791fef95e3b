"""The operator's steps. Each follows the manual, or what a StatefulSet or a playbook does, and waits as those would."""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from pyconsul.raft.quorum import majority
from tests.sim.agents.http import request
from tests.sim.agents.operations.hosts import BOOTSTRAP, Host, expects
from tests.sim.runtime import Violation

if TYPE_CHECKING:
    from tests.sim.agents.operations.operator import Operator

FOUNDINGS = ("bootstrap", "expect-1", "bootstrap-and-two", "expect-3", "expect-5", "tutorial", "tutorial-at-once")
STEPS = (
    "grow", "shrink", "shrink-by-two", "replace", "replace-dead", "replace-all", "rebuild", "new-volume",
    "new-volumes", "down-and-up", "demote", "rename", "move", "move-all", "restore", "recover", "power-cut",
    "recover-cut-off", "miss-a-replacement", "forget-peers-json", "abandon-recovery",
)  # fmt: skip
GROWINGS = ("grow-by-tutorial", "grow-by-tutorial-at-once")
"""Two of the ways in which ``grow`` may go, for plans that need them."""
SERVERS_MAX = 5
MEETING_SECONDS = 25.0
"""How long two clusters that can reach each other are left alone, in which neither may lose a server."""
NAMES_RECOVERY = "was recovered with peers.json"
MONTH_SECONDS = 30 * 86400.0


class GivenUp(Exception):
    """The operator ends a step that makes no progress after a mistake, or finds no server for it."""


class Steps:
    """One step at work. ``chosen``: the servers that it has taken, which no other step touches meanwhile."""

    def __init__(self, operator: Operator) -> None:
        self.chosen: list[Host] = []
        self._operator, self._cluster = operator, operator.cluster
        self._chance = operator.cluster.runtime.random

    async def run(self, name: str) -> None:
        self._cluster.log("--", f"operator: {name}")
        self._cluster.count(f"step: {name}")
        await getattr(self, f"_{name.replace('-', '_')}")()

    # Founding

    def _new(self, founding: str) -> Host:
        host = Host(self._cluster, f"s{len(self._cluster.hosts)}")
        host.founding = founding
        self.chosen.append(host)
        return host

    async def _found(self, *foundings: str) -> None:
        for each in [self._new(founding) for founding in foundings]:
            self._operator.start(each)
            await asyncio.sleep(self._chance.choice([0.0, 0.0, 3.0]))
        await self._until_ready(*self.chosen)

    async def _bootstrap(self) -> None:
        await self._found(BOOTSTRAP)

    async def _expect_1(self) -> None:
        await self._found(expects(1))

    async def _bootstrap_and_two(self) -> None:
        await self._found(BOOTSTRAP, expects(0), expects(0))

    async def _expect_3(self) -> None:
        await self._found(*[expects(3)] * 3)

    async def _expect_5(self) -> None:
        await self._found(*[expects(5)] * 5)

    async def _tutorial(self, at_once: bool = False) -> None:
        first, *others = [self._new(expects(2)) for _ in range(3)]
        for each in self.chosen:
            each.start()
        await asyncio.sleep(1.0)
        await self._join(others, first, at_once)
        await self._until_ready(*self.chosen)

    async def _tutorial_at_once(self) -> None:
        await self._tutorial(at_once=True)

    async def _join(self, hosts: Sequence[Host], through: Host, at_once: bool) -> None:
        joins = []
        for each in hosts:
            joins.append(self._cluster.begin(each.join(through)))
            await asyncio.sleep(0.0 if at_once else self._chance.uniform(0.01, 3.0))
        await asyncio.wait(joins)

    # Growing and shrinking

    async def _grow(self, to: int = 0, founding: str = "", at_once: bool | None = None) -> None:
        """By two, so that the number stays odd. The new servers have the setting of the tutorial or of the manual."""
        old = self._cluster.servers
        if len(old) >= SERVERS_MAX:
            raise GivenUp
        founding = founding or expects(self._chance.choice([0, 2, 3]))
        if len(old) == 1 and self._chance.random() < 0.7:
            (only,) = self._choose(1, of_at_least=1)
            await only.stop()
            self._operator.outages += 1
            only.founding = founding
            self._operator.start(only)
            await self._until_ready(only)
        new = [self._new(founding) for _ in range(to - len(old) if to else 2)]
        if founding == expects(2):
            for each in new:
                each.start()
            await asyncio.sleep(1.0)
            await self._join(new, old[0], self._chance.random() < 0.5 if at_once is None else at_once)
        for each in new:
            self._operator.start(each)
        await self._until_ready(*new)

    async def _grow_by_tutorial(self) -> None:
        await self._grow(founding=expects(2), at_once=False)

    async def _grow_by_tutorial_at_once(self) -> None:
        await self._grow(founding=expects(2), at_once=True)

    async def at_least_three(self) -> None:
        if len(self._cluster.servers) < 3:
            await self._grow(to=3)
            self.chosen.clear()

    async def _shrink(self) -> None:
        await self._retire(*self._choose(1))

    async def _shrink_by_two(self) -> None:
        """The leader leaves just after a follower, and a server that stays may be a moment behind."""
        follower, leader = sorted(self._choose(2, leader=True), key=lambda each: each.leads)
        first = self._cluster.begin(self._retire(follower))
        await asyncio.sleep(self._chance.choice([0.0, 0.3, 2.0]))
        await self._retire(leader)
        await first

    async def _retire(self, host: Host) -> None:
        if self._is_dispensable(host):
            host.is_wanted = False
            await self._leave(host)

    def _is_dispensable(self, host: Host) -> bool:
        """Two steps at once could take all servers, and leave no cluster to heal."""
        return self._cluster.servers != [host]

    async def _leave(self, host: Host) -> None:
        await request(host, "PUT", "/v1/agent/leave", seconds_max=30.0)
        await asyncio.sleep(1.0)
        host.kill()

    async def _prune(self, name: str) -> None:
        if others := [each for each in self._cluster.servers if each.agent is not None]:
            await request(self._chance.choice(others), "PUT", f"/v1/agent/force-leave/{name}?prune")

    async def _replace(self, old: Host | None = None) -> None:
        old = old or self._choose(1)[0]
        await self._add()
        await self._retire(old)

    async def _add(self) -> None:
        if not self._cluster.servers:
            raise GivenUp
        new = self._new(self._operator.setting_for_a_new_disk(self._cluster.servers[0]))
        self._operator.start(new)
        await self._until_ready(new)

    async def _replace_dead(self) -> None:
        """Its successor has another name, and nobody runs ``force-leave``."""
        (old,) = self._choose(1)
        old.is_wanted = False
        old.kill(power=True)
        old.wipe(keeps_id=False)
        await asyncio.sleep(self._chance.uniform(10.0, 30.0))
        await self._add()

    async def _replace_all(self) -> None:
        for each in self._choose(0):
            await self._replace(each)

    async def _miss_a_replacement(self) -> None:
        """A voter is off while a server is replaced. Then others fail, and it is started to regain the quorum."""
        stopped, replaced = self._choose(2)
        others = [each for each in self._cluster.servers if each not in (stopped, replaced)]
        self._operator.outages += 1
        await stopped.stop()
        await self._replace(replaced)
        await self._until(lambda: any(each.leads for each in self._cluster.servers), "there is no leader")
        voters = next(each.core.voters for each in self._cluster.servers if each.leads)
        spare = sum(each.node_id in voters for each in self._cluster.servers) - majority(len(voters))
        failed = others[: max(0, spare)]
        for each in failed:
            each.kill(power=True)
        self._operator.start(stopped)
        await self._until(lambda: any(each.leads for each in self._cluster.servers), "a majority elects no leader")
        for each in failed:
            if each.is_wanted:
                self._operator.start(each)

    # Disks

    async def _wipe(self, host: Host, keeps_id: bool, moves: bool) -> None:
        await host.stop()
        host.wipe(keeps_id)
        if moves:
            host.move()
        host.founding = self._operator.setting_for_a_new_disk(host)
        await asyncio.sleep(self._chance.choice([0.1, 2.0, 25.0]))
        self._operator.start(host)
        await self._until_ready(host)

    async def _rebuild(self) -> None:
        await self._wipe(*self._choose(1), keeps_id=True, moves=False)

    async def _new_volume(self) -> None:
        await self._wipe(*self._choose(1), keeps_id=False, moves=self._chance.random() < 0.5)

    async def _new_volumes(self) -> None:
        """As in a StatefulSet: the next pod goes as soon as the last one is ready."""
        for each in self._choose(2):
            await self._wipe(each, keeps_id=False, moves=True)

    async def _down_and_up(self) -> None:
        """All stop, one loses its volume, and all start at new addresses."""
        hosts = self._choose(0)
        self._operator.outages += 1
        await asyncio.gather(*(each.stop() for each in hosts))
        hosts[0].wipe(keeps_id=False)
        hosts[0].founding = self._operator.setting_for_a_new_disk(hosts[0])
        await self._start_at_new_addresses(hosts)

    # Roles, names and addresses

    async def _demote(self) -> None:
        (host,) = self._choose(1)
        await host.stop()
        host.is_server = not self._is_dispensable(host)
        self._operator.start(host)
        await self._until_ready(host)
        await self._operator.add_bystander(host)

    async def _rename(self) -> None:
        (host,) = self._choose(1)
        await self._leave(host)
        await self._prune(host.node_name)
        host.node_name += "x"
        self._operator.start(host)
        await self._until_ready(host)

    async def _move(self) -> None:
        (host,) = self._choose(1)
        await host.stop()
        await self._start_at_new_addresses([host])

    async def _move_all(self) -> None:
        hosts = self._choose(0, of_at_least=1)
        self._operator.outages += 1
        await asyncio.gather(*(each.stop() for each in hosts))
        await self._start_at_new_addresses(hosts)

    async def _start_at_new_addresses(self, hosts: Sequence[Host]) -> None:
        self._operator.has_moved_several |= len(hosts) > 1
        for each in hosts:
            each.move()
        for each in hosts:
            self._operator.start(each)
        await self._until_ready(*hosts)

    # Disasters

    async def _restore(self) -> None:
        """A few times, each followed by two restarts of a server."""
        for _ in range(3):
            saved = await request(self._chance.choice(self._cluster.servers), "GET", "/v1/snapshot")
            await asyncio.sleep(self._chance.uniform(0.5, 3.0))
            if saved.status == 200:
                restored = await request(self._chance.choice(self._cluster.servers), "PUT", "/v1/snapshot", saved.body)
                self._cluster.count("restores" if restored.status == 200 else "failed restores")
            (host,) = self._choose(1, of_at_least=1)
            for _ in range(2):
                self._operator.outages += len(self._cluster.servers) < 3
                await host.stop()
                self._operator.start(host)
                await self._until_ready(host)
            self.chosen.clear()

    async def _recover(self) -> None:
        """Most servers are lost. Their disks may be back later, if the operator leaves them a chance."""
        hosts = self._choose(0)
        if len(hosts) < 3:
            raise GivenUp
        for each in hosts[: len(hosts) // 2 + 1]:
            each.is_wanted = False
            each.kill(power=True)
        await asyncio.sleep(self._chance.uniform(1.0, 10.0))
        await self._operator.recover(hosts[len(hosts) // 2 + 1 :])
        await self._until_ready(*self._cluster.servers)
        await self._add()

    async def _recover_cut_off(self) -> None:
        """Most servers are taken for lost, but only their link is down. They run on, or boot before it is back."""
        hosts = self._choose(0)
        if len(hosts) < 3:
            raise GivenUp
        lost, survivors = hosts[: majority(len(hosts))], hosts[majority(len(hosts)) :]
        site = [*lost, *(each for each in self._cluster.clients if self._chance.random() < 0.5)]
        self._operator.outages += 1
        self._cluster.cut_off(site)
        is_dark = self._chance.random() < 0.5
        for each in lost:
            each.is_wanted = False
            if is_dark:
                each.kill(power=True)
        with contextlib.suppress(GivenUp):
            await self._operator.recover(survivors, cut_off=lost)
            await self._until_ready(*survivors)
            for each in lost:
                each.start()
            await self._until(lambda: any(each.leads for each in lost), "the lost servers elect no leader")
            await asyncio.sleep(self._chance.choice([0.0, 5.0, 60.0]))
        self._cluster.cut_off([])
        await self._check_meeting(lost, survivors)
        rejoined = {peer.id for each in survivors if each.core for peer in each.core.configuration.servers}
        for each in lost:
            if each.node_id not in rejoined:
                each.wipe(keeps_id=True)
            each.is_wanted, each.founding = True, expects(0)
        for each in lost:
            self._operator.start(each)
        await self._until_ready(*lost)

    async def _check_meeting(self, old: Sequence[Host], recovered: Sequence[Host]) -> None:
        """Both clusters must keep all their servers, and the leaders of both must name the recovery."""
        await asyncio.sleep(MEETING_SECONDS)
        if self._operator.has_erred:
            return
        await recovered[0].join(old[0])
        await self._until(
            lambda: all(any(each.says(NAMES_RECOVERY) for each in side if each.leads) for side in (old, recovered)),
            "two clusters run, and a leader does not name the recovery",
        )
        if any(each.core is None or each.log is recovered[0].log for each in old):
            raise Violation("a cluster that has a leader gives way to a recovered one")

    async def _abandon_recovery(self) -> None:
        """One server is recovered, and stopped when the others turn out to be intact. Later it starts by mistake."""
        recovered, *old = self._choose(0)
        if len(old) < 2:
            raise GivenUp
        for each in old:
            each.is_wanted = False
        with contextlib.suppress(GivenUp):
            await self._operator.recover([recovered])
            await self._until_ready(recovered)
        await recovered.stop()
        recovered.is_wanted = False
        for each in old:
            each.is_wanted = True
            self._operator.start(each)
        with contextlib.suppress(GivenUp):
            await self._until(lambda: any(each.leads for each in old), "the old servers elect no leader")
            await asyncio.sleep(self._chance.choice([5.0, 60.0]))
            recovered.start()
            await self._check_meeting(old, [recovered])
        recovered.wipe(keeps_id=True)
        recovered.is_wanted, recovered.founding = True, expects(0)
        self._operator.start(recovered)
        await self._until_ready(recovered, *old)

    async def _forget_peers_json(self) -> None:
        """A server with a month-old ``peers.json`` starts while it is cut off, or first after a power cut."""
        forgetful, *others = self._choose(0)
        if len(others) < 2:
            raise GivenUp
        self._operator.outages += 1
        forgetful.kill(power=True)
        forgetful.write_peers([forgetful], MONTH_SECONDS)
        if self._chance.random() < 0.5:
            self._cluster.cut_off([forgetful])
        else:
            for each in others:
                each.kill(power=True)
        log, refusals, starts = forgetful.log, forgetful.refused_recoveries, 0
        # A mistake may kill it before it has read the file, or between setting the file aside and its exit.
        while forgetful.refused_recoveries == refusals and not forgetful.agent:
            forgetful.start()
            starts += 1
            await self._operator.until(lambda: forgetful.agent or not forgetful.runs)
            if forgetful.log is not log or (forgetful.agent and starts == 1):
                raise Violation(f"{forgetful.name} uses a forgotten peers.json")
        self._cluster.cut_off([])
        for each in (forgetful, *others):
            each.start()
        await self._until_ready(forgetful, *others)

    async def _power_cut(self) -> None:
        self._operator.outages += 1
        hosts = [*self._choose(0, of_at_least=1), *self._cluster.clients]
        for each in hosts:
            each.kill(power=True)
        for each in hosts:
            await asyncio.sleep(self._chance.choice([0.1, 1.0, 8.0]))
            each.start()
        await self._until_ready(*hosts)

    # Choosing and waiting

    def _choose(self, count: int, of_at_least: int = 3, leader: bool = False) -> list[Host]:
        """Servers that run, and that no step has taken. ``count`` 0: all of them."""
        free = [each for each in self._cluster.servers if each.agent and not self._operator.has_taken(each)]
        if len(self._cluster.servers) < of_at_least or len(free) < max(count, 1):
            raise GivenUp
        self._chance.shuffle(free)
        hosts = sorted(free, key=lambda each: not (leader and each.leads))[: count or None]
        self.chosen += hosts
        return hosts

    async def _until_ready(self, *hosts: Host) -> None:
        async def is_ready() -> bool:
            return all([await self._operator.is_ready(each) for each in hosts if each.is_wanted])

        await self._until(is_ready, f"{', '.join(each.name for each in hosts)} did not become ready")
        await self._operator.remove_kept_voters()

    async def _until(self, condition: Callable[[], object], failure: str) -> None:
        if not await self._operator.until(condition, is_step=True):
            raise GivenUp if self._operator.has_erred else Violation(f"{failure}, although nobody made a mistake")
