"""The rule for forks: what a process has begun belongs to that process alone.

A forked child inherits objects and sockets, but no threads. It does not clean up, stop or hold what it has inherited,
and it takes no inherited mutex, which another thread may have held during the fork. Processes are told apart by their
IDs, because servers that fork in C, such as uWSGI, may run none of Python's hooks.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from typing import Generic, TypeVar

from pyconsul.system.windows import partial_timeouts

T = TypeVar("T")


class Owner:
    """The process that has made this object, when it began something."""

    def __init__(self) -> None:
        self._process = self._warned_process = os.getpid()

    @property
    def is_inherited(self) -> bool:
        return self._process != os.getpid()

    def warnings(self, subject: str, effect: str) -> list[str]:
        """The warning for a child that uses what it has inherited, once. Empty in the owner."""
        if self._warned_process == os.getpid():
            return []
        self._warned_process = os.getpid()
        return [f"{subject} belongs to process {self._process}, from which this one was forked: {effect}"]


class PerProcess(Generic[T]):
    """A value that each process makes for itself. A child keeps inherited ones, so that no finalizer runs."""

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._values: dict[int, T] = {}

    def get(self) -> T:
        process = os.getpid()
        return self._values[process] if process in self._values else self._values.setdefault(process, self._make())


class ForkSafeEvent:
    """A ``threading.Event`` that is set once. A child inherits its state, but not its mutex."""

    def __init__(self) -> None:
        self._is_set = False
        self._event = PerProcess(lambda: threading.Event())

    def is_set(self) -> bool:
        return self._is_set

    def set(self) -> None:
        self._is_set = True
        self._event.get().set()

    def wait(self, timeout_s: float | None = None) -> bool:
        return self._is_set or any(map(self._event.get().wait, partial_timeouts(timeout_s)))
