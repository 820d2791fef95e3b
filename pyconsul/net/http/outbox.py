"""Sends the responses of one event loop iteration together, at its end or when a batch is full.

The clients often run on the same machine. If each response were written at once, its client would wake up, find one
response, and fall asleep again while the server still works on the next. Connections write large responses
and long runs of pipelined ones without waiting for the outbox.
"""

import asyncio
import logging
from collections.abc import Callable
from typing import Protocol

from pyconsul.codec.duration import format_seconds
from pyconsul.codec.utf8 import to_text
from pyconsul.net.http.request import Request, without_token

BATCH_MAX = 64
"""The maximum number of connections written in one batch, so that the first response is not delayed for long."""

FinishedRequests = list[tuple[Request, float, str]]
"""Requests, each with its start time and client address."""

log = logging.getLogger("agent.http")


class Writer(Protocol):
    """A connection with data to write."""

    def write_out(self) -> None:
        """Writes the pending data, if there still is any."""

    def fail(self, error: Exception) -> None:
        """Logs an unexpected exception, and closes the connection."""


class Outbox:
    """The queue of an HTTP server's connections that have responses to write at the end of this loop iteration.

    ``finished`` lists the requests whose responses are in the batch. After writing, the list and the current time are
    passed to ``measure``.
    """

    __slots__ = ("_due", "_loop", "_measure", "_now", "finished")

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        now: Callable[[], float],
        measure: Callable[[FinishedRequests, float], None],
    ) -> None:
        self.finished: FinishedRequests = []
        self._now = now
        self._loop = loop
        self._measure = measure
        self._due: list[Writer] = []

    def add(self, writer: Writer) -> None:
        """Schedules ``writer.write_out`` for the end of this event loop iteration."""
        due = self._due
        # Schedule before appending: if `call_soon` raises, `due` stays empty and the next call tries again.
        if not due:
            self._loop.call_soon(self._write)
        due.append(writer)
        if len(due) == BATCH_MAX:
            self._write()

    def _write(self) -> None:
        due, self._due = self._due, []
        for writer in due:
            try:
                writer.write_out()
            except Exception as error:
                writer.fail(error)
        if self.finished:
            finished, self.finished = self.finished, []
            now = self._now()
            self._measure(finished, now)
            if log.isEnabledFor(logging.DEBUG):
                _log(finished, now)


def _log(finished: FinishedRequests, now: float) -> None:
    for request, began, origin in finished:
        log.debug(
            "Request finished: method=%s url=%s from=%s latency=%s",
            to_text(request.method),
            without_token(request.target),
            origin,
            format_seconds(now - began),
        )
