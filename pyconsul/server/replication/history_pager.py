"""Moves pages of the key history from memory to disk, discards damaged pages, and deletes the files of unused ones.

An error with these files never stops the server: a page that cannot be written stays in memory.
"""

import logging
import weakref
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from pyconsul.errors import StorageError, detached
from pyconsul.server.replication.disk_writer import DiskWriter
from pyconsul.state.history.key_history import History
from pyconsul.state.history.pages import Page
from pyconsul.storage.history_files import HistoryFiles
from pyconsul.system.log import pairs

PAGES_BATCH = 16
"""How many pages one job of the disk writer normally writes. Writes to the log wait during the job."""
SHARE = 16
"""With a large backlog, a job writes 1/``SHARE`` of the waiting pages, so that large changes cannot outpace it."""
NOT_REMOVED = "former values of keys stay on the disk"


class HistoryPager:
    """The periodic job that writes pages of the key history to disk, and deletes their files when they are unused.

    ``history()`` returns the current history, which changes when a snapshot is installed.
    """

    def __init__(
        self, files: HistoryFiles, writer: DiskWriter, history: Callable[[], History], logger: logging.Logger
    ) -> None:
        self._files = files
        self._writer = writer
        self._history = history
        self._logger = logger
        self._is_storing = False
        self._is_failing = False
        self._unused: deque[Path] = deque()
        if files.startup_error is not None:
            logger.error(NOT_REMOVED, extra=pairs(error=files.startup_error))

    def tick(self, has_room: bool = True) -> None:
        """Discards damaged pages, and queues the writing of new pages and the deletion of unused files.

        Call it periodically. If ``has_room`` is False, the disk is short of space, and new pages stay in memory.
        """
        history = self._history()
        if damaged := history.discard_damaged():
            self._logger.error(
                "damaged pages of the history of keys are dropped; the keys themselves are not affected",
                extra=pairs(pages=len(damaged), up_to=max(page.index for page in damaged), error=damaged[0].damage),
            )
        waiting = [page for page in history.pages if isinstance(page, Page) and page.data is not None]
        if waiting and has_room and not self._is_storing:
            self._is_storing = True
            self._writer.run(partial(self._store, waiting[: max(PAGES_BATCH, len(waiting) // SHARE)]))
        if self._unused:  # Other threads may append to this deque, so it is emptied one item at a time.
            self._writer.free(partial(self._remove, [self._unused.popleft() for _ in range(len(self._unused))]))

    def _store(self, pages: Sequence[Page]) -> None:
        """Writes pages to files, and drops their data from memory. Runs in the disk writer's thread."""
        try:
            for page in pages:
                assert page.data is not None
                path = self._files.write(page.data)
                weakref.finalize(page, self._unused.append, path).atexit = False
                page.source = partial(self._files.read, path, page.size)
            self._is_failing = False
        except StorageError as error:
            if not self._is_failing:
                self._logger.warning("the history of keys stays in memory", extra=pairs(error=error))
            self._is_failing = True
        finally:
            self._is_storing = False

    def _remove(self, paths: Sequence[Path]) -> None:
        failed = None
        for path in paths:
            try:
                self._files.remove(path)
            except StorageError as error:
                failed = detached(error)
        if failed is not None:
            self._logger.error(NOT_REMOVED, extra=pairs(error=failed))
