"""Reads with ``cached``. HTTP reference, "Parameters of reads".

A server has the whole state in memory, kept fresh by replication: that is its cache. What was asked before is answered
from it as it is, without a word from the leader, and ``X-Cache`` tells so. Only the results of prepared queries stay as
they were.
"""

from __future__ import annotations

from collections.abc import Hashable

from pyconsul.state.kept import Kept
from pyconsul.system.clock import Clock

QUESTIONS_MAX = 10_000


class AskedBefore:
    """The questions of late, by their hashes; the oldest are forgotten first."""

    __slots__ = ("_questions",)

    def __init__(self) -> None:
        self._questions: dict[int, None] = {}

    def is_repeated(self, question: Hashable) -> bool:
        """Whether the same was asked before; from now on it was."""
        known_as = hash(question)
        if known_as in self._questions:
            return True
        if len(self._questions) >= QUESTIONS_MAX:
            del self._questions[next(iter(self._questions))]
        self._questions[known_as] = None
        return False


class KeptAnswers:
    """Bodies of answers by question and rights, with the time when they were made."""

    BYTES_MAX = 2 * 1024 * 1024
    SECONDS_MAX = 3 * 24 * 3600.0

    def __init__(self, clock: Clock) -> None:
        self._now = clock.monotonic
        self._kept: Kept[tuple[bytes, float]] = Kept(self.BYTES_MAX)

    def find(self, question: Hashable, version: Hashable, age_allowed: float) -> tuple[bytes, float] | None:
        """The body and its age in seconds."""
        body, made = self._kept.find(question, version) or (b"", 0.0)
        age = self._now() - made
        return (body, age) if body and age < min(age_allowed, self.SECONDS_MAX) else None

    def keep(self, question: Hashable, version: Hashable, body: bytes) -> None:
        self._kept.keep(question, version, (body, self._now()), len(body) + len(repr(question)))


def cache_head(hit: bool, age_ms: int) -> bytes:
    """The headers that tell where an answer came from."""
    return b"X-Cache: HIT\r\nAge: %d\r\n" % (age_ms // 1000) if hit else b"X-Cache: MISS\r\n"
