"""A file system in memory that can simulate crashes.

After a crash, a file has everything that was synced. Of each later write, any set of 512-byte sectors may be there; the
others have their old content, or zeros. Creations, renames and removals happen in order, up to any point. Not
simulated: half-written sectors, bytes that change by themselves, and syncs that do nothing.
"""

import copy
import errno
import os
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import Self

from pyconsul.storage.files import Files, Space

SECTOR_BYTES = 512


class _File:
    """``now`` is what reads see, ``synced`` what a crash leaves at least, ``unsynced`` the changes between the two.

    A change is (offset, data) of a write, or (size, None) of a truncation.
    """

    def __init__(self) -> None:
        self.now = bytearray()
        self.synced = bytearray()
        self.unsynced: list[tuple[int, bytes | None]] = []
        self.locked = False
        self.age_seconds = 0.0

    def copy(self) -> _File:
        other = _File()
        other.age_seconds = self.age_seconds
        other.now, other.synced, other.unsynced = self.now.copy(), self.synced.copy(), self.unsynced.copy()
        return other


class MemoryFiles(Files):
    """See above. Two ``RaftStorage`` over one object see the same files and the same locks.

    ``reserves``: whether room can be reserved; in memory nothing is gained by it, but a crash may leave the zeros.
    ``capacity``: the size of the disk; None for one that never fills and does not tell its size.
    """

    reserves = False
    capacity: int | None = None

    def __init__(self) -> None:
        self._names: dict[Path, _File] = {}
        self._synced_names: dict[Path, _File] = {}
        self._unsynced_names: list[tuple[Path, Path | None, _File]] = []  # (name, new name or None: removed, file)
        self._handles: dict[int, _File] = {}
        self._last_handle = 0
        self._last_id = 0

    def crash(self, keep: Callable[[], bool] = lambda: False) -> None:
        """Simulates a power cut. ``keep`` decides for each unsynced sector and name whether it is on disk."""
        for name, new, file in self._unsynced_names:
            if not keep():
                break
            self._change_name(self._synced_names, name, new, file)
        self._unsynced_names.clear()
        self._names = dict(self._synced_names)
        self._handles.clear()
        for file in dict.fromkeys(self._names.values()):  # in an order that repeats
            data = bytearray(file.synced)
            for offset, change in file.unsynced:
                if change is None:
                    if keep():
                        _resize(data, offset)
                else:
                    _write_sectors(data, offset, change, keep)
            file.now, file.synced, file.unsynced, file.locked = data, bytearray(data), [], False

    def kill(self) -> None:
        """Simulates the end of the process: all written data stays, locks and handles are released."""
        self._handles.clear()
        for file in self._names.values():
            file.locked = False

    def copy(self) -> Self:
        """An independent disk with the same synced and unsynced data, as ``kill`` would leave it."""
        other, copied = copy.copy(self), cache(_File.copy)
        other._names = {name: copied(file) for name, file in self._names.items()}
        other._synced_names = {name: copied(file) for name, file in self._synced_names.items()}
        other._unsynced_names = [(name, new, copied(file)) for name, new, file in self._unsynced_names]
        other._handles = {}
        return other

    def contents(self, path: Path) -> bytes:
        """What a file holds now."""
        return bytes(self._find(path).now)

    def damage(self, path: Path, offset: int, data: bytes) -> None:
        """Changes bytes on the disk, as a hardware fault would."""
        file = self._find(path)
        file.now[offset : offset + len(data)] = data
        file.synced = bytearray(file.now)

    def backdate(self, path: Path, seconds: float) -> None:
        """Makes a file so much older. Files do not age by themselves here."""
        self._find(path).age_seconds += seconds

    def age_seconds(self, path: Path) -> float:
        return self._find(path).age_seconds

    def make_dir(self, path: Path) -> None:
        pass

    def names(self, path: Path) -> list[str]:
        folder = path.parts  # several times faster than comparing parents
        return sorted(name.name for name in self._names if name.parts[:-1] == folder)

    def lock(self, path: Path) -> int | None:
        file = self._names.get(path)
        if file is None:
            file = self._names[path] = self._synced_names[path] = _File()
        if file.locked:
            return None
        file.locked = True
        return self._handle(file)

    def create(self, path: Path) -> int:
        if path in self._names:
            raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), str(path))
        file = _File()
        self._rename_later(path, path, file)
        return self._handle(file)

    def open(self, path: Path) -> int:
        return self._handle(self._find(path))

    def open_read(self, path: Path) -> int:
        return self._handle(self._find(path))

    def size(self, handle: int) -> int:
        return len(self._handles[handle].now)

    def read(self, handle: int, size: int, offset: int) -> bytes:
        return bytes(memoryview(self._handles[handle].now)[offset : offset + size])

    def write(self, handle: int, data: bytes | memoryview, offset: int) -> int:
        file = self._handles[handle]
        if not self._fits(file, offset + len(data)):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        _write(file.now, offset, data)
        file.unsynced.append((offset, bytes(data)))
        return len(data)

    def truncate(self, handle: int, size: int) -> None:
        file = self._handles[handle]
        _resize(file.now, size)
        file.unsynced.append((size, None))

    def reserve(self, handle: int, offset: int, size: int) -> bool:
        file = self._handles[handle]
        if not self.reserves or not self._fits(file, offset + size):
            return False
        if offset + size > len(file.now):
            _resize(file.now, offset + size)
            file.unsynced.append((offset + size, None))
        return True

    def sync(self, handle: int) -> None:
        file = self._handles[handle]
        for offset, change in file.unsynced:  # costs what was written, not what the file holds
            if change is None:
                _resize(file.synced, offset)
            else:
                _write(file.synced, offset, change)
        file.unsynced.clear()

    def close(self, handle: int) -> None:
        file = self._handles.pop(handle)
        if file.locked and file not in self._handles.values():
            file.locked = False

    def rename(self, old: Path, new: Path) -> None:
        if old not in self._names and self.names(old):  # Like its creation, a folder's renaming is durable at once.
            for names in (self._names, self._synced_names):
                for path in [path for path in names if old in path.parents]:
                    names[new / path.relative_to(old)] = names.pop(path)
        else:
            self._rename_later(old, new, self._find(old))

    def remove(self, path: Path) -> None:
        self._rename_later(path, None, self._find(path))

    def sync_dir(self, path: Path) -> None:
        kept: list[tuple[Path, Path | None, _File]] = []
        for change in self._unsynced_names:
            if change[0].parent == path:
                self._change_name(self._synced_names, *change)
            else:
                kept.append(change)
        self._unsynced_names = kept

    def space(self, path: Path) -> Space | None:
        if self.capacity is None:
            return None
        return Space(max(0, self.capacity - sum(len(file.now) for file in self._names.values())), self.capacity)

    def _fits(self, file: _File, size: int) -> bool:
        space = None if self.capacity is None else self.space(Path())
        return space is None or size - len(file.now) <= space.free

    def unique_id(self) -> bytes:
        self._last_id += 1
        return b"memory file " + self._last_id.to_bytes(4, "big")

    def _find(self, path: Path) -> _File:
        try:
            return self._names[path]
        except KeyError:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), str(path)) from None

    def _handle(self, file: _File) -> int:
        self._last_handle += 1
        self._handles[self._last_handle] = file
        return self._last_handle

    def _rename_later(self, name: Path, new: Path | None, file: _File) -> None:
        self._change_name(self._names, name, new, file)
        self._unsynced_names.append((name, new, file))

    @staticmethod
    def _change_name(names: dict[Path, _File], name: Path, new: Path | None, file: _File) -> None:
        names.pop(name, None)
        if new is not None:
            names[new] = file


def _resize(data: bytearray, size: int) -> None:
    if size <= len(data):
        del data[size:]
    else:
        data.extend(bytes(size - len(data)))


def _write(file: bytearray, offset: int, data: bytes | memoryview) -> None:
    if offset > len(file):
        _resize(file, offset)
    file[offset : offset + len(data)] = data


def _write_sectors(data: bytearray, offset: int, change: bytes, keep: Callable[[], bool]) -> None:
    """Applies the sectors of one write that ``keep`` lets through; the file grows as far as the last of them."""
    position = offset
    end = offset + len(change)
    while position < end:
        stop = min((position // SECTOR_BYTES + 1) * SECTOR_BYTES, end)
        if keep():
            if position > len(data):
                _resize(data, position)
            data[position:stop] = change[position - offset : stop - offset]
        position = stop
