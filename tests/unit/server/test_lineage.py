"""Which servers outside the Raft configuration are former members, and which belong to another cluster."""

from __future__ import annotations

import msgspec
import pytest

from pyconsul.formats import FORMAT_5
from pyconsul.server.lineage import TERM_GAP, Lineage, can_elect, foreign_servers, may_lead
from pyconsul.state.changes.timeline import RECOVERED, Timeline
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import RestoreEnd
from pyconsul.state.store import Store
from tests.unit.state.fsm.pieces import piece


def server(id_: str, peers: str, origin: str = "", leader: str = "", term: int = 2) -> Lineage:
    """Each letter is an ID."""
    return Lineage(id_, list(peers), list(peers), leader, origin, term)


OURS = server("a", "ab", "one", "a")
RESTORED = msgspec.structs.replace(OURS, may_have_lost_origin=True)
RECOVERY = server("a", "a", "two", "a", 2 * TERM_GAP)


@pytest.mark.parametrize(
    ("leader", "answers", "foreign"),
    [
        pytest.param(OURS, [server("x", "")], "", id="new"),
        pytest.param(OURS, [server("x", "", leader="y")], "x", id="new, and follows another leader"),
        pytest.param(OURS, [server("x", "abx", "one", "b")], "", id="just removed"),
        pytest.param(OURS, [server("x", "xyz", "one")], "", id="off while all its peers were replaced"),
        pytest.param(OURS, [server("x", "x", "one", "x")], "x", id="put back from a copy, and leads itself"),
        pytest.param(OURS, [server("x", "xy", "other")], "x", id="of another cluster"),
        pytest.param(OURS, [server("x", "abx", "other")], "x", id="knows the IDs that we had before we lost our logs"),
        pytest.param(OURS, [server("x", "ax")], "", id="older release, knows us"),
        pytest.param(OURS, [server("x", "xy")], "x", id="older release, knows none of us"),
        pytest.param(OURS, [server("x", "xy"), server("y", "a")], "", id="older release, knows one that knows us"),
        pytest.param(OURS, [server("x", "xy"), server("y", "x")], "xy", id="older release, know only each other"),
        pytest.param(RESTORED, [server("x", "abx", "other")], "", id="off while an older release restored a backup"),
        pytest.param(RECOVERY, [server("x", "axy", "one")], "", id="left out of a recovery"),
        pytest.param(RECOVERY, [server(each, "axy", "one") for each in "xy"], "xy", id="a quorum from before it"),
    ],
)
def test_a_leader_recognizes_the_servers_of_another_cluster(leader: Lineage, answers: list, foreign: str) -> None:
    outsiders = [each.id for each in answers if not each.is_new]
    assert "".join(each.id for each in foreign_servers(leader, answers, outsiders)) == foreign


def test_a_recovered_server_does_not_follow_the_cluster_from_before() -> None:
    assert not may_lead(server("x", "axy", "one", "x", term=9), RECOVERY)


def test_a_cluster_can_elect_if_most_of_its_voters_are_there() -> None:
    assert can_elect(server("x", "xyz"), "xy") and can_elect(server("x", "xyz", leader="y"), "x")
    assert not can_elect(server("x", "xyz"), "x")


def test_a_restore_begins_another_timeline_of_the_same_origin() -> None:
    timeline, random_id = Timeline(), "22222222-2222-4222-8222-222222222222"
    assert (timeline.origin, timeline.after_restore(random_id)) == ("", random_id)
    timeline.set("11111111-1111-4111-8111-111111111111")
    timeline.set(timeline.after_restore(random_id))
    assert (timeline.origin, timeline.id) == ("11111111", "11111111-2222-8222-8222-222222222222")
    timeline.set(RECOVERED)
    assert not timeline.origin


@pytest.mark.parametrize("is_older_release", [False, True])
def test_only_the_restore_of_an_older_release_may_lose_the_origin(is_older_release: bool) -> None:
    machine, random_id = StateMachine(Store()), "22222222-2222-4222-8222-222222222222"
    machine.store.use_format(FORMAT_5)
    machine.store.timeline.set("11111111-1111-4111-8111-111111111111")
    assert not machine.store.may_have_lost_origin
    id_ = random_id if is_older_release else machine.store.timeline.after_restore(random_id)
    machine.apply(10, piece(id_, 0, b"a"))
    machine.apply(11, RestoreEnd(id_, 1))
    restarted = StateMachine(Store())
    restarted.restore(machine.snapshot())
    assert restarted.store.may_have_lost_origin is is_older_release
