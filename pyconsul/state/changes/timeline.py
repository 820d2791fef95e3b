"""The timeline: the identity of the sequence of states that an index refers to (docs/design/change-feed.md).

Indexes repeat after a cluster was rebuilt or recovered, so a reader resumes from an index and a timeline.

From format 5 on, the ID is replicated, and is in Raft's snapshots but not in archives. The leader chooses a random one
with ``TimelineSet``, and a restore brings its own in the entry that swaps the state. Before format 5 it is ``none``,
because nothing in older data is both constant and unique to a cluster. That stays valid for the indexes up to the first
``TimelineSet``, so that readers which were away need no reset.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyconsul.codec.timeline import NO_TIMELINE

RECOVERED = "recovered"
"""The ID from a recovery by ``peers.json`` until the next ``TimelineSet``. All servers must write the same snapshot, so
they cannot choose a random one. Two recoveries share it, so no reader resumes with it."""

ORIGIN_DIGITS = 8
VERSION_DIGIT, KEPT_ORIGIN = 14, "8"
"""Where a UUID has its version, and that of an ID with an earlier origin. Random ones have version 4."""


class Timeline:
    """``id``: random, or one of the two placeholders. ``inherits_up_to``: up to this index, the cluster had none."""

    row_type = tuple[str, int]

    def __init__(self) -> None:
        self.id = NO_TIMELINE
        self.inherits_up_to = 0

    @property
    def is_set(self) -> bool:
        return self.id not in (NO_TIMELINE, RECOVERED)

    @property
    def origin(self) -> str:
        """The first digits of the ID, which a restore keeps: they tell clusters apart. Empty unless it is set."""
        return self.id[:ORIGIN_DIGITS] if self.is_set else ""

    @property
    def has_kept_origin(self) -> bool:
        return self.id[VERSION_DIGIT : VERSION_DIGIT + 1] == KEPT_ORIGIN

    def after_restore(self, random_id: str) -> str:
        """The ID for the timeline that a restore begins. Before 0.6.0, it was all random."""
        if not self.is_set:
            return random_id
        return self.origin + random_id[ORIGIN_DIGITS:VERSION_DIGIT] + KEPT_ORIGIN + random_id[VERSION_DIGIT + 1 :]

    def set(self, id_: str, inherits_up_to: int = 0) -> None:
        self.id, self.inherits_up_to = id_, inherits_up_to

    def includes(self, id_: str, index: int) -> bool:
        """Whether this index of the timeline ``id_`` means the same here."""
        if id_ == self.id:
            return id_ != RECOVERED
        return id_ == NO_TIMELINE and index <= self.inherits_up_to

    def freeze(self) -> Sequence[tuple[str, int]]:
        return [] if self.id == NO_TIMELINE else [(self.id, self.inherits_up_to)]

    def load(self, rows: Sequence[tuple[str, int]]) -> None:
        self.set(NO_TIMELINE)
        self.extend(rows)

    def extend(self, rows: Sequence[tuple[str, int]]) -> None:
        for row in rows:
            self.set(*row)
