"""Limits the memory that unfinished messages and unread responses of all connections use, in size and in time.

If there is too much, the oldest connection is closed. Working servers send or read a whole message within moments, so
this affects only broken or malicious peers.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Generic, TypeVar

C = TypeVar("C")

BYTES_MAX = 128 * 1024 * 1024
"""All connections together may hold so much: two frames of the largest size."""

SECONDS_MAX = 30.0
"""What takes longer is given up, with its connection."""


class _Held:
    __slots__ = ("began", "number", "size")

    def __init__(self, number: int, size: int, began: float) -> None:
        self.number, self.size, self.began = number, size, began


class HeldBytes(Generic[C]):
    """``what`` names the memory in log messages. ``drop(connection, why)`` must close the connection."""

    def __init__(self, what: str, drop: Callable[[C, str], None], bytes_max: int = BYTES_MAX) -> None:
        self.bytes = 0
        self.drop = drop
        self._what = what
        self._bytes_max = bytes_max
        self._held: dict[C, _Held] = {}  # the oldest first

    def __len__(self) -> int:
        return len(self._held)

    def update(self, connection: C, number: int, size: int, now: float) -> None:
        """The connection uses ``size`` bytes for its frame ``number``. A new number restarts its time."""
        held = self._held.get(connection)
        if held is not None and held.number == number and size:
            self.bytes += size - held.size
            held.size = size
        else:
            self.forget(connection)
            if size:
                self._held[connection] = _Held(number, size, now)
                self.bytes += size
        while self.bytes > self._bytes_max:
            self._give_up(f"too many bytes of {self._what}")

    def forget(self, connection: C) -> None:
        """The connection was closed, or uses no memory any more."""
        held = self._held.pop(connection, None)
        if held is not None:
            self.bytes -= held.size

    def expire(self, now: float) -> None:
        """Closes connections that take too long."""
        while self._held and now - next(iter(self._held.values())).began >= SECONDS_MAX:
            self._give_up(f"{self._what} for too long")

    def _give_up(self, why: str) -> None:
        connection = next(iter(self._held))
        self.forget(connection)
        self.drop(connection, why)
