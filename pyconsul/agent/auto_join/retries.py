"""When a request of a lookup is repeated. The next lookup would come only after ``retry_interval``."""

from __future__ import annotations

import time
from contextlib import suppress
from email.utils import parsedate_to_datetime

from pyconsul.system.retry import RetryPolicy

RETRIES_MAX = 4
INVITED_RETRIES_MAX = 10
"""If the server says when to come back."""
SECONDS_MAX = 30.0
"""No retry begins later than this after the first attempt."""
RETRY = RetryPolicy(0.25, SECONDS_MAX, jitter=0.5)

TEMPORARY_STATUSES = (408, 429, 500, 502, 503, 504)


class Retries:
    """Of one request, whose first attempt begins now."""

    def __init__(self) -> None:
        self._deadline = time.monotonic() + SECONDS_MAX
        self._count = 0

    def next_pause(self, retry_after: str = "") -> float | None:
        """The seconds to wait after a temporary failure; None: give up. ``retry_after``: the response's header."""
        asked = _seconds(retry_after)
        self._count += 1
        pause = RETRY.delay(self._count) if asked is None else max(asked, RETRY.first_seconds)
        is_over = self._count > (RETRIES_MAX if asked is None else INVITED_RETRIES_MAX)
        return None if is_over or time.monotonic() + pause > self._deadline else pause


def _seconds(retry_after: str) -> float | None:
    """The header has seconds or a date."""
    if retry_after.isascii() and retry_after.isdecimal():
        return float(retry_after)
    with suppress(ValueError, OverflowError):
        return parsedate_to_datetime(retry_after).timestamp() - time.time()
    return None
