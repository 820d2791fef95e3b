"""Polls configuration files for changes (``auto_reload_config``)."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path

Stamp = dict[str, tuple[int, int, int] | None]


class FileWatch:
    """``names`` lists the files again at each poll, so that new ones in a directory are noticed."""

    def __init__(self, names: Callable[[], Iterable[str]]) -> None:
        self._names = names
        self._used = self._last = self._stamp()

    def changed(self) -> bool:
        """Whether a file changed since the last True. Debounced: it must be the same as at the last poll."""
        stamp = self._stamp()
        settled = stamp == self._last
        self._last = stamp
        if not settled or stamp == self._used:
            return False
        self._used = stamp
        return True

    def _stamp(self) -> Stamp:
        return {name: _stamp_of(name) for name in self._names()}


def _stamp_of(name: str) -> tuple[int, int, int] | None:
    """None for a file that is gone, as between the two steps of replacing one."""
    try:
        found = Path(name).stat()
    except OSError:
        return None
    return found.st_mtime_ns, found.st_size, found.st_ino
