"""What autopilot thinks of the servers, and what it does about that."""

import msgspec
import pytest

from pyconsul.codec.duration import SECOND
from pyconsul.model.autopilot import DEFAULTS, AutopilotServer
from pyconsul.model.server_health import BEHIND, DISK_FULL, DISK_STALLED, OUT_OF_SERVICE, STARVED, Problem
from pyconsul.server.leadership.autopilot import (
    FAILED,
    LEFT,
    NONE,
    Autopilot,
    AutopilotPolicy,
    policy_of,
    removable,
    status_name,
)

POLICY = AutopilotPolicy()
WALL = 1_700_000_000 * SECOND

LEADER = AutopilotServer("a", "node-a", "127.0.0.1:8300", "alive", "1.16.1", True, True, False, 0, 3, 1000, meta={})


def follower(id_: str = "b", **changes: object) -> AutopilotServer:
    sample = msgspec.structs.replace(LEADER, id=id_, name=f"node-{id_}", leader=False)
    return msgspec.structs.replace(sample, **changes)


def newcomer(id_: str = "b", **changes: object) -> AutopilotServer:
    return follower(id_, **{"voter": False, **changes})


def look(autopilot: Autopilot, seconds: float, *others: AutopilotServer, policy: AutopilotPolicy = POLICY) -> list[str]:
    """Judges and returns whom it would promote."""
    now_ns = int(seconds * SECOND)
    autopilot.update(now_ns, WALL + now_ns, [LEADER, *others], policy)
    return autopilot.promotions(now_ns, policy)


class TestHealth:
    def test_three_healthy_servers_tolerate_one_failure(self) -> None:
        state = Autopilot(0).update(0, WALL, [LEADER, follower("b"), follower("c")], POLICY)
        assert (state.healthy, state.failure_tolerance) == (True, 1)
        assert [server.id for server in state.servers] == ["a", "b", "c"]

    @pytest.mark.parametrize(
        "change",
        [
            {"node_status": FAILED},
            {"node_status": LEFT},
            {"node_status": NONE},
            {"last_contact_ns": SECOND // 5 + 1},
            {"last_term": 2},
            {"last_index": 749},
        ],
    )
    def test_one_failed_criterion_makes_a_server_and_the_cluster_unhealthy(self, change: dict[str, object]) -> None:
        state = Autopilot(0).update(0, WALL, [LEADER, follower("b", **change), follower("c")], POLICY)
        assert (state.healthy, state.failure_tolerance) == (False, 0)
        assert [server.healthy for server in state.servers] == [True, False, True]

    @pytest.mark.parametrize("sick", ["a", "b"])
    def test_a_server_that_reports_a_stalled_disk_is_unhealthy_but_is_not_removed(self, sick: str) -> None:
        autopilot, problems = Autopilot(0), {sick: [Problem(DISK_STALLED, "slow", WALL)]}
        state = autopilot.update(0, WALL, [LEADER, follower("b"), follower("c")], POLICY, problems)
        assert (state.healthy, state.failure_tolerance, state.problems) == (False, 0, problems)
        assert [server.id for server in state.servers if not server.healthy] == [sick]
        assert autopilot.removals(POLICY, lost=(), at_once=True) == []

    @pytest.mark.parametrize(
        ("kind", "promoted"),
        [(DISK_FULL, "c"), (OUT_OF_SERVICE, "c"), (DISK_STALLED, "cb"), (STARVED, "cb"), (BEHIND, "cb")],
    )
    def test_a_slow_new_server_is_promoted_last_and_a_full_or_out_of_service_one_not_at_all(
        self, kind, promoted
    ) -> None:
        autopilot, problems = Autopilot(0), {"b": [Problem(kind, "sick", WALL)]}
        autopilot.update(0, WALL, [LEADER, newcomer("b"), newcomer("c")], POLICY, problems)
        assert autopilot.promotions(0, POLICY) == list(promoted)

    def test_a_newcomer_with_a_stalled_disk_is_promoted_only_when_it_stores_entries(self) -> None:
        autopilot, problems = Autopilot(0), {"b": [Problem(DISK_STALLED, "slow", WALL)]}
        for seconds, index, promoted in (20, 990, []), (25, 991, []), (30, 991, []), (31, 992, ["b"]):
            autopilot.update(seconds * SECOND, WALL, [LEADER, newcomer(last_index=index)], POLICY, problems)
            assert autopilot.promotions(seconds * SECOND, POLICY) == promoted

    def test_a_server_exactly_at_the_contact_and_lag_limits_is_healthy(self) -> None:
        edge = follower("b", last_contact_ns=SECOND // 5, last_index=750)
        assert Autopilot(0).update(0, WALL, [LEADER, edge], POLICY).healthy

    def test_non_voters_do_not_count_for_the_failure_tolerance(self) -> None:
        state = Autopilot(0).update(0, WALL, [LEADER, follower("b"), newcomer(id="c")], POLICY)
        assert state.failure_tolerance == 0

    def test_stable_since_is_the_time_of_the_last_change_of_health(self) -> None:
        autopilot = Autopilot(0)
        for second, status, since in (
            (0, "alive", 0),
            (2, "alive", 0),
            (4, FAILED, 4),
            (6, FAILED, 4),
            (8, "alive", 8),
        ):
            now_ns = second * SECOND
            state = autopilot.update(now_ns, WALL + now_ns, [LEADER, follower(node_status=status)], POLICY)
            assert state.servers[1].stable_since_ns == WALL + since * SECOND

    def test_gossip_status_numbers_map_to_autopilot_status_names(self) -> None:
        assert [status_name(number) for number in range(5)] == [NONE, "alive", LEFT, LEFT, FAILED]


class TestPromotion:
    def test_a_healthy_server_that_makes_the_number_of_voters_odd_is_promoted_at_once(self) -> None:
        autopilot = Autopilot(0)
        assert look(autopilot, 60.0, follower("b"), newcomer("c", last_index=100)) == []
        assert look(autopilot, 61.0, follower("b"), newcomer("c"), newcomer("d")) == ["c"]
        assert look(autopilot, 62.0, follower("b"), follower("c"), newcomer("d")) == []

    def test_the_first_servers_are_promoted_without_the_stabilization_time(self) -> None:
        assert look(Autopilot(0), 1.0, newcomer()) == ["b"]

    def test_later_servers_are_promoted_after_being_healthy_for_the_stabilization_time(self) -> None:
        autopilot = Autopilot(0)
        assert look(autopilot, 60.0, newcomer()) == []
        assert look(autopilot, 69.9, newcomer()) == []
        assert look(autopilot, 70.0, newcomer()) == ["b"]

    def test_an_unhealthy_moment_restarts_the_stabilization_time(self) -> None:
        autopilot = Autopilot(0)
        assert look(autopilot, 60.0, newcomer()) == []
        assert look(autopilot, 65.0, newcomer(node_status=FAILED)) == []
        assert look(autopilot, 70.0, newcomer()) == []
        assert look(autopilot, 80.0, newcomer()) == ["b"]

    def test_the_stabilization_time_is_that_of_the_configuration(self) -> None:
        policy = policy_of({"ServerStabilizationTime": "90s"})
        autopilot = Autopilot(0)
        assert look(autopilot, 100.0, newcomer(), policy=policy) == []
        assert look(autopilot, 189.0, newcomer(), policy=policy) == []
        assert look(autopilot, 190.0, newcomer(), policy=policy) == ["b"]

    def test_voters_and_read_replicas_are_not_promoted(self) -> None:
        assert look(Autopilot(0), 1.0, follower("b"), newcomer(id="c", read_replica=True)) == []

    def test_the_stabilization_time_restarts_for_a_server_that_was_removed_and_returns(self) -> None:
        autopilot = Autopilot(0)
        look(autopilot, 60.0, newcomer())
        look(autopilot, 65.0)
        assert look(autopilot, 70.0, newcomer()) == []
        assert look(autopilot, 80.0, newcomer()) == ["b"]


class TestRemoval:
    def removals(self, autopilot: Autopilot, *others: AutopilotServer, lost="", at_once=False) -> list[str]:
        autopilot.update(0, WALL, [LEADER, *others], POLICY)
        return [server.id for server in autopilot.removals(POLICY, lost, at_once)]

    def test_a_server_is_removed_when_it_is_seen_as_failed_twice_in_a_row(self) -> None:
        autopilot = Autopilot(0)
        dead, alive = follower("b", node_status=FAILED), follower("c")
        assert self.removals(autopilot, dead, alive) == []
        assert self.removals(autopilot, follower("b"), alive) == []
        assert self.removals(autopilot, dead, alive) == []
        assert self.removals(autopilot, dead, alive) == ["b"]

    def test_a_failed_server_is_removed_at_once_when_it_has_a_replacement(self) -> None:
        dead = follower("b", node_status=FAILED)
        assert self.removals(Autopilot(0), dead, follower("c"), follower("d"), at_once=True) == ["b"]

    def test_autopilot_does_not_remove_servers_that_have_left(self) -> None:
        assert self.removals(Autopilot(0), follower("b", node_status=LEFT), follower("c"), at_once=True) == []

    def test_a_server_unknown_to_gossip_is_removed_only_if_it_is_listed_as_a_lost_member(self) -> None:
        stranger = follower("b", node_status=NONE)
        assert self.removals(Autopilot(0), stranger, follower("c"), at_once=True) == []
        assert self.removals(Autopilot(0), stranger, follower("c"), at_once=True, lost="b") == ["b"]

    def test_no_server_is_removed_if_cleanup_dead_servers_is_off(self) -> None:
        autopilot = Autopilot(0)
        autopilot.update(0, WALL, [LEADER, follower("b", node_status=FAILED), follower("c")], POLICY)
        assert autopilot.removals(policy_of({"CleanupDeadServers": False}), (), True) == []

    @pytest.mark.parametrize(
        ("dead", "voters", "min_quorum", "expected"),
        [
            ("b", 3, 0, "b"),
            ("bc", 3, 0, "b"),
            ("b", 2, 0, ""),
            ("bcd", 5, 0, "bc"),
            ("bc", 5, 4, "b"),
            ("b", 3, 3, ""),
            ("", 3, 0, ""),
        ],
    )
    def test_removals_keep_a_majority_of_the_voters_and_min_quorum(
        self, dead: str, voters: int, min_quorum: int, expected: str
    ) -> None:
        servers, policy = [server(id_) for id_ in dead], AutopilotPolicy(min_quorum=min_quorum)
        assert "".join(each.id for each in removable(servers, voters, policy)) == expected

    def test_all_dead_non_voters_may_be_removed(self) -> None:
        servers = [server("b", voter=False), server("c"), server("d", voter=False), server("e")]
        assert [each.id for each in removable(servers, 3, POLICY)] == ["b", "c", "d"]


def server(id_: str, voter: bool = True) -> AutopilotServer:
    return AutopilotServer(id_, id_, "", FAILED, "", False, voter, False, 0, 0, 0, False, 0, None)


class TestPolicy:
    def test_a_missing_autopilot_configuration_gives_the_default_policy(self) -> None:
        assert policy_of(DEFAULTS) == policy_of(None) == AutopilotPolicy()

    def test_each_autopilot_setting_is_read_into_the_policy(self) -> None:
        config: dict[str, bool | int | str] = {
            "CleanupDeadServers": False,
            "LastContactThreshold": "1s",
            "MaxTrailingLogs": 7,
            "MinQuorum": 3,
            "ServerStabilizationTime": "1m",
        }
        assert policy_of(config) == AutopilotPolicy(False, SECOND, 7, 3, 60 * SECOND)

    def test_an_invalid_duration_falls_back_to_the_default(self) -> None:
        assert policy_of({"LastContactThreshold": "soon"}).last_contact_threshold_ns == SECOND // 5
