"""Thousands of members at once: a healed partition must not keep the others waiting."""

import pytest

from pyconsul.errors import PeerError
from pyconsul.gossip import merger, swim
from pyconsul.gossip.context import AT_ONCE, PAUSE
from pyconsul.gossip.members import Members
from pyconsul.gossip.messages import PushPull
from tests.support.faults import raise_once
from tests.support.steps import steps_of
from tests.unit.gossip.harness import Bench, address_of, crowd

STEPS_AT_ONCE = 70_000
"""Ten milliseconds."""


def merge(bench: Bench, state: PushPull) -> list[int]:
    """The steps of each call that the loop makes until all is taken over."""
    steps = [steps_of(lambda: bench.core.serve(bench.now, state))]
    while bench.core.merger.busy:
        bench.now += PAUSE
        steps.append(steps_of(lambda: bench.core.tick(bench.now)))
    bench.take()
    return steps


@pytest.mark.gate
def test_a_large_member_list_is_merged_in_bounded_steps(bench: Bench) -> None:
    steps = merge(bench, crowd(2000))
    assert len(bench.core.serf.members) == 2001
    assert bench.kinds().count("member-join") == 2001
    assert bench.member("host-1999").status_ltime == 7
    assert max(steps) < STEPS_AT_ONCE


def test_a_small_member_list_is_merged_at_once(bench: Bench) -> None:
    bench.core.serve(bench.now, crowd(AT_ONCE))
    assert len(bench.core.serf.members) == AT_ONCE + 1
    assert bench.member("host-3").status_ltime == 7


def test_small_state_is_merged_without_waiting_for_a_large_merge_in_progress(bench: Bench) -> None:
    bench.core.serve(bench.now, crowd(1000))
    bench.core.serve(bench.now, crowd(100, first=5000))
    for _ in range(2):
        bench.now += PAUSE
        bench.core.tick(bench.now)
    assert "host-5099" in bench.core.serf.members
    assert "host-999" not in bench.core.serf.members


def test_the_number_of_members_and_of_waiting_records_is_bounded(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(merger, "WAITING_MAX", 300)
    monkeypatch.setattr(swim, "MEMBERS_MAX", 250)
    bench.core.serve(bench.now, crowd(200))
    with pytest.raises(PeerError, match="too many member states"):
        bench.core.merger.merge(crowd(200), False, False)
    merge(bench, crowd(90, first=1000))
    assert len(bench.core.serf.members) == 250
    assert len(bench.core.swim.nodes) == 250


def test_members_are_found_by_their_role(bench: Bench) -> None:
    bench.meet(1, 2)
    members = Members()
    for number, role in ((1, "node"), (2, "consul"), (3, "node"), (1, "consul")):
        name = f"p{number}"
        known = bench.member("p1")
        members[name] = type(known)(name, address_of(number), 8301, {"role": role})
    assert [member.name for member in members.of_role("consul")] == ["p2", "p1"]
    assert [member.name for member in members.of_role("node")] == ["p3"]
    del members["p3"]
    assert list(members) == ["p1", "p2"]
    assert not members.of_role("node")


def test_an_exception_in_one_merge_does_not_hold_up_the_next(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    bench.core.serve(bench.now, crowd(2 * AT_ONCE))
    bench.core.serve(bench.now, crowd(2 * AT_ONCE, first=1000))
    raise_once(monkeypatch, bench.core.merger, "_merge_node")
    with pytest.raises(MemoryError):
        bench.advance(0.1)
    bench.advance(0.1)
    assert not bench.core.merger.busy
    assert f"host-{999 + 2 * AT_ONCE}" in bench.core.swim.nodes
