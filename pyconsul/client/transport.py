"""The interface between the operations and IO: requests, streams, sleeps and background tasks.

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


def _clock_with_suspension() -> int | None:
    """None where ``time.monotonic`` is the best there is."""
    if sys.platform == "linux":
        return getattr(time, "CLOCK_BOOTTIME", 7)  # a Python that was built for old systems lacks the name
    return getattr(time, "CLOCK_MONOTONIC_RAW", None) if sys.platform == "darwin" else None


_CLOCK = _clock_with_suspension()


def now() -> float:
    """Seconds since boot, including suspension: a suspended host's locks may have expired."""
    return time.monotonic() if _CLOCK is None else time.clock_gettime(_CLOCK)


class Call(NamedTuple):
    """A request. ``path`` is not escaped. ``timeout_s``: the timeout for the whole response.

    ``address``: of another agent than the transport's own, or empty. ``releases``: the request is a step of giving up
    a lock, so that it may use the connection that is kept for renewals.
    """

    method: str
    path: str
    query: Query
    body: bytes | None
    timeout_s: float
    address: str = ""
    releases: bool = False


class Stream(Protocol):
    """A response whose body is read as it arrives. ``head`` has the body only if the status is not 200."""

    url: str
    head: Answer

    async def read(self) -> bytes | None:
        """The next chunk; None at the end. Raises RequestError."""

    def abort(self) -> None:
        """Ends a read in progress. For another task or thread."""

    def close(self) -> None: ...


class Helper(Protocol):
    """A background task or thread."""

    async def stop(self) -> None:
        """Cancels the work, whatever it waits for. Does nothing if it has finished."""


class Transport(Protocol):
    """With an attribute ``agent_address``, its registrations are shared with other processes of this host."""

    def now(self) -> float:
        """A monotonic clock, in seconds."""

    async def request(self, call: Call) -> Answer:
        """Raises RequestError when there is no response; any status is returned."""

    async def open(self, call: Call, headers: Query, address: str, silence_s: float) -> Stream:
        """Like ``request``, but the call's timeout is for the head, and ``silence_s`` for each read after it.

        ``address``: of another agent, or empty.
        """

    async def pause(self, seconds: float) -> None: ...

    def beside(self, work: Callable[[Transport], Awaitable[None]]) -> Helper:
        """Starts background work, and passes it a transport to use."""

    async def close(self) -> None: ...
