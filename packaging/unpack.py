"""The end of the first start of ``dist/pyconsul``: puts all files where ``start.sh`` looks for them.

It runs in a Python that has no library yet beside what ``bundle.py`` gives it.
"""

import errno
import io
import marshal
import os
import sys
import time
from _zstd import ZstdDecompressor

BLOCK = 1 << 17
MODE = 0o1644
"""systemd removes old files from the folders for temporary ones, but none with this sticky bit."""

LEAVE_S = 600
"""Other folders that are younger may be needed in a moment: by a start like this one, or by somebody who compares two
versions."""


class Archive(io.RawIOBase):
    """What the rest of a file holds, decompressed."""

    def __init__(self, packed: io.BufferedReader) -> None:
        self._packed = packed
        self._decompressor = ZstdDecompressor()

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: memoryview) -> int:
        data = b""
        while not data and not self._decompressor.eof:
            more = self._packed.read(BLOCK) if self._decompressor.needs_input else b""
            data = self._decompressor.decompress(more, len(buffer))
        buffer[: len(data)] = data
        return len(data)


def unpack(program: str, offset: int, new: str) -> None:
    with open(program, "rb") as packed:
        packed.seek(offset)
        archive = io.BufferedReader(Archive(packed), BLOCK)
        while record := marshal.load(archive):
            name, content = record
            os.makedirs(os.path.dirname(f"{new}/{name}"), exist_ok=True)
            with open(f"{new}/{name}", "wb") as file:
                file.write(content)
                os.fchmod(file.fileno(), MODE)


def wait_for_disk(folder: str) -> None:
    """A power cut must not leave half of it."""
    import ctypes

    descriptor = os.open(folder, os.O_RDONLY)
    if ctypes.CDLL(None, use_errno=True).syncfs(descriptor):
        raise OSError(ctypes.get_errno(), "cannot write everything to the disk")
    os.close(descriptor)


def move(new: str, folder: str) -> None:
    """To the place where starts look for it, even if somebody has removed some files there."""
    if os.path.exists(folder):
        os.rename(folder, f"{new}.old")
    os.rename(new, folder)


def remove_others(place: str) -> None:
    """Other versions, and what is left of starts that were killed; but nothing that a process runs from."""
    if not os.path.exists("/proc/self/exe"):  # nobody can tell
        return
    used = set()
    for process in filter(str.isdigit, os.listdir("/proc")):
        try:
            used.add(os.readlink(f"/proc/{process}/exe"))
        except OSError:  # it has ended, or is somebody else's, who does not run our files
            continue
    for folder in os.scandir(os.path.realpath(place)):
        in_use = any(program.startswith(f"{folder.path}/") for program in used)
        if folder.is_dir() and not in_use and folder.stat().st_mtime < time.time() - LEAVE_S:
            try:
                remove(folder.path)
            except OSError:  # it only takes room
                continue


def remove(top: str) -> None:
    if os.path.exists(f"{top}/complete"):  # as soon as anything is missing, it is not
        os.remove(f"{top}/complete")
    for folder, _, files in os.walk(top, topdown=False):
        for file in files:
            os.remove(f"{folder}/{file}")
        os.rmdir(folder)


def main() -> None:
    program, offset, new, folder = sys.argv[1:]
    place = os.path.dirname(folder)
    lock = os.open(f"{place}/lock", os.O_RDWR | os.O_CREAT, 0o600)
    try:
        os.lockf(lock, os.F_LOCK, 0)
    except OSError as error:  # some network file systems have no locks: several starts then do the same work
        if error.errno not in (errno.ENOLCK, errno.ENOSYS, errno.EOPNOTSUPP):
            raise
    if os.path.exists(f"{folder}/complete"):  # another start was first
        return
    remove_others(place)  # first: there may be no room for both
    unpack(program, int(offset), new)
    for only_for_this in ("unpack.py", f"lib/python{sys.version_info.major}{sys.version_info.minor}.zip"):
        os.remove(f"{new}/{only_for_this}")
    sys.path_importer_cache.clear()  # from here on, there is a whole library
    os.chmod(new, 0o755)
    wait_for_disk(new)
    move(new, folder)


if __name__ == "__main__":
    try:
        main()
    except OSError as error:
        sys.exit(f"{error.filename or os.path.dirname(sys.argv[-1])}: {error.strerror}")
