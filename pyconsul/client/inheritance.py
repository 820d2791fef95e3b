"""Decides which process cleans up a session or service registration after a fork.

The *owner*, the process that entered the ``with`` block, normally does. But a program may daemonize inside the block:
it forks, and the owner exits without cleaning up. Then the daemon has to, whereas an ordinary worker process must not.

The owner and its descendants hold the write end of a pipe until they exit or leave the block, so EOF suggests that no
other process is left. But a process also closes the pipe if it executes a program or closes all its files. So EOF
counts only on a straight line of descent: each ancestor has forked once, had no other child, and has exited, and the
process that leaves has no child. ``_Standing`` lists the cases. In doubt, a process leaves the cleanup to the TTL.
"""

import io
import mmap
import os
import sys
import time
import weakref
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path

from pyconsul.client.http.http1 import is_readable
from pyconsul.client.requests import LOGGER, Requests
from pyconsul.client.threads import ThreadTransport
from pyconsul.client.transport import now
from pyconsul.system.forks import PerProcess

DETACH_S = 1.0
"""How long a daemon or an orphan waits, in all, for the processes from which it was forked to exit."""
OWNER_EXIT_S = 0.08
"""How long a daemon waits for its parent if that is the owner. The wait is short, since the owner may keep running."""
DETACH_PAUSE_S = 0.01
GENERATIONS_MAX = 8
PIPES_MAX = 32
"""How many sessions and registrations get a pipe at a fork, so that file descriptors do not run out. A daemon leaves
any others to expire by their TTL."""

_inheritances: weakref.WeakValueDictionary[int, Inheritance] = weakref.WeakValueDictionary()
_pipes: weakref.WeakSet[_Heirs] = weakref.WeakSet()
_first_left_at = PerProcess(now)


def _before_fork() -> None:
    for reference in _inheritances.valuerefs():  # ``valuerefs`` returns a copy, so other threads may add entries.
        if inheritance := reference():
            inheritance.prepare_for_fork()


if hasattr(os, "register_at_fork"):  # Windows has no fork.
    os.register_at_fork(before=_before_fork)


def uwsgi_warnings(subject: str, owner: int) -> list[str]:
    """Returns a list with a warning if the process ``owner`` is uWSGI's master, and otherwise an empty list.

    The master runs no ``atexit`` handlers, and forks while threads are running.
    """
    master = getattr(sys.modules.get("uwsgi"), "masterpid", None)
    if master is None or master() != owner:
        return []
    return [f"{subject} is in uWSGI's master, so nobody cleans up, and workers may hang: run uWSGI with --lazy-apps"]


class Descriptor:
    """A file descriptor that notices if it was closed by other code.

    Many daemons close all inherited descriptors, after which the same number may refer to another file.
    """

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
            io.FileIO(self.number).close()  # gevent patches ``os.close`` to close later, but not ``FileIO``.
        self.number = -1

    __del__ = close


class _Standing(Enum):
    """What a forked process that leaves the ``with`` block knows about the other processes in the block."""

    CLEANED_UP = auto()
    """The owner has cleaned up, so nothing is left to do."""
    UNCERTAIN = auto()
    """This process may have a child, or the line of descent is not straight. So it must not clean up."""
    OTHERS_RUNNING = auto()
    """An ancestor still runs, or a process holds the pipe open. A daemon waits briefly for them to exit."""
    LAST = auto()
    """All ancestors have exited without cleaning up, so this process has to."""


class _Heirs:
    """The pipe and the shared memory through which an owner and its forked descendants observe each other."""

    def __init__(self) -> None:
        self.is_cleaned_up = mmap.mmap(-1, 1)
        """A flag that only the owner sets, before it closes its ends of the pipe."""
        self.children = mmap.mmap(-1, GENERATIONS_MAX)
        """How many children each generation has had: 0, 1, or 2 for possibly more. The owner is generation 0."""
        self.reader, self.writer = map(Descriptor, os.pipe())
        """The ends of the pipe. Nothing is ever written to it, so it is readable only at EOF."""
        _pipes.add(self)

    def count_fork(self, generation: int) -> None:
        """Records that this process, which belongs to ``generation``, is about to fork."""
        if generation < GENERATIONS_MAX:
            self.children[generation] = 2 if self.children[generation] or _may_have_child() else 1

    def standing(self, ancestors: list[int]) -> _Standing:
        """Finds out whether this process, which has closed its write end of the pipe, is the last in the block."""
        if self.is_cleaned_up[0]:
            return _Standing.CLEANED_UP
        if _may_have_child():
            return _Standing.UNCERTAIN
        # An ancestor can fork or clean up until it exits. So its exit is checked before the memory is read.
        have_exited = is_readable(self.reader.number) and not any(map(_is_running, ancestors))
        if self.children[: len(ancestors)] != b"\1" * len(ancestors):
            return _Standing.UNCERTAIN
        if not have_exited:
            return _Standing.OTHERS_RUNNING
        return _Standing.CLEANED_UP if self.is_cleaned_up[0] else _Standing.LAST


class Inheritance:
    """The responsibility for cleaning up a session or registration, which can pass to a forked daemon.

    ``subject`` names the resource in warnings. No file descriptor is used until the process forks.
    """

    def __init__(self, requests: Requests, subject: str) -> None:
        self._requests = requests
        self._subject = subject
        self._owner = os.getpid()
        self._unix_session = _unix_session()
        """The owner's Unix session. A descendant in another one has called ``setsid``, and counts as a daemon."""
        self._heirs: _Heirs | None = None
        """The state shared across forks. Only the owner creates it, at a fork, and ``renounce`` drops it."""
        self._line: list[int] = []
        """The IDs of the processes that have forked, from the owner down to this one. An index is a generation."""
        self._has_left = False
        """Whether this process has left the block. It is never reset, so ``claim`` succeeds at most once."""
        # Only the blocking client can clean up in a daemon, because no event loop survives a fork.
        if isinstance(requests.transport, ThreadTransport):
            _inheritances[id(self)] = self

    def prepare_for_fork(self) -> None:
        """Records that this process is about to fork. The owner's first fork creates the pipe and the shared memory."""
        if self._heirs is None and self._owner == os.getpid() and not self._has_left and len(_pipes) < PIPES_MAX:
            try:
                heirs = _Heirs()
            except OSError as error:
                LOGGER.info("%s cannot be left to a daemon: %s", self._subject, error)
            else:
                self._heirs = self._heirs or heirs  # Another thread that forks may have set it meanwhile.
        if os.getpid() not in self._line:
            self._line.append(os.getpid())
        if (shared := self._heirs) is not None:
            shared.count_fork(len(self._line) - 1)

    def renounce(self) -> None:
        """Closes this process's ends of the pipe. In the owner, it also tells all descendants not to clean up."""
        self._has_left = True
        heirs, self._heirs = self._heirs, None
        if heirs is not None:
            if self._owner == os.getpid():
                heirs.is_cleaned_up[0] = True
            heirs.reader.close()
            heirs.writer.close()

    def claim(self) -> bool:
        """Returns whether this forked child, which is leaving the ``with`` block, has to clean up.

        Warns if it is possible that no process will clean up.
        """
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
        """Returns whether this process is the last in the block.

        A daemon, or a child whose owner has just exited, first gives its ancestors time to finish exiting.
        """
        ancestors = [each for each in self._line if each != os.getpid()]
        # If the owner had threads, its child can get a new parent just before the last of them closes the pipe.
        is_patient = is_daemon or (ancestors == [self._owner] and os.getppid() != self._owner)
        while (standing := heirs.standing(ancestors)) is _Standing.OTHERS_RUNNING and is_patient:
            patience_s = OWNER_EXIT_S if os.getppid() == self._owner else DETACH_S
            if now() >= _first_left_at.get() + patience_s:
                break
            time.sleep(DETACH_PAUSE_S)
        return standing is _Standing.LAST

    def warn(self) -> None:
        warning = (
            f"{self._subject} is left to its TTL, unless another process cleans up: this one has inherited it from "
            f"process {self._owner}, and cannot tell that it is the last to use it. Enter the block after detaching"
        )
        self._requests.warn([warning])


def _may_have_child() -> bool:
    """Returns False only if this process certainly has no child.

    A zombie counts as a child, because ``waitid`` then does not show whether others are running.
    """
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return False
    return True


def _is_running(ancestor: int) -> bool:
    """Returns whether the process with this ID may still be running. Without ``/proc``, a zombie counts as running."""
    try:
        with suppress(PermissionError):  # The process exists, but belongs to another user.
            os.kill(ancestor, 0)
        state = Path(f"/proc/{ancestor}/stat").read_bytes().rpartition(b") ")[2][:1]
    except ProcessLookupError:
        return False
    except OSError:
        return True
    return state not in b"XZ" or ancestor == os.getppid()


def _unix_session() -> int:
    return os.getsid(0) if hasattr(os, "getsid") else 0
