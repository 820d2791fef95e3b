"""The leader's timers for sessions with a TTL. No IO, no clock.

A session expires when twice its TTL has passed since it was created or renewed, or since this server became the leader
(docs/reference/http/sessions.md, "TTL").
"""

import heapq
from collections.abc import Iterable
from functools import lru_cache

from pyconsul.codec.duration import SECOND, parse_duration
from pyconsul.errors import DecodeError
from pyconsul.model.session import Session

TTL_MULTIPLIER = 2


EXPIRED_AT_ONCE = 500
"""The most sessions that expire in one tick: after an outage of many clients, all their sessions may be due at once."""
RESTARTED_AT_ONCE = 2500
"""The most timers that a new leader sets in one tick. Timers set later still count from the start of its leadership."""


@lru_cache
def ttl_seconds(ttl: str) -> float:
    """Converts a session's TTL to seconds. Returns 0 if the TTL is empty or invalid."""
    try:
        return max(0, parse_duration(ttl)) / SECOND if ttl else 0.0
    except DecodeError:
        # TTLs are validated before they are stored, but one that an older version stored must not stop the leader.
        return 0.0


class SessionTimers:
    """The deadlines at which the sessions with a TTL expire, in monotonic time.

    ``_heap`` holds pairs of (deadline, session ID). A pair is valid only while ``_deadlines`` has the same deadline for
    that ID.
    """

    def __init__(self) -> None:
        self._heap: list[tuple[float, str]] = []
        self._deadlines: dict[str, float] = {}
        self._waiting: list[Session] = []
        """The sessions of the last ``restart`` that have no timer yet."""
        self._changed: set[str] = set()
        """The IDs of the sessions whose timers were started or stopped while ``_waiting`` was not empty."""
        self._restarted_at = 0.0

    def __len__(self) -> int:
        return len(self._deadlines)

    def start(self, session: Session, now_seconds: float) -> None:
        """Starts the timer of a session that was created or renewed at ``now_seconds`` (monotonic)."""
        if self._waiting:
            self._changed.add(session.id)
        self._set(session, now_seconds)

    def _set(self, session: Session, now_seconds: float) -> None:
        ttl = ttl_seconds(session.ttl)
        if ttl <= 0:
            return
        deadline = now_seconds + ttl * TTL_MULTIPLIER
        self._deadlines[session.id] = deadline
        heapq.heappush(self._heap, (deadline, session.id))
        if len(self._heap) > 64 and len(self._heap) > 4 * len(self._deadlines):
            self._rebuild()

    def restart(self, sessions: Iterable[Session], now_seconds: float) -> None:
        """Gives every session its full time, counted from ``now_seconds``. Call this on becoming the leader."""
        self.clear()
        self._waiting, self._restarted_at = list(sessions), now_seconds
        self._set_waiting(RESTARTED_AT_ONCE)

    def _set_waiting(self, count: int) -> None:
        for _ in range(min(count, len(self._waiting))):
            if (session := self._waiting.pop()).id not in self._changed:
                self._set(session, self._restarted_at)
        if not self._waiting:
            self._changed.clear()

    def resume(self, remaining: dict[str, float], now_seconds: float) -> None:
        """Sets the timers back to the seconds that they had ``remaining``, by session ID. Call this after ``restart``.

        Sessions that no longer exist are ignored.
        """
        self._set_waiting(len(self._waiting))
        self._deadlines |= {id_: now_seconds + left for id_, left in remaining.items() if id_ in self._deadlines}
        self._rebuild()

    def stop(self, session_id: str) -> None:
        """Stops the timer of a session that was destroyed."""
        if self._waiting:
            self._changed.add(session_id)
        self._deadlines.pop(session_id, None)

    def clear(self) -> None:
        """Stops all timers, as when this server loses leadership."""
        self._heap.clear()
        self._deadlines.clear()
        self._waiting.clear()
        self._changed.clear()

    def remaining(self, now_seconds: float) -> dict[str, float]:
        """Returns the seconds until each session expires, by session ID."""
        self._set_waiting(len(self._waiting))
        return {session_id: max(0.0, deadline - now_seconds) for session_id, deadline in self._deadlines.items()}

    def last_deadline(self) -> float:
        """Returns the time by which all sessions will have expired unless they are renewed; 0 if none has a TTL."""
        longest = max(map(ttl_seconds, {session.ttl for session in self._waiting}), default=0.0)
        waiting = self._restarted_at + longest * TTL_MULTIPLIER if longest else 0.0
        return max(waiting, max(self._deadlines.values(), default=0.0))

    def next_deadline(self) -> float | None:
        """Returns the time at which to call ``expired`` next; None if no session has a TTL."""
        if self._waiting:
            return self._restarted_at
        self._drop_stale()
        return self._heap[0][0] if self._heap else None

    def expired(self, now_seconds: float) -> list[str]:
        """Removes the timers that have run out, and returns their session IDs in the order of their deadlines.

        One call returns at most ``EXPIRED_AT_ONCE`` sessions, and leaves the rest for later calls.
        """
        self._set_waiting(RESTARTED_AT_ONCE)
        ended: list[str] = []
        while len(ended) < EXPIRED_AT_ONCE:
            self._drop_stale()
            if not self._heap or self._heap[0][0] > now_seconds:
                break
            _, session_id = heapq.heappop(self._heap)
            del self._deadlines[session_id]
            ended.append(session_id)
        return ended

    def _drop_stale(self) -> None:
        heap, deadlines = self._heap, self._deadlines
        while heap and deadlines.get(heap[0][1]) != heap[0][0]:
            heapq.heappop(heap)

    def _rebuild(self) -> None:
        """Rebuilds the heap without the stale items that renewals leave in it."""
        self._heap = [(deadline, session_id) for session_id, deadline in self._deadlines.items()]
        heapq.heapify(self._heap)
