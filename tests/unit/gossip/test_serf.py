"""Serf's member status, from intents and whole states (pyconsul/gossip/serf.py)."""

import pytest

from pyconsul.errors import ConfigError
from pyconsul.gossip.member import ALIVE, FAILED, LEAVING, LEFT, VERSIONS
from pyconsul.gossip.messages import Alive, Dead, PushPull
from pyconsul.gossip.serf_messages import (
    EventSlot,
    JoinIntent,
    LeaveIntent,
    SerfState,
    UserEventMessage,
    decode_state,
)
from tests.unit.gossip.harness import Bench, address_of

# --- intents ----------------------------------------------------------------------------------------------------------


def test_member_that_is_dead_without_a_leave_intent_is_marked_failed(bench: Bench) -> None:
    bench.meet(1)
    bench.hear(Dead(1, "p1", "p1"))
    assert bench.member("p1").status == FAILED
    assert bench.kinds()[-1] == "member-failed"


@pytest.mark.parametrize(
    ("gone", "away_seconds", "flaps"), [(FAILED, 59.0, True), (FAILED, 61.0, False), (LEFT, 1.0, False)]
)
def test_a_member_that_returns_soon_after_a_failure_counts_as_a_flap(
    bench: Bench, gone: int, away_seconds: float, flaps: bool
) -> None:
    bench.meet(1)
    assert not bench.events[-1].flaps
    if gone == LEFT:
        bench.hear_serf(LeaveIntent(5, "p1"))
    bench.hear(Dead(1, "p1", "p1"))
    assert bench.member("p1").status == gone
    bench.now += away_seconds
    bench.meet(1, incarnation=2)
    assert (bench.events[-1].kind, bench.events[-1].flaps) == ("member-join", flaps)


def test_member_that_is_dead_after_a_leave_intent_is_marked_left(bench: Bench) -> None:
    bench.meet(1)
    bench.hear_serf(LeaveIntent(5, "p1"))
    assert bench.member("p1").status == LEAVING
    bench.hear(Dead(1, "p1", "p1"))
    assert bench.member("p1").status == LEFT
    assert bench.kinds()[-1] == "member-leave"


def test_leave_intent_marks_a_failed_member_as_left(bench: Bench) -> None:
    bench.meet(1)
    bench.hear(Dead(1, "p1", "p2"))
    bench.hear_serf(LeaveIntent(5, "p1"))
    assert bench.member("p1").status == LEFT
    assert list(bench.kinds())[-2:] == ["member-failed", "member-leave"]


def test_intent_that_is_not_newer_than_the_members_status_is_ignored(bench: Bench) -> None:
    bench.meet(1)
    bench.hear_serf(JoinIntent(9, "p1"))
    bench.hear_serf(LeaveIntent(9, "p1"))
    assert bench.member("p1").status == ALIVE
    bench.hear_serf(LeaveIntent(10, "p1"))
    bench.hear_serf(JoinIntent(9, "p1"))
    assert bench.member("p1").status == LEAVING
    bench.hear_serf(JoinIntent(11, "p1"))
    assert bench.member("p1").status == ALIVE


def test_join_intent_after_a_buffered_leave_intent_emits_a_member_update(bench: Bench) -> None:
    bench.hear_serf(LeaveIntent(7, "p1"))
    bench.meet(1)
    assert bench.member("p1").status == LEAVING
    bench.hear_serf(JoinIntent(8, "p1"))
    assert bench.member("p1").status == ALIVE and bench.kinds()[-1] == "member-update"


def test_intents_for_unknown_members_are_buffered(bench: Bench) -> None:
    bench.hear_serf(LeaveIntent(7, "p1"))
    bench.hear_serf(JoinIntent(6, "p1"))
    bench.hear_serf(JoinIntent(8, "p2"))
    bench.meet(1, 2)
    assert (bench.member("p1").status, bench.member("p1").status_ltime) == (LEAVING, 7)
    assert (bench.member("p2").status, bench.member("p2").status_ltime) == (ALIVE, 8)


def test_intent_advances_the_lamport_clock_and_its_duplicate_is_not_rebroadcast(bench: Bench) -> None:
    bench.meet(1)
    bench.hear_serf(JoinIntent(41, "p1"))
    assert bench.core.serf.clock.time == 42
    queue = bench.core.serf.queues.intents
    before = len(queue)
    bench.hear_serf(JoinIntent(41, "p1"))
    assert len(queue) == before


def test_leave_intent_about_the_local_node_is_refuted(bench: Bench) -> None:
    bench.meet(1)
    bench.hear_serf(LeaveIntent(20, "me"))
    assert bench.member("me").status == ALIVE
    bench.forget()
    bench.advance(0.3)
    assert JoinIntent(21, "me") in bench.sent_serf(JoinIntent)
    assert not bench.sent_serf(LeaveIntent)


def test_missed_leave_intent_about_the_local_node_is_refuted_after_a_push_pull(bench: Bench) -> None:
    """A member that was cut off has missed the intent. Unless it refutes it, the others count a running server as
    leaving, and do not add it to Raft again.
    """
    bench.meet(1)
    merged(bench, SerfState(20, {"me": 20, "p1": 1}, (), 0, (), 0))
    bench.forget()
    bench.advance(0.3)
    (refutation,) = set(bench.sent_serf(JoinIntent))
    assert (refutation.node, refutation.ltime > 20) == ("me", True)
    bench.forget()
    merged(bench, SerfState(20, {"me": refutation.ltime, "p1": 1}, (), 0, (), 0))
    bench.advance(3.0)
    assert {intent.ltime for intent in bench.sent_serf(JoinIntent)} <= {refutation.ltime}, "it is said once"


def test_member_is_marked_left_even_if_a_push_pull_brought_its_leave_ltime_before_the_intent(bench: Bench) -> None:
    """A push/pull has the Lamport time of a leaving member's intent, but does not say that it is leaving. If the intent
    were then dropped as a duplicate, the member would fail, and in a pool of two nobody could correct that.
    """
    bench.meet(1)
    merged(bench, SerfState(18, {"p1": 17}, (), 0, (), 0))
    bench.hear_serf(LeaveIntent(17, "p1"))
    bench.hear(Dead(1, "p1", "p1"))
    assert bench.member("p1").status == LEFT
    assert list(bench.kinds())[-2:] == ["member-join", "member-leave"]


@pytest.mark.parametrize(
    ("join_ltime", "accuser"), [(17, "p2"), (18, "p1")], ids=["declared dead by another", "refuted since"]
)
def test_leave_intent_with_an_already_known_ltime_does_not_turn_a_later_failure_into_a_leave(
    bench: Bench, join_ltime: int, accuser: str
) -> None:
    bench.meet(1, 2)
    merged(bench, SerfState(18, {"p1": 17}, (), 0, (), 0))
    bench.hear_serf(LeaveIntent(17, "p1"))
    bench.hear_serf(JoinIntent(join_ltime, "p1"))
    bench.hear(Dead(1, "p1", accuser))
    assert bench.member("p1").status == FAILED


def test_failed_member_whose_leave_intent_was_lost_is_marked_left_by_a_later_push_pull(bench: Bench) -> None:
    bench.meet(1)
    merged(bench, SerfState(18, {"p1": 17}, (), 0, (), 0))
    bench.hear(Dead(1, "p1", "p1"))
    merged(bench, SerfState(18, {"p1": 16}, ("p1",), 0, (), 0))
    assert bench.member("p1").status == FAILED, "an earlier leave says nothing about this failure"
    for _ in range(2):
        merged(bench, SerfState(18, {"p1": 17}, ("p1",), 0, (), 0))
        assert bench.member("p1").status == LEFT
    assert list(bench.kinds()).count("member-leave") == 1


@pytest.mark.parametrize("ltime", [17, 20], ids=["before its join intent", "after its join intent"])
def test_rejoined_member_that_crashed_stays_failed_when_a_push_pull_repeats_its_old_leave(
    bench: Bench, ltime: int
) -> None:
    """Such a peer, of Consul or 0.5.0, sends the old leave with the latest Lamport time that it has heard of."""
    bench.meet(1, 2)
    bench.hear_serf(LeaveIntent(17, "p1"))
    bench.hear(Dead(1, "p1", "p1"))
    bench.meet(1, incarnation=2)
    bench.hear_serf(JoinIntent(ltime, "p1"))
    bench.hear(Dead(2, "p1", "p2"))
    merged(bench, SerfState(21, {"p1": ltime}, ("p1",), 0, (), 0))
    assert (bench.member("p1").status, bench.member("p1").status_ltime) == (FAILED, ltime)


def test_left_member_keeps_its_leave_ltime_when_a_push_pull_has_a_later_ltime(bench: Bench) -> None:
    """If the member has crashed since its return, Consul's agents would take the crash for a leave."""
    bench.meet(1)
    bench.hear_serf(LeaveIntent(17, "p1"))
    bench.hear(Dead(1, "p1", "p1"))
    merged(bench, SerfState(21, {"p1": 20}, (), 0, (), 0))
    state = decode_state(bench.core.serf.local_state())
    assert (state.left_members, state.status_ltimes["p1"]) == (("p1",), 17)


def test_join_intent_beats_a_leave_intent_with_the_same_ltime(bench: Bench) -> None:
    """If the first intent with a Lamport time won, a running server could count as leaving and stay out of Raft."""
    bench.meet(1)
    bench.hear_serf(LeaveIntent(17, "p1"))
    merged(bench, SerfState(17, {"p1": 17}, (), 0, (), 0))
    assert bench.member("p1").status == LEAVING, "another member's belief is none of its own words"
    bench.hear_serf(JoinIntent(17, "p1"))
    assert bench.member("p1").status == ALIVE


def test_buffered_join_intent_beats_a_leave_intent_with_the_same_ltime(bench: Bench) -> None:
    bench.hear_serf(LeaveIntent(17, "p1"))
    bench.hear_serf(JoinIntent(17, "p1"))
    bench.hear_serf(LeaveIntent(17, "p1"))
    bench.meet(1)
    assert (bench.member("p1").status, bench.member("p1").status_ltime) == (ALIVE, 17)


def test_leave_intent_with_the_ltime_of_the_last_refutation_is_refuted_once(bench: Bench) -> None:
    """Two that tell of our leaving, and the second did not hear what we answered to the first."""
    bench.meet(1)
    bench.hear_serf(LeaveIntent(20, "me"))
    assert bench.member("me").status_ltime == 21
    for _ in range(2):
        bench.hear_serf(LeaveIntent(21, "me"))
        assert (bench.member("me").status, bench.member("me").status_ltime) == (ALIVE, 22), "it is said once"
    bench.forget()
    bench.advance(0.3)
    assert JoinIntent(22, "me") in bench.sent_serf(JoinIntent)


def test_leave_learned_by_push_pull_keeps_its_ltime_so_a_later_refutation_wins(bench: Bench) -> None:
    """p1 was told to leave at 11 and refuted that at 12, which our first push/pull partner has missed. If the leave got
    the later Lamport time, a running server would count as leaving and stay out of Raft.
    """
    merged(bench, SerfState(13, {"p1": 11}, ("p1",), 0, (), 0))
    bench.meet(1)
    assert (bench.member("p1").status, bench.member("p1").status_ltime) == (LEAVING, 11)
    merged(bench, SerfState(13, {"p1": 12}, (), 0, (), 0))
    assert (bench.member("p1").status, bench.member("p1").status_ltime) == (ALIVE, 12)


def test_merging_an_already_known_leave_does_not_advance_its_ltime(bench: Bench) -> None:
    bench.meet(1)
    bench.hear_serf(LeaveIntent(30, "p1"))
    bench.hear(Dead(1, "p1", "p1"))
    clock = bench.core.serf.clock.time
    list(bench.core.serf.merge_state(bench.core.serf.local_state(), False))
    assert (bench.member("p1").status_ltime, bench.core.serf.clock.time) == (30, clock)


def test_leave_intent_is_rebroadcast_for_a_member_stuck_in_leaving(bench: Bench) -> None:
    """It may not have heard it, and only its answer ends that it is taken for leaving."""
    bench.meet(1, 2)
    bench.hear_serf(LeaveIntent(30, "p1"))
    bench.hear_serf(LeaveIntent(31, "p2"))
    bench.hear_serf(JoinIntent(32, "p2"))
    while bench.core.serf.queues.intents.fetch(2, 1400):
        pass
    bench.forget()
    bench.core.serf.reap()
    bench.core.swim.gossip()
    assert set(bench.sent_serf(LeaveIntent)) == {LeaveIntent(30, "p1")}


def test_pruned_member_rejoins_after_a_late_refutation(bench: Bench) -> None:
    """Otherwise a running server that was pruned by mistake would stay unknown, and out of Raft."""
    bench.meet(1, 2)
    bench.hear_serf(LeaveIntent(30, "p1", prune=True))
    timings = bench.core.swim.timings
    bench.core.context.enter(bench.now + timings.broadcast_timeout + timings.leave_propagate_delay + 0.1)
    bench.core.context.run_due()
    assert "p1" not in bench.core.serf.members
    bench.hear(Alive(2, "p1", address_of(1), 8301, b"", VERSIONS))
    bench.hear_serf(JoinIntent(31, "p1"))
    assert bench.member("p1").status == ALIVE
    bench.take()
    assert bench.kinds()[-1] == "member-join"


def test_a_rejoining_member_is_alive_again(bench: Bench) -> None:
    bench.meet(1)
    bench.hear(Dead(1, "p1", "p2"))
    bench.meet(1, incarnation=2)
    assert bench.member("p1").status == ALIVE
    assert bench.kinds()[-1] == "member-join"


def test_force_leave_marks_a_failed_member_as_left_and_prune_removes_it(bench: Bench) -> None:
    bench.meet(1, 2)
    bench.hear(Dead(1, "p1", "p2"))
    assert bench.core.serf.force_leave("p1", prune=False) is not None
    assert bench.member("p1").status == LEFT
    bench.core.serf.force_leave("p1", prune=True)
    bench.take()
    assert "p1" not in bench.core.serf.members
    assert bench.kinds()[-1] == "member-reap"


def test_pruning_a_living_member_gives_it_time_to_refute(bench: Bench) -> None:
    bench.meet(1, 2)
    bench.hear_serf(LeaveIntent(30, "p1", prune=True))
    bench.hear_serf(LeaveIntent(31, "p2", prune=True))
    bench.hear_serf(JoinIntent(32, "p1"))
    timings = bench.core.swim.timings
    bench.core.context.after(0, lambda: None)
    for name in ("p1", "p2"):
        assert name in bench.core.serf.members
    # Nobody answers probes here; only the timer of the pruning is of interest.
    bench.core.context.enter(bench.now + timings.broadcast_timeout + timings.leave_propagate_delay + 0.1)
    bench.core.context.run_due()
    assert "p1" in bench.core.serf.members
    assert "p2" not in bench.core.serf.members


def test_a_graceful_leave_is_broadcast(bench: Bench) -> None:
    bench.meet(1)
    bench.core.context.enter(bench.now)
    assert bench.core.serf.begin_leave() is not None
    assert bench.member("me").status == LEAVING
    bench.core.swim.leave()
    assert bench.member("me").status == LEFT
    bench.forget()
    bench.advance(0.5)
    assert [intent.node for intent in bench.sent_serf(LeaveIntent)][:1] == ["me"]


def test_local_node_that_is_leaving_stays_leaving_and_sends_no_join_intent(bench: Bench) -> None:
    bench.meet(1)
    bench.core.context.enter(bench.now)
    bench.core.serf.begin_leave()
    bench.core.serf.join_intent()
    bench.advance(0.5)
    assert bench.member("me").status == LEAVING and not bench.sent_serf(JoinIntent)


def test_too_large_tags_are_refused(bench: Bench) -> None:
    with pytest.raises(ConfigError, match="exceeds limit of 512 bytes"):
        bench.core.serf.set_tags({"a": "x" * 600})
    assert bench.member("me").tags == {"role": "node"}


def test_failed_and_left_members_are_reaped_after_their_timeouts(bench: Bench) -> None:
    bench.meet(1, 2)
    bench.hear_serf(LeaveIntent(5, "p2"))
    bench.hear(Dead(1, "p1", "p2"), Dead(1, "p2", "p2"))
    serf = bench.core.serf
    bench.core.context.enter(bench.now + 25 * 3600)
    serf.reap()
    assert set(serf.members) == {"me", "p1"}
    bench.core.context.enter(bench.now + 73 * 3600)
    serf.reap()
    assert set(serf.members) == {"me"}


def test_reconnect_opens_a_stream_to_a_failed_member(bench: Bench) -> None:
    bench.meet(1)
    bench.hear(Dead(1, "p1", "p2"))
    bench.forget()
    bench.advance(31)
    assert [(stream.address, stream.port) for stream in bench.streams] == [(address_of(1), 8301)]


# --- whole states -----------------------------------------------------------------------------------------------------


def merged(bench: Bench, state: SerfState, ignore: bool = False) -> None:
    list(bench.core.serf.merge_state(state.encode(), ignore))
    bench.take()


def test_push_pull_merges_clocks_intents_and_user_events_into_the_local_serf_state(bench: Bench) -> None:
    bench.meet(1, 2)
    merged(bench, SerfState(50, {"p1": 7, "p2": 30}, ("p2",), 60, (EventSlot(59, (("e", b"x"),)),), 70))
    serf = bench.core.serf
    assert (serf.clock.time, serf.events.clock.time, serf.queries.clock.time) == (50, 60, 70)
    assert (bench.member("p1").status_ltime, bench.member("p2").status) == (7, LEAVING)
    assert [event.name for event in bench.events if event.kind == "user"] == ["e"]
    assert len(serf.queues.events) == 0, "what came by push/pull is not gossiped again"
    told = decode_state(serf.local_state())
    assert told.status_ltimes == {"me": 0, "p1": 7, "p2": 30}
    assert told.events == (EventSlot(59, (("e", b"x"),)),)


def test_join_that_ignores_old_user_events_delivers_only_newer_ones(bench: Bench) -> None:
    merged(bench, SerfState(1, {}, (), 60, (EventSlot(59, (("e", b"x"),)),), 1), ignore=True)
    assert "user" not in bench.kinds()
    bench.hear_serf(UserEventMessage(60, "new", b""))
    assert "user" in bench.kinds()


def test_push_pull_with_lamport_time_0_does_not_advance_the_clock(bench: Bench) -> None:
    merged(bench, SerfState(0, {}, (), 0, (), 0))
    assert bench.core.serf.clock.time == 1


def test_push_pull_with_nil_entries_in_its_event_buffer_is_accepted(bench: Bench) -> None:
    merged(bench, SerfState(2, {"me": 0}, (), 3, (None,) * 512, 4))
    assert bench.core.serf.clock.time == 2


def test_push_pull_is_answered_with_the_local_state(bench: Bench) -> None:
    bench.meet(1)
    assert bench.core.serve(bench.now, PushPull(True, ())) == bench.core.swim.state(True)
