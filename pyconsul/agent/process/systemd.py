"""Notifies systemd of the agent's state, for units with ``Type=notify``. See sd_notify(3).

Without ``NOTIFY_SOCKET`` in the environment, nothing is sent.
"""

import asyncio
import logging
import os
import socket
from collections import deque
from collections.abc import Iterator, MutableMapping
from contextlib import contextmanager

from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs
from pyconsul.system.retry import RetryPolicy

MICROSECONDS = 1_000_000
RETRY = RetryPolicy(0.1)


class Systemd:
    """The sender of the agent's readiness, reload and watchdog notifications to systemd.

    It removes systemd's variables from ``environ``, because they are not meant for programs that the agent starts.
    """

    def __init__(self, environ: MutableMapping[str, str], clock: Clock, logger: logging.Logger) -> None:
        address = environ.pop("NOTIFY_SOCKET", "")
        self._address = "\0" + address[1:] if address.startswith("@") else address
        self._clock = clock
        self._logger = logger
        watchdog, process = environ.pop("WATCHDOG_USEC", ""), environ.pop("WATCHDOG_PID", "")
        watched = watchdog.isdecimal() and process in ("", str(os.getpid()))
        self._watchdog_seconds = int(watchdog) / MICROSECONDS if watched else 0.0
        self._timer: asyncio.TimerHandle | None = None
        self._pending: deque[str] = deque()
        """Notifications not sent yet, in order."""

    def ready(self) -> None:
        """Tells systemd that the agent is ready to serve requests."""
        self._send("READY=1")

    @contextmanager
    def reloading(self) -> Iterator[None]:
        """Tells systemd that the agent reloads during the block, and is ready afterwards even if the reload fails."""
        self._send(f"RELOADING=1\nMONOTONIC_USEC={int(self._clock.monotonic() * MICROSECONDS)}")
        try:
            yield
        finally:
            self.ready()

    def stopping(self) -> None:
        self._send("STOPPING=1")

    def start_watchdog(self) -> None:
        """Pings systemd's watchdog from the event loop twice per period, so that systemd restarts a hung agent."""
        if self._watchdog_seconds:
            self._timer = asyncio.get_running_loop().call_later(self._watchdog_seconds / 2, self.start_watchdog)
            self._send("WATCHDOG=1")

    def stop_watchdog(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _send(self, state: str) -> None:
        if self._address:
            self._pending.append(state)
            if len(self._pending) == 1:
                self._flush()

    def _flush(self) -> None:
        """Sends the pending notifications in order.

        If systemd's socket buffer is full, it retries later, because nothing else would repeat a notification.
        """
        while self._pending:
            state = self._pending[0]
            try:
                with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
                    sender.setblocking(False)
                    sender.sendto(state.encode(), self._address)
            except BlockingIOError:
                asyncio.get_running_loop().call_later(RETRY.delay(), self._flush)
                return
            except Exception as error:  # A failed notification must leave the queue, or no later one is sent.
                self._logger.warning("Failed to notify systemd", extra=pairs(state=state.split("\n")[0], error=error))
            self._pending.popleft()
