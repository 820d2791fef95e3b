"""What one member pays when thousands of others join, fail and are reaped, counted in lines of Python."""

import pytest

from pyconsul.gossip.context import AT_ONCE
from pyconsul.gossip.member import FAILED, VERSIONS
from pyconsul.gossip.messages import STATE_ALIVE, STATE_DEAD, STATE_LEFT, STATE_SUSPECT, Alive, Dead, PushPull, Suspect
from pyconsul.gossip.msgpack_codec import pack
from pyconsul.gossip.pool.config import lan_merge_check
from pyconsul.gossip.serf_messages import decode_tags
from pyconsul.gossip.timings import LAN
from tests.support.steps import steps_of
from tests.unit.gossip.harness import Bench, address_of, crowd

MEMBERS = 500


@pytest.fixture
def large(bench: Bench) -> Bench:
    bench.core.serve(bench.now, crowd(MEMBERS))
    bench.advance(0.1)
    bench.forget()
    assert len(bench.core.serf.members) == MEMBERS + 1
    return bench


def fail_all(bench: Bench) -> None:
    for number in range(MEMBERS):
        bench.core.swim.dead(Dead(1, f"host-{number}", "other"))
    bench.forget()


def test_serving_a_join_does_not_encode_all_members_again(large: Bench) -> None:
    assert steps_of(lambda: large.core.serve(large.now, PushPull(True, ()))) < 10 * MEMBERS


def test_push_pull_state_reflects_each_change_of_a_member(bench: Bench) -> None:
    def told(name: str) -> tuple[int, int, bytes, bytes]:
        (node,) = (node for node in bench.state().nodes if node.name == name)
        return node.incarnation, node.state, node.address, node.meta

    first, second = address_of(1), address_of(2)
    for claim, expected in (
        (Alive(1, "p1", first, 8301, b"a", VERSIONS), (1, STATE_ALIVE, first, b"a")),
        (Alive(2, "p1", first, 8301, b"b", VERSIONS), (2, STATE_ALIVE, first, b"b")),
        (Suspect(3, "p1", "p2"), (3, STATE_SUSPECT, first, b"b")),
        (Dead(3, "p1", "p1"), (3, STATE_LEFT, first, b"b")),
        (Alive(1, "p1", second, 8301, b"c", VERSIONS), (1, STATE_ALIVE, second, b"c")),
        (Dead(1, "p1", "p2"), (1, STATE_DEAD, second, b"c")),
    ):
        bench.hear(claim)
        assert told("p1") == expected
    bench.hear(Suspect(7, "me", "p1"))
    assert told("me")[:2] == (8, STATE_ALIVE)


def test_merge_check_of_a_large_pool_does_little_work_per_member() -> None:
    serf, nodes = Bench(merge_check=lan_merge_check("me", "id", "dc1")).core.serf, crowd(MEMBERS).nodes
    assert serf.refuse_merge(nodes) is None
    assert steps_of(lambda: serf.refuse_merge(nodes)) < 25 * MEMBERS


@pytest.mark.parametrize(
    ("encoded", "value"),
    [
        (pack({"a": "ä"}), "ä"),
        (pack({"a": b"\xe4"}), "\ufffd"),
        (pack({"a": None}), ""),
        (pack({"a": "b"}) + b"?", "b"),
    ],
)
def test_tags_with_invalid_utf8_nil_values_or_trailing_bytes_are_decoded(encoded: bytes, value: str) -> None:
    assert decode_tags(b"\xff" + encoded) == {"a": value}


def test_members_whose_suspicions_expire_together_are_declared_failed_in_batches(large: Bench) -> None:
    for number in range(MEMBERS):
        large.core.swim.suspect(Suspect(1, f"host-{number}", "other"))
    large.now += 600
    large.core.tick(large.now)
    large.take()
    assert 0 < len(large.events) <= AT_ONCE
    large.advance(0)
    assert large.kinds() == ["member-failed"] * MEMBERS


def test_random_node_selection_finds_the_only_live_member_in_linear_time(large: Bench) -> None:
    fail_all(large)
    large.meet(1)
    swim = large.core.swim
    assert swim.random_nodes(3, lambda node: node.alive) == [large.node("p1")]
    assert steps_of(lambda: swim.random_nodes(3, lambda node: node.alive)) < 6 * MEMBERS


def test_failed_members_are_reaped_in_batches_and_one_that_rejoins_meanwhile_is_kept(large: Bench) -> None:
    fail_all(large)
    serf, last = large.core.serf, large.node(f"host-{MEMBERS - 1}")
    large.now += LAN.reconnect_timeout + 1
    large.core.context.enter(large.now)
    serf.reap()
    assert sum(member.status == FAILED for member in serf.members.values()) == MEMBERS - AT_ONCE
    large.hear(Alive(2, last.name, last.address, last.port, last.meta, VERSIONS))
    large.advance(0.1)
    assert set(serf.members) == {"me", last.name}
