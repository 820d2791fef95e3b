"""Lines up the tasks or threads of one client that wait for the same lock, so that they share one blocking query.

Only the first in a line contends for the lock at the servers. The others need no connection and no session meanwhile,
and a release causes one attempt to acquire the lock, not one for each waiter.
"""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Hashable, Iterator
from contextlib import contextmanager

from pyconsul.client.threads import Latch, ThreadTransport
from pyconsul.client.transport import Transport
from pyconsul.system.forks import PerProcess


class Line:
    """The waiters for one lock, in the order of their arrival. It exists only while it has any."""

    def __init__(self) -> None:
        self.waiters: OrderedDict[Waiter, None] = OrderedDict()
        self.has_answer = False
        """Whether the latest attempt of a waiter got its responses. False before the first, and during an outage."""


class Waiter:
    """One contender's place in a line."""

    def __init__(self, line: Line, transport: Transport) -> None:
        self.line = line
        self._transport = transport
        self._is_first = Latch(transport) if line.waiters else None
        """None for a waiter that has found the line empty."""

    async def wait_for_turn(self, timeout_seconds: float | None) -> bool:
        """Waits until this waiter is the first in its line. Returns False on timeout."""
        if self._is_first is None:
            return True
        if isinstance(self._transport, ThreadTransport):
            await self._transport.wait(self._is_first, timeout_seconds)
        else:
            await self._is_first.wait(timeout_seconds)
        return self._is_first.is_set()

    def give_turn(self) -> None:
        if self._is_first is not None:
            self._is_first.set()


class Lines:
    """The lines of one client. A forked child begins with none, because it has not inherited their waiters' threads."""

    def __init__(self) -> None:
        self._lines: PerProcess[dict[Hashable, Line]] = PerProcess(dict)
        # Reentrant, because the garbage collector may end an abandoned waiter while its thread holds the mutex.
        self._changing = PerProcess(lambda: threading.RLock())

    @contextmanager
    def join(self, lock: Hashable, transport: Transport) -> Iterator[Waiter]:
        """Keeps a place in the line for ``lock`` during a ``with`` block. At its end, the next waiter gets the turn."""
        lines, changing, waiter = self._lines.get(), self._changing.get(), None
        try:
            with changing:
                waiter = Waiter(lines.setdefault(lock, Line()), transport)
                waiter.line.waiters[waiter] = None
            yield waiter
        finally:
            if waiter is not None and lines is self._lines.get():  # a child must not take its parent's mutex
                with changing:
                    waiters = waiter.line.waiters
                    waiters.pop(waiter, None)
                    if waiters:
                        next(iter(waiters)).give_turn()
                    else:
                        del lines[lock]
