"""Lines up the tasks or threads of one client that wait for the same lock, so that they share one blocking query.

Only the first in a line contends for the lock at the servers. The others need no connection meanwhile, and a release
causes one attempt to acquire the lock, not one for each waiter.
"""

import math
import threading
from collections import OrderedDict
from collections.abc import Hashable, Iterator
from contextlib import contextmanager
from itertools import islice

from pyconsul.client.threads import Latch, ThreadTransport
from pyconsul.client.transport import Transport
from pyconsul.system.forks import PerProcess

QUERY_SECONDS = 5.0
"""The longest wait of the first waiter's blocking query. Its return shows the others that the agent still answers."""
OVERDUE_SECONDS = 1.5
"""How long after the expected end of its request the first waiter counts as stuck, as at an agent that hangs."""


class Line:
    """The queue of a client's tasks or threads that wait for one lock. It exists only while it has waiters."""

    def __init__(self, changing: threading.RLock, now: float, request_timeout_seconds: float = 0.0) -> None:
        self.stuck_seconds = max(QUERY_SECONDS, request_timeout_seconds) + OVERDUE_SECONDS
        """If an attempt of the first waiter takes longer, the next waiter gets the turn. By then the first has timed
        out and found an agent to fail over to, so that those behind it need not wait for the hung agent too."""
        self.changing = changing
        """Guards ``waiters`` and ``attempted_at``."""
        self.waiters: OrderedDict[Waiter, None] = OrderedDict()
        self.attempted_at = now
        """When the first waiter began its latest attempt, or got the turn from one that was stuck."""
        self.answered_at = -math.inf
        """When the servers last answered an attempt of any waiter. It is reset when an attempt fails or is stuck."""
        self.fallback = "", -math.inf
        """The agent at which a waiter created its session because the client's first agent failed, and when."""

    def wake_front(self) -> None:
        """Tells the first two waiters that they have moved up."""
        for waiter in list(islice(self.waiters, 2)):
            if waiter.moved is not None:
                waiter.moved.set()


class Waiter:
    """One task's or thread's place in the queue for a lock."""

    def __init__(self, line: Line, transport: Transport) -> None:
        self.line = line
        self.moved: Latch | None = None
        """The event that wakes this waiter when it has moved up. Each wait uses a new one."""
        self._transport = transport
        self._arrived_at = transport.now()

    @property
    def has_answer(self) -> bool:
        """Whether the servers have answered some waiter of the line since this one arrived, and still do."""
        return self.line.answered_at > self._arrived_at

    @property
    def fallback(self) -> str:
        """The agent that has stood in for the client's first agent since this waiter arrived; empty if none has.

        Waiters create their sessions in turn, so their timeouts would add up if each tried the first agent again.
        """
        address, chosen_at = self.line.fallback
        return address if chosen_at >= self._arrived_at else ""

    async def wait_for_place(self, place: int, deadline: float) -> bool:
        """Waits until this waiter is among the first ``place`` (1 or 2) in the queue. Returns False at the deadline."""
        line, transport = self.line, self._transport
        while True:
            with line.changing:
                now, first = transport.now(), next(iter(line.waiters))
                if first is self:
                    line.attempted_at = now
                elif now >= line.attempted_at + line.stuck_seconds:
                    line.waiters.move_to_end(first)
                    line.attempted_at, line.answered_at = now, -math.inf
                    line.wake_front()
                if self in islice(line.waiters, place):
                    return True
                if now >= deadline:
                    return False
                moved = self.moved = Latch(transport)
                seconds = min(deadline, line.attempted_at + line.stuck_seconds) - now
            await (transport.wait(moved, seconds) if isinstance(transport, ThreadTransport) else moved.wait(seconds))


class Lines:
    """A client's queues of waiters, one per lock. A forked child starts with none, since it inherits no threads."""

    def __init__(self, request_timeout_seconds: float = 0.0) -> None:
        self._request_timeout_seconds = request_timeout_seconds
        self._lines: PerProcess[dict[Hashable, Line]] = PerProcess(dict)
        # The mutex is reentrant: a signal handler or the garbage collector may need it in the thread that holds it.
        self._changing = PerProcess(lambda: threading.RLock())

    @contextmanager
    def join(self, lock: Hashable, transport: Transport) -> Iterator[Waiter]:
        """Keeps a place in the line for ``lock`` during a ``with`` block. At its end, the other waiters move up."""
        lines, changing, waiter = self._lines.get(), self._changing.get(), None
        try:
            with changing:
                line = lines.setdefault(lock, Line(changing, transport.now(), self._request_timeout_seconds))
                waiter = Waiter(line, transport)
                waiter.line.waiters[waiter] = None
            yield waiter
        finally:
            if waiter is not None and lines is self._lines.get():  # a child must not take its parent's mutex
                with changing:
                    waiter.line.waiters.pop(waiter, None)
                    waiter.line.wake_front()
                    if not waiter.line.waiters:
                        del lines[lock]
