"""The thread that writes the log, so that the event loop does not wait for those writes and their syncs.

The batches that are queued during one sync are saved together by the next one (group commit), unless a job is queued
between them.
"""

import asyncio
import queue
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial

from pyconsul.errors import DecodeError, DiskFullError, NoRoomForCopyError, StorageError
from pyconsul.raft.log import data_bytes
from pyconsul.raft.messages import Entry, HardState
from pyconsul.storage.files import TOO_MANY_OPEN
from pyconsul.storage.left_out import describe_copies
from pyconsul.storage.raft_storage import RaftStorage

PAUSE_SECONDS = 0.01


class PendingSave:
    """The hard state and entries of one ``Ready``, and the callback to run on the event loop once they are on disk."""

    __slots__ = ("done", "entries", "hard_state")

    def __init__(self, hard_state: HardState | None, entries: list[Entry], done: Callable[[], None]) -> None:
        self.hard_state = hard_state
        self.entries = entries
        self.done = done


def merge(batches: Sequence[PendingSave]) -> tuple[HardState | None, list[Entry]]:
    """Combines batches into one save: the last hard state, and all entries that were not overwritten."""
    hard_state: HardState | None = None
    entries: list[Entry] = []
    for batch in batches:
        if batch.hard_state is not None:
            hard_state = batch.hard_state
        if batch.entries:
            if entries and batch.entries[0].index > entries[-1].index + 1:
                entries = []  # A snapshot was installed between the batches, and covers the earlier entries.
            if entries and batch.entries[0].index <= entries[-1].index:
                first = batch.entries[0].index
                if first < entries[0].index:
                    entries = []
                else:
                    del entries[first - entries[0].index :]
            entries = entries + batch.entries if entries else list(batch.entries)
    return hard_state, entries


class CleanupJob(partial[None]):
    """A job that frees disk space."""


Item = PendingSave | Callable[[], None] | None
"""An item in the disk writer's queue: a batch to save, a job to run, or None to stop the thread."""


class DiskWriter:
    """A thread that saves batches to the log in order, and runs other storage jobs between them.

    Its callbacks run on the event loop:

    - ``on_failure(error)`` is called if a callback raises, or if an exception ends the thread. The thread's exception
      is kept in ``failure``, and nothing more is reported as done.
    - ``on_full(full)`` is called when the disk becomes full, and when it has space again. Meanwhile, the current batch
      is retried and later ones wait.
    - ``on_large(entries)`` gets the large entries of a save, in a form that reads their data from disk on demand.

    Once the storage's ``written_bytes`` reach ``pause_at``, batches wait as if the disk were slow. None means no limit.
    """

    def __init__(
        self,
        storage: RaftStorage,
        loop: asyncio.AbstractEventLoop,
        on_large: Callable[[list[Entry]], None],
        on_failure: Callable[[Exception], None],
        on_full: Callable[[bool], None],
        full_retry_seconds: float = 0.5,
    ) -> None:
        self._storage = storage
        self._loop = loop
        self.pause_at: int | None = None
        self.failure: Exception | None = None
        self.full_error = ""
        self.lacks_descriptors = self.lacks_room_for_copy = False
        """Whether the error in ``full_error``, which last made the disk count as full, had one of these causes."""
        self.on_failure = on_failure
        self._on_large = on_large
        self._on_full = on_full
        self._full_retry_seconds = full_retry_seconds
        self._queue: queue.SimpleQueue[Item] = queue.SimpleQueue()
        self._stopping = threading.Event()
        self._full = False
        self._ended = False
        self._thread = threading.Thread(target=self._run, name="disk-writer", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def save(self, batch: PendingSave) -> None:
        self._queue.put(batch)

    def run(self, job: Callable[[], None]) -> None:
        """Queues ``job`` for the thread. The job must report its own result; a StorageError counts as a failed disk."""
        self._queue.put(job)

    def free(self, job: Callable[[], None]) -> None:
        """Queues a job that frees or measures disk space. Unlike other jobs, it overtakes batches waiting for space."""
        self._queue.put(CleanupJob(job))

    async def finish(self, job: Callable[[], object]) -> None:
        """Runs ``job`` and waits for it. Raises DiskFullError and DecodeError. Other errors are fatal."""
        finished: asyncio.Future[None] = self._loop.create_future()

        def resolve(error: DiskFullError | DecodeError | None) -> None:
            if finished.done():
                return
            if error is None:
                finished.set_result(None)
            else:
                finished.set_exception(error)

        def run() -> None:
            try:
                job()
            except (DiskFullError, DecodeError) as error:
                self.report(resolve, error)
            else:
                self.report(resolve, None)

        self.run(run)
        await finished

    async def stop(self) -> None:
        """Saves the queued batches and stops the thread. Gives up if the disk is full, or after 5 s if it hangs."""
        self._stopping.set()
        self._queue.put(None)
        await self._loop.run_in_executor(None, self._thread.join, 5.0)

    def work(self, queued: list[Item]) -> float | None:
        """Processes and empties the queue in order. Batches between two jobs are saved together.

        Returns None when all is done, or the seconds until the next attempt if a batch must wait. Raises StorageError,
        or whatever a job raises; after that, the state of the disk is unknown.
        """
        while queued and not self._ended:
            batches: list[PendingSave] = []
            pause_at = None if self._stopping.is_set() else self.pause_at
            room = 1 if pause_at is None else pause_at - self._storage.written_bytes
            for item in queued:
                if not isinstance(item, PendingSave) or room <= 0:
                    break
                batches.append(item)
                if pause_at is not None:
                    room -= data_bytes(item.entries)
            if isinstance(queued[0], PendingSave):
                if not batches or not self._save(batches):
                    for item in [each for each in queued if isinstance(each, CleanupJob)]:
                        queued.remove(item)
                        item()
                    return self._full_retry_seconds if batches else PAUSE_SECONDS
                del queued[: len(batches)]
                continue
            job = queued.pop(0)
            if callable(job):
                job()
            else:
                self._ended = True
        return None

    def _run(self) -> None:
        queued: list[Item] = []
        try:
            while not self._ended:
                queued.append(self._queue.get())
                self._take_all(queued)
                pause = self.work(queued)
                while pause is not None:
                    if self._stopping.wait(pause) and self._full:
                        raise StorageError("stopped while the disk was full")
                    self._take_all(queued)
                    pause = self.work(queued)
        except Exception as error:  # The thread must end, because the state of the disk is unknown.
            self.failure = error
            self.report(self.on_failure, error)

    def _take_all(self, queued: list[Item]) -> None:
        with suppress(queue.Empty):
            while True:
                queued.append(self._queue.get_nowait())

    def _save(self, batches: list[PendingSave]) -> bool:
        """Saves the batches with one sync. Returns False, with nothing stored, if the disk is full."""
        hard_state, entries = merge(batches)
        large: list[Entry] = []
        if hard_state is not None or entries:
            try:
                large = self._storage.save(hard_state, entries)
            except DiskFullError as error:
                if not self._full:
                    copies = describe_copies(self._storage.left_out.sizes)
                    self._full, self.full_error = True, f"{error}; {copies}" if copies else str(error)
                    self.lacks_room_for_copy = isinstance(error, NoRoomForCopyError)
                    self.lacks_descriptors = getattr(error.__cause__, "errno", 0) in TOO_MANY_OPEN
                    self.report(self._on_full, True)
                return False
        if self._full:
            self._full = False
            self.report(self._on_full, False)
        dones = [batch.done for batch in batches]
        self.report(_call_all, dones)
        if large:
            self.report(self._on_large, large)
        return True

    def report(self, function: Callable[..., None], *arguments: object) -> None:
        """Schedules a call of ``function`` on the event loop. Jobs in the writer's thread use it to pass on results."""
        try:
            self._loop.call_soon_threadsafe(self._call, function, arguments)
        except RuntimeError:
            # The loop is closed: the process is exiting.
            self._stopping.set()

    def _call(self, function: Callable[..., None], arguments: Sequence[object]) -> None:
        try:
            function(*arguments)
        except Exception as error:
            self.on_failure(error)


def _call_all(functions: list[Callable[[], None]]) -> None:
    for function in functions:
        function()
