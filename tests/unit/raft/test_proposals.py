"""What a leader appends by itself or on request, and how much of it may wait for its commit."""

import pytest

from pyconsul.errors import NotLeaderError, OverloadedError
from pyconsul.raft.config import AddNonVoter
from pyconsul.raft.messages import NOOP, AppendRequest, Entry
from tests.unit.raft.harness import Bench, entry


def test_a_proposed_no_op_is_an_empty_entry_of_the_term_that_commits_like_a_command() -> None:
    bench = Bench().lead()
    assert bench.raft.propose_noop() == 3
    assert [message.entries for message in bench.take(AppendRequest)] == [[Entry(2, 3, NOOP, b"")]] * 2
    assert bench.raft.commit_index == 2
    assert bench.ack("b").committed[1:] == [Entry(2, 2, NOOP, b""), Entry(2, 3, NOOP, b"")]


def test_a_no_op_is_refused_by_a_follower_and_during_a_leadership_transfer() -> None:
    with pytest.raises(NotLeaderError):
        Bench().raft.propose_noop()
    raft = Bench().lead().raft
    raft.transfer_leadership("b")
    with pytest.raises(OverloadedError):
        raft.propose_noop()
    assert raft.last_index == 2


def test_a_proposal_counts_as_uncommitted_bytes_until_its_last_entry_is_committed() -> None:
    bench = Bench(max_uncommitted_bytes=4).lead()
    bench.raft.propose([b"xx", b"yy"])
    bench.ack("b", index=3)
    with pytest.raises(OverloadedError, match="4 bytes"):
        bench.raft.propose([b"z"])
    assert bench.ack("b").raft.propose([b"z"]) == 5


def test_a_leader_elected_by_others_replicates_its_no_op_while_its_own_disk_syncs() -> None:
    bench = Bench().lead(settle=False).drain(sync=False)
    assert [message.to for message in bench.sent if isinstance(message, AppendRequest)] == ["b", "c"]


def test_the_last_contact_of_a_new_member_starts_at_the_tick_of_its_addition() -> None:
    raft = Bench().lead().tick(3).raft
    raft.propose_configuration(AddNonVoter("d", "d:8300"), lambda voters: None)
    assert raft.progress()["d"].last_contact == 3


def test_an_entry_that_the_driver_reports_as_stored_replaces_the_one_in_memory() -> None:
    bench = Bench().lead()
    bench.raft.propose([b"x"])
    on_disk = entry(2, 3, b"x")
    bench.drain().raft.stored([on_disk])
    assert bench.ack("b").committed[-1] is on_disk
