"""Decides when a failed request to a cloud API is retried, so that a lookup need not wait for ``retry_interval``."""

import time
from contextlib import suppress
from email.utils import parsedate_to_datetime

from pyconsul.system.retry import RetryPolicy

RETRIES_MAX = 4
INVITED_RETRIES_MAX = 10
"""The most retries if the server's response has a ``Retry-After`` header."""
SECONDS_MAX = 30.0
"""No retry begins later than this after the first attempt."""
RETRY = RetryPolicy(0.25, SECONDS_MAX, jitter=0.5)

TEMPORARY_STATUSES = (408, 429, 500, 502, 503, 504)


class Retries:
    """The retry count and deadline of one request. Create it when the first attempt begins."""

    def __init__(self) -> None:
        self._deadline = time.monotonic() + SECONDS_MAX
        self._count = 0

    def next_pause(self, retry_after: str = "") -> float | None:
        """Returns the seconds to wait after a temporary failure, or None to give up.

        ``retry_after`` is the response's ``Retry-After`` header.
        """
        asked = _seconds(retry_after)
        self._count += 1
        pause = RETRY.delay(self._count) if asked is None else max(asked, RETRY.first_seconds)
        is_over = self._count > (RETRIES_MAX if asked is None else INVITED_RETRIES_MAX)
        return None if is_over or time.monotonic() + pause > self._deadline else pause


def _seconds(retry_after: str) -> float | None:
    """Parses a ``Retry-After`` header, which has seconds or a date, into seconds from now. Returns None if invalid."""
    if retry_after.isascii() and retry_after.isdecimal():
        return float(retry_after)
    with suppress(ValueError, OverflowError):
        return parsedate_to_datetime(retry_after).timestamp() - time.time()
    return None
