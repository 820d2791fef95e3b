"""Moves pages of the history of keys from memory to disk, and removes the files of those that nobody needs any more."""

from __future__ import annotations

import weakref
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from pyconsul.errors import DiskFullError
from pyconsul.server.replication.disk_writer import DiskWriter
from pyconsul.state.history import History
from pyconsul.state.history_pages import Page
from pyconsul.storage.history_files import HistoryFiles

AT_ONCE = 16
"""Pages that are written together: the log waits meanwhile."""
SHARE = 16
"""If many pages wait, this part of them is written at once: else large changes could come faster than they leave the
memory."""


class HistoryDisk:
    """``history``: the one in use, which a snapshot may replace."""

    def __init__(self, files: HistoryFiles, writer: DiskWriter, history: Callable[[], History]) -> None:
        self._files = files
        self._writer = writer
        self._history = history
        self._refused: deque[Page] = deque()
        """There was no room for them."""
        self._unused: deque[Path] = deque()

    def look(self) -> None:
        """Call it regularly."""
        history = self._history()
        waiting = [*_taken(self._refused), *history.in_memory]
        if waiting:
            count = max(AT_ONCE, len(waiting) // SHARE)
            pages, history.in_memory = waiting[:count], waiting[count:]
            self._writer.run(partial(self._store, pages))
        if self._unused:
            self._writer.free(partial(self._remove, _taken(self._unused)))

    def _store(self, pages: Sequence[Page]) -> None:
        """Stores pages. Called in the thread that writes."""
        for number, page in enumerate(pages):
            data = page.data
            if data is None:
                continue
            try:
                path = self._files.write(data)
            except DiskFullError:
                self._refused.extend(pages[number:])
                return
            weakref.finalize(page, self._unused.append, path).atexit = False
            page.load = partial(self._files.read, path, len(data))
            page.data = None

    def _remove(self, paths: Sequence[Path]) -> None:
        for path in paths:
            self._files.remove(path)


def _taken(items: deque) -> list:  # type: ignore[type-arg]
    """All of them; others may be added meanwhile."""
    return [items.popleft() for _ in range(len(items))]
