"""Pages the key history out from memory to disk, and removes the files of unreferenced pages."""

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

PAGES_BATCH = 16
"""Pages written in one job: log writes wait meanwhile."""
SHARE = 16
"""With a backlog, one page in this many is written per job: else large changes could outpace the paging."""


class HistoryPager:
    """``history``: returns the current history, which a snapshot may replace."""

    def __init__(self, files: HistoryFiles, writer: DiskWriter, history: Callable[[], History]) -> None:
        self._files = files
        self._writer = writer
        self._history = history
        self._refused: deque[Page] = deque()
        """Pages that did not fit on the disk."""
        self._unused: deque[Path] = deque()

    def tick(self) -> None:
        """Call it periodically."""
        history = self._history()
        waiting = [*_drain(self._refused), *history.in_memory]
        if waiting:
            count = max(PAGES_BATCH, len(waiting) // SHARE)
            pages, history.in_memory = waiting[:count], waiting[count:]
            self._writer.run(partial(self._store, pages))
        if self._unused:
            self._writer.free(partial(self._remove, _drain(self._unused)))

    def _store(self, pages: Sequence[Page]) -> None:
        """Writes pages. Runs in the disk writer's thread."""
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


def _drain(items: deque) -> list:  # type: ignore[type-arg]
    """Drains a deque, to which another thread may append meanwhile."""
    return [items.popleft() for _ in range(len(items))]
