"""Finds the writes that may belong to the same piece of work as the one that ``kv undo`` reverts.

The history does not say where a piece of work began, so the result is only told to the user, and never acted on.
"""

from functools import cache
from typing import Any, NamedTuple
lazy from collections.abc import Iterator

from pyconsul.codec.duration import SECOND
from pyconsul.codec.times import parse_time
lazy from pyconsul.client.http.client import Client

PAUSE_NS = 10 * SECOND
"""A longer pause between two writes of an author separates two pieces of work."""
SEARCH_NS = 60 * SECOND
"""How far the search goes back. Without a limit, it would read the whole history of a program that never pauses."""


class EarlierWrites(NamedTuple):
    """How many writes were found, the index before the first, and whether the search has ended before they did."""

    number: int
    index_before: int
    has_more: bool


def earlier_writes(client: Client, prefix: str, plan: dict[str, Any]) -> EarlierWrites | None:
    """Returns the author's writes just before the one that ``plan`` undoes, or None unless they changed further keys.

    Raises ClientError.
    """
    changes = _changes_up_to(client, prefix, plan["To"] + 1)
    if (last := next(changes, None)) is None:
        return None
    undone = {each["Key"] for each in (*plan["Changes"], *plan["Left"])}
    indexes: set[int] = set()
    has_further_keys = has_more = False
    time_of = cache(parse_time)  # The changes of one write have the same time.
    last_ns = first_ns = time_of(last["Time"])
    for change in changes:
        at_ns = time_of(change["Time"])
        if first_ns - at_ns > PAUSE_NS:
            break
        if change["Index"] <= plan["To"] and change["By"] == last["By"]:
            if has_more := last_ns - at_ns > SEARCH_NS:
                break
            indexes.add(change["Index"])
            has_further_keys |= change["Key"] not in undone
            first_ns = at_ns
    return EarlierWrites(len(indexes), min(indexes) - 1, has_more) if has_further_keys else None


def _changes_up_to(client: Client, prefix: str, index: int) -> Iterator[dict[str, Any]]:
    """Yields changes, newest first. Of a write that fills more than a page, the rest is skipped."""
    before = index + 1
    while before:
        query = [("recurse", ""), ("facts", ""), ("limit", "0"), ("before", str(before))]
        page = client.get(f"/v1/history/{prefix}", query).json_object()
        yield from page["Changes"]
        before = page["Changes"][-1]["Index"] if page["Next"] else 0
