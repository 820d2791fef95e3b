"""The file by which the processes of one host share a service instance, such as the workers of a web server.

Each process holds a shared ``flock`` on the file. The one that can lock it exclusively when it leaves is the last, and
deregisters the instance.

The file contains a *mark*, which identifies the process and the service definition that were registered last. When that
process leaves, it overwrites the mark with ``VACANT``, so that another one registers its own definition. In case it is
killed, it also locks a byte whose offset is part of the mark (byte_locks.py): if that byte is free, it has died.
"""

import os
import socket
import tempfile
import weakref
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from hashlib import sha256
from pathlib import Path
from typing import Any
lazy import fcntl

from pyconsul.client.inheritance import Descriptor
from pyconsul.client.recipes.byte_locks import ByteLocks, is_at, open_own_file
from pyconsul.client.requests import LOGGER
from pyconsul.system.forks import PerProcess

VACANT = b"-" * 16
"""The file's content when some process has to register again. It has the length of a mark, which it overwrites."""
PREFIX, OFFSET, DEFINITION = b"lock", slice(4, 10), slice(10, 16)
"""The parts of the file's content: a constant, the offset of the writer's byte lock, and a hash of its definition."""
HEIRS_OFFSET = 0
"""The byte on which forked children hold a shared lock until they leave the ``with`` block."""
DRAIN_OFFSET = 1
"""The byte on which a process holds an exclusive lock while it drains the instance."""

_offset = PerProcess(lambda: os.urandom(OFFSET.stop - OFFSET.start))
_instances: weakref.WeakValueDictionary[int, InstanceFile] = weakref.WeakValueDictionary()


def _after_fork() -> None:
    for reference in _instances.valuerefs():
        if instance := reference():
            instance.become_heir()


if hasattr(os, "register_at_fork"):  # Windows has no fork.
    os.register_at_fork(after_in_child=_after_fork)


class InstanceFile:
    """One process's handle on the lock file of a service instance that several processes may share.

    If the address ``agent`` is empty, or the file cannot be locked, the process acts as the instance's only user.
    """

    def __init__(self, agent: str, definition: dict[str, Any]) -> None:
        self._digest = sha256(repr((socket.gethostname(), agent, definition["ID"])).encode()).hexdigest()[:32]
        self._definition = sha256(repr(definition).encode()).digest()[DEFINITION]
        self.is_usable = bool(agent)
        """Whether the instance can be shared. Once this is False, it stays so, and ``_file`` is None."""
        self._path = Path()
        """Where the instance file was last opened; empty before the first ``join``."""
        self._file: Descriptor | None = None
        """The instance file while this process has locked it: shared, or exclusively after ``leave`` returned True."""
        self._byte_locks = ByteLocks(int(self._digest[:12], 16))
        """The locks that show that this process is alive. A forked child holds one although its ``_file`` is None."""
        _instances[id(self)] = self

    @property
    def _mark(self) -> bytes:
        return PREFIX + _offset.get() + self._definition

    def join(self) -> bool:
        """Takes a shared lock on the instance file, and creates the file if necessary.

        Returns False while another process holds the exclusive lock to deregister the instance.
        """
        try:
            while self.is_usable and not is_at(self._file, self._path):
                self._lock_anew()
            if self.is_usable:
                self._byte_locks.open()
        except BlockingIOError:
            self.drop()
            return False
        except (OSError, ImportError) as error:
            LOGGER.info("Other processes cannot share this one's service instance: %s", error)
            self.drop()
            self.is_usable = False
        return True

    def _lock_anew(self) -> None:
        shared = fcntl.LOCK_SH | fcntl.LOCK_NB  # This comes first, because it raises ImportError on Windows.
        was_removed = self._file is not None
        self.drop()
        self._path = Path(tempfile.gettempdir(), f"pyconsul-instance-{os.geteuid()}-{self._digest}")
        self._byte_locks.path = self._path.with_name(f"pyconsul-locks-{os.geteuid()}")
        self._file = open_own_file(self._path)
        fcntl.flock(self._file.number, shared)
        # If a cleaner of temporary files has deleted the file, nobody knows which process has registered last.
        if was_removed and not self._read():
            self._write(VACANT)

    @contextmanager
    def registering(self) -> Iterator[None]:
        """Wraps a registration request, and records in the file that this process has registered last.

        The file is written first, because the process may die during the request. If the request fails, or races with
        one for another definition, it is unknown which definition the agent has. The file is then marked as vacant,
        which causes another registration.
        """
        self._byte_locks.share(int.from_bytes(_offset.get()))
        self._write(self._mark)
        try:
            yield
        except BaseException:
            self._write(VACANT)
            raise
        if self._read()[DEFINITION] != self._definition:
            self._write(VACANT)

    def _write(self, content: bytes) -> None:
        if self._file is not None:
            try:
                os.pwrite(self._file.number, content, 0)
            except OSError as error:  # A failed write is tolerable: the lock needs no disk space.
                LOGGER.info("%s cannot be written: %s", self._path, error)

    def is_vacant(self) -> bool:
        """Returns whether the instance must be registered again, as when the last process to do so is gone."""
        mark = self._read()
        if mark.startswith(PREFIX) and mark[OFFSET] != _offset.get():
            return self._byte_locks.is_free(int.from_bytes(mark[OFFSET]))
        return mark == VACANT

    def is_draining(self, by_this_process: bool) -> bool:
        """Returns whether any process drains the instance, and shows the others if this one does."""
        if by_this_process:
            self._byte_locks.own(DRAIN_OFFSET)
        return by_this_process or self._byte_locks.is_owned(DRAIN_OFFSET)

    def _read(self) -> bytes:
        return b"" if self._file is None else os.pread(self._file.number, len(VACANT), 0)

    def become_heir(self) -> None:
        """Replaces the inherited file lock of a newly forked child by the byte lock that all such children share.

        With the inherited descriptor, the child would keep its parent's lock even after the parent was killed.
        """
        self._close_file()
        self._byte_locks.share(HEIRS_OFFSET)

    def adopt(self) -> bool:
        """Locks the instance file in a daemon whose original process has exited. Returns whether it may clean up.

        The result is False if forked children of another process still use the instance, or if that is unknown.
        """
        path = self._path
        is_joined = self.join()
        if self._path != path:  # The path differs if, for example, the daemon has switched to another user.
            self.leave(vacates=False)
            self.close()
            self.is_usable = False
        elif is_joined and self._byte_locks.is_free(HEIRS_OFFSET):
            return True
        self.drop()
        return False

    def leave(self, vacates: bool) -> bool:
        """Gives up the shared lock, and returns whether this process was the last to use the instance.

        The last process keeps an exclusive lock, so that none can join until ``close``.

        If other processes remain and this one has registered last, it writes ``VACANT`` into the file. That makes one
        of them register the instance again, with its own service definition. With ``vacates``, ``VACANT`` is written
        no matter who has registered last. Pass it if this process may have left the instance's check failing.
        """
        if self._file is None:
            return True
        fcntl.flock(self._file.number, fcntl.LOCK_UN)
        try:
            fcntl.flock(self._file.number, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            if vacates or self._read() == self._mark:
                self._write(VACANT)
            self.drop()
        return self._file is not None

    def close(self) -> None:
        """Releases all locks after ``leave``, and deletes the instance file if this process was the last."""
        with suppress(OSError):  # Deleting fails if, for example, the process has switched to another user.
            if is_at(self._file, self._path):
                self._path.unlink()
        self.drop()

    def drop(self) -> None:
        """Releases the locks of this process."""
        self._close_file()
        self._byte_locks.release(HEIRS_OFFSET, DRAIN_OFFSET, int.from_bytes(_offset.get()))

    def _close_file(self) -> None:
        file, self._file = self._file, None
        if file is not None:
            file.close()
