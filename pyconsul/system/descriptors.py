"""File descriptors: raises the limit, and sets priorities for when they run short.

The last ones are reserved for files (``from_reserve``), those before them for what the agent itself opens, such as
connections to servers, and those before them for inbound connections from other agents. Clients get the rest: listeners
close connections whose descriptor ``is_reserved``. A flood of connections must neither crash a server nor cut it off
from its peers.
"""

from __future__ import annotations

import errno
import os
import sys
import threading
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

if TYPE_CHECKING:
    import ctypes

if sys.platform != "win32":
    import resource

T = TypeVar("T")

FILE_RESERVE = 32
RESERVE_MAX = 256
"""Reserved for the agent itself, and as many again for other agents."""
RESERVE_SHARE = 8
"""The reserve is the limit divided by this, if that is less."""
OPEN_MAX = 10_240
"""What macOS grants to any process. It has no hard limit, yet may refuse a higher soft one."""

_CLOSE_ON_EXEC = 1

_limit_lock = threading.Lock()


def raise_limit() -> None:
    """Raises the soft limit as far as possible, less the reserve for files. Call it once, at startup."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    highest = max(soft, OPEN_MAX) if hard == resource.RLIM_INFINITY else hard
    if soft != resource.RLIM_INFINITY and highest > 2 * FILE_RESERVE:
        resource.setrlimit(resource.RLIMIT_NOFILE, (highest - FILE_RESERVE, hard))


def is_reserved(descriptor: int, *, from_agent: bool) -> bool:
    """Whether so few descriptors are left that a connection from an agent, or from a client, has to be refused. A new
    descriptor has the lowest free number, so all below it are in use.
    """
    return descriptor >= unreserved(from_agent=from_agent)


def unreserved(*, from_agent: bool) -> int:
    """How many descriptors may be open before connections from agents, or from clients, are refused. Without a limit,
    it is ``sys.maxsize``.
    """
    if sys.platform == "win32":  # no such limit
        return sys.maxsize
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    if limit == resource.RLIM_INFINITY:
        return sys.maxsize
    reserve = min(RESERVE_MAX, limit // RESERVE_SHARE)
    return limit - (reserve if from_agent else 2 * reserve)


def from_reserve(open_file: Callable[[], T]) -> T:
    """Calls ``open_file``, with the reserve for files if all other descriptors are in use. Raises OSError."""
    try:
        return open_file()
    except OSError as error:
        if error.errno != errno.EMFILE:
            raise
    with _limit_lock:
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(
            resource.RLIMIT_NOFILE, (soft + FILE_RESERVE if hard == resource.RLIM_INFINITY != soft else hard, hard)
        )
        try:
            return open_file()
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@cache
def libc() -> ctypes.CDLL:
    """The C library. It is loaded once, because each instance is a reference cycle."""
    import ctypes

    return ctypes.CDLL(None, use_errno=True)


def memory_file(name: str) -> int:
    """The descriptor of a new anonymous file in memory. Raises OSError.

    ``os.memfd_create`` is missing where Python was built for old systems, as conda's is.
    """
    import ctypes

    library = libc()
    if not hasattr(library, "memfd_create"):  # before glibc 2.27
        return _unlinked_temp_file()
    descriptor: int = library.memfd_create(name.encode(), _CLOSE_ON_EXEC)
    if descriptor < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return descriptor


def _unlinked_temp_file() -> int:
    import tempfile

    descriptor, path = tempfile.mkstemp(dir="/dev/shm")
    Path(path).unlink()
    return descriptor
