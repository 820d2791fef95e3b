"""Polls configuration files for changes (``auto_reload_config``)."""

import stat
from collections.abc import Callable, Iterable
from pathlib import Path

Stamp = dict[str, tuple[int, int, int] | None]


class FileWatch:
    """A poller that detects when configuration files differ from those that the agent has read.

    ``names`` lists the files again at each poll, so that new files in a directory are noticed. ``used`` is the result
    of ``stamp_files`` from before the agent read the files. A later result would hide a change during the start.
    """

    def __init__(self, names: Callable[[], Iterable[str]], used: Stamp) -> None:
        self._names = names
        self._used = self._last = used

    def changed(self) -> bool:
        """Polls the files, and returns whether any has changed since this method last returned True.

        A change is reported only once two polls in a row have found the files the same.
        """
        stamp = stamp_files(self._names())
        settled = stamp == self._last
        self._last = stamp
        if not settled or stamp == self._used:
            return False
        self._used = stamp
        return True


def stamp_files(names: Iterable[str]) -> Stamp:
    """Returns each file's modification time, size and inode, by its name."""
    return {name: _stamp_of(name) for name in names}


def _stamp_of(name: str) -> tuple[int, int, int] | None:
    """Returns a file's modification time, size and inode, or None if it is missing or a pipe.

    A file may be missing for a moment while it is replaced. A pipe's time changes while it is filled, and it cannot be
    read a second time.
    """
    try:
        found = Path(name).stat()
    except OSError:
        return None
    return None if stat.S_ISFIFO(found.st_mode) else (found.st_mtime_ns, found.st_size, found.st_ino)
