"""Shared by all parts of the core: the current time, randomness, timers, and the effects to carry out.

The core does no IO. Its driver calls a method with the time, then takes ``effects`` and carries them out.
"""

from __future__ import annotations

import heapq
import logging
from collections.abc import Callable, Sequence
from typing import TypeVar

import msgspec

from pyconsul.gossip.member import Member
from pyconsul.gossip.metrics import GossipMetrics
from pyconsul.system.clock import Random

T = TypeVar("T")

AT_ONCE = 64
"""Members or timers that are handled before yielding to other work."""
PAUSE = 0.005


class Datagram(msgspec.Struct, frozen=True):
    """Send ``data`` to the address, 4 or 16 bytes, from the gossip port."""

    address: bytes
    port: int
    data: bytes


class OpenStream(msgspec.Struct, frozen=True):
    """Connect, send ``message`` (encoded by ``encode_stream``, in a thread if it is long), read one message; then call
    ``stream_reply`` or ``stream_failed`` with ``id``. ``deadline``: monotonic seconds, for all of it.

    Call ``stream_connected`` before waiting for the reply.
    """

    id: int
    address: bytes
    port: int
    message: bytes
    deadline: float


class WriteLog(msgspec.Struct, frozen=True):
    """``logger`` is ``memberlist`` or ``serf``; ``level`` as in ``logging``."""

    logger: str
    level: int
    text: str


class AppendToSnapshot(msgspec.Struct, frozen=True):
    """Append lines to Serf's snapshot, the file of known members. ``sync``: fsync them. ``rewrite``: replace the
    file.
    """

    lines: tuple[str, ...]
    sync: bool = False
    rewrite: bool = False


class BroadcastDone(msgspec.Struct, frozen=True):
    """The broadcast with this token was transmitted to its limit, or replaced by a newer one."""

    token: int


class GossipEvent(msgspec.Struct, frozen=True):
    """An event for the application.

    ``kind``: member-join, member-leave, member-failed, member-update, member-reap (with ``members``), or user (with
    ``name``, ``payload``, ``ltime``). ``flaps``: the joining member had failed only a moment ago.
    """

    kind: str
    members: tuple[Member, ...] = ()
    name: str = ""
    payload: bytes = b""
    ltime: int = 0
    flaps: bool = False


class QueryReply(msgspec.Struct, frozen=True):
    """A response to our own query. ``ack``: only confirms that the query was received."""

    query_id: int
    sender: str
    payload: bytes
    ack: bool


class QueryDone(msgspec.Struct, frozen=True):
    """Our own query has ended; later responses are ignored."""

    query_id: int


class KeyringChanged(msgspec.Struct, frozen=True):
    """The current keys, primary key first. Write them to the keyring file."""

    keys: tuple[bytes, ...]


Effect = (
    Datagram
    | OpenStream
    | WriteLog
    | AppendToSnapshot
    | BroadcastDone
    | GossipEvent
    | QueryReply
    | QueryDone
    | KeyringChanged
)


class Timer:
    """A pending call. Cancelled ones stay in the heap until their time."""

    __slots__ = ("callback", "when")

    def __init__(self, when: float, callback: Callable[[], None]) -> None:
        self.when = when
        self.callback: Callable[[], None] | None = callback

    def cancel(self) -> None:
        self.callback = None


class GossipContext:
    """``now`` is monotonic seconds and never goes back."""

    def __init__(self, random: Random, metrics: GossipMetrics | None = None) -> None:
        self.metrics = metrics or GossipMetrics()
        self.now = 0.0
        self.random = random
        self._effects: list[Effect] = []
        self._heap: list[tuple[float, int, Timer]] = []
        self._count = 0
        self._tokens = 0

    def enter(self, now: float) -> None:
        self.now = max(self.now, now)

    def emit(self, effect: Effect) -> None:
        self._effects.append(effect)

    def log(self, logger: str, level: int, text: str) -> None:
        self._effects.append(WriteLog(logger, level, text))

    def info(self, logger: str, text: str) -> None:
        self.log(logger, logging.INFO, text)

    def warn(self, logger: str, text: str) -> None:
        self.log(logger, logging.WARNING, text)

    def effects(self) -> list[Effect]:
        """Returns and clears the effects, in order."""
        effects, self._effects = self._effects, []
        return effects

    def token(self) -> int:
        """A unique ID for a stream or broadcast."""
        self._tokens += 1
        return self._tokens

    def after(self, delay: float, callback: Callable[[], None]) -> Timer:
        timer = Timer(self.now + delay, callback)
        self._count += 1
        heapq.heappush(self._heap, (timer.when, self._count, timer))
        return timer

    def every(self, interval: float, callback: Callable[[], None]) -> None:
        """Calls ``callback`` regularly, the first time after a random part of the interval. 0 or less: never."""
        if interval <= 0:
            return

        def fire() -> None:
            self.after(interval, fire)
            callback()

        self.after(self.random.random() * interval, fire)

    def in_steps(self, items: Sequence[T], work: Callable[[T], None], begin: int = 0) -> None:
        """Calls ``work`` with the first items now, and with the others after pauses."""
        for item in items[begin : begin + AT_ONCE]:
            work(item)
        if begin + AT_ONCE < len(items):
            self.after(PAUSE, lambda: self.in_steps(items, work, begin + AT_ONCE))

    def deadline(self) -> float | None:
        """When to call ``run_due`` next."""
        while self._heap and self._heap[0][2].callback is None:
            heapq.heappop(self._heap)
        return self._heap[0][0] if self._heap else None

    def run_due(self) -> None:
        """Runs some of the timers that are due. Thousands may be: ``deadline`` is then not in the future."""
        left = AT_ONCE
        while left and self._heap and self._heap[0][0] <= self.now:
            timer = heapq.heappop(self._heap)[2]
            if timer.callback is not None:
                callback, timer.callback = timer.callback, None
                callback()
                left -= 1
