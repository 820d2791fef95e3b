"""Which servers outside the Raft configuration are former members, and which belong to another cluster."""

import msgspec
import pytest

from pyconsul.formats import FORMAT_5
from pyconsul.server.lifecycle.lineage import (
    TERM_GAP,
    Lineage,
    are_split_by_recovery,
    can_elect,
    foreign_servers,
    may_lead,
    quorum_without,
)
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
        pytest.param(
            server("a", "a", "", "a", 2 * TERM_GAP),
            [server(each, "axy", "one", "a") for each in "xy"],
            "xy",
            id="a quorum, before the recovered copy of its leader has a new origin",
        ),
    ],
)
def test_a_leader_recognizes_the_servers_of_another_cluster(leader: Lineage, answers: list, foreign: str) -> None:
    outsiders = [each.id for each in answers if not each.is_new]
    assert "".join(each.id for each in foreign_servers(leader, answers, outsiders)) == foreign


def test_a_recovered_server_does_not_follow_a_leader_of_its_cluster_from_before_the_recovery() -> None:
    assert not may_lead(server("x", "axy", "one", "x", term=9), RECOVERY)


@pytest.mark.parametrize(
    ("own", "answers", "expected"),
    [
        pytest.param({}, {"b": {}, "c": {}}, "bc", id="a majority in an election"),
        pytest.param({}, {"b": {"peers": ["b", "c"]}, "c": {"peers": ["b", "c"]}}, "bc", id="removed meanwhile"),
        pytest.param({}, {"b": {"leader": "b"}}, "", id="a leader that has just lost its quorum"),
        pytest.param({}, {"b": {"leader": "c"}}, "", id="a leader that has just died"),
        pytest.param({}, {"b": {}}, "", id="a minority"),
        pytest.param({}, {"b": {"origin": "two", "leader": "b"}, "c": {"origin": "two"}}, "", id="founded anew"),
        pytest.param({}, {"b": {"origin": ""}, "c": {"origin": ""}}, "", id="emptied or being recovered"),
        pytest.param({"origin": ""}, {"b": {"leader": "b"}}, "b", id="no origin"),
        pytest.param({"origin": ""}, {"b": {}}, "", id="no origin, and no leader"),
        pytest.param({"origin": ""}, {"b": {"leader": "b", "peers": ["b"]}}, "", id="no origin, and no member"),
        pytest.param(
            {"origin": ""}, {"b": {"leader": "b", "last_term": 5 + TERM_GAP}}, "", id="no origin, and recovered since"
        ),
    ],
)
def test_a_recovery_is_needless_only_if_the_servers_own_cluster_has_a_quorum_without_it(
    own: dict, answers: dict, expected: str
) -> None:
    server, replace = Lineage("a", ["a", "b", "c"], ["a", "b", "c"], "", "one", 5), msgspec.structs.replace
    others = [replace(server, id=id_, **fields) for id_, fields in answers.items()]
    assert quorum_without(replace(server, **own), others) == list(expected)


@pytest.mark.parametrize(
    ("one", "other", "are_split"),
    [
        pytest.param(RECOVERY, server("x", "xy", "one", "y"), True, id="the majority has removed the survivor"),
        pytest.param(RECOVERY, server("x", "x", "three", "x", 2 * TERM_GAP + 7), True, id="both were recovered"),
        pytest.param(RECOVERY, server("x", "axy", "one", "a"), True, id="a recovered copy of the leader"),
        pytest.param(RECOVERY, server("x", "axy", "one"), False, id="a lone server"),
        pytest.param(RECOVERY, server("x", "", "", "a", 0), False, id="a new server that is being added"),
        pytest.param(OURS, server("x", "x", "other", "x"), False, id="founded separately"),
        pytest.param(
            server("a", "abx", "two", "a", 2 * TERM_GAP),
            server("x", "x", "other", "x"),
            False,
            id="a member has bootstrapped long after a recovery",
        ),
    ],
)
def test_the_check_whether_a_peers_json_recovery_has_split_two_servers_is_symmetric(
    one: Lineage, other: Lineage, are_split: bool
) -> None:
    assert are_split_by_recovery(one, other) is are_split_by_recovery(other, one) is are_split


def test_a_cluster_can_elect_if_it_has_a_leader_or_a_majority_of_its_voters_is_present() -> None:
    assert can_elect(server("x", "xyz"), "xy") and can_elect(server("x", "xyz", leader="y"), "x")
    assert not can_elect(server("x", "xyz"), "x")


def test_a_restore_changes_the_timeline_id_except_for_the_prefix_that_identifies_the_cluster() -> None:
    timeline, random_id = Timeline(), "22222222-2222-4222-8222-222222222222"
    assert (timeline.origin, timeline.after_restore(random_id)) == ("", random_id)
    timeline.set("11111111-1111-4111-8111-111111111111")
    timeline.set(timeline.after_restore(random_id))
    assert (timeline.origin, timeline.id) == ("11111111", "11111111-2222-8222-8222-222222222222")
    timeline.set(RECOVERED)
    assert not timeline.origin


@pytest.mark.parametrize("is_older_release", [False, True])
def test_only_a_restore_by_an_older_release_marks_the_clusters_identity_as_possibly_overwritten(
    is_older_release: bool,
) -> None:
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
