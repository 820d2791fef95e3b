"""File descriptors: as many as the system grants, and who comes first when they run short.

The last ones are for files (``from_reserve``), those before them for what the agent itself opens, such as connections
to servers. Before them come those for connections of other agents. Clients get the rest: listeners close connections
whose descriptor ``is_reserved``. A server must neither end nor lose sight of its peers because somebody connects a lot.
"""

from __future__ import annotations

import errno
import os
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

if sys.platform != "win32":
    import resource

T = TypeVar("T")

FOR_FILES = 32
RESERVE_MAX = 256
"""For the agent itself, and as many for other agents."""
RESERVE_SHARE = 8
"""One out of so many, if that is less."""

_CLOSE_ON_EXEC = 1

_raised = threading.Lock()


def raise_limit() -> None:
    """Takes all that the system grants, but for those that only files get. Call it once, at the start."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard != resource.RLIM_INFINITY and hard > 2 * FOR_FILES:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard - FOR_FILES, hard))


def is_reserved(descriptor: int, *, from_agent: bool) -> bool:
    """Whether so few are left that connections of other agents, or those of clients, have to wait: a new descriptor has
    the lowest free number, so all below it are in use."""
    if sys.platform == "win32":  # no such limit
        return False
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    reserve = min(RESERVE_MAX, limit // RESERVE_SHARE)
    return limit != resource.RLIM_INFINITY and descriptor >= limit - (reserve if from_agent else 2 * reserve)


def from_reserve(opened: Callable[[], T]) -> T:
    """The result of ``opened``, which opens a file, also when all other descriptors are in use. Raises OSError."""
    try:
        return opened()
    except OSError as error:
        if error.errno != errno.EMFILE:
            raise
    with _raised:
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
        try:
            return opened()
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def memory_file(name: str) -> int:
    """The descriptor of a new file without a place on any disk. Raises OSError.

    ``os.memfd_create`` is missing where Python was built for old systems, as conda's is.
    """
    import ctypes

    library = ctypes.CDLL(None, use_errno=True)
    if not hasattr(library, "memfd_create"):  # before glibc 2.27
        return _nameless_file()
    descriptor: int = library.memfd_create(name.encode(), _CLOSE_ON_EXEC)
    if descriptor < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return descriptor


def _nameless_file() -> int:
    import tempfile

    descriptor, path = tempfile.mkstemp(dir="/dev/shm")
    Path(path).unlink()
    return descriptor
