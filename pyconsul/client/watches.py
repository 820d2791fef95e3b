"""Keeps track of a client's running watches, so that closing the client ends them."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress

from pyconsul.client.threads import Stopped, ThreadTransport
from pyconsul.client.transport import Transport
from pyconsul.system.forks import PerProcess


class Watch:
    """One loop of blocking queries, which must send them by ``transport``, and return once ``is_ended`` is true."""

    def __init__(self, transport: Transport) -> None:
        self.transport = transport
        if isinstance(transport, ThreadTransport):
            self.transport = transport.sibling(is_background=False)
        self.is_ended = False

    def end(self) -> None:
        """Ends the watch. In asyncio, its waiting query fails only when the client's connections are closed."""
        self.is_ended = True
        if isinstance(self.transport, ThreadTransport):
            self.transport.stop()


class Watches:
    """The running watches of one client. A forked child leaves those of its parent alone."""

    def __init__(self) -> None:
        self._running: PerProcess[set[Watch]] = PerProcess(set)

    @contextmanager
    def begin(self, transport: Transport) -> Iterator[Watch]:
        """Registers a watch during the ``with`` block. If the watch is ended while it waits, the block just ends."""
        watch, running = Watch(transport), self._running.get()
        running.add(watch)
        try:
            with suppress(Stopped):
                yield watch
        finally:
            running.discard(watch)

    def end_all(self) -> None:
        """Ends the watches that are running. Any thread or signal handler may call it."""
        for watch in list(self._running.get()):
            watch.end()
