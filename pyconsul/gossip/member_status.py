"""The rules by which intents and dead messages change a member's status. They are pure; ``Serf`` applies them.

Intents say why a member disappears: one that is dead after a leave intent has left, and any other has failed. A join
intent cancels a leave intent, which is how a member refutes it. Force-leave is a leave intent on behalf of another
member.

An intent counts if its Lamport time is later than the member's ``status_ltime``, with two exceptions. This agent
refutes a leave intent about itself unless it is leaving, and ignores a push/pull's join intent about a member that has
left. For equal times there are three rules:

1. This agent refutes a leave intent about itself. The sender has missed this agent's join intent, so other members may
   receive the leave intent first.
2. A member's own join intent wins over a leave intent, whose sender had not seen it.
3. Any other leave intent counts only if the member's own dead message arrives too, before or after it. A push/pull has
   each member's latest Lamport time, but does not say that a member is leaving. So a leave intent that a push/pull has
   overtaken looks like an old one.
"""

from typing import Literal

from pyconsul.gossip.member import ALIVE, FAILED, LEAVING, LEFT, Member

LeaveVerdict = Literal["accept", "ignore", "refute", "defer"]
"""What to do with a leave intent. A deferred one is kept in ``tied_leave_ltime``, for ``status_when_dead``."""

STATUS_AFTER_LEAVE_INTENT = {ALIVE: LEAVING, LEAVING: LEAVING, FAILED: LEFT, LEFT: LEFT}
"""A member's status after an accepted leave intent, by its status before."""


def judge_leave_intent(member: Member, ltime: int, can_refute: bool) -> LeaveVerdict:
    """Decides what to do with a leave intent about ``member`` that has the Lamport time ``ltime``.

    ``can_refute`` says that the member is this agent, and that it has not begun to leave.
    """
    if ltime < member.status_ltime:
        return "ignore"
    if can_refute:
        return "refute"
    if ltime > member.status_ltime or (member.status == FAILED and member.announced_dead):
        return "accept"
    return "defer" if member.status == ALIVE else "ignore"


def accepts_join_intent(member: Member, ltime: int, first_hand: bool) -> bool:
    """Returns whether a join intent about ``member`` that has the Lamport time ``ltime`` counts.

    ``first_hand`` says that the intent is the member's own broadcast, and was not derived from a push/pull.
    """
    if ltime == member.status_ltime:
        return first_hand and member.status == LEAVING
    # A push/pull does not advance the time of a member that has left: this agent's own push/pulls would then present
    # the time of the member's return as the time of a leave.
    return ltime > member.status_ltime and (first_hand or member.status != LEFT)


def status_when_dead(member: Member, announced: bool) -> int:
    """Returns LEFT or FAILED for an alive or leaving member that SWIM has declared dead.

    ``announced`` says that the dead message was the member's own.
    """
    has_deferred_leave = member.tied_leave_ltime == member.status_ltime
    return LEFT if member.status == LEAVING or (announced and has_deferred_leave) else FAILED
