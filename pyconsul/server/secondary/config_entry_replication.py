"""Replication of config entries, including intentions, from the primary datacenter."""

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
from pyconsul.state.archive.config_entry_records import config_entry_from_msgpack
from pyconsul.state.fsm.commands import Command, ConfigEntryDelete, ConfigEntrySet
from pyconsul.system.log import pairs
from pyconsul.system.tasks import in_steps

WRITE_BATCH = 32
"""Leaves room for other writes."""
_REPLICATED = [kind for kind in KINDS if kind != "exported-services"]
"""``exported-services`` is not replicated."""


class ConfigEntryRound:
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
            return 0  # that server may only have been stale: the next round queries the leader
        changed, gone = await self._diff(entries)
        await self._write([ConfigEntryDelete(entry.kind, entry.name) for entry in gone])
        await self._write([ConfigEntrySet(entry) for entry in changed])
        if changed or gone:
            changes = pairs(updates=len(changed), deletions=len(gone), index=index)
            self._logger.debug("config entry replication", extra=changes)
        return index

    async def is_copy(self) -> bool:
        """Whether every local entry exists unchanged in the primary."""
        entries, _ = await self._list(0)
        changed, gone = await self._diff(entries)
        local = self._consensus.store.config_entries
        return not gone and not any(local.get(entry.kind, entry.name) for entry in changed)

    async def _list(self, last: int) -> tuple[list[ConfigEntry], int]:
        packed = await self._primary.follow("ConfigEntry.ListAll", last, Kinds=_REPLICATED)
        return await asyncio.get_running_loop().run_in_executor(None, _unpacked, packed)

    async def _diff(self, entries: Sequence[ConfigEntry]) -> tuple[list[ConfigEntry], list[ConfigEntry]]:
        """The primary's entries that are missing or different here, ignoring indexes, and those that exist only
        here.
        """
        table = self._consensus.store.config_entries.table
        local = {table.key_of(entry): entry for entry in table.values() if entry.kind in _REPLICATED}
        changed = []
        async for entry in in_steps(entries):
            old = local.pop(table.key_of(entry), None)
            if old is None or (old.name, old.fields) != (entry.name, entry.fields):
                changed.append(entry)
        return changed, list(local.values())

    async def _write(self, commands: Sequence[Command[bool]]) -> None:
        for at in range(0, len(commands), WRITE_BATCH):
            await asyncio.gather(*map(self._consensus.write, commands[at : at + WRITE_BATCH]))


def _unpacked(packed: Any) -> tuple[list[ConfigEntry], int]:
    """Decodes the entries and the primary's index. The bytes hold their number, each one's kind and value, and the
    query metadata. Raises DecodeError, and CallerError if ACLs filtered some out: they would be deleted here.
    """
    try:
        values = msgpack.Unpacker(raw=True, strict_map_key=False)
        values.feed(packed.encode("utf-8", "surrogateescape"))
        entries = [config_entry_from_msgpack(to_text(next(values)), next(values)) for _ in range(next(values))]
        meta = next(values)
        index = int(meta[b"Index"])
    except (ValueError, LookupError, TypeError, AttributeError, StopIteration, msgpack.UnpackException) as error:
        raise DecodeError(f"unreadable config entries: {error!r}") from error
    if meta.get(b"ResultsFilteredByACLs"):
        missing = "operator:read, service:read and intention:read"
        raise CallerError(f"the replication token may not see all config entries: it needs {missing}", 500)
    return entries, index
