"""Counts the requests, bytes, errors and CPU time that clients cause, for ``/v1/operator/top``.

Counting happens only during a measurement. At other times, each entry point only tests ``LoadMeter.is_on``.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple, Protocol

from pyconsul.errors import OverloadedError
from pyconsul.model.top import Load
from pyconsul.system.failures import call_each
from pyconsul.system.limits import limit_reached
from pyconsul.system.time_slices import TimeSlices

HTTP, DNS, RPC = "http", "dns", "rpc"
UNKNOWN_ROUTE = "unknown"
"""The route label for requests that match no endpoint. The real path is not shown, since it might hold a secret."""

READERS_MAX = 8
"""The maximum number of concurrent measurements of ``pyconsul top`` at one server. Further ones get an error."""
PENDING_MAX = 32
"""The number of labels for which load is accumulated before it is passed to the running measurements."""


class RequestLabel(NamedTuple):
    """The key under which a request's load is counted: who sent the request, and what it asks for.

    ``node`` is the name of the forwarding client agent, if the request gives it. ``kind`` says whether ``name`` is a
    key, a service or a node, and is empty if the request names no such resource.
    """

    protocol: str
    address: str
    node: str
    secret: str
    route: str
    kind: str = ""
    name: bytes = b""


class OpenWatch(Protocol):
    """A blocking query or a subscription."""

    @property
    def label(self) -> RequestLabel: ...


LoadReader = Callable[[dict[RequestLabel, Load]], None]


class LoadMeter:
    """An agent's counter of load by request label, active only while a measurement is running.

    ``buffers`` maps the name of each cache or buffer outside the state store to a function that returns its current
    size in bytes.
    """

    def __init__(self) -> None:
        self.is_on = False
        self.watches: set[OpenWatch] = set()
        self.buffers: dict[str, Callable[[], int]] = {}
        self.cpu_seconds = time.thread_time
        self._readers: list[LoadReader] = []
        self._pending: dict[RequestLabel, Load] = {}
        self._counted_seconds = 0.0

    @contextmanager
    def reading(self, reader: LoadReader) -> Iterator[None]:
        """Turns the meter on for the duration of the block, and passes all counted load to the ``reader`` callback.

        Raises OverloadedError if too many measurements are running.
        """
        if len(self._readers) >= READERS_MAX:
            limit_reached("top.measurements", READERS_MAX, "further measurements are refused")
            raise OverloadedError(f"{READERS_MAX} measurements are running at this server: end one of them")
        self._flush()
        self._readers.append(reader)
        self.is_on = True
        try:
            yield
        finally:
            self._flush()
            self._readers.remove(reader)
            self.is_on = bool(self._readers)

    def load_of(self, label: RequestLabel) -> Load:
        """Returns the mutable counters for a label. Update them immediately, because the next call may flush them."""
        load = self._pending.get(label)
        if load is None:
            if len(self._pending) >= PENDING_MAX:
                self._flush()
            load = self._pending[label] = Load()
        return load

    def count_request(self, label: RequestLabel, size: int) -> None:
        load = self.load_of(label)
        load.requests += 1
        load.bytes_in += size

    def count_error(self, label: RequestLabel, status: int = 0) -> None:
        load = self.load_of(label)
        load.errors += 1
        load.error_status = status

    def run[T](self, label: RequestLabel, work: Callable[..., T], *arguments: Any) -> T:
        """Calls ``work``, and counts its CPU time, except for what nested calls of this method have counted."""
        began = self.cpu_seconds() - self._counted_seconds
        try:
            return work(*arguments)
        finally:
            seconds = max(0.0, self.cpu_seconds() - self._counted_seconds - began)
            self._counted_seconds += seconds
            self.load_of(label).cpu_seconds += seconds

    def _flush(self) -> None:
        pending, self._pending = self._pending, {}
        call_each(self._readers, pending)


class MeteredSlices(TimeSlices):
    """One request's share of the event loop, which charges all work that it runs to the request's label."""

    __slots__ = ("label", "meter")

    def __init__(self, parent: TimeSlices, meter: LoadMeter, label: RequestLabel) -> None:
        super().__init__(parent._clock, parent)
        self.meter = meter
        self.label = label

    def run[T](self, work: Callable[..., T], *arguments: Any) -> T:
        result: T = self.meter.run(self.label, super().run, work, *arguments)
        return result

    def count_sent(self, size: int) -> None:
        self.meter.load_of(self.label).bytes_out += size
