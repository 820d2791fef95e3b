"""Stores the timeline ID, which tells apart Raft indexes that are reused after a restore or recovery.

Indexes repeat after a cluster was rebuilt or recovered, so a subscriber resumes from both an index and a timeline ID.
See docs/design/change-feed.md.

From data format 5 on, the ID is replicated, and is in Raft's snapshots but not in archives. The leader chooses a random
ID with ``TimelineSet``, and a restore sets a new one in the log entry that swaps the state. Before format 5 the ID is
``none``, because nothing in older data is both constant and unique to a cluster. ``none`` stays valid for the indexes
up to the first ``TimelineSet``, so that subscribers that were disconnected at that time need not start over.
"""

from collections.abc import Sequence

from pyconsul.codec.timeline import NO_TIMELINE

RECOVERED = "recovered"
"""The timeline ID between a recovery with ``peers.json`` and the next ``TimelineSet`` or ``RecoveryEnd``.

All servers must write the same snapshot during a recovery, so they cannot choose a random ID. Every recovery uses this
same ID, so no subscriber may resume with it.
"""

BUMP_MIN = 10**6
"""How many indexes a recovery skips, and by default a restore of a snapshot that was saved just now.

For a restore, it also covers small differences between clocks.
"""

ORIGIN_DIGITS = 8
VERSION_DIGIT, KEPT_ORIGIN = 14, "8"
"""The position of a UUID's version digit, and its value in a timeline ID that kept the previous ID's first digits.

Fully random IDs have version 4.
"""


def with_origin_mark(random_id: str) -> str:
    """Returns the ID with ``KEPT_ORIGIN``, so that a raised index is not taken for that of a restore before 0.6.0."""
    return random_id[:VERSION_DIGIT] + KEPT_ORIGIN + random_id[VERSION_DIGIT + 1 :]


class Timeline:
    """The replicated ID that tells the cluster's Raft indexes from equal ones before a restore or recovery.

    ``id`` is a UUID, ``NO_TIMELINE`` or ``RECOVERED``. ``inherits_up_to`` is the index up to which the cluster ran
    without a timeline ID.
    """

    row_type = tuple[str, int]

    def __init__(self) -> None:
        self.id = NO_TIMELINE
        self.inherits_up_to = 0

    @property
    def is_set(self) -> bool:
        return self.id not in (NO_TIMELINE, RECOVERED)

    @property
    def origin(self) -> str:
        """The first digits of the timeline ID, which survive a restore and so identify the cluster.

        It is empty while the ID is a placeholder.
        """
        return self.id[:ORIGIN_DIGITS] if self.is_set else ""

    @property
    def has_kept_origin(self) -> bool:
        return self.id[VERSION_DIGIT : VERSION_DIGIT + 1] == KEPT_ORIGIN

    def after_restore(self, random_id: str) -> str:
        """Returns the timeline ID to use after a restore: ``random_id`` with the first digits of the current ID.

        Versions before 0.6.0 used a fully random ID.
        """
        if not self.is_set:
            return random_id
        return self.origin + with_origin_mark(random_id)[ORIGIN_DIGITS:]

    def set(self, id_: str, inherits_up_to: int = 0) -> None:
        self.id, self.inherits_up_to = id_, inherits_up_to

    def includes(self, id_: str, index: int) -> bool:
        """Returns whether an index that a subscriber got under the timeline ``id_`` is still valid in this timeline."""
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
