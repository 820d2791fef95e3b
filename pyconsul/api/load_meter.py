"""Counts what requests cost, while somebody looks. Otherwise each entry point only tests ``LoadMeter.is_on``."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple, Protocol, TypeVar

from pyconsul.errors import OverloadedError
from pyconsul.model.top import Load
from pyconsul.system.failures import call_each
from pyconsul.system.limits import limit_reached
from pyconsul.system.time_slices import TimeSlices

T = TypeVar("T")

HTTP, DNS, RPC = "http", "dns", "rpc"
UNKNOWN_ROUTE = "unknown"
"""The client's own words are not shown: they might hold a secret."""

READERS_MAX = 8
PENDING_MAX = 32
"""The loads of this many labels are summed up before the readers get them."""


class RequestLabel(NamedTuple):
    """Who asks for what. ``node``: of the client agent, if it names it. ``kind``: of ``name``; empty if it has none."""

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
    """One for each agent. ``buffers``: by name, the current size in bytes of what is not part of the state."""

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
        """Passes all load within the block to the reader. Raises OverloadedError."""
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
        """The counters of the label. Add to them at once."""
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

    def run(self, label: RequestLabel, work: Callable[..., T], *arguments: Any) -> T:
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
    """The time slices of one request. All work that passes through them counts for its label."""

    __slots__ = ("label", "meter")

    def __init__(self, parent: TimeSlices, meter: LoadMeter, label: RequestLabel) -> None:
        super().__init__(parent._clock, parent)
        self.meter = meter
        self.label = label

    def run(self, work: Callable[..., T], *arguments: Any) -> T:
        result: T = self.meter.run(self.label, super().run, work, *arguments)
        return result

    def count_sent(self, size: int) -> None:
        self.meter.load_of(self.label).bytes_out += size
