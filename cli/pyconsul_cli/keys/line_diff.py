"""A unified diff whose effort is limited. ``difflib`` alone takes minutes for a large value with many changes."""

from collections.abc import Iterator
from difflib import Match, SequenceMatcher
from itertools import accumulate

STEPS_MAX = 10_000_000
"""The comparisons of lines after which all that remains is shown as replaced. They take a few seconds."""


class _Matcher(SequenceMatcher[str]):
    b2j: dict[str, list[int]]

    def __init__(self, old: list[str], new: list[str]) -> None:
        super().__init__(None, old, new)
        self._steps_before = [0, *accumulate(1 + len(self.b2j.get(line, ())) for line in old)]
        self._steps = 0

    def find_longest_match(self, alo: int = 0, ahi: int | None = None, blo: int = 0, bhi: int | None = None) -> Match:
        steps = self._steps + self._steps_before[-1 if ahi is None else ahi] - self._steps_before[alo]
        if steps > STEPS_MAX:
            return Match(alo, blo, 0)
        self._steps = steps
        return super().find_longest_match(alo, ahi, blo, bhi)


def unified_diff(old: list[str], new: list[str]) -> Iterator[str]:
    """Yields the lines of the hunks."""
    for hunk in _Matcher(old, new).get_grouped_opcodes():
        yield f"@@ -{_span(hunk[0][1], hunk[-1][2])} +{_span(hunk[0][3], hunk[-1][4])} @@"
        for tag, old_start, old_end, new_start, new_end in hunk:
            yield from ((" " if tag == "equal" else "-") + line for line in old[old_start:old_end])
            if tag != "equal":
                yield from (f"+{line}" for line in new[new_start:new_end])


def _span(start: int, end: int) -> str:
    return str(end) if end - start == 1 else f"{start + (end > start)},{end - start}"
