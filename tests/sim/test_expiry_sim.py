"""What ends or wraps around in Raft and gossip (docs/reference/expiry.md).

Three servers cross each limit twice while clients read and write, and the leader restarts in between.
"""

from collections.abc import Callable
from functools import partial

import msgspec
import pytest

from pyconsul.gossip import queries, snapshot, user_events
from pyconsul.gossip.context import GossipEvent
from pyconsul.gossip.core import GossipCore
from pyconsul.gossip.member import ALIVE, FAILED, LEFT
from pyconsul.gossip.timings import LAN
from pyconsul.model.autopilot import DEFAULTS
from pyconsul.raft.messages import Configuration, HardState, Server, SnapshotMeta
from pyconsul.server.replication import recovery
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import AutopilotConfigSet
from pyconsul.state.store import Store
from pyconsul.storage.raft_storage import RaftStorage
from tests.sim.runtime import IO
from tests.sim.servers.agent import SimAgent
from tests.sim.servers.cluster import ServerSimulation
from tests.sim.servers.convergence import check_agreement
from tests.sim.servers.fakes import surroundings
from tests.sim.servers.fault_model import FAULTS, MEMBERS, faster
from tests.sim.servers.node import DATA, Node

pytestmark = pytest.mark.slow

SEED = 2
SPEED = 10.0
RECONNECT_SECONDS, TOMBSTONE_SECONDS = 12.0, 36.0
HARM = ("write refused", "write unknown", "read refused")


class Ageing(ServerSimulation):
    """Without faults, with quick gossip and small limits."""

    def __init__(self) -> None:
        super().__init__(SEED, 10_000.0, frozenset(FAULTS), gossip=MEMBERS)
        setting = self.setting
        assert setting.size == 3
        setting.speed, setting.joins_all, setting.compression, setting.client_pause = SPEED, True, False, 0.5
        timings = faster(LAN, SPEED, RECONNECT_SECONDS)
        setting.timings = msgspec.structs.replace(timings, tombstone_timeout=TOMBSTONE_SECONDS)
        setting.snapshot_threshold, setting.trailing, setting.segment_bytes = 40, 5, 1024
        for each in self.nodes.values():
            each.old = False

    def twice(self, cross: Callable[[], None]) -> None:
        """Raises Violation, or AssertionError if a request fails while ``cross`` runs."""
        with surroundings(self):
            for each in self.nodes.values():
                self.runtime.push(0.0, IO, each.start)
            for number in range(2):
                self.runtime.push(4.0, IO, partial(self.clients.turn, number))
            self.wait(4.0)
            self._unharmed(cross)
            self.leader().die(False)  # it comes back by itself
            self.wait(8.0)
            self._unharmed(cross)
            self.setting.quiet_from = self.runtime.now
            self.wait(3.0)
            check_agreement(self)
            self.checker.linearizable()

    def _unharmed(self, cross: Callable[[], None]) -> None:
        before = dict(self.checker.counts)
        cross()
        grown = [what for what, count in self.checker.counts.items() if count > before.get(what, 0)]
        assert not [what for what in grown if what.startswith(HARM)]
        assert "writes" in grown and any(what.endswith(" reads") for what in grown)

    def wait(self, seconds: float) -> None:
        self.runtime.run(self.runtime.now + seconds)

    def until(self, condition: Callable[[], object], seconds_max: float = 60.0) -> float:
        """Returns how long it took."""
        began = self.runtime.now
        while not condition():
            assert self.runtime.now - began < seconds_max, f"not within {seconds_max} s"
            self.wait(0.1)
        return self.runtime.now - began

    def follower(self) -> Node:
        leader = self.leader()
        return next(each for each in self.nodes.values() if each is not leader)

    def statuses(self, node: Node) -> set[int | None]:
        """What the others say of this member."""
        members = [each.agent.lan.member(node.name) for each in self.nodes.values() if each is not node]
        return {member and member.status for member in members}

    def places(self, node: Node) -> tuple[bool, bool]:
        """Whether it is in the catalog, and whether it votes."""
        raft = self.leader().raft
        return raft.machine.store.catalog.node(node.name) is not None, node.name in raft.core.voters

    def lose(self, node: Node) -> None:
        node.wanted = False
        node.die(True)
        self.until(lambda: self.statuses(node) == {FAILED})

    def take_back(self, node: Node) -> None:
        node.wanted = True
        node.start()
        self.until(lambda: self.statuses(node) == {ALIVE} and self.places(node) == (True, True))


def gossip_of(node: Node) -> GossipCore:
    return node.agent.lan._driver.core


def test_a_failed_member_is_reaped_and_leaves_the_catalog() -> None:
    cluster = Ageing()

    def cross() -> None:
        leader, lost = cluster.leader(), cluster.follower()
        no_cleanup = AutopilotConfigSet({**DEFAULTS, "CleanupDeadServers": False, "ServerStabilizationTime": "1s"})
        leader.process.spawn(partial(leader.server.consensus.write, no_cleanup))
        cluster.lose(lost)
        cluster.wait(RECONNECT_SECONDS - 1)
        assert (cluster.statuses(lost), cluster.places(lost)) == ({FAILED}, (True, True))
        cluster.wait(3.0)
        assert (cluster.statuses(lost), cluster.places(lost)) == ({None}, (False, False))
        cluster.take_back(lost)

    cluster.twice(cross)


def test_autopilot_removes_a_dead_server_and_gossip_reaps_it() -> None:
    cluster = Ageing()
    cluster.setting.timings = msgspec.structs.replace(cluster.setting.timings, reconnect_timeout=LAN.reconnect_timeout)

    def cross() -> None:
        lost = cluster.follower()
        cluster.lose(lost)
        failed_at = cluster.runtime.now
        assert 9 < cluster.until(lambda: cluster.places(lost) == (False, False)) < 25
        cluster.runtime.run(failed_at + TOMBSTONE_SECONDS - 1)
        assert cluster.statuses(lost) == {LEFT}
        cluster.until(lambda: cluster.statuses(lost) == {None}, 25.0)
        cluster.take_back(lost)

    cluster.twice(cross)


def begin_with(node: Node, meta: SnapshotMeta) -> None:
    """Puts an empty state on its disk."""
    storage, machine = RaftStorage.open(DATA / node.name / "raft", node.files), StateMachine(Store())
    machine.skip(meta.index)
    storage.save(HardState(meta.term), [])
    recovery._write(storage, machine, meta)
    storage.close()


def test_the_log_is_compacted_while_index_and_term_pass_32_bits() -> None:
    cluster = Ageing()
    nodes = cluster.nodes.values()
    configuration = Configuration(tuple(Server(each.name, each.address, True) for each in nodes))
    for each in nodes:
        begin_with(each, SnapshotMeta(2**32 - 50, 2**32 - 2, configuration, 1))
    positions = []

    def files(ending: str) -> list[set[str]]:
        folders = [(each, DATA / each.name / "raft" / folder) for each in nodes for folder in ("", "snapshots")]
        found = [{name for name in each.files.names(folder) if name.endswith(ending)} for each, folder in folders]
        return [names for names in found if names]

    def is_replaced(ending: str) -> None:
        """Every server has files of this kind, and none of those that it has now."""
        old = set().union(*files(ending))
        cluster.until(lambda: len(now := files(ending)) == 3 and not old & set().union(*now), 200.0)

    def cross() -> None:
        core = cluster.leader().raft.core
        positions.append((core.last_index >= 2**32, core.term >= 2**32))
        is_replaced(".snap")
        is_replaced(".wal")
        cluster.until(lambda: [len(names) for names in files(".snap")] == [2, 2, 2])

    cluster.twice(cross)
    assert positions == [(False, False), (True, True)]


def test_probe_sequence_numbers_wrap_around_without_a_false_suspicion() -> None:
    cluster = Ageing()

    def cross() -> None:
        cores = [gossip_of(each) for each in cluster.nodes.values()]
        incarnations = [core.swim.incarnation for core in cores]
        for core in cores:
            core.prober._seq = 2**32 - 10
        for _ in range(100):
            cluster.wait(0.05)
            assert [core.swim.awareness.score for core in cores] == [0, 0, 0], "a probe got no answer"
        assert all(core.prober._seq < 100 for core in cores)
        assert [core.swim.incarnation for core in cores] == incarnations, "somebody was suspected"

    cluster.twice(cross)


def test_events_and_queries_are_delivered_once_while_buffers_wrap_and_clocks_pass_32_bits(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Each event also adds a line to the file of known members."""
    monkeypatch.setattr(snapshot, "SIZE_MIN", 4096)
    cluster = Ageing()
    nodes = list(cluster.nodes.values())
    fired, answered, heard = [], [], {each.name: [] for each in nodes}

    handle = SimAgent.handle

    def hear(agent: SimAgent, event: GossipEvent) -> None:
        if event.name == "numbered":
            heard[agent.node_name].append(int(event.payload))
        else:
            handle(agent, event)

    monkeypatch.setattr(SimAgent, "handle", hear)

    async def fire_and_ask(node: Node) -> None:
        node.agent.lan.fire_event("numbered", b"%d" % len(fired))
        fired.append(len(fired))
        answered.append(len((await node.agent.lan.query("_serf_list-keys", b"", enough=3)).responses))

    def cross() -> None:
        serf = gossip_of(nodes[0]).serf
        limit, first = 2**32 if not fired else 2**33, b"%d" % len(fired)
        serf.events.clock.time = serf.queries.clock.time = limit - 100
        for _ in range(max(user_events.BUFFER_SIZE, queries.BUFFER_SIZE) + 20):
            nodes[0].process.spawn(partial(fire_and_ask, nodes[0]))
            cluster.wait(0.01)
        cluster.wait(1.0)
        assert answered == [3] * len(fired)
        for each in nodes:
            serf = gossip_of(each).serf
            assert min(serf.events.clock.time, serf.queries.clock.time) > limit
            assert sorted(heard[each.name]) == fired
            assert len(serf.events.slots()) == user_events.BUFFER_SIZE
            assert not serf.events.receive(limit - 100, "numbered", first), "a late copy is delivered again"
            assert 0 < len(each.files.contents(DATA / each.name / "serf" / "local.snapshot")) <= 4096

    cluster.twice(cross)


def test_a_failed_member_becomes_alive_and_a_voter_again_although_its_incarnation_wraps_around() -> None:
    """The others take its refutation for an old one, so it is dead to them until they have dropped its record."""
    cluster = Ageing()
    cluster.gossip_checker._look = lambda *_: None  # it wants incarnations to grow

    def cross() -> None:
        node = cluster.follower()
        swim = gossip_of(node).swim
        swim.incarnation = 2**32 - 2
        swim.announce(swim.nodes[node.name].meta)
        cluster.wait(1.0)
        assert gossip_of(cluster.leader()).swim.nodes[node.name].incarnation == 2**32 - 1
        node.process.stand_still()
        cluster.until(lambda: cluster.statuses(node) == {FAILED})
        node.process.go_on(True)
        cluster.until(lambda: cluster.statuses(node) == {ALIVE})
        assert swim.incarnation < 1000
        cluster.until(lambda: cluster.places(node) == (True, True))

    cluster.twice(cross)
