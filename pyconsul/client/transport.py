"""The interface between the operations and IO: requests, sleeps and background tasks.

An event loop runs the operations as ordinary coroutines (``aio``). In the blocking client, no method of the transport
ever suspends, so an operation completes in the calling thread (``threads``).
"""

from __future__ import annotations

import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple, Protocol

from pyconsul.client.http.client import Answer

Query = Sequence[tuple[str, str]]


def now() -> float:
    """Seconds since boot, including suspension: a suspended host's locks may have expired."""
    return time.clock_gettime(time.CLOCK_BOOTTIME) if sys.platform == "linux" else time.monotonic()


class Call(NamedTuple):
    """A request. ``path`` is not escaped. ``timeout_s``: the timeout for the whole response."""

    method: str
    path: str
    query: Query
    body: bytes | None
    timeout_s: float


class Helper(Protocol):
    """A background task or thread."""

    async def stop(self) -> None:
        """Cancels the work, whatever it waits for. Does nothing if it has finished."""


class Transport(Protocol):
    def now(self) -> float:
        """A monotonic clock, in seconds."""

    async def request(self, call: Call) -> Answer:
        """Raises RequestError when there is no response; any status is returned."""

    async def pause(self, seconds: float) -> None: ...

    def beside(self, work: Callable[[Transport], Awaitable[None]]) -> Helper:
        """Starts background work, and passes it a transport to use."""

    async def close(self) -> None: ...
