"""The expect rule, as a table of situations."""

import msgspec
import pytest

from pyconsul.gossip.member import FAILED, LEAVING, LEFT
from pyconsul.raft.messages import Server
from pyconsul.server.lifecycle.bootstrap import Conflict, QueryPeers, Wait, decide
from pyconsul.server.tags import ServerInfo, parse_server, server_tags


def server(name: str, expect: int = 2, bootstrap: bool = False, **tags: str) -> ServerInfo:
    given = {**server_tags(f"id-{name}", "dc1", 8300, bootstrap, expect, None), **tags}
    info = parse_server(name, f"10.0.0.{ord(name)}", 1, given)
    assert info is not None
    return info


def test_bootstrap_waits_while_fewer_servers_than_expected_are_known() -> None:
    assert decide(2, [server("a")]) == Wait(missing=1)


def test_the_expected_servers_all_become_voters_in_sorted_order() -> None:
    decision = decide(2, [server("b"), server("a")])
    assert isinstance(decision, QueryPeers)
    assert decision.configuration.servers == (
        Server("id-a", "10.0.0.97:8300", True),
        Server("id-b", "10.0.0.98:8300", True),
    )


def test_three_servers_that_expect_two_bootstrap_with_all_three() -> None:
    decision = decide(2, [server("a"), server("b"), server("c")])
    assert isinstance(decision, QueryPeers)
    assert len(decision.configuration.servers) == 3


def test_a_different_bootstrap_expect_is_a_conflict_that_names_the_member() -> None:
    decision = decide(2, [server("a"), server("b", expect=3)])
    assert isinstance(decision, Conflict)
    assert "member=b expect=3 ours=2" in decision.why


def test_a_server_in_bootstrap_mode_is_a_conflict() -> None:
    assert isinstance(decide(2, [server("a"), server("b", expect=0, bootstrap=True)]), Conflict)


def test_a_server_without_bootstrap_expect_is_no_conflict() -> None:
    assert isinstance(decide(2, [server("a"), server("b", expect=0)]), QueryPeers)


@pytest.mark.parametrize("status", [FAILED, LEAVING, LEFT])
def test_a_failed_leaving_or_left_server_is_ignored_for_bootstrap_expect(status: int) -> None:
    gone = msgspec.structs.replace(server("c"), status=status)
    assert decide(2, [server("a"), gone]) == Wait(missing=1)
    without_it = decide(2, [server("a"), server("b")])
    assert decide(2, [server("a"), server("b"), msgspec.structs.replace(gone, expect=5)]) == without_it


def test_a_failed_server_in_bootstrap_mode_is_a_conflict_until_force_leave() -> None:
    failed = msgspec.structs.replace(server("c", expect=0, bootstrap=True), status=FAILED)
    decision = decide(2, [server("a"), server("b"), failed])
    assert isinstance(decision, Conflict) and decision.why.endswith("pyconsul force-leave c")
    left = msgspec.structs.replace(failed, status=LEFT)
    assert isinstance(decide(2, [server("a"), server("b"), left]), QueryPeers)


def test_read_replicas_do_not_count_towards_bootstrap_expect_and_become_non_voters() -> None:
    assert isinstance(decide(2, [server("a"), server("b", read_replica="1")]), Wait)
    decision = decide(2, [server("a"), server("b"), server("c", read_replica="1")])
    assert isinstance(decision, QueryPeers)
    assert [each.voter for each in decision.configuration.servers] == [True, True, False]


def test_members_with_unreadable_tags_are_no_servers() -> None:
    good = server_tags("id", "dc1", 8300, False, 2, 8302)
    assert parse_server("a", "10.0.0.1", 1, good) is not None
    for key, text in [
        ("role", "node"),
        ("port", "x"),
        ("vsn", ""),
        ("build", "dev"),
        ("expect", "two"),
        ("ft_si", "?"),
    ]:
        assert parse_server("a", "10.0.0.1", 1, {**good, key: text}) is None, key
