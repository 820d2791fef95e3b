"""All file-system calls of the storage layer, and how their errors are handled.

``Files`` calls the real file system and raises plain ``OSError``. Tests and the simulator use one in memory instead.
``Guard`` turns an ``OSError`` into one of our exceptions, and remembers if the disk can no longer be trusted
(docs/design/storage.md, "Disk errors").
"""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from pyconsul.errors import DiskFullError, StorageError
from pyconsul.storage.reserved_blocks import withheld_bytes
from pyconsul.system.descriptors import from_reserve
from pyconsul.system.disk_sync import sync_to_disk
from pyconsul.system.failures import NO_SPACE

FORBIDDEN = (errno.EACCES, errno.EPERM)
TOO_MANY_OPEN = (errno.EMFILE, errno.ENFILE)
PID_BYTES = 12  # the pid in the lock file is padded and overwritten in place, so that it rarely needs disk space

DAMAGED = ".damaged"
"""Ends the name of a file that was moved aside."""

Progress = Callable[[int, int], None]  # (bytes done, bytes total)


class Space(NamedTuple):
    """The bytes of a file system. ``free``: those that this process can use."""

    free: int
    total: int


class Files:
    """The real file system. Handles are file descriptors. Directories get mode 0700, files 0600."""

    def make_dir(self, path: Path) -> None:
        """Creates the directory and its parents, if necessary, and syncs them."""
        if path.is_dir():
            return
        self.make_dir(path.parent)
        path.mkdir(mode=0o700, exist_ok=True)
        self.sync_dir(path.parent)

    def names(self, path: Path) -> list[str]:
        """The names in a directory, sorted."""
        return sorted(from_reserve(lambda: os.listdir(path)))  # noqa: PTH208 (names are wanted, not paths)

    def lock(self, path: Path) -> int | None:
        """Locks the file until the handle is closed, and writes our pid into it. Returns None if another process holds
        it.
        """
        import fcntl  # not on Windows, where the in-memory server also runs

        handle = _open(path, os.O_RDWR | os.O_CREAT)
        try:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(handle)
            return None
        except OSError:
            os.close(handle)
            raise
        try:
            os.pwrite(handle, f"{os.getpid()}\n".encode().rjust(PID_BYTES), 0)
        except OSError as error:
            # The pid is only for an error message; the lock itself is held. A full disk must not prevent a start.
            if error.errno not in NO_SPACE:
                os.close(handle)
                raise
        return handle

    def create(self, path: Path) -> int:
        """A new file, open for reading and writing. The name must be free."""
        return _open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL)

    def open(self, path: Path) -> int:
        """An existing file, for reading and writing."""
        return _open(path, os.O_RDWR)

    def open_read(self, path: Path) -> int:
        """An existing file, for reading."""
        return _open(path, os.O_RDONLY)

    def size(self, handle: int) -> int:
        return os.fstat(handle).st_size

    def read(self, handle: int, size: int, offset: int) -> bytes:
        """Reads at most ``size`` bytes; fewer are possible, none means the end."""
        return os.pread(handle, size, offset)

    def write(self, handle: int, data: bytes | memoryview, offset: int) -> int:
        """Returns how many bytes were written; fewer than given are possible."""
        return os.pwrite(handle, data, offset)

    def truncate(self, handle: int, size: int) -> None:
        os.ftruncate(handle, size)

    def reserve(self, handle: int, offset: int, size: int) -> bool:
        """Extends the file to at least ``offset + size`` bytes with zeros, and reserves disk space for them.

        Returns False if that is refused; the file may be a little longer then. Only a failing disk raises.
        """
        if not hasattr(os, "posix_fallocate"):
            return False
        try:
            os.posix_fallocate(handle, offset, size)
        except OSError as error:
            if error.errno == errno.EIO:
                raise
            return False
        return True

    def sync(self, handle: int) -> None:
        """Returns when the file's data and size are on disk."""
        sync_to_disk(handle, data_only=True)

    def close(self, handle: int) -> None:
        os.close(handle)

    def rename(self, old: Path, new: Path) -> None:
        """Replaces ``new`` if it exists, atomically."""
        os.replace(old, new)  # noqa: PTH105 (kept in one style with the rest)

    def remove(self, path: Path) -> None:
        os.unlink(path)  # noqa: PTH108

    def sync_dir(self, path: Path) -> None:
        """Returns when all creations, renames and removals in the directory are on disk. A file system that cannot sync
        directories, such as a virtual machine's shared folder, is trusted.
        """
        handle = _open(path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            sync_to_disk(handle)
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
        finally:
            os.close(handle)

    def space(self, path: Path) -> Space | None:
        """None if the file system does not tell."""
        try:
            found = os.statvfs(path)
        except OSError as error:
            if error.errno in (errno.EOPNOTSUPP, errno.ENOSYS):
                return None
            raise
        free = found.f_bavail * found.f_frsize
        if found.f_bfree > found.f_bavail and (withheld := withheld_bytes(path)) is not None:
            free = max(free, found.f_bfree * found.f_frsize - withheld)
        return Space(free, found.f_blocks * found.f_frsize) if found.f_blocks else None

    def unique_id(self) -> bytes:
        """16 random bytes that identify a file; not guessable, because they also salt checksums."""
        return os.urandom(16)


def _open(path: Path, flags: int) -> int:
    return from_reserve(lambda: os.open(path, flags | os.O_CLOEXEC, 0o600))


class Guard:
    """Turns ``OSError`` into StorageError or DiskFullError. After the first fatal error, all writes are refused.

    ``failed``: the text of that error, None as long as the disk can be trusted. It is never reset.
    """

    def __init__(self) -> None:
        self.failed: str | None = None

    def check(self) -> None:
        """Raises StorageError when an earlier operation failed."""
        if self.failed is not None:
            raise StorageError(f"{self.failed}; no further writes until the process is restarted")

    @contextmanager
    def change(self, action: str, path: Path) -> Iterator[None]:
        """For operations that can be undone. A full disk or too many open files raise DiskFullError; other errors are
        fatal.
        """
        self.check()
        try:
            yield
        except OSError as error:
            if error.errno in NO_SPACE:
                raise DiskFullError(f"cannot {action} {path}: {_reason(error)}: make room on the disk") from error
            if error.errno in TOO_MANY_OPEN:
                raise DiskFullError(f"cannot {action} {path}: {_reason(error)}: {_advice(error)}") from error
            raise self._fatal(action, path, error) from error

    @contextmanager
    def final(self, action: str, path: Path) -> Iterator[None]:
        """For operations after whose failure the content of the disk is unknown, such as a sync. All errors are
        fatal.
        """
        self.check()
        try:
            yield
        except OSError as error:
            raise self._fatal(action, path, error) from error

    @contextmanager
    def reading(self, path: Path) -> Iterator[None]:
        """For reads. An error raises StorageError and does not prevent later writes."""
        try:
            yield
        except OSError as error:
            raise StorageError(f"cannot read {path}: {_reason(error)}: {_advice(error)}") from error

    def broken(self, text: str) -> StorageError:
        """The error to raise if the disk did something unexpected. It is fatal."""
        self.failed = text
        return StorageError(text)

    def _fatal(self, action: str, path: Path, error: OSError) -> StorageError:
        return self.broken(f"cannot {action} {path}: {_reason(error)}: {_advice(error)}")


def _reason(error: OSError) -> str:
    return error.strerror or str(error)


def _advice(error: OSError) -> str:
    if error.errno in TOO_MANY_OPEN:
        return "raise the limit of open files"
    if error.errno not in FORBIDDEN:
        return "check the disk"
    return f"{_current_user()} may not do that: run it as the owner of the folder, or give its files to this user"


def _current_user() -> str:
    """The process's effective user, for messages."""
    import pwd  # not on Windows, as above

    number = os.geteuid()
    try:
        return f"user {pwd.getpwuid(number).pw_name}"
    except KeyError:
        return f"user {number}"


def replace_file(
    files: Files, guard: Guard, path: Path, data: bytes, sync_dir: bool = True, after: Callable[[], None] | None = None
) -> None:
    """Replaces a file atomically through a temporary one, so that a crash leaves the old or the new content.

    Creates the directory if necessary. Raises StorageError or DiskFullError; the old content is kept then.
    Without ``sync_dir``, the caller syncs the directory, once for many files. ``after`` waits for what has to be on the
    disk before the new content takes effect, and may raise StorageError.
    """
    temporary = path.with_name(path.name + ".tmp")
    with guard.change("write", path):
        files.make_dir(path.parent)
        try:
            handle = files.create(temporary)
        except FileExistsError:  # a crash left it
            files.remove(temporary)
            handle = files.create(temporary)
        try:
            try:
                write_all(files, handle, data, 0)
                files.sync(handle)
            finally:
                files.close(handle)
            if after is not None:
                after()
        except (OSError, StorageError):
            with suppress(OSError):  # the first error is more useful
                files.remove(temporary)
            raise
        files.rename(temporary, path)
        if sync_dir:
            files.sync_dir(path.parent)


def amend_file(files: Files, guard: Guard, path: Path, data: bytes, same: int) -> bool:
    """Overwrites a file in place, without a sync, if it has the same length and the ``same`` first bytes as ``data``.

    After a power loss, each of the other bytes may be the old one. Returns False, and writes nothing, if there is no
    such file. Raises StorageError or DiskFullError.
    """
    with guard.change("write", path):
        try:
            handle = files.open(path)
        except FileNotFoundError:
            return False
        try:
            old = files.read(handle, len(data) + 1, 0)
            if len(old) != len(data) or old[:same] != data[:same]:
                return False
            write_all(files, handle, data[same:], same)
            return True
        finally:
            files.close(handle)


def move_aside(files: Files, guard: Guard, path: Path) -> Path:
    """Renames a file whose content is damaged, which needs no space. Returns its new path. Raises StorageError."""
    aside = path.with_name(path.name + DAMAGED)
    with guard.change("move aside", path):
        files.rename(path, aside)
        files.sync_dir(path.parent)
    return aside


def write_all(files: Files, handle: int, data: bytes, offset: int) -> None:
    """Writes everything, however many calls that takes. Raises ``OSError``."""
    done = files.write(handle, data, offset)
    while done < len(data):
        written = files.write(handle, memoryview(data)[done:], offset + done)
        if written <= 0:
            raise OSError(errno.EIO, "the file system accepts no more data and reports no error")
        done += written


def read_part(files: Files, path: Path, size: int, offset: int = 0) -> bytes:
    """Opens the file for one ``read_all``. Raises ``OSError``."""
    handle = files.open_read(path)
    try:
        return read_all(files, handle, size, offset)
    finally:
        files.close(handle)


def read_all(files: Files, handle: int, size: int, offset: int = 0) -> bytes:
    """Reads exactly ``size`` bytes, or fewer when the file ends before. Raises ``OSError``."""
    data = files.read(handle, size, offset)
    if len(data) == size or not data:
        return data
    parts = [data]
    done = len(data)
    while done < size:
        data = files.read(handle, size - done, offset + done)
        if not data:
            break
        parts.append(data)
        done += len(data)
    return b"".join(parts)
