"""Changes of role and membership: what a server reports, keeps and forgets."""

import pytest

from pyconsul.errors import CallerError, InvariantError, PeerError, RetryError
from pyconsul.raft.config import AddVoter, Configurations, RemoveServer, encode_configuration
from pyconsul.raft.core import TERM_STEP_MAX, RaftRole
from pyconsul.raft.messages import (
    CONFIG,
    AnyMessage,
    AppendReply,
    AppendRequest,
    Configuration,
    Entry,
    HardState,
    PreVoteReply,
    PreVoteRequest,
    ReadState,
    SnapshotChunk,
    SnapshotMeta,
    SnapshotReply,
    VoteReply,
    VoteRequest,
)
from tests.unit.raft.harness import Bench, entry, log_of, members


def test_a_vote_in_the_current_term_and_a_new_term_are_each_handed_out_for_storing() -> None:
    bench = Bench().drain()
    bench.raft.step(VoteReply("b", "a", 2, False))
    assert bench.drain().states == [HardState(2)]
    bench.elapse().raft.step(VoteRequest("b", "a", 2, 1, 1))
    assert bench.drain().states == [HardState(2), HardState(2, "b")]


def test_a_server_that_has_recorded_its_disk_loss_has_nothing_to_persist_after_a_restart() -> None:
    assert Bench(state=HardState(2, "", 0, (2, 9))).raft.ready() is None


def test_append_with_the_largest_allowed_term_jump_is_accepted() -> None:
    assert Bench().append(1 + TERM_STEP_MAX, (1, 1)).success


def test_without_check_quorum_a_follower_votes_although_it_has_just_heard_its_leader() -> None:
    bench = Bench(check_quorum=False)
    bench.append(2, (1, 1))
    bench.raft.step(VoteRequest("c", "a", 3, 1, 1))
    assert bench.take(VoteReply) == [VoteReply("a", "c", 3, True)]


@pytest.mark.parametrize(("term", "last"), [(2, (2, 2)), (3, (1, 1))])
def test_a_pre_vote_without_a_later_term_or_with_a_shorter_log_is_rejected_with_the_voters_term(
    term: int, last: tuple[int, int]
) -> None:
    bench = Bench(entries=log_of(2)).elapse()
    bench.raft.step(PreVoteRequest("b", "a", term, *last))
    assert bench.take(PreVoteReply) == [PreVoteReply("a", "b", 2, False)]


def test_a_candidate_that_lost_the_election_knows_no_leader_and_follows_the_winner() -> None:
    bench = Bench(pre_vote=False)
    bench.raft.campaign()
    for voter in "bc":
        bench.raft.step(VoteReply(voter, "a", 2, False))
    assert (bench.raft.role, bench.raft.leader_id) == (RaftRole.FOLLOWER, "")
    assert bench.append(2, (1, 1)).success


def test_a_leader_whose_removal_is_committed_knows_no_leader() -> None:
    bench = Bench().lead()
    bench.reconfigure(RemoveServer("a"))
    bench.ack("b").ack("c")
    assert (bench.raft.role, bench.raft.leader_id) == (RaftRole.FOLLOWER, "")


def test_a_leader_deposed_during_a_leadership_transfer_ends_it_and_serves_reads_when_reelected() -> None:
    bench = Bench().lead()
    bench.raft.transfer_leadership("b")
    bench.append(3, (2, 2))
    assert not bench.raft.transferring
    bench.lead().raft.read_index(1)
    assert bench.ack("b").reads == [ReadState(1, 3)]


def test_the_only_voter_has_a_lease_however_long_it_was_paused() -> None:
    raft = Bench(entries=log_of(configuration=members("a"))).lead().raft
    raft.paused_for(100)
    assert raft.has_lease()


@pytest.mark.parametrize(
    ("before", "role"),
    [
        (members("a", "b", "c"), RaftRole.PRECANDIDATE),
        (members("b", "c", nonvoters=["a"]), RaftRole.FOLLOWER),
        (members("b", "c", "d"), RaftRole.FOLLOWER),
    ],
)
def test_server_absent_from_an_uncommitted_configuration_campaigns_only_if_it_was_a_voter(
    before: Configuration, role: RaftRole
) -> None:
    removal = Entry(1, 2, CONFIG, encode_configuration(members("b", "c")))
    raft = Bench(entries=[*log_of(configuration=before), removal]).raft
    raft.campaign()
    assert raft.role is role


def test_the_address_of_a_voter_can_change_although_it_does_not_answer() -> None:
    bench = Bench().lead(settle=False).ack("b")
    assert bench.reconfigure(AddVoter("c", "elsewhere:8300")) == 3


def test_a_voter_with_only_the_first_entry_counts_for_the_quorum_after_a_removal() -> None:
    bench = Bench().lead(settle=False).ack("b")
    with pytest.raises(RetryError):
        bench.reconfigure(RemoveServer("b"))
    assert bench.ack("c", index=1).reconfigure(RemoveServer("b")) == 3


def test_a_leader_refuses_to_transfer_leadership_to_itself_and_says_why() -> None:
    raft = Bench().lead().raft
    with pytest.raises(CallerError, match=r"^cannot transfer leadership to the leader itself$"):
        raft.transfer_leadership("a")
    assert not raft.transferring


def test_a_bootstrapped_configuration_has_the_index_of_the_first_entry() -> None:
    raft = Bench(entries=[]).raft
    raft.bootstrap(members("a", "b", "c"))
    assert (raft.configuration_index, raft.last_index) == (1, 1)


@pytest.mark.parametrize(("commit", "hint"), [(1, 2), (3, 4)])
def test_append_rejection_echoes_the_read_round_and_hints_above_the_commit_index(commit: int, hint: int) -> None:
    bench = Bench(entries=log_of(2, 2, 2, 2), state=HardState(2, "", commit))
    assert bench.append(3, (5, 3), read_round=7) == AppendReply("a", "b", 3, False, 0, hint, 2, 7)


def test_previous_configuration_equals_the_latest_while_there_is_only_one() -> None:
    history = Configurations(1, members("a"))
    assert history.before == members("a")
    history.append(2, members("a", "b"))
    assert history.before == members("a")
    with pytest.raises(InvariantError):
        history.append(2, members("b"))


def test_compaction_drops_older_configurations_and_a_later_truncation_keeps_the_remaining_one() -> None:
    history = Configurations(1, members("a"))
    history.append(5, members("a", "b"))
    history.compact(5)
    assert not history.truncate(5)
    assert (history.before, history.latest) == (members("a", "b"),) * 2


def test_emptied_server_records_the_candidate_from_which_it_withheld_its_vote() -> None:
    raft = Bench(state=HardState(2, "", 0, (2, 9))).elapse().raft
    assert not raft.withheld_from
    raft.step(PreVoteRequest("b", "a", 3, 8, 2))
    assert raft.withheld_from == "b"


@pytest.mark.parametrize(
    ("message", "fault"),
    [
        (AppendReply("b", "a", 2, True, 9), "confirms entries that it was never sent"),
        (AppendRequest("b", "a", 3, 2, 2, 0, [entry(3, 4)]), "sent entries that do not follow each other"),
        (AppendRequest("b", "a", 3, 2, 2, 0, [entry(4, 3)]), "sent entries of term 4 in term 3"),
        (AppendRequest("b", "a", 3, 0, 2, 0, []), "sent term 2 for the position before the first entry"),
        (SnapshotReply("b", "a", 2, 9, 0, True), "installed a snapshot that cannot exist"),
        (SnapshotChunk("b", "a", 3, SnapshotMeta(9, 3, members("b")), 0, b"xx", 1, True), "sent a chunk outside"),
        (SnapshotChunk("b", "a", 3, SnapshotMeta(9, 4, members("b")), 0, b"x", 1, True), "sent a snapshot of term 4"),
        (SnapshotChunk("b", "a", 3, SnapshotMeta(0, 3, members("b")), 0, b"x", 1, True), "sent a snapshot up to"),
    ],
)
def test_a_protocol_violation_raises_peer_error_naming_sender_and_fault_and_deposes_no_leader(
    message: AnyMessage, fault: str
) -> None:
    raft = Bench().lead().raft
    with pytest.raises(PeerError, match=f"^b {fault}"):
        raft.step(message)
    assert (raft.role, raft.term) == (RaftRole.LEADER, 2)


def test_an_empty_log_is_not_taken_for_a_peers_json_recovery_that_a_leader_must_confirm() -> None:
    assert not Bench(entries=[], state=HardState(3)).raft.is_unconfirmed


def test_membership_change_is_refused_before_the_first_commit_and_during_a_transfer() -> None:
    bench = Bench().lead(settle=False)
    with pytest.raises(RetryError, match=r"^the leader has not committed an entry of its term yet$"):
        bench.reconfigure(RemoveServer("c"))
    bench.ack("b").raft.transfer_leadership("b")
    with pytest.raises(RetryError, match=r"^leadership is being transferred$"):
        bench.reconfigure(RemoveServer("c"))
