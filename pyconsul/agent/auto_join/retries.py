"""When a request of a lookup is repeated. The next lookup would come only after ``retry_interval``."""

from __future__ import annotations

import random
import time
from contextlib import suppress
from email.utils import parsedate_to_datetime

RETRIES_MAX = 4
INVITED_RETRIES_MAX = 10
"""If the server says when to come back."""
FIRST_PAUSE_SECONDS = 0.25
SECONDS_MAX = 30.0
"""No retry begins later than this after the first attempt."""

TEMPORARY_STATUSES = (408, 429, 500, 502, 503, 504)


class Retries:
    """Of one request, whose first attempt begins now."""

    def __init__(self) -> None:
        self._deadline = time.monotonic() + SECONDS_MAX
        self._count = 0

    def next_pause(self, retry_after: str = "") -> float | None:
        """The seconds to wait after a temporary failure; None: give up. ``retry_after``: the response's header."""
        asked = _seconds(retry_after)
        backoff = FIRST_PAUSE_SECONDS * 2**self._count * random.uniform(0.5, 1)  # agents start together
        pause = backoff if asked is None else max(asked, FIRST_PAUSE_SECONDS)
        self._count += 1
        is_over = self._count > (RETRIES_MAX if asked is None else INVITED_RETRIES_MAX)
        return None if is_over or time.monotonic() + pause > self._deadline else pause


def _seconds(retry_after: str) -> float | None:
    """The header has seconds or a date."""
    if retry_after.isascii() and retry_after.isdecimal():
        return float(retry_after)
    with suppress(ValueError, OverflowError):
        return parsedate_to_datetime(retry_after).timestamp() - time.time()
    return None
