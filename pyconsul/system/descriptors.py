"""Increases the limit of open file descriptors, and reserves the last ones for the most important uses.

A flood of connections must neither crash a server nor cut it off from its peers. So the highest descriptors are
reserved for files (``from_reserve``). Below them is a reserve for what the agent itself opens, such as connections to
servers, and below that a reserve for inbound connections from other agents. API clients get the rest: listeners close
any connection whose descriptor ``is_reserved``.
"""

import errno
import os
import sys
import threading
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import ctypes

if sys.platform != "win32":
    import resource


FILE_RESERVE = 32
RESERVE_MAX = 256
"""The maximum number of descriptors reserved for the agent's own use. As many again are reserved for other agents."""
RESERVE_SHARE = 8
"""Each reserve of descriptors is the open-file limit divided by this number, but at most ``RESERVE_MAX``."""
OPEN_MAX = 10_240
"""The open-file limit that macOS grants to any process. macOS reports no hard limit, yet may refuse a higher one."""

_CLOSE_ON_EXEC = 1

_limit_lock = threading.Lock()


def raise_limit() -> None:
    """Increases the soft limit of open files as far as possible, minus ``FILE_RESERVE``. Call it once, at startup."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    highest = max(soft, OPEN_MAX) if hard == resource.RLIM_INFINITY else hard
    if soft != resource.RLIM_INFINITY and highest > 2 * FILE_RESERVE:
        resource.setrlimit(resource.RLIMIT_NOFILE, (highest - FILE_RESERVE, hard))


def is_reserved(descriptor: int, *, from_agent: bool) -> bool:
    """Returns whether the connection with this descriptor must be refused because too few descriptors are left.

    Connections from other agents (``from_agent``) may use more than those from clients. The descriptor's number shows
    how many are in use, because a new descriptor always gets the lowest free number.
    """
    return descriptor >= unreserved(from_agent=from_agent)


def unreserved(*, from_agent: bool) -> int:
    """Returns how many descriptors may be open before connections from agents, or from clients, are refused.

    The result is ``sys.maxsize`` if the process has no limit.
    """
    if sys.platform == "win32":  # Windows has no RLIMIT_NOFILE.
        return sys.maxsize
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    if limit == resource.RLIM_INFINITY:
        return sys.maxsize
    reserve = min(RESERVE_MAX, limit // RESERVE_SHARE)
    return limit - (reserve if from_agent else 2 * reserve)


def from_reserve[T](open_file: Callable[[], T]) -> T:
    """Calls ``open_file`` and, if it runs out of descriptors, retries with the soft limit temporarily raised.

    Raises OSError if the file still cannot be opened.
    """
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
    """Returns the C library. It is loaded only once, because each ``CDLL`` instance forms a reference cycle."""
    import ctypes

    return ctypes.CDLL(None, use_errno=True)


def memory_file(name: str) -> int:
    """Creates an anonymous in-memory file and returns its descriptor. Raises OSError on failure.

    It calls the C library, because ``os.memfd_create`` is missing from Python builds for old systems, such as conda's.
    """
    import ctypes

    library = libc()
    if not hasattr(library, "memfd_create"):  # glibc has this function only since 2.27.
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
