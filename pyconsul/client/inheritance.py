"""Who cleans up after a fork: the owner, or if that has ended without doing so, the daemon that it has become.

The owner and its descendants hold the write end of a pipe, until they end or leave the block. But one that executes a
program or closes its files drops it, too. So the end of the pipe counts only on a straight line of descent: each
ancestor has forked once, beside no other child, and has ended, and the process that leaves has no child.
"""

from __future__ import annotations

import io
import math
import mmap
import os
import sys
import time
import weakref
from contextlib import suppress
from pathlib import Path

from pyconsul.client.http.http1 import is_readable
from pyconsul.client.requests import LOGGER, Requests
from pyconsul.client.threads import ThreadTransport
from pyconsul.client.transport import now
from pyconsul.system.forks import PerProcess

DETACH_S = 1.0
"""How long a daemon waits, in all, for the processes from which it has detached to exit."""
OWNER_EXIT_S = 0.08
"""The same while its parent is the owner, which may just as well stay and wait for it."""
DETACH_PAUSE_S = 0.01
GENERATIONS_MAX = 8
PIPES_MAX = 32
"""Further blocks are left to their TTL by a daemon, so that a fork does not use up the descriptors."""

_inheritances: weakref.WeakValueDictionary[int, Inheritance] = weakref.WeakValueDictionary()
_pipes: weakref.WeakSet[_Heirs] = weakref.WeakSet()
_first_left_at = PerProcess(now)


def _before_fork() -> None:
    for reference in _inheritances.valuerefs():  # a copy, since other threads may add some
        if inheritance := reference():
            inheritance.prepare_for_fork()


if hasattr(os, "register_at_fork"):  # not on Windows
    os.register_at_fork(before=_before_fork)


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
            io.FileIO(self.number).close()  # gevent defers ``os.close``
        self.number = -1

    __del__ = close


class _Heirs:
    """What an owner shares with its descendants."""

    def __init__(self) -> None:
        self.is_cleaned_up = mmap.mmap(-1, 1)
        self.children = mmap.mmap(-1, GENERATIONS_MAX)
        """How many each generation has had: 0, 1, or 2 for more."""
        self.reader, self.writer = map(Descriptor, os.pipe())
        _pipes.add(self)


class Inheritance:
    """The duty to clean up ``subject``, which this process has just begun. It takes descriptors only after a fork."""

    def __init__(self, requests: Requests, subject: str) -> None:
        self._requests = requests
        self._subject = subject
        self._owner = os.getpid()
        self._unix_session = _unix_session()
        self._heirs: _Heirs | None = None
        self._line: list[int] = []
        """The processes that have forked, from the owner down to this one."""
        self._has_left = False
        if isinstance(requests.transport, ThreadTransport):  # no event loop survives a fork, to clean up on
            _inheritances[id(self)] = self

    def prepare_for_fork(self) -> None:
        if self._heirs is None and self._owner == os.getpid() and not self._has_left and len(_pipes) < PIPES_MAX:
            try:
                heirs = _Heirs()
            except OSError as error:
                LOGGER.info("%s cannot be left to a daemon: %s", self._subject, error)
            else:
                self._heirs = self._heirs or heirs  # another thread may fork, too
        if os.getpid() not in self._line:
            self._line.append(os.getpid())
        if (shared := self._heirs) is not None and (generation := len(self._line) - 1) < GENERATIONS_MAX:
            shared.children[generation] = 2 if shared.children[generation] or _may_have_child() else 1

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
            is_abandoned = True
            if heirs is not None and heirs.reader.is_open and heirs.writer.is_open:
                heirs.writer.close()
                if self._is_last(heirs, is_daemon):
                    return True
                is_abandoned = is_daemon or is_readable(heirs.reader.number)
        finally:
            self.renounce()
        if warnings := uwsgi_warnings(self._subject, self._owner):
            self._requests.warn(warnings)
        elif is_abandoned and os.getppid() != self._owner and not (heirs and heirs.is_cleaned_up[0]):
            self.warn()
        return False

    def _is_last(self, heirs: _Heirs, is_daemon: bool) -> bool:
        ancestors = [each for each in self._line if each != os.getpid()]
        while not heirs.is_cleaned_up[0] and not _may_have_child():
            has_ended = is_readable(heirs.reader.number) and not any(map(_is_running, ancestors))
            if heirs.children[: len(ancestors)] != b"\1" * len(ancestors):
                break
            if has_ended:
                return not heirs.is_cleaned_up[0]
            patience_s = OWNER_EXIT_S if os.getppid() == self._owner else DETACH_S
            if now() >= (_first_left_at.get() + patience_s if is_daemon else -math.inf):
                break
            time.sleep(DETACH_PAUSE_S)
        return False

    def warn(self) -> None:
        warning = (
            f"{self._subject} is left to its TTL, unless another process cleans up: this one has inherited it from "
            f"process {self._owner}, and cannot tell that it is the last to use it. Enter the block after detaching"
        )
        self._requests.warn([warning])


def _may_have_child() -> bool:
    """One that is not reaped yet counts, since it hides the others."""
    try:
        if hasattr(os, "waitid"):  # on macOS, from Python 3.13
            os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return False
    return True


def _is_running(ancestor: int) -> bool:
    """Without ``/proc``, a zombie counts as running."""
    try:
        with suppress(PermissionError):  # it is another user's
            os.kill(ancestor, 0)
        state = Path(f"/proc/{ancestor}/stat").read_bytes().rpartition(b") ")[2][:1]
    except ProcessLookupError:
        return False
    except OSError:
        return True
    return state not in b"XZ" or ancestor == os.getppid()


def _unix_session() -> int:
    return os.getsid(0) if hasattr(os, "getsid") else 0
