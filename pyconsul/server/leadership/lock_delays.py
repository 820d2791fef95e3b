"""Lock-delays: keys that cannot be locked for a while, because their session was invalidated. No IO, no clock.

Every server records the delays when it applies the invalidation. The leader checks them before it proposes a lock
(docs/reference/http/sessions.md, "Lock-delay"). server/requests/lock_gate.py covers invalidations that are not
applied yet.
"""

import heapq
from collections.abc import Iterable

from pyconsul.codec.duration import MINUTE, SECOND

LOCK_DELAY_MAX_NS = MINUTE


class LockDelays:
    """The keys that are under a lock-delay, with the monotonic time at which each delay ends.

    ``_heap`` holds pairs of (end, keys). A pair applies only to the keys that still have the same end in ``_ends``.
    """

    def __init__(self) -> None:
        self._heap: list[tuple[float, list[bytes]]] = []
        self._ends: dict[bytes, float] = {}

    def __len__(self) -> int:
        return len(self._ends)

    def start(self, keys: Iterable[bytes], lock_delay_ns: int, now_seconds: float) -> None:
        """Starts the lock-delay for the ``keys`` of a session that ended at ``now_seconds`` (monotonic).

        A delay of 0 or less has no effect, and no delay lasts longer than ``LOCK_DELAY_MAX_NS``.
        """
        if lock_delay_ns <= 0:
            return
        end = now_seconds + min(lock_delay_ns, LOCK_DELAY_MAX_NS) / SECOND
        ends = self._ends
        later = [key for key in keys if ends.get(key, 0.0) < end]
        if later:
            ends.update(dict.fromkeys(later, end))
            heapq.heappush(self._heap, (end, later))
        self._expire(now_seconds)

    def delayed(self, key: bytes, now_seconds: float) -> bool:
        """Returns whether the key is under a lock-delay, and so cannot be locked now."""
        if not self._ends:
            return False
        self._expire(now_seconds)
        return key in self._ends

    def clear(self) -> None:
        self._heap.clear()
        self._ends.clear()

    def _expire(self, now_seconds: float) -> None:
        heap, ends = self._heap, self._ends
        while heap and heap[0][0] <= now_seconds:
            end, keys = heapq.heappop(heap)
            for key in keys:
                if ends.get(key) == end:
                    del ends[key]
