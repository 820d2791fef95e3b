"""The file by which the processes of one host share a service instance, such as the workers of a web server.

Each holds a shared lock on it. The one that can lock it exclusively at its end is the last, and deregisters. The file
names the registration whose definition the agent has, until that one leaves the instance to the others.
"""

from __future__ import annotations

import os
import socket
import tempfile
import weakref
from contextlib import suppress
from hashlib import sha256
from io import FileIO
from pathlib import Path

from pyconsul.client.requests import LOGGER

VACANT = b"-" * 16
"""As long as a mark, which it overwrites."""

_files: weakref.WeakSet[FileIO] = weakref.WeakSet()


def _close_inherited() -> None:
    """A child would keep the lock of a parent that was killed."""
    for file in list(_files):
        file.close()


if hasattr(os, "register_at_fork"):  # not on Windows
    os.register_at_fork(after_in_child=_close_inherited)


class InstanceFile:
    """Without an ``agent``, or where the file cannot be locked, a process acts as the instance's only one."""

    def __init__(self, agent: str, instance_id: str) -> None:
        self._digest = sha256(repr((socket.gethostname(), agent, instance_id)).encode()).hexdigest()[:32]
        self._mark = os.urandom(len(VACANT))
        self._is_usable = bool(agent)
        self._path = Path()
        self._file: FileIO | None = None

    def join(self) -> bool:
        """Holds a shared lock on the file at the path, creating it if need be. False while the last one deregisters."""
        try:
            while self._is_usable and not self._is_current():
                self._lock_anew()
        except BlockingIOError:
            self._close()
            return False
        except (OSError, ImportError) as error:
            LOGGER.info("Other processes cannot share this one's service instance: %s", error)
            self._close()
            self._is_usable = False
        return True

    def _is_current(self) -> bool:
        with suppress(FileNotFoundError):
            return self._file is not None and os.path.samestat(os.fstat(self._file.fileno()), self._path.stat())
        return False

    def _lock_anew(self) -> None:
        import fcntl

        self._close()
        self._path = Path(tempfile.gettempdir(), f"pyconsul-instance-{os.geteuid()}-{self._digest}")
        self._file = FileIO(os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600), "r+")
        _files.add(self._file)
        if os.fstat(self._file.fileno()).st_uid != os.geteuid():
            raise PermissionError(f"{self._path} belongs to another user")
        fcntl.flock(self._file, fcntl.LOCK_SH | fcntl.LOCK_NB)

    def mark(self) -> None:
        """Notes that the agent has this registration's definition."""
        self._write(self._mark)

    def _write(self, content: bytes) -> None:
        if self._file is not None:
            try:
                os.pwrite(self._file.fileno(), content, 0)
            except OSError as error:  # the lock works on a full disk, too
                LOGGER.info("%s cannot be written: %s", self._path, error)

    def is_vacant(self) -> bool:
        """Whether the process whose definition the agent has is gone."""
        return self._read() == VACANT

    def _read(self) -> bytes:
        return b"" if self._file is None else os.pread(self._file.fileno(), len(VACANT), 0)

    def leave(self, vacates: bool) -> bool:
        """Returns whether this process is the last. Then none can join until ``close``.

        ``vacates``: the others are to register anew, even if the agent has the definition of one of them.
        """
        if self._file is None:
            return True
        import fcntl

        fcntl.flock(self._file, fcntl.LOCK_UN)
        try:
            fcntl.flock(self._file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            if vacates or self._read() == self._mark:
                self._write(VACANT)
            self._close()
        return self._file is not None

    def close(self) -> None:
        """After ``leave``. The last process removes the file."""
        with suppress(OSError):  # as after it has changed its user
            if self._is_current():
                self._path.unlink()
        self._close()

    def _close(self) -> None:
        file, self._file = self._file, None
        if file is not None:
            file.close()
