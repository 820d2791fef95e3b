"""The rules for a member's status, over all their inputs (pyconsul/gossip/member_status.py)."""

from typing import Any

import pytest

from pyconsul.gossip.member import ALIVE, FAILED, LEAVING, LEFT, Member
from pyconsul.gossip.member_status import accepts_join_intent, judge_leave_intent, status_when_dead

EARLIER, EQUAL, LATER = LTIMES = (4, 5, 6)


def member_with(status: int, **fields: Any) -> Member:
    return Member("a", bytes(4), 8301, {}, status, status_ltime=EQUAL, **fields)


@pytest.mark.parametrize(
    ("status", "announced_dead", "at_equal_time"),
    [
        (ALIVE, False, "defer"),
        (LEAVING, False, "ignore"),
        (FAILED, False, "ignore"),
        (FAILED, True, "accept"),
        (LEFT, False, "ignore"),
        (LEFT, True, "ignore"),
    ],
)
def test_leave_intent_is_accepted_if_newer_ignored_if_older_and_ties_depend_on_status(
    status: int, announced_dead: bool, at_equal_time: str
) -> None:
    member = member_with(status, announced_dead=announced_dead)
    assert [judge_leave_intent(member, ltime, False) for ltime in LTIMES] == ["ignore", at_equal_time, "accept"]
    assert [judge_leave_intent(member, ltime, True) for ltime in LTIMES] == ["ignore", "refute", "refute"]


@pytest.mark.parametrize(
    ("status", "first_hand", "from_push_pull"),
    [
        (ALIVE, [LATER], [LATER]),
        (LEAVING, [EQUAL, LATER], [LATER]),
        (FAILED, [LATER], [LATER]),
        (LEFT, [LATER], []),
    ],
)
def test_join_intent_must_be_newer_and_from_a_push_pull_cannot_revive_a_left_member(
    status: int, first_hand: list[int], from_push_pull: list[int]
) -> None:
    member = member_with(status)
    assert [ltime for ltime in LTIMES if accepts_join_intent(member, ltime, True)] == first_hand
    assert [ltime for ltime in LTIMES if accepts_join_intent(member, ltime, False)] == from_push_pull


@pytest.mark.parametrize(
    ("status", "tied_leave_ltime", "if_announced", "if_detected"),
    [
        (ALIVE, None, FAILED, FAILED),
        (ALIVE, EARLIER, FAILED, FAILED),
        (ALIVE, EQUAL, LEFT, FAILED),
        (LEAVING, None, LEFT, LEFT),
        (LEAVING, EARLIER, LEFT, LEFT),
    ],
)
def test_dead_member_has_left_only_after_a_leave_intent(
    status: int, tied_leave_ltime: int | None, if_announced: int, if_detected: int
) -> None:
    member = member_with(status, tied_leave_ltime=tied_leave_ltime)
    assert (status_when_dead(member, True), status_when_dead(member, False)) == (if_announced, if_detected)
