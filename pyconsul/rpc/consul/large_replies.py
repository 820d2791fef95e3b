"""Bounds the memory that large RPC replies take.

A MessagePack array begins with its length, so each reply has to be built in full before it is sent. Large replies are
built one at a time, and each waits until the peers have read enough of the earlier ones. So agents that read their
replies get backpressure, and only those that do not read lose their connection (``net/buffer_budget.py``).
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack

from pyconsul.errors import CallerError
from pyconsul.net.buffer_budget import BYTES_MAX
from pyconsul.system.gil import next_step
from pyconsul.system.limits import limit_reached
from pyconsul.system.time_slices import TimeSlices

QUEUED_FROM_BYTES = 256 * 1024
"""The size from which a reply counts as large, and has to queue behind other large replies."""
RESERVE_BYTES = 8 * 1024 * 1024
"""This much of the limit for unread replies is reserved for small ones."""
WAIT_SECONDS, POLL_SECONDS = 5.0, 0.02
PROGRESS_BYTES = 4 * 1024 * 1024
"""How many bytes the peers must read within WAIT_SECONDS to count as being on a slow link, rather than stalled."""

Pause = Callable[[], Awaitable[None]]
Fill = Callable[[bytearray, Pause], Awaitable[None]]
"""A function that appends an encoded result to the buffer, and awaits the given pause after each step."""


class LargeReplies:
    """A server's queue for building large RPC replies, one at a time and within a memory limit.

    ``unread_bytes`` returns the size of the replies that peers have not read yet, over all connections. ``bytes_max``
    is the limit for that total.
    """

    def __init__(self, unread_bytes: Callable[[], int] = int, bytes_max: int = BYTES_MAX) -> None:
        self._unread_bytes = unread_bytes
        self._bytes_max = bytes_max
        self._building = asyncio.Lock()

    async def build(self, head: bytes, fill: Fill, time_slices: TimeSlices) -> bytearray:
        """Builds a reply from ``head`` and what ``fill`` appends, and returns it once there is room to send it.

        Raises CallerError as soon as the reply grows too large.
        """
        reply, is_queued = bytearray(head), False

        async def pause() -> None:
            nonlocal is_queued
            self._check(len(reply))
            if is_queued:
                # Backpressure pauses a connection's time slices, so waiting for one here would block the whole queue.
                await next_step()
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
        """Waits until a reply of this size fits within the limit for unread replies.

        It stops waiting if the peers make too little progress for WAIT_SECONDS.
        """
        polls, unread = 0, self._bytes_max
        while (polls := polls + 1) <= WAIT_SECONDS / POLL_SECONDS:
            await asyncio.sleep(0)  # The previous reply counts as unread only once it has been sent.
            if self._unread_bytes() <= max(0, self._bytes_max - RESERVE_BYTES - size):
                return
            if self._unread_bytes() <= unread - PROGRESS_BYTES:
                polls, unread = 0, self._unread_bytes()
            await asyncio.sleep(POLL_SECONDS)
        limit_reached("rpc.large_replies", self._bytes_max, "agents that do not read theirs may be disconnected")
