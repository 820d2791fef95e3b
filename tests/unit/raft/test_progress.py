"""The leader's view of one follower: probes, the window of unanswered appends, and stale replies."""

import pytest

from pyconsul.raft.messages import AppendReply, AppendRequest, HardState
from pyconsul.raft.progress import Progress, SendState
from tests.unit.raft.harness import Bench, log_of, members


def replicating(match: int = 5) -> Progress:
    """A follower that acknowledged ``match`` in round 1."""
    peer = Progress("b", match + 1, 0)
    peer.sent_round = 1
    peer.matched(match, 1)
    return peer


def test_only_an_acknowledgement_of_new_entries_advances_the_match_index() -> None:
    peer = replicating()
    assert [peer.matched(index, 1) for index in (4, 5, 6)] == [False, False, True]
    assert (peer.match, peer.next) == (6, 7)


def test_each_acknowledged_append_frees_its_size_in_the_window_of_inflight_bytes() -> None:
    peer = replicating()
    for index, size in ((6, 10), (7, 20), (8, 30)):
        peer.sent(index, size, 1)
    assert (peer.may_send(9, 60), peer.may_send(9, 61)) == (False, True)
    peer.matched(6, 1)
    assert (peer.may_send(9, 50), peer.may_send(9, 51)) == (False, True)


def test_an_unanswered_probe_may_be_resent_only_after_a_reply_to_a_later_heartbeat_round() -> None:
    peer = Progress("b", 6, 0)
    peer.sent(6, 1, 3)
    peer.matched(0, 3)
    assert not peer.may_send(1, 1)
    peer.matched(0, 4)
    assert peer.may_send(1, 1)


@pytest.mark.parametrize("hint", [1, 5])
def test_a_follower_that_rejects_acknowledged_entries_in_a_later_round_has_lost_its_disk(hint: int) -> None:
    peer = replicating()
    assert peer.rejected(hint, 2)
    assert (peer.state, peer.match, peer.next) == (SendState.PROBE, 0, hint)


@pytest.mark.parametrize(("hint", "read_round"), [(3, 1), (0, 2), (6, 2)])
def test_a_rejection_that_is_stale_or_names_no_acknowledged_entry_keeps_the_match_index(
    hint: int, read_round: int
) -> None:
    peer = replicating()
    assert not peer.rejected(hint, read_round)
    assert (peer.state, peer.match, peer.next) == (SendState.PROBE, 5, 6)
    assert peer.may_send(1, 1)


@pytest.mark.parametrize("read_round", [1, 2])
def test_acknowledgements_from_before_a_follower_lost_its_disk_do_not_advance_its_match_index(read_round: int) -> None:
    peer = replicating()
    peer.sent_round = 2
    peer.rejected(1, 2)
    assert (peer.matched(5, read_round), peer.match) == (False, 0)
    assert (peer.matched(1, 3), peer.match) == (True, 1)


def test_a_rejection_moves_the_probe_back_even_if_its_hint_points_forward() -> None:
    peer = Progress("b", 6, 0)
    assert not peer.rejected(9, 1)
    assert peer.next == 5


def test_a_rejected_probe_right_after_the_match_index_is_repeated_once_per_round() -> None:
    peer = replicating()
    peer.unreachable()
    assert not peer.rejected(6, 2)
    peer.matched(0, 2)
    assert not peer.may_send(1, 1)
    peer.matched(0, 3)
    assert peer.may_send(1, 1)


def test_a_rejection_does_not_interrupt_a_snapshot_transfer() -> None:
    peer = Progress("b", 6, 0)
    peer.start_snapshot()
    assert not peer.rejected(1, 1)
    assert peer.state is SendState.SNAPSHOT


def test_a_follower_that_became_unreachable_is_sent_the_commit_index_again() -> None:
    bench = Bench().lead()
    bench.raft.unreachable("c")
    (probe,) = bench.take(AppendRequest)
    assert (probe.to, probe.prev_index, probe.commit, probe.entries) == ("c", 2, 2, [])


def test_an_unanswered_empty_probe_holds_back_entries_until_a_later_round_is_answered() -> None:
    bench = Bench().lead()
    bench.raft.unreachable("c")
    bench.forget().raft.propose([b"x"])
    bench.ack("c", index=0)
    assert [message.to for message in bench.take(AppendRequest)] == ["b"]
    bench.tick().forget().ack("c", index=0)
    assert [(message.to, len(message.entries)) for message in bench.take(AppendRequest)] == [("c", 1)]


def test_heartbeat_during_an_unanswered_probe_uses_the_match_index_as_prev_index() -> None:
    bench = Bench().lead()
    bench.raft.unreachable("c")
    bench.raft.propose([b"x"])
    (beat,) = [message for message in bench.forget().tick().take(AppendRequest) if message.to == "c"]
    assert (beat.prev_index, beat.prev_term, beat.entries) == (2, 2, [])


def test_after_a_conflict_the_leader_probes_right_behind_its_last_entry_of_the_followers_term() -> None:
    bench = Bench(entries=log_of(2, 2, 4, 4, 4)).lead(settle=False).forget()
    bench.raft.step(AppendReply("b", "a", 5, False, 0, 2, 2, 1))
    (probe,) = bench.take(AppendRequest)
    assert (probe.prev_index, probe.prev_term) == (3, 2)


def test_followers_at_the_same_index_share_one_batch_of_entries() -> None:
    bench = Bench().lead()
    bench.raft.propose([b"x", b"y"])
    to_b, to_c = bench.take(AppendRequest)
    assert to_b.entries is to_c.entries


def test_commit_index_of_1_is_resent_after_a_follower_answers_its_first_probe() -> None:
    bench = Bench(entries=log_of(configuration=members(*"abcde")), state=HardState(1, "", 1))
    bench.lead(votes="bc", settle=False).forget().ack("b")
    assert [(message.to, message.commit) for message in bench.take(AppendRequest)] == [("b", 1)]
