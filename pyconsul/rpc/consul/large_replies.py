"""Bounds the memory of large replies. A MessagePack array begins with its length, so each is built in full.

They are built one at a time, and each waits until enough of the earlier ones has been read. So agents that read get
backpressure, and only those that do not read lose their connection (``net/buffer_budget.py``).
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack

from pyconsul.errors import CallerError
from pyconsul.net.buffer_budget import BYTES_MAX
from pyconsul.system.gil import next_step
from pyconsul.system.limits import limit_reached
from pyconsul.system.time_slices import TimeSlices

QUEUED_FROM_BYTES = 256 * 1024
"""Smaller replies do not wait for others."""
RESERVE_BYTES = 8 * 1024 * 1024
"""This much of the limit for unread replies is reserved for small ones."""
WAIT_SECONDS, POLL_SECONDS = 5.0, 0.02
PROGRESS_BYTES = 4 * 1024 * 1024
"""While the unread replies shrink by this much in WAIT_SECONDS, they are on a slow link, and not stalled."""

Pause = Callable[[], Awaitable[None]]
Fill = Callable[[bytearray, Pause], Awaitable[None]]
"""Appends a result to the buffer, with a pause after each step."""


class LargeReplies:
    """One per server. ``unread_bytes``: the total of all its connections. ``bytes_max``: the limit for that."""

    def __init__(self, unread_bytes: Callable[[], int] = int, bytes_max: int = BYTES_MAX) -> None:
        self._unread_bytes = unread_bytes
        self._bytes_max = bytes_max
        self._building = asyncio.Lock()

    async def build(self, head: bytes, fill: Fill, time_slices: TimeSlices) -> bytearray:
        """Returns when the reply may be sent. Raises CallerError as soon as it is too large."""
        reply, is_queued = bytearray(head), False

        async def pause() -> None:
            nonlocal is_queued
            self._check(len(reply))
            if is_queued:
                await next_step()  # a connection's time slices are paused under backpressure
            elif len(reply) < QUEUED_FROM_BYTES:
                await time_slices.next()
            else:
                await stack.enter_async_context(self._building)
                is_queued = True

        async with AsyncExitStack() as stack:
            await fill(reply, pause)
            await pause()
            if is_queued:
                await self._room_for(len(reply))
        return reply

    def _check(self, size: int) -> None:
        if size > self._bytes_max:
            why = f"the reply would have more than {self._bytes_max >> 20} MiB"
            raise CallerError(f"{why}: ask for less at a time, or use the HTTP API of a server", 500)

    async def _room_for(self, size: int) -> None:
        """Waits until the reply fits beside the unread ones, or those have made no progress for WAIT_SECONDS."""
        polls, unread = 0, self._bytes_max
        while (polls := polls + 1) <= WAIT_SECONDS / POLL_SECONDS:
            await asyncio.sleep(0)  # the last reply is counted when it is sent
            if self._unread_bytes() <= max(0, self._bytes_max - RESERVE_BYTES - size):
                return
            if self._unread_bytes() <= unread - PROGRESS_BYTES:
                polls, unread = 0, self._unread_bytes()
            await asyncio.sleep(POLL_SECONDS)
        limit_reached("rpc.large_replies", self._bytes_max, "agents that do not read theirs may be disconnected")
