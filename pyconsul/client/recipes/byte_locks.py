"""Locks on single bytes of a file, by which the processes of one host tell whether another one is alive.

A forked child does not inherit such locks, so they end with their process. They need their own file, because on macOS
they conflict with ``flock``. The file is empty, and all service instances of a user share it, so that they cost a
process only one descriptor together.
"""

import errno
import os
import threading
from contextlib import suppress
from pathlib import Path
lazy import fcntl

from pyconsul.client.inheritance import Descriptor
from pyconsul.client.requests import LOGGER
from pyconsul.system.forks import PerProcess

_files: dict[Path, Descriptor] = {}
"""The open lock files. Each is opened once: closing any descriptor of a file releases all locks of a process in it."""
_opening = PerProcess(lambda: threading.Lock())


class ByteLocks:
    """One service instance's byte locks. Offsets are XORed with ``salt``, which keeps the instances apart."""

    def __init__(self, salt: int) -> None:
        self._salt = salt
        self.path = Path()
        """The lock file. While this path is empty or the file is not open, locking has no effect."""

    def open(self) -> None:
        """Opens the lock file, or reopens it if it was deleted or a daemon has closed it. Raises OSError."""
        path = self.path
        with _opening.get():
            file = _files.get(path)
            if file is not None and not (file.is_open and is_at(file, path)):
                _files.pop(path).close()
            if path not in _files:
                _files[path] = open_own_file(path)

    def share(self, offset: int) -> None:
        """Takes a shared lock on a byte.

        A failure is only logged: another process then takes this one for dead, which costs one more registration.
        """
        try:
            self._lock("LOCK_SH", offset)
        except OSError as error:
            LOGGER.info("%s cannot be locked: %s", self.path, error)

    def is_free(self, offset: int) -> bool:
        """Returns whether it is certain that no other process has locked this byte."""
        try:
            return self._lock("LOCK_EX", offset) and self._lock("LOCK_UN", offset)
        except OSError:
            return False

    def own(self, offset: int) -> None:
        """Takes an exclusive lock on a byte, unless another process has locked it, or the file system has no locks."""
        with suppress(OSError):
            self._lock("LOCK_EX", offset)

    def is_owned(self, offset: int) -> bool:
        """Returns whether it is certain that another process has an exclusive lock on this byte."""
        try:
            self._lock("LOCK_SH", offset)
            self._lock("LOCK_UN", offset)
        except OSError as error:
            return error.errno in (errno.EAGAIN, errno.EACCES)
        return False

    def release(self, *offsets: int) -> None:
        """Unlocks these bytes and forgets the path. The file stays open for other instances."""
        for offset in offsets:
            with suppress(OSError):  # On a file system without byte locks, there is nothing to release.
                self._lock("LOCK_UN", offset)
        self.path = Path()

    def _lock(self, operation: str, offset: int) -> bool:
        """Applies ``LOCK_SH``, ``LOCK_EX`` or ``LOCK_UN`` to a byte, without blocking.

        Returns False if the file is not open. Raises OSError if the operation fails.
        """
        file = _files.get(self.path)
        if file is None or not file.is_open:
            return False
        flags = getattr(fcntl, operation) | (0 if operation == "LOCK_UN" else fcntl.LOCK_NB)
        fcntl.lockf(file.number, flags, 1, offset ^ self._salt)
        return True


def open_own_file(path: Path) -> Descriptor:
    """Opens or creates a file. Raises OSError, also if it is a symbolic link or belongs to another user."""
    file = Descriptor(os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600))
    if file.status.st_uid != os.geteuid():
        file.close()
        raise PermissionError(f"{path} belongs to another user")
    return file


def is_at(file: Descriptor | None, path: Path) -> bool:
    """Returns whether ``path`` still names this open file, which may have been deleted or replaced."""
    with suppress(FileNotFoundError):
        return file is not None and os.path.samestat(file.status, path.stat())
    return False
