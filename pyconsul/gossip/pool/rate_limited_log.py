"""Rate-limits log messages that peers can trigger, and logs how many were suppressed."""

from collections.abc import Callable

from pyconsul.system.clock import Clock

INTERVAL = 10.0  # The default window of the rate limit, in seconds.


class RateLimitedLog:
    """A log function that writes at most ``burst`` lines per interval, and counts the others."""

    def __init__(self, clock: Clock, write: Callable[[str], None], interval: float = INTERVAL, burst: int = 1) -> None:
        self._clock = clock
        self._write = write
        self._interval = interval
        self._burst = burst
        self._began: float | None = None
        self._left = 0
        self._suppressed = 0

    def __call__(self, text: str) -> None:
        now = self._clock.monotonic()
        if self._began is None or now - self._began >= self._interval:
            self._began = now
            self._left = self._burst
        if not self._left:
            self._suppressed += 1
            return
        self._left -= 1
        if self._suppressed:
            text += f" ({self._suppressed} more were not logged)"
            self._suppressed = 0
        self._write(text)


def printable(text: str) -> str:
    """Makes text from peers safe to log: without line breaks and terminal control characters."""
    return "".join(char if char.isprintable() else repr(char)[1:-1] for char in text)
