"""Writes Serf's snapshot file: lines are batched for a moment, then a thread appends them."""

import asyncio
import time
from collections.abc import Callable

from pyconsul.errors import StorageError
from pyconsul.gossip.context import AppendToSnapshot
from pyconsul.gossip.metrics import GossipMetrics
from pyconsul.gossip.pool.snapshot_file import MemberSnapshotFile
from pyconsul.system.failures import report
from pyconsul.system.limits import limit_reached
from pyconsul.telemetry.metrics import Sample

RECORDS_MAX = 10_000
"""The limit for queued writes, so that a hanging disk cannot fill the memory. The oldest are dropped."""

BATCH_SECONDS = 0.05
"""The batching delay. Short, because a server that is killed soon after it joined has to find the others again."""


class RecordWriter:
    """The background writer of Serf's snapshot file, which batches lines for ``interval`` seconds.

    If a write fails, ``failed`` is called with the error message, and the lines are lost. That is tolerable, because
    they only help to rejoin after a restart.
    """

    def __init__(
        self,
        file: MemberSnapshotFile,
        interval: float,
        failed: Callable[[str], None],
        metrics: GossipMetrics | None = None,
    ) -> None:
        self._metrics = metrics or GossipMetrics()
        self._file = file
        self._interval = interval
        self._failed = failed
        self._records: list[AppendToSnapshot] = []
        self._task: asyncio.Task[None] | None = None
        self._lock = asyncio.Lock()

    def add(self, record: AppendToSnapshot) -> None:
        if record.rewrite:
            self._records.clear()  # Rewriting the file makes the queued records obsolete.
        self._records.append(record)
        if len(self._records) > RECORDS_MAX:
            limit_reached("gossip.snapshot_records", RECORDS_MAX, "the oldest are not written")
            self._records.pop(0)
        if self._task is None or self._task.done():
            self._task = asyncio.get_running_loop().create_task(self._write_later())

    async def _write_later(self) -> None:
        while self._records:  # More records may arrive during a write.
            await asyncio.sleep(self._interval)
            # The shield lets ``flush`` cancel the delay without interrupting a write in progress.
            await asyncio.shield(self._write())

    async def _write(self) -> None:
        async with self._lock:
            records, self._records = self._records, []
            if records:
                try:
                    for sample, seconds, count in await asyncio.to_thread(self._write_now, records):
                        sample.add(seconds * 1000 / count, count)
                except StorageError as error:
                    self._failed(str(error))
                except Exception as error:
                    report("writing the gossip snapshot", error)

    def _write_now(self, records: list[AppendToSnapshot]) -> list[tuple[Sample, float, int]]:
        """Writes the records to the file. It blocks, so it runs in a thread.

        Returns the metric, the seconds and the event count of each write, since only the event loop may update metrics.
        """
        lines: list[str] = []
        timings = []
        for record in records:
            if record.rewrite:
                began = time.perf_counter()
                self._file.rewrite(record.lines)
                timings.append((self._metrics.compactions, time.perf_counter() - began, 1))
            else:
                lines.extend(record.lines)
        if lines:
            began = time.perf_counter()
            self._file.append(lines, sync=any(record.sync for record in records))
            timings.append((self._metrics.appends, time.perf_counter() - began, len(lines)))
        return timings

    async def flush(self) -> None:
        """Returns when everything added so far is written."""
        if self._task is not None and not self._task.done() and self._records:
            self._task.cancel()
        if self._task is not None:
            await asyncio.gather(self._task, return_exceptions=True)
        await self._write()

    async def close(self) -> None:
        await self.flush()
        await asyncio.to_thread(self._file.close)
