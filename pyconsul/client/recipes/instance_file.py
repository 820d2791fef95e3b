"""The files by which the processes of one host share a service instance, such as the workers of a web server.

Each holds a shared lock on the first. The one that can lock it exclusively at its end is the last, and deregisters. It
has the mark of the registration whose definition the agent has, until that one leaves the instance to the others.

The second tells whether the process of that mark lives: it locks a byte whose offset is part of the mark. Such locks
are not inherited, so they end with their process. They need their own file: on macOS, they conflict with ``flock``.
It is empty, and all instances of a user share it, so that each costs only one descriptor.

Processes of 0.5.0 know only the first file, and write random marks.
"""

from __future__ import annotations

import os
import socket
import tempfile
import threading
import weakref
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from hashlib import sha256
from pathlib import Path
from typing import Any

from pyconsul.client.inheritance import Descriptor
from pyconsul.client.requests import LOGGER
from pyconsul.system.forks import PerProcess

VACANT = b"-" * 16
"""As long as a mark, which it overwrites."""
PREFIX, OFFSET, DEFINITION = b"lock", slice(4, 10), slice(10, 16)
"""The parts of a mark."""
HEIRS_OFFSET = 0
"""Forked children share a lock on this byte until they leave the block."""

_offset = PerProcess(lambda: os.urandom(OFFSET.stop - OFFSET.start))
_locks: dict[Path, Descriptor] = {}
"""The open files of byte locks. Closing any descriptor of one would release all that this process has in it."""
_opening = PerProcess(lambda: threading.Lock())
_instances: weakref.WeakValueDictionary[int, InstanceFile] = weakref.WeakValueDictionary()


def _after_fork() -> None:
    for reference in _instances.valuerefs():
        if instance := reference():
            instance.become_heir()


if hasattr(os, "register_at_fork"):  # not on Windows
    os.register_at_fork(after_in_child=_after_fork)


class InstanceFile:
    """Without an ``agent``, or where the file cannot be locked, a process acts as the instance's only one."""

    def __init__(self, agent: str, definition: dict[str, Any]) -> None:
        self._digest = sha256(repr((socket.gethostname(), agent, definition["ID"])).encode()).hexdigest()[:32]
        self._definition = sha256(repr(definition).encode()).digest()[DEFINITION]
        self.is_usable = bool(agent)
        self._path = Path()
        self._file: Descriptor | None = None
        self._locks_path = Path()
        _instances[id(self)] = self

    @property
    def _mark(self) -> bytes:
        return PREFIX + _offset.get() + self._definition

    def join(self) -> bool:
        """Holds a shared lock on the file at the path, creating it if need be. False while the last one deregisters."""
        try:
            while self.is_usable and not _is_at(self._file, self._path):
                self._lock_anew()
            if self.is_usable:
                _open_locks(self._locks_path)
        except BlockingIOError:
            self.drop()
            return False
        except (OSError, ImportError) as error:
            LOGGER.info("Other processes cannot share this one's service instance: %s", error)
            self.drop()
            self.is_usable = False
        return True

    def _lock_anew(self) -> None:
        import fcntl

        was_removed = self._file is not None
        self.drop()
        self._path = Path(tempfile.gettempdir(), f"pyconsul-instance-{os.geteuid()}-{self._digest}")
        self._locks_path = self._path.with_name(f"pyconsul-locks-{os.geteuid()}")
        self._file = _open(self._path)
        fcntl.flock(self._file.number, fcntl.LOCK_SH | fcntl.LOCK_NB)
        if was_removed and not self._read():  # by a cleaner, and the mark with it
            self._write(VACANT)

    @contextmanager
    def registering(self) -> Iterator[None]:
        """Marks the file before the request, during which this process may die. If it is open afterwards whose
        definition the agent has, the instance is vacant.
        """
        self._share_byte(int.from_bytes(_offset.get()))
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
            except OSError as error:  # the lock works on a full disk, too
                LOGGER.info("%s cannot be written: %s", self._path, error)

    def is_vacant(self) -> bool:
        """Whether the process whose definition the agent has is gone."""
        mark = self._read()
        if mark.startswith(PREFIX) and mark[OFFSET] != _offset.get():
            return self._is_free(int.from_bytes(mark[OFFSET]))
        return mark == VACANT

    def _read(self) -> bytes:
        return b"" if self._file is None else os.pread(self._file.number, len(VACANT), 0)

    def _lock_byte(self, operation: str, offset: int) -> bool:
        """Applies ``LOCK_SH``, ``LOCK_EX`` or ``LOCK_UN`` to this instance's byte. False if the file is not open.

        Raises OSError.
        """
        locks = _locks.get(self._locks_path)
        if locks is None or not locks.is_open:
            return False
        import fcntl

        flags = getattr(fcntl, operation) | (0 if operation == "LOCK_UN" else fcntl.LOCK_NB)
        fcntl.lockf(locks.number, flags, 1, offset ^ int(self._digest[:12], 16))
        return True

    def _share_byte(self, offset: int) -> None:
        try:
            self._lock_byte("LOCK_SH", offset)
        except OSError as error:  # another process takes this one for dead, which costs a registration
            LOGGER.info("%s cannot be locked: %s", self._locks_path, error)

    def _is_free(self, offset: int) -> bool:
        """Whether no other process has locked this byte."""
        try:
            return self._lock_byte("LOCK_EX", offset) and self._lock_byte("LOCK_UN", offset)
        except OSError:
            return False

    def become_heir(self) -> None:
        """In a forked child, which would keep the lock of a parent that was killed."""
        self._close_file()
        self._share_byte(HEIRS_OFFSET)

    def adopt(self) -> bool:
        """Joins in place of an owner that has ended. False if the heirs of another one remain, or that is unknown."""
        path = self._path
        is_joined = self.join()
        if self._path != path:  # as after it has changed its user
            self.leave(vacates=False)
            self.close()
            self.is_usable = False
        elif is_joined and self._is_free(HEIRS_OFFSET):
            return True
        self.drop()
        return False

    def leave(self, vacates: bool) -> bool:
        """Returns whether this process is the last. Then none can join until ``close``.

        ``vacates``: the others are to register anew, even if the agent has the definition of one of them.
        """
        if self._file is None:
            return True
        import fcntl

        fcntl.flock(self._file.number, fcntl.LOCK_UN)
        try:
            fcntl.flock(self._file.number, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            if vacates or self._read() == self._mark:
                self._write(VACANT)
            self.drop()
        return self._file is not None

    def close(self) -> None:
        """After ``leave``. The last process removes the instance's file."""
        with suppress(OSError):  # as after it has changed its user
            if _is_at(self._file, self._path):
                self._path.unlink()
        self.drop()

    def drop(self) -> None:
        """Releases the locks of this process."""
        self._close_file()
        for offset in (HEIRS_OFFSET, int.from_bytes(_offset.get())):
            with suppress(OSError):  # where bytes cannot be locked, it has none
                self._lock_byte("LOCK_UN", offset)
        self._locks_path = Path()

    def _close_file(self) -> None:
        file, self._file = self._file, None
        if file is not None:
            file.close()


def _open_locks(path: Path) -> None:
    """Opens the file anew if a cleaner has removed it, or a daemon has closed it. Raises OSError."""
    with _opening.get():
        locks = _locks.get(path)
        if locks is not None and not (locks.is_open and _is_at(locks, path)):
            _locks.pop(path).close()
        if path not in _locks:
            _locks[path] = _open(path)


def _open(path: Path) -> Descriptor:
    file = Descriptor(os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600))
    if file.status.st_uid != os.geteuid():
        file.close()
        raise PermissionError(f"{path} belongs to another user")
    return file


def _is_at(file: Descriptor | None, path: Path) -> bool:
    with suppress(FileNotFoundError):
        return file is not None and os.path.samestat(file.status, path.stat())
    return False
