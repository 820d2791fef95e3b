"""What the operations need of their surroundings: requests, pauses, and work that goes on beside the caller.

An event loop runs the operations as ordinary coroutines (``aio``). In the blocking client, no method of the transport
ever suspends, so that an operation ends in the thread that calls it (``threads``).
"""

from __future__ import annotations

import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple, Protocol

from pyconsul.client.http.client import Answer

Query = Sequence[tuple[str, str]]


def now() -> float:
    """Seconds since the host started, also those in which it was suspended: its locks may be others' by then."""
    return time.clock_gettime(time.CLOCK_BOOTTIME) if sys.platform == "linux" else time.monotonic()


class Call(NamedTuple):
    """A request. ``path`` is not escaped. ``timeout_s``: how long the whole answer may take."""

    method: str
    path: str
    query: Query
    body: bytes | None
    timeout_s: float


class Helper(Protocol):
    """Work that goes on beside the caller."""

    async def stop(self) -> None:
        """Ends the work, whatever it waits for. Work that has ended is left alone."""


class Transport(Protocol):
    def now(self) -> float:
        """Seconds of a clock that never goes back."""

    async def request(self, call: Call) -> Answer:
        """Raises RequestError when there is no answer; any status is one."""

    async def pause(self, seconds: float) -> None: ...

    def beside(self, work: Callable[[Transport], Awaitable[None]]) -> Helper:
        """Starts work, which gets a transport of its own."""

    async def close(self) -> None: ...
