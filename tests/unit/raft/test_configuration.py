"""Membership changes and leadership transfer (Ongaro's dissertation, chapter 4 and section 3.10)."""

import pytest

from pyconsul.errors import (
    CallerError,
    ConfigError,
    DecodeError,
    InvariantError,
    NotLeaderError,
    OverloadedError,
    RetryError,
)
from pyconsul.raft.config import (
    AddNonVoter,
    AddVoter,
    Configurations,
    DemoteVoter,
    MembershipChange,
    RaftConfig,
    RemoveServer,
    changed,
    decode_configuration,
    encode_configuration,
)
from pyconsul.raft.core import RaftRole
from pyconsul.raft.messages import (
    CONFIG,
    AppendReply,
    AppendRequest,
    Configuration,
    Entry,
    HardState,
    Server,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from tests.unit.raft.harness import Bench, entry, log_of, members


@pytest.mark.parametrize(
    ("change", "after"),
    [
        (AddVoter("c", "c:1"), [("a", "a:8300", True), ("n", "n:8300", False), ("c", "c:1", True)]),
        (AddVoter("n", "n:1"), [("a", "a:8300", True), ("n", "n:1", True)]),
        (AddNonVoter("c", "c:1"), [("a", "a:8300", True), ("n", "n:8300", False), ("c", "c:1", False)]),
        (AddNonVoter("a", "a:1"), [("a", "a:1", True), ("n", "n:8300", False)]),
        (DemoteVoter("n"), [("a", "a:8300", True), ("n", "n:8300", False)]),
        (RemoveServer("n"), [("a", "a:8300", True)]),
        (RemoveServer("x"), [("a", "a:8300", True), ("n", "n:8300", False)]),
        (DemoteVoter("x"), [("a", "a:8300", True), ("n", "n:8300", False)]),
    ],
)
def test_membership_change_alters_only_the_named_server(
    change: MembershipChange, after: list[tuple[str, str, bool]]
) -> None:
    configuration = changed(members("a", nonvoters=["n"]), change)
    assert [(each.id, each.address, each.voter) for each in configuration.servers] == after


@pytest.mark.parametrize("change", [RemoveServer("a"), DemoteVoter("a")])
def test_removing_or_demoting_the_last_voter_is_refused(change: MembershipChange) -> None:
    with pytest.raises(CallerError, match="at least one voter"):
        changed(members("a", nonvoters=["n"]), change)


def test_configuration_round_trips_and_corrupt_bytes_raise_decode_error() -> None:
    configuration = members("a", "b", nonvoters=["n"])
    assert decode_configuration(encode_configuration(configuration)) == configuration
    with pytest.raises(DecodeError):
        decode_configuration(b"\xff")


def test_the_configuration_in_force_is_found_for_any_index() -> None:
    history = Configurations(0, Configuration())
    for index, ids in ((1, "a"), (5, "ab"), (9, "abc")):
        history.append(index, members(*ids))
    assert [history.at(index)[0] for index in (0, 1, 4, 5, 8, 9, 99)] == [0, 1, 1, 5, 5, 9, 9]
    assert not history.truncate(10)
    assert history.truncate(9)
    assert (history.index, history.latest) == (5, members("a", "b"))
    history.compact(6)
    assert history.at(6) == (5, members("a", "b"))
    with pytest.raises(InvariantError):
        history.at(4)


def with_newcomers(*names: str) -> Bench:
    """A leader of a, b and c, and of others that follow the log without a vote."""
    bench = Bench(entries=log_of(configuration=members("a", "b", "c", nonvoters=names))).lead()
    for name in names:
        bench.ack(name)
    return bench


def test_4_1_a_configuration_is_in_force_when_appended() -> None:
    bench = with_newcomers("d")
    assert bench.reconfigure(AddVoter("d", "d:8300")) == 3
    assert (bench.raft.configuration_index, len(bench.raft.voters)) == (3, 4)
    assert "d" in bench.raft.progress()
    bench.ack("b")
    assert bench.raft.commit_index == 2  # 2 of 4
    bench.ack("c")
    assert bench.raft.commit_index == 3


def test_4_1_follower_uses_the_newest_configuration_and_reverts_if_it_is_truncated() -> None:
    bench = Bench()
    new = Entry(2, 2, CONFIG, encode_configuration(members("a", "b", "c", "d")))
    bench.append(2, (1, 1), new)
    assert bench.raft.configuration == members("a", "b", "c", "d")
    bench.append(3, (1, 1), entry(3, 2), sender="c")
    assert (bench.raft.configuration, bench.raft.configuration_index) == (members("a", "b", "c"), 1)


def test_4_1_membership_change_is_refused_while_another_is_uncommitted() -> None:
    bench = with_newcomers("d", "e")
    bench.reconfigure(AddVoter("d", "d:8300"))
    with pytest.raises(RetryError, match="under way"):
        bench.reconfigure(AddVoter("e", "e:8300"))
    bench.ack("b").ack("c")
    bench.reconfigure(AddVoter("e", "e:8300"))


def test_4_1_membership_change_is_refused_until_an_entry_of_the_leaders_term_is_committed() -> None:
    bench = Bench().lead(settle=False)
    with pytest.raises(RetryError, match="term"):
        bench.reconfigure(AddVoter("d", "d:8300"))
    with pytest.raises(NotLeaderError):
        Bench().reconfigure(AddVoter("d", "d:8300"))


def test_4_2_1_server_cannot_become_a_voter_before_it_replicates_the_log() -> None:
    bench = Bench().lead()
    with pytest.raises(RetryError, match="d does not follow the log yet"):
        bench.reconfigure(AddVoter("d", "d:8300"))
    bench.reconfigure(AddNonVoter("d", "d:8300"))
    bench.ack("b").ack("c")
    with pytest.raises(RetryError, match="d does not follow the log yet"):
        bench.reconfigure(AddVoter("d", "d:8300"))
    bench.ack("d")
    bench.reconfigure(AddVoter("d", "d:8300"))
    bench.ack("b").ack("c")
    bench.reconfigure(AddVoter("b", "moved:8300"))


@pytest.mark.parametrize("change", [RemoveServer("b"), DemoteVoter("b"), RemoveServer("a")])
def test_removing_a_voter_is_refused_if_quorum_would_need_a_server_with_an_empty_log(change: MembershipChange) -> None:
    """A server that has never heard from a leader votes for nobody who may lack what it once acknowledged. If the
    quorum needed its vote, the next failover would elect no leader.
    """
    bench = Bench().lead(settle=False).ack("b")
    with pytest.raises(RetryError, match=f"without the vote of {change.id}, a majority needs servers that do not"):
        bench.reconfigure(change)
    bench.ack("c")
    bench.reconfigure(change)


def test_4_2_1_a_nonvoter_gets_entries_but_does_not_count_for_their_commit() -> None:
    bench = Bench(entries=log_of(configuration=members("a", "b", "c", nonvoters=["n"]))).lead()
    bench.ack("n").raft.propose([b"x"])
    assert "n" in [message.to for message in bench.take(AppendRequest)]
    bench.ack("n")
    assert bench.raft.commit_index == 2
    bench.ack("b")
    assert bench.raft.commit_index == 3


def test_4_2_1_new_server_that_rejects_the_probe_is_sent_the_whole_log() -> None:
    bench = Bench().lead()
    bench.reconfigure(AddNonVoter("n", "n:8300"))
    bench.forget()
    bench.raft.step(AppendReply("n", "a", 2, False, 0, 1, 0, 0))
    (probe,) = [message for message in bench.take(AppendRequest) if message.to == "n"]
    assert [each.index for each in probe.entries] == [1, 2, 3]


def test_4_2_2_a_leader_that_removes_itself_leads_until_that_is_committed_without_counting_itself() -> None:
    bench = Bench().lead()
    bench.reconfigure(RemoveServer("a"))
    bench.ack("b")
    assert (bench.raft.role, bench.raft.commit_index) == (RaftRole.LEADER, 2)
    bench.ack("c")
    assert (bench.raft.role, bench.raft.commit_index) == (RaftRole.FOLLOWER, 3)
    told = bench.take(AppendRequest)
    assert [message.commit for message in told[-2:]] == [3, 3]
    assert len(bench.take(TimeoutNow)) == 1
    bench.tick(100)
    assert bench.raft.role is RaftRole.FOLLOWER


def test_4_2_2_a_server_whose_removal_is_not_committed_may_campaign() -> None:
    """A leader that has demoted itself may be the only one with that entry. If it could not stand for election, there
    would be no leader after a restart of all servers.
    """
    entries = [*log_of(), Entry(1, 2, CONFIG, encode_configuration(members("b", "c")))]
    bench = Bench(entries=entries)
    bench.raft.campaign()
    assert bench.raft.role is RaftRole.PRECANDIDATE
    gone = Bench(entries=entries, state=HardState(1, "", 2))
    gone.raft.campaign()
    assert gone.raft.role is RaftRole.FOLLOWER


def test_a_removed_server_is_told_of_its_removal_and_then_forgotten() -> None:
    bench = Bench().lead()
    bench.reconfigure(RemoveServer("c"))
    assert "c" in [message.to for message in bench.take(AppendRequest)]
    bench.ack("b")
    assert bench.raft.commit_index == 3
    bench.ack("c")
    bench.tick()
    assert "c" not in bench.raft.progress()
    bench = Bench().lead()
    bench.reconfigure(RemoveServer("c"))
    bench.ack("b")
    for _ in range(10):
        bench.tick().drain()
        bench.ack("b")
    assert "c" not in bench.raft.progress()


def test_removing_a_voter_commits_entries_that_the_smaller_quorum_already_has() -> None:
    bench = Bench(entries=log_of(configuration=members("a", "b"))).lead()
    bench.raft.propose([b"x"])
    bench.drain()
    assert bench.raft.commit_index == 2
    bench.reconfigure(RemoveServer("b"))
    assert bench.raft.commit_index == 3


def test_a_restarted_server_uses_the_newest_configuration_in_its_log() -> None:
    entries = [*log_of(), Entry(1, 2, CONFIG, encode_configuration(members("a", "b")))]
    bench = Bench(entries=entries)
    assert (bench.raft.configuration, bench.raft.configuration_index) == (members("a", "b"), 2)


# ---- bootstrap


def test_bootstrap_writes_the_same_first_entry_everywhere() -> None:
    logs = []
    for order in ("abc", "cba"):
        bench = Bench(entries=[], state=HardState())
        bench.raft.bootstrap(members(*order))
        logs.append(bench.drain().entries)
        assert bench.states == [HardState(1, "", 0)]
    assert logs[0] == logs[1]
    assert bench.raft.configuration == members("a", "b", "c")


def test_bootstrap_is_refused_with_existing_state_or_an_invalid_configuration() -> None:
    with pytest.raises(CallerError, match="new clusters"):
        Bench().raft.bootstrap(members("a"))
    with pytest.raises(CallerError, match="new clusters"):
        Bench(entries=[], state=HardState(term=3)).raft.bootstrap(members("a"))
    empty = Bench(entries=[], state=HardState()).raft
    with pytest.raises(CallerError, match="distinct"):
        empty.bootstrap(members("a", "a"))
    with pytest.raises(CallerError, match="distinct"):
        empty.bootstrap(Configuration((Server("", "x:1", True),)))
    with pytest.raises(CallerError, match="voter"):
        empty.bootstrap(members(nonvoters=["a"]))


def test_after_bootstrap_the_voters_stand_for_election_one_after_the_other() -> None:
    waits = []
    for voters in ("cba", "0ab", "0a1"):
        bench = Bench(entries=[], state=HardState()).tick(7)
        bench.raft.bootstrap(members(*voters))
        ticks = 0
        while bench.raft.role is RaftRole.FOLLOWER:
            bench.tick()
            ticks += 1
        waits.append(ticks)
    assert waits == [1, 2, 3]


# ---- leadership transfer


def test_3_10_caught_up_transfer_target_is_sent_timeout_now_at_once() -> None:
    bench = Bench().lead()
    bench.raft.transfer_leadership("c")
    assert bench.take(TimeoutNow) == [TimeoutNow("a", "c", 2)]


def test_3_10_lagging_transfer_target_is_caught_up_first_while_proposals_are_refused() -> None:
    bench = Bench().lead()
    bench.raft.propose([b"x"])
    bench.raft.transfer_leadership("b")
    assert bench.take(TimeoutNow) == []
    with pytest.raises(OverloadedError):
        bench.raft.propose([b"y"])
    with pytest.raises(RetryError):
        bench.reconfigure(AddVoter("d", "d:8300"))
    bench.ack("b")
    assert bench.take(TimeoutNow) == [TimeoutNow("a", "b", 2)]


def test_3_10_transfer_without_a_target_picks_the_most_up_to_date_voter() -> None:
    bench = Bench().lead()
    bench.raft.propose([b"x"])
    bench.ack("c")
    bench.raft.transfer_leadership(None)
    assert [message.to for message in bench.take(TimeoutNow)] == ["c"]


def test_3_10_a_transfer_is_given_up_after_an_election_timeout() -> None:
    bench = Bench().lead()
    bench.raft.propose([b"x"])
    bench.raft.transfer_leadership("b")
    for _ in range(10):
        bench.tick().drain()
        bench.ack("c")
    assert not bench.raft.transferring
    assert bench.raft.propose([b"y"]) == 4


def test_3_10_timeout_now_starts_an_election_with_the_transfer_flag_set() -> None:
    bench = Bench()
    bench.append(1, (1, 1))
    bench.raft.step(TimeoutNow("b", "a", 1))
    assert (bench.raft.role, bench.raft.term) == (RaftRole.CANDIDATE, 2)
    assert [message.transfer for message in bench.take(VoteRequest)] == [True, True]
    bench.raft.step(TimeoutNow("b", "a", 1))
    bench.raft.step(VoteReply("c", "a", 2, True))
    assert (bench.raft.role, bench.raft.term) == (RaftRole.LEADER, 2)


def test_nonvoter_ignores_timeout_now() -> None:
    bench = Bench(entries=log_of(configuration=members("b", "c", nonvoters=["a"])))
    bench.raft.step(TimeoutNow("b", "a", 1))
    assert bench.raft.role is RaftRole.FOLLOWER


@pytest.mark.parametrize("to", ["a", "n", "x"])
def test_leadership_transfer_to_self_a_nonvoter_or_an_unknown_server_is_refused(to: str) -> None:
    bench = Bench(entries=log_of(configuration=members("a", "b", nonvoters=["n"]))).lead()
    with pytest.raises(CallerError):
        bench.raft.transfer_leadership(to)
    with pytest.raises(NotLeaderError):
        Bench().raft.transfer_leadership("b")


def test_leadership_transfer_is_refused_in_a_single_server_cluster() -> None:
    bench = Bench(entries=log_of(configuration=members("a"))).lead(votes=())
    with pytest.raises(CallerError, match="cannot find"):
        bench.raft.transfer_leadership(None)


def test_transfer_target_must_be_a_voter_and_cannot_be_demoted_during_the_transfer() -> None:
    bench = Bench().lead()
    bench.reconfigure(DemoteVoter("b"))
    with pytest.raises(CallerError, match="not a voter"):
        bench.raft.transfer_leadership("b")
    bench.raft.transfer_leadership("c")
    with pytest.raises(RetryError, match="being transferred"):
        bench.reconfigure(DemoteVoter("c"))


# ---- settings


@pytest.mark.parametrize(
    "settings",
    [
        {"id": ""},
        {"heartbeat_ticks": 0},
        {"max_inflight": 0},
        {"trailing_entries": -1},
        {"election_ticks": 4},
        {"heartbeat_ticks": 7},
    ],
)
def test_invalid_or_inconsistent_raft_settings_raise_config_error(settings: dict[str, object]) -> None:
    with pytest.raises(ConfigError):
        RaftConfig(**{"id": "a", **settings})  # type: ignore[arg-type]
