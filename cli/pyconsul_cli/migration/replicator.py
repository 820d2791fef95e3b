"""Replicates the source's keys to the target: an initial copy, then each change."""

import asyncio
import time
from typing import Literal, NamedTuple

from pyconsul.client.http.errors import ClientError, RequestError, StatusError
from pyconsul.system.retry import RetryPolicy
from pyconsul_cli.migration.cluster_client import ClusterClient, Listing, marker_value
from pyconsul_cli.migration.diff import Changes, Pair, batches, difference, written_by_others
from pyconsul_cli.progress import ProgressLine

CONCURRENCY = 4
"""The number of transactions that are sent to the target concurrently."""
RETRY = RetryPolicy(2.0)
CANCEL_AGAIN_SECONDS = 1.0
REST = 1.0
"""The pause after each copy, as a multiple of the copy's duration.

It limits the load on the source, which has to list all keys after every change.
"""


class Plan(NamedTuple):
    """The keys of both clusters, and the changes that would make the target equal to the source.

    ``others`` lists the target's keys that another client wrote, and that would be overwritten or deleted.
    """

    source: Listing
    target: Listing
    changes: Changes
    others: list[str]


class KeyReplicator:
    """A replicator that copies the source's keys to the target and keeps them in sync, reporting to ``progress``."""

    def __init__(self, source: ClusterClient, target: ClusterClient, progress: ProgressLine) -> None:
        self._source, self._target, self._progress = source, target, progress
        self.known: dict[str, Pair] = {}
        """The target's keys, as ``compare`` read them or as the last successful ``apply`` left them."""

    async def compare(self) -> Plan:
        """Reads the keys of both clusters and returns the changes to make. Call this before the other methods."""
        await asyncio.gather(self._source.require_access("read"), self._target.require_access("write"))
        source, target = await asyncio.gather(self._source.read(), self._target.read())
        is_ours = target.mark is not None and target.mark.value == marker_value(self._source.url)
        mark_index = target.mark.modify_index if target.mark is not None and is_ours and source.keys else 0
        changes = difference(source.permanent, target.keys)
        self.known = target.keys
        self._progress.clear()
        return Plan(source, target, changes, written_by_others(changes, target.keys, mark_index))

    async def _read_source(self, index: int = 0) -> Listing:
        """Lists the source's keys, by a blocking query if ``index`` is given.

        Raises ClientError if the source is suddenly empty, which is more likely a reset server than an intended
        deletion.
        """
        source = await self._source.read(index)
        if self.known and not source.keys:
            raise ClientError("the source has no keys any more; the target keeps its own. Start again if that is right")
        return source

    async def apply(self, source: Listing, since: float) -> int:
        """Writes the differences between ``source`` and ``known`` to the target. Returns the number of changed keys.

        The target is not read again, so changes that other clients made there go unnoticed. ``since`` is the monotonic
        time from which the progress line counts the lag.
        """
        wanted = source.permanent
        changes = difference(wanted, self.known)
        waiting, done = batches(changes), 0

        async def send() -> None:
            nonlocal done
            for batch in waiting:
                await self._target.write(batch, self._source.url)
                done += len(batch)
                behind_seconds = time.monotonic() - since
                self._progress(f"{done:,} of {len(changes):,} changed keys copied, {behind_seconds:.1f} s behind")

        # Wait for all senders even if one fails: a cancelled transaction could still arrive and overwrite a later one.
        results = await asyncio.gather(*(send() for _ in range(CONCURRENCY)), return_exceptions=True)
        for result in results:
            if isinstance(result, BaseException):
                raise result
        self.known = wanted
        self._progress.clear()
        return len(changes)

    async def follow(self, index: int, stop: asyncio.Event) -> None:
        """Replicates changes until ``stop`` is set. Retries transient errors, and raises ClientError for others."""
        ending = asyncio.ensure_future(stop.wait())
        try:
            while not stop.is_set():
                self._progress(f"{len(self.known):,} keys, the same on both sides", at_once=True)
                try:
                    content = await self._next_content(index, ending)
                    if content is None:
                        break
                    since = time.monotonic()
                    await self.apply(content, since)
                    index = content.index if content.index >= index else 0
                    pause_seconds = REST * (time.monotonic() - since)
                except ClientError as error:
                    if not _is_transient(error):
                        raise
                    self._progress(f"{error}; trying again", at_once=True)
                    index, pause_seconds = 0, RETRY.delay()
                await asyncio.wait((ending,), timeout=pause_seconds)
        finally:
            ending.cancel()
        self._progress.clear()

    async def _next_content(self, index: int, ending: asyncio.Future[Literal[True]]) -> Listing | None:
        """Waits for the source's next change and returns its keys, or returns None if ``ending`` completes first."""
        reading = asyncio.ensure_future(self._read_source(index))
        try:
            await asyncio.wait((reading, ending), return_when=asyncio.FIRST_COMPLETED)
            return reading.result() if reading.done() else None
        finally:
            # Cancel the read repeatedly: a request may mistake a cancellation for its own timeout, and retry.
            while not reading.done():
                reading.cancel()
                await asyncio.wait((reading,), timeout=CANCEL_AGAIN_SECONDS)

    async def finish(self) -> Changes:
        """Copies the last changes and compares both sides key by key. Returns the remaining difference.

        If there is no difference, the migration's marker key is deleted from the target.
        """
        await self.apply(await self._read_source(), time.monotonic())
        source, target = await asyncio.gather(self._source.read(), self._target.read())
        left = difference(source.permanent, target.keys)
        if not left:
            await self._target.delete_marker()
        return left


def _is_transient(error: ClientError) -> bool:
    return isinstance(error, RequestError) or (isinstance(error, StatusError) and error.code >= 500)
