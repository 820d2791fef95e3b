"""A server whose disk was emptied has forgotten its vote and the entries that it confirmed. One that is new has
forgotten nothing, but cannot tell the difference.
"""

from pyconsul.raft.core import RaftRole
from pyconsul.raft.messages import (
    NOTHING,
    AppendReply,
    AppendRequest,
    PreVoteReply,
    PreVoteRequest,
    SnapshotReply,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from pyconsul.raft.progress import SendState
from tests.unit.raft.harness import Bench, entry, log_of

# ---- the leader


def emptied() -> Bench:
    """A leader in term 2 whose follower b had everything up to entry 3, and refuses the next heartbeat."""
    bench = Bench().lead()
    bench.raft.propose([b"x"])
    bench.ack("b").ack("c")
    bench.tick().forget()
    refuse(bench)
    return bench


def refuse(bench: Bench, read_round: int | None = None, first_missing: int = 1) -> None:
    newest = bench.raft.rounds.newest if read_round is None else read_round
    bench.raft.step(AppendReply("b", "a", bench.raft.term, False, 0, first_missing, 0, newest))


def test_a_follower_that_lost_its_disk_is_sent_the_whole_log_again() -> None:
    bench = emptied()
    (request,) = [message for message in bench.take(AppendRequest) if message.to == "b"]
    assert (request.prev_index, [each.index for each in request.entries]) == (0, [1, 2, 3])
    bench.ack("b")
    peer = bench.raft.progress()["b"]
    assert (peer.match, peer.next, peer.state) == (3, 4, SendState.REPLICATE)


def test_a_follower_that_lost_the_tail_of_its_log_is_caught_up_from_there() -> None:
    bench = Bench(entries=log_of(1, 1, 1)).lead()
    bench.tick().forget()
    refuse(bench, first_missing=3)
    (request,) = [message for message in bench.take(AppendRequest) if message.to == "b"]
    assert (request.prev_index, [each.index for each in request.entries]) == (2, [3, 4, 5])


def test_a_follower_that_lost_its_disk_counts_for_a_commit_only_once_it_has_the_entry() -> None:
    bench = emptied()
    bench.raft.propose([b"y"])
    bench.drain()
    assert bench.raft.commit_index == 3
    bench.ack("b", index=2)
    assert bench.raft.commit_index == 3
    bench.ack("b", index=4)
    assert bench.raft.commit_index == 4


def test_acknowledgements_from_before_a_disk_loss_advance_neither_match_nor_commit_index() -> None:
    bench = Bench().lead()
    bench.raft.propose([b"x"])
    asked = bench.tick().drain().raft.rounds.newest
    bench.tick().forget()
    refuse(bench)
    bench.forget()
    bench.ack("b", index=3, read_round=asked)  # a late answer
    assert (bench.raft.progress()["b"].match, bench.raft.commit_index) == (0, 2)
    bench.ack("b", index=3)
    assert (bench.raft.progress()["b"].match, bench.raft.commit_index) == (3, 3)


def test_stale_append_rejection_does_not_lower_the_match_index() -> None:
    """The follower has confirmed more since, in answer to a later request."""
    bench = emptied()
    refused = bench.raft.rounds.newest - 1
    bench.ack("b")
    for _ in range(3):
        bench.tick().forget()
        refuse(bench, read_round=refused)
        assert bench.raft.progress()["b"].match == 3
        bench.ack("b")
    assert bench.raft.progress()["b"].state is SendState.REPLICATE


def test_a_leader_misled_by_a_snapshot_reply_from_before_a_disk_loss_resends_the_log_at_the_next_rejection() -> None:
    bench = emptied()
    bench.raft.step(SnapshotReply("b", "a", 2, 3, 0, True))
    assert bench.raft.progress()["b"].match == 3
    bench.tick().forget()
    refuse(bench)
    (request,) = [message for message in bench.take(AppendRequest) if message.to == "b"]
    assert request.prev_index == 0


# ---- the server itself


def ask(bench: Bench, candidate: str, term: int, last: tuple[int, int]) -> bool:
    """Whether it would vote and does, for a candidate with this (term, index) at the end of its log."""
    bench.elapse().forget()
    bench.raft.step(PreVoteRequest(candidate, "a", term, last[1], last[0]))
    bench.raft.step(VoteRequest(candidate, "a", term, last[1], last[0]))
    (would,), (does,) = bench.take(PreVoteReply), bench.take(VoteReply)
    assert would.granted is does.granted
    return does.granted


def restarted(bench: Bench) -> Bench:
    bench.drain()
    return Bench(entries=bench.entries, state=bench.states[-1])


def test_an_emptied_server_does_not_vote_before_it_hears_from_a_leader() -> None:
    bench = Bench(entries=[])
    assert not ask(bench, "b", 5, (4, 900))
    assert bench.raft.withheld_from == "b"
    again = restarted(bench)
    assert again.raft.term == 5
    assert not ask(again, "c", 6, (4, 1000))


def test_server_with_an_empty_log_votes_in_the_first_elections_of_a_new_cluster() -> None:
    bench = Bench(entries=[])
    assert ask(bench, "b", 2, (1, 1))
    assert ask(restarted(bench), "b", 3, (2, 2))


def test_an_emptied_server_votes_only_for_candidates_with_the_committed_entries() -> None:
    """The leader of term 4 had committed 800 entries, perhaps with the help of this server."""
    bench = Bench(entries=[])
    bench.append(4, (0, 0), *log_of(1, 1), commit=800)
    for each in (bench, restarted(bench)):
        assert each.raft.is_incomplete
        assert not ask(each, "b", 5, (4, 799))
        assert not ask(each, "b", 6, (3, 2000))
        assert ask(each, "b", 7, (4, 800))
        assert ask(each, "b", 8, (5, 700))


def test_an_emptied_server_does_not_campaign_before_it_has_the_committed_entries() -> None:
    bench = Bench(entries=[])
    bench.append(4, (0, 0), *log_of(1, 1), commit=4)
    bench.raft.campaign()
    bench.tick(50)
    bench.raft.step(TimeoutNow("b", "a", 4))
    assert (bench.raft.role, bench.raft.is_incomplete) == (RaftRole.FOLLOWER, True)
    bench.append(4, (3, 1), entry(4, 4), commit=4)
    assert (bench.raft.is_incomplete, bench.states[-1].forgotten) == (False, NOTHING)
    bench.raft.campaign()
    assert bench.raft.role is RaftRole.PRECANDIDATE


def test_emptied_server_still_withholds_its_vote_after_only_a_heartbeat() -> None:
    """The leader may not know of the loss yet, and commit more with what this server said before."""
    bench = Bench(entries=[])
    bench.append(4, (0, 0), commit=10)
    assert not ask(bench, "b", 5, (4, 10))
