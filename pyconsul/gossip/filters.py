"""The filters that select which members answer a Serf query: lists of names, and regular expressions for tags."""

from collections.abc import Sequence

from pyconsul.codec.pattern import Pattern
from pyconsul.errors import DecodeError, OverBudgetError
from pyconsul.gossip.fields import load_list, load_text
from pyconsul.gossip.msgpack_codec import pack, unpack_map, unpack_prefix

NAMES = b"\0"
TAG = b"\1"
COST_MAX = 2048
"""The limit for a query's filters: the sum of their bytes and of the RE2 instructions of their patterns. A query has up
to 1,024 bytes. An ordinary pattern compiles to 10 instructions, and one with a Unicode class to 1,200."""


def node_filter(names: Sequence[str]) -> bytes:
    return NAMES + pack(list(names))


def tag_filter(tag: str, expression: str) -> bytes:
    """Encodes a filter that matches a tag against a regular expression. Raises DecodeError for an invalid one."""
    Pattern(expression)
    return TAG + pack({"Expr": expression, "Tag": tag})


def matches(filters: Sequence[bytes], name: str, tags: dict[str, str]) -> bool:
    """Returns whether a member with this name and these tags passes all filters.

    Raises DecodeError for an invalid filter. Raises OverBudgetError if the filters are too expensive; the cost is the
    same on all members, so they all drop the query.
    """
    left = COST_MAX - sum(map(len, filters))
    tag_patterns: list[tuple[Pattern, str]] = []
    named = True
    for item in filters if left >= 0 else ():
        if item[:1] == NAMES:
            value, _ = unpack_prefix(item[1:])
            named = named and name in {load_text(entry) for entry in load_list(value)}
        elif item[:1] == TAG:
            body = unpack_map(item[1:])
            tag_patterns.append((Pattern(load_text(body.get(b"Expr"))), load_text(body.get(b"Tag"))))
            left -= tag_patterns[-1][0].size
            if left < 0:
                break
        else:
            raise DecodeError(f"unknown query filter {item[:1].hex()}")
    if left < 0:
        raise OverBudgetError("query with filters that are too expensive")
    return named and all(pattern.search(tags.get(tag, "")) for pattern, tag in tag_patterns)
