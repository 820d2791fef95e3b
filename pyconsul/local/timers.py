"""A heap of timers, one per check. No IO."""

from heapq import heappop, heappush


class TimerHeap:
    """A heap that keeps one timer for each ID: the earliest that was set.

    If a timer turns out to fire too early, the caller sets the next one. So a deadline that is extended again and
    again, as by the updates of a TTL check, costs nothing until its timer fires.
    """

    def __init__(self) -> None:
        self._at: dict[str, float] = {}
        self._queue: list[tuple[float, str]] = []
        """The heap of times and IDs. It has stale entries for timers that were removed or moved to an earlier time."""

    def set(self, id_: str, time: float) -> None:
        known = self._at.get(id_)
        if known is None or time < known:
            self._at[id_] = time
            heappush(self._queue, (time, id_))

    def forget(self, id_: str) -> None:
        self._at.pop(id_, None)

    def next(self) -> float | None:
        """Returns the time of the earliest timer, or None if there is no timer."""
        queue = self._queue
        while queue and self._at.get(queue[0][1]) != queue[0][0]:
            heappop(queue)
        return queue[0][0] if queue else None

    def due(self, now: float) -> list[str]:
        """Removes the timers that are due, and returns their IDs."""
        found = []
        while (time := self.next()) is not None and time <= now:
            id_ = heappop(self._queue)[1]
            del self._at[id_]
            found.append(id_)
        return found
