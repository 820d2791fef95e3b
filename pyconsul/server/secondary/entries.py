"""The primary datacenter's config entries, intentions among them."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from typing import Any

import msgpack

from pyconsul.codec.utf8 import to_text
from pyconsul.errors import CallerError, DecodeError
from pyconsul.model.config_entry import ConfigEntry
from pyconsul.model.config_fields import KINDS
from pyconsul.server.backend import ConsensusApi
from pyconsul.server.secondary.primary import Primary
from pyconsul.state.archive.config_entry_records import config_entry_from
from pyconsul.state.fsm.commands import Command, ConfigEntryDelete, ConfigEntrySet
from pyconsul.system.log import pairs
from pyconsul.system.tasks import in_steps

WRITTEN_AT_ONCE = 32
"""Others write, too."""
_TAKEN = [kind for kind in KINDS if kind != "exported-services"]
"""Services are exported by the primary alone."""


class EntriesRound:
    """A ``Round`` of config entries."""

    def __init__(self, primary: Primary, consensus: ConsensusApi, logger: logging.Logger) -> None:
        self._primary = primary
        self._consensus = consensus
        self._logger = logger

    async def __call__(self, last: int) -> int:
        entries, index = await self._list(last)
        if index < last:
            self._logger.warning(
                "Config Entry replication remote index moved backwards, forcing a full Config Entry sync",
                extra=pairs(**{"from": last, "to": index}),
            )
            return 0  # that server may only have been behind: the next round asks the leader
        changed, gone = await self._compare(entries)
        await self._write([ConfigEntryDelete(entry.kind, entry.name) for entry in gone])
        await self._write([ConfigEntrySet(entry) for entry in changed])
        if changed or gone:
            changes = pairs(updates=len(changed), deletions=len(gone), index=index)
            self._logger.debug("config entry replication", extra=changes)
        return index

    async def is_copy(self) -> bool:
        """Whether the primary has each entry that is here, and the same."""
        entries, _ = await self._list(0)
        changed, gone = await self._compare(entries)
        here = self._consensus.store.config_entries
        return not gone and not any(here.get(entry.kind, entry.name) for entry in changed)

    async def _list(self, last: int) -> tuple[list[ConfigEntry], int]:
        packed = await self._primary.follow("ConfigEntry.ListAll", last, Kinds=_TAKEN)
        return await asyncio.get_running_loop().run_in_executor(None, _unpacked, packed)

    async def _compare(self, entries: Sequence[ConfigEntry]) -> tuple[list[ConfigEntry], list[ConfigEntry]]:
        """Those of the primary that are missing or different here, whatever their indexes, and those that are only
        here."""
        table = self._consensus.store.config_entries.table
        here = {table.key_of(entry): entry for entry in table.values() if entry.kind in _TAKEN}
        changed = []
        async for entry in in_steps(entries):
            old = here.pop(table.key_of(entry), None)
            if old is None or (old.name, old.fields) != (entry.name, entry.fields):
                changed.append(entry)
        return changed, list(here.values())

    async def _write(self, commands: Sequence[Command[bool]]) -> None:
        for at in range(0, len(commands), WRITTEN_AT_ONCE):
            await asyncio.gather(*map(self._consensus.write, commands[at : at + WRITTEN_AT_ONCE]))


def _unpacked(packed: Any) -> tuple[list[ConfigEntry], int]:
    """The entries, and the index there. They come as bytes: their number, for each its kind and itself, and what the
    read tells of itself. Raises DecodeError, and CallerError if some were left out: they would be deleted here."""
    try:
        values = msgpack.Unpacker(raw=True, strict_map_key=False)
        values.feed(packed.encode("utf-8", "surrogateescape"))
        entries = [config_entry_from(to_text(next(values)), next(values)) for _ in range(next(values))]
        told = next(values)
        index = int(told[b"Index"])
    except (ValueError, LookupError, TypeError, AttributeError, StopIteration, msgpack.UnpackException) as error:
        raise DecodeError(f"unreadable config entries: {error!r}") from error
    if told.get(b"ResultsFilteredByACLs"):
        missing = "operator:read, service:read and intention:read"
        raise CallerError(f"the replication token may not see all config entries: it needs {missing}", 500)
    return entries, index
