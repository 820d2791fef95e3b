"""Writes the files of services and checks in the background, in the order of the changes, and retries what fails."""

import asyncio
import logging

from pyconsul.errors import StorageError, detached
from pyconsul.local.persistence import FileChanges, LocalFiles
from pyconsul.storage.file_queue import FILE_QUEUE
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs

PATIENCE_SECONDS = 0.5
"""Once any write has been queued for this long, TTL updates stop waiting for the disk, unless they worsen a status."""
STALLED_SECONDS = 10.0
"""Once the disk has hung for this long, no TTL update waits for it, and the agent reports that it cannot sync."""

Write = asyncio.Task[StorageError | None]


class FileWriter:
    """The queue of background writes to the files of services and checks. If ``files`` is None, it writes nothing."""

    def __init__(self, files: LocalFiles | None, clock: Clock, logger: logging.Logger) -> None:
        self._files = files
        self._clock = clock
        self._logger = logger
        self._running: dict[Write, tuple[float, FileChanges]] = {}
        """The unfinished writes, oldest first, each with the time at which it was queued and its changes."""
        self._deferred: FileChanges = {}
        self._failed: FileChanges = {}
        self._error = ""
        self._last_done = clock.monotonic()

    def write(self, changes: FileChanges) -> Write | None:
        """Queues the changes. Pass the result to ``written`` to wait for them."""
        if self._files is None or not changes:
            return None
        for key in changes:
            self._deferred.pop(key, None)
        write = asyncio.create_task(self._apply(self._files, changes))
        self._running[write] = self._clock.monotonic(), changes
        write.add_done_callback(self._on_done)
        return write

    def defer(self, changes: FileChanges) -> None:
        """Saves check results later, when the current write has finished, or at once if there is none.

        Only the latest result of each check is kept, however long the disk stalls.
        """
        self._deferred.update(changes if self._files is not None else {})
        if not self._running:
            self._write_deferred()

    def patience_seconds(self, is_worse: bool) -> float:
        """Returns how much longer a TTL update may wait for its write to the disk.

        An update to a worse status waits unless the disk stalls, because a crash would bring back the better status for
        a whole TTL.
        """
        left = STALLED_SECONDS - self._stalled_seconds() if is_worse else PATIENCE_SECONDS - self._busy_seconds()
        return max(0.0, left)

    async def wait_patiently(self, write: Write, is_worse: bool) -> None:
        """Waits for a TTL update to be written, for as long as ``patience_seconds`` allows. Raises StorageError."""
        await written(write, self.patience_seconds(is_worse))
        while is_worse and not write.done() and (seconds := self.patience_seconds(is_worse)) > PATIENCE_SECONDS:
            await written(write, seconds)  # Other writes have finished meanwhile, so the disk has not stalled.

    async def retry(self) -> bool:
        """Waits for the queued writes, and repeats those that have failed. Returns whether no failed write is left."""
        if self._running:
            await asyncio.wait(list(self._running))
        changes = dict(self._failed)
        if changes:
            for _, later in self._running.values():
                changes.update(later)
            if (write := self.write(changes | self._deferred)) is not None:
                await asyncio.wait([write])
        return not self._failed

    async def flush(self) -> None:
        """Waits until nothing is queued."""
        while self._running:
            await asyncio.wait(list(self._running))

    def problem(self) -> str:
        """Returns a message if writes to the disk are stalled or failing, and "" otherwise."""
        if (seconds := self._stalled_seconds()) >= STALLED_SECONDS:
            return f"a write to its disk has not ended for {seconds:.0f}s, so registrations wait"
        return f"a restart may lose changes: {self._error}" if self._failed else ""

    def _busy_seconds(self) -> float:
        return next((self._clock.monotonic() - since for since, _ in self._running.values()), 0.0)

    def _stalled_seconds(self) -> float:
        return min(self._busy_seconds(), self._clock.monotonic() - self._last_done)

    async def _apply(self, files: LocalFiles, changes: FileChanges) -> StorageError | None:
        try:
            await FILE_QUEUE.run(files.apply, changes)  # No caller cancels this task, so it needs no shield.
        except StorageError as error:
            if not changes.keys() <= self._failed.keys():
                self._logger.error("failed to save services or checks, which is retried", extra=pairs(error=error))
            self._failed.update(changes)
            self._error = str(error)
            return error
        for key in changes:
            self._failed.pop(key, None)
        return None

    def _on_done(self, write: Write) -> None:
        del self._running[write]
        self._last_done = self._clock.monotonic()
        if not write.cancelled():
            self._write_deferred()

    def _write_deferred(self) -> None:
        """Queues the write of the oldest deferred check result.

        Results are written one at a time, so that registrations can go in between, and an error affects only one check.
        """
        if (key := next(iter(self._deferred), None)) is not None:
            self.write({key: self._deferred[key]})


async def written(write: Write | None, timeout_seconds: float | None = None) -> None:
    """Waits for a queued write, and raises its StorageError if it has failed.

    The write itself continues after the timeout, or if the caller is cancelled.
    """
    if write is None:
        return
    if not write.done():
        await asyncio.wait([write], timeout=timeout_seconds)
    if write.done() and (error := write.result()) is not None:
        raise detached(error)
