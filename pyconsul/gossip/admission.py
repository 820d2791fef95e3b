"""Admission checks for nodes that peers announce: memberlist's alive and merge delegates."""

from collections.abc import Callable, Sequence

from pyconsul.codec.utf8 import valid_text
from pyconsul.errors import DecodeError
from pyconsul.gossip.member import FAILED, LEFT, NAME_MAX, NONE, Member, SwimNode
from pyconsul.gossip.messages import STATE_DEAD, STATE_LEFT, NodeState
from pyconsul.gossip.serf_messages import META_MAX, decode_tags

_GONE = {STATE_LEFT: LEFT, STATE_DEAD: FAILED}

MergeCheck = Callable[[Sequence[Member]], str | None]
"""A callback that returns a reason to refuse the given members, or None. Their status is LEFT, FAILED or NONE."""


def member_of(node: SwimNode | NodeState, status: int) -> Member:
    """Converts a SWIM record to a Serf member. Raises DecodeError if the node's tags are invalid."""
    return Member(node.name, node.address, node.port, decode_tags(node.meta), status, node.versions)


def reason_to_refuse_name(name: str) -> str | None:
    if valid_text(name) != name or not 0 < len(name) <= NAME_MAX:
        return f"the name is empty, not UTF-8 or longer than {NAME_MAX} characters"
    return None


def reason_to_refuse(nodes: Sequence[NodeState], check: MergeCheck | None) -> str | None:
    """Returns the first reason to reject these nodes as members; None if there is none."""
    members: list[Member] = []
    for node in nodes:
        if len(node.address) not in (4, 16):
            return f"IP byte length is invalid: {len(node.address)} bytes is not either 4 or 16"
        if len(node.meta) > META_MAX:
            return f"Encoded length of tags exceeds limit of {META_MAX} bytes"
        try:
            members.append(member_of(node, _GONE.get(node.state, NONE)))
        except DecodeError as error:
            return f"Failed to decode tags: {error}"
    return None if check is None else check(members)
