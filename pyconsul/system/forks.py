"""Helpers for fork safety. Background work and its resources belong only to the process that started them.

A forked child inherits objects and sockets, but no threads. It must not clean up, stop or claim what it has inherited,
nor acquire an inherited mutex, which another thread may have held during the fork. Forks are detected by comparing
process IDs, because servers that fork in C, such as uWSGI, may run none of Python's fork hooks.
"""

import os
import threading
from collections.abc import Callable

from pyconsul.system.windows import partial_timeouts


class Owner:
    """Remembers which process created a resource, so that a forked child can tell that it has only inherited it."""

    def __init__(self) -> None:
        self._process = self._warned_process = os.getpid()

    @property
    def is_inherited(self) -> bool:
        return self._process != os.getpid()

    def warnings(self, subject: str, effect: str) -> list[str]:
        """Returns a warning the first time that a forked child uses the inherited resource, and otherwise an empty
        list.
        """
        if self._warned_process == os.getpid():
            return []
        self._warned_process = os.getpid()
        return [f"{subject} belongs to process {self._process}, from which this one was forked: {effect}"]


class PerProcess[T]:
    """A lazily created value of which each process, including a forked child, gets its own instance.

    A child keeps its references to the parent's instances, so that their finalizers do not run.
    """

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._values: dict[int, T] = {}

    def get(self) -> T:
        process = os.getpid()
        return self._values[process] if process in self._values else self._values.setdefault(process, self._make())


class ForkSafeEvent:
    """A ``threading.Event`` that cannot be cleared. A forked child inherits whether it is set, but not its mutex."""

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
