"""Who cleans up after a fork: the owner, or if that has ended without doing so, the last process to leave the block.

The kernel tells which one that is. The owner and its descendants hold the write end of a pipe, until they end or leave
the block. The one that then finds the pipe at its end is the last.
"""

from __future__ import annotations

import math
import mmap
import os
import sys
import time
import weakref

from pyconsul.client.http.http1 import is_readable
from pyconsul.client.requests import LOGGER, Requests
from pyconsul.client.threads import ThreadTransport
from pyconsul.client.transport import now
from pyconsul.system.forks import PerProcess

DETACH_S = 1.0
"""How long a daemon waits, in all, for the processes from which it has detached to exit."""
DETACH_PAUSE_S = 0.01

_inheritances: weakref.WeakValueDictionary[int, Inheritance] = weakref.WeakValueDictionary()
_forked_at: dict[int, float] = {}
"""When this process and each of its ancestors last forked, as far as it has inherited that."""
_detached_by = PerProcess(lambda: now() + DETACH_S)


def _before_fork() -> None:
    _forked_at[os.getpid()] = now()
    for reference in _inheritances.valuerefs():  # a copy, since other threads may add some
        if inheritance := reference():
            inheritance.prepare_for_fork()


if hasattr(os, "register_at_fork"):  # not on Windows
    os.register_at_fork(before=_before_fork)


def seconds_since_fork(ancestor: int) -> float:
    """An upper bound on the age of what this process has inherited from that one."""
    return now() - _forked_at.get(ancestor, -math.inf)


def uwsgi_warnings(subject: str, owner: int) -> list[str]:
    """The warning for a block of uWSGI's master, which runs no ``atexit`` handlers and forks amid running threads."""
    master = getattr(sys.modules.get("uwsgi"), "masterpid", None)
    if master is None or master() != owner:
        return []
    return [f"{subject} is in uWSGI's master, so nobody cleans up, and workers may hang: run uWSGI with --lazy-apps"]


class Descriptor:
    """A file descriptor that a daemon may inherit. Many close them all, and then give the numbers to other files."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.status = os.fstat(number)

    @property
    def is_open(self) -> bool:
        try:
            return os.path.samestat(os.fstat(self.number), self.status)
        except OSError:
            return False

    def close(self) -> None:
        if self.number >= 0 and self.is_open:
            os.close(self.number)
        self.number = -1

    __del__ = close


class _Heirs:
    """What an owner shares with its descendants."""

    def __init__(self) -> None:
        self.is_cleaned_up = mmap.mmap(-1, 1)
        self.reader, self.writer = map(Descriptor, os.pipe())


class Inheritance:
    """The duty to clean up ``subject``, which this process has just begun. It takes descriptors only after a fork."""

    def __init__(self, requests: Requests, subject: str) -> None:
        self._requests = requests
        self._subject = subject
        self._owner = os.getpid()
        self._unix_session = _unix_session()
        self._heirs: _Heirs | None = None
        self._has_left = False
        if isinstance(requests.transport, ThreadTransport):  # no event loop survives a fork, to clean up on
            _inheritances[id(self)] = self

    def prepare_for_fork(self) -> None:
        if self._heirs is None and self._owner == os.getpid() and not self._has_left:
            try:
                heirs = _Heirs()
            except OSError as error:
                LOGGER.info("%s cannot be left to a daemon: %s", self._subject, error)
            else:
                self._heirs = self._heirs or heirs  # another thread may fork, too

    def renounce(self) -> None:
        """For an owner that cleans up, and for a child that is not going to."""
        self._has_left = True
        heirs, self._heirs = self._heirs, None
        if heirs is not None:
            if self._owner == os.getpid():
                heirs.is_cleaned_up[0] = True
            heirs.reader.close()
            heirs.writer.close()

    def claim(self) -> bool:
        """For a child that leaves the block: whether it is to clean up. Warns if perhaps nobody is."""
        if self._has_left:
            return False
        heirs, is_daemon = self._heirs, _unix_session() != self._unix_session
        try:
            if heirs is not None and heirs.reader.is_open and heirs.writer.is_open:
                if self._is_last(heirs, _detached_by.get() if is_daemon else -math.inf):
                    return True
                is_abandoned = is_daemon
            else:
                is_abandoned = is_daemon or os.getppid() != self._owner
        finally:
            self.renounce()
        if warnings := uwsgi_warnings(self._subject, self._owner):
            self._requests.warn(warnings)
        elif is_abandoned and not (heirs and heirs.is_cleaned_up[0]):
            self.warn()
        return False

    def _is_last(self, heirs: _Heirs, deadline: float) -> bool:
        heirs.writer.close()
        while not heirs.is_cleaned_up[0]:
            if is_readable(heirs.reader.number) and os.getppid() != self._owner:  # which may have closed its files
                return not heirs.is_cleaned_up[0]
            if now() >= deadline:
                break
            time.sleep(DETACH_PAUSE_S)
        return False

    def warn(self) -> None:
        warning = (
            f"{self._subject} is left to its TTL, unless another process cleans up: this one has inherited it from "
            f"process {self._owner}, and cannot tell that it is the last to use it. Enter the block after detaching"
        )
        self._requests.warn([warning])


def _unix_session() -> int:
    return os.getsid(0) if hasattr(os, "getsid") else 0
