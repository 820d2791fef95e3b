"""Polls configuration files for changes (``auto_reload_config``)."""

from __future__ import annotations

import stat
from collections.abc import Callable, Iterable
from pathlib import Path

Stamp = dict[str, tuple[int, int, int] | None]


class FileWatch:
    """Tells when files differ from those that the agent has read.

    ``names`` lists the files again at each poll, so that new ones in a directory are noticed. ``used`` is their stamp
    from before the agent read them: a later one would hide a change during the start.
    """

    def __init__(self, names: Callable[[], Iterable[str]], used: Stamp) -> None:
        self._names = names
        self._used = self._last = used

    def changed(self) -> bool:
        """Whether a file changed since the last True. Debounced: it must be the same as at the last poll."""
        stamp = stamp_files(self._names())
        settled = stamp == self._last
        self._last = stamp
        if not settled or stamp == self._used:
            return False
        self._used = stamp
        return True


def stamp_files(names: Iterable[str]) -> Stamp:
    """Each file's modification time, size and inode, by its name."""
    return {name: _stamp_of(name) for name in names}


def _stamp_of(name: str) -> tuple[int, int, int] | None:
    """None for a file that is gone, as between the two steps of replacing one.

    Also None for a pipe, whose time changes while it is filled, and which cannot be read a second time.
    """
    try:
        found = Path(name).stat()
    except OSError:
        return None
    return None if stat.S_ISFIFO(found.st_mode) else (found.st_mtime_ns, found.st_size, found.st_ino)
