"""Which changes a leader drops to keep the key history within its limits of age and size."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from heapq import nsmallest
from itertools import chain, pairwise, starmap
from operator import attrgetter

from pyconsul.model.history import DROPPED, Change, Gap
from pyconsul.state.history.key_history import History
from pyconsul.state.history.pages import HistorySegment, heaviest_prefix, merged_gap

GAPS_MAX = 64
"""Prefixes whose history begins later than the rest. When there are so many, the two most similar ones are merged."""
PAGES_READ_MAX = 2
"""Per check, of the pages that hold both expired and newer changes."""


def expired(history: History, oldest_at: int, now: int, index_max: int) -> Gap | None:
    """The changes before the time ``oldest_at`` and up to ``index_max``, if there are any.

    A wrong clock may have stamped some. So none counts that follows a change which has not expired, unless the time of
    that one is after ``now``.
    """
    if oldest_at <= history.since_at <= now:
        return None
    partly = (each for each in history.pages if each.oldest_at < oldest_at <= each.at and each.oldest > history.since)
    read = (next(each.batches(), []) for each in nsmallest(PAGES_READ_MAX, partly, key=attrgetter("oldest")))
    changes: Iterable[HistorySegment | Change] = chain(history.pages, history.closed, history.open.values(), *read)
    stamps = [(each.index, each.at) for each in changes if each.index > history.since]
    stamps += [(gap.up_to, gap.at) for gap in history.gaps]
    kept = [index for index, at in stamps if oldest_at <= at <= now]
    kept += [page.oldest for page in history.pages if oldest_at <= page.oldest_at <= now]
    end = min([index_max + 1, *kept])
    old = [(index, at) for index, at in stamps if at < oldest_at and index < end]
    return Gap(b"", *max(old), DROPPED) if old else None


def excess(history: History, bytes_max: int, by_prefix: bool) -> Gap | None:
    """The changes to drop next, if the pages are larger than this.

    ``by_prefix``: the oldest of the prefix that takes the most, and at most half of them. Otherwise the oldest of all.
    """
    pages, prefix = [page for page in history.pages if page.size], b""
    wanted = _size(pages) - bytes_max
    if wanted <= 0:
        return None
    if by_prefix:
        pages = _without_last_bulk(pages, bytes_max)
        prefix = heaviest_prefix((page.prefix, page.size) for page in pages)
    if prefix:
        gaps = sorted((gap for gap in history.gaps if gap.cause == DROPPED), key=attrgetter("prefix"))
        if len(gaps) >= GAPS_MAX and all(gap.prefix != prefix for gap in gaps):
            return max(starmap(merged_gap, pairwise(gaps)), key=lambda gap: (len(gap.prefix), -gap.up_to))
        pages = [page for page in pages if page.prefix.startswith(prefix)]
        wanted = min(wanted, _size(pages) // 2)
    for page in sorted(pages, key=attrgetter("index")):
        wanted -= page.size
        if wanted <= 0:
            break
    return Gap(prefix, page.index, page.at, DROPPED)


def _without_last_bulk(pages: list[HistorySegment], bytes_max: int) -> list[HistorySegment]:
    """Spares the newest command that takes from an eighth to half of the limit: it may have deleted a folder by
    mistake, and that is no churn.
    """
    sizes: Counter[int] = Counter()
    for page in pages:
        sizes[page.index] += page.size
    newest = max((index for index, size in sizes.items() if bytes_max // 8 <= size <= bytes_max // 2), default=0)
    return [page for page in pages if page.index != newest]


def _size(pages: list[HistorySegment]) -> int:
    return sum(page.size for page in pages)
