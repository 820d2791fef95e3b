"""Computes the size of the state store in bytes, by table and by key prefix."""

from collections.abc import Iterator
from functools import partial
from itertools import groupby, islice
from operator import attrgetter

import msgspec

from pyconsul.api.top.groupings import NAME_BYTES_MAX, ROWS_MAX, common_folder
from pyconsul.codec.utf8 import to_text
from pyconsul.model.kv import KVEntry
from pyconsul.model.top import PrefixRow, SizeRow
from pyconsul.state.fsm.digests import TABLES
from pyconsul.state.sorted_map import Block, Slice
from pyconsul.state.store import HISTORY, KEYS, Store
from pyconsul.state.table import Table
from pyconsul.system.gil import next_step
from pyconsul.system.time_slices import in_steps
from pyconsul.telemetry.heavy_hitters import HeavyHitters

SAMPLE_ROWS = 1000
"""The approximate number of rows that are sampled to estimate the size of a larger table."""

_value = attrgetter("value")
_MEASURES = tuple(map(attrgetter, ("bytes", "growth", "rows")))


async def table_sizes(store: Store) -> list[SizeRow]:
    """Returns the row count and size of each non-empty table, largest first.

    A KV entry counts with the length of its key and value. Other rows count with their encoded size in a snapshot.
    """
    keys = store.kv.freeze()
    found = [SizeRow(TABLES[KEYS], len(keys), sum([_size_of(block) async for block in in_steps(keys.blocks)]))]
    for kind, part in store.parts.items():
        if kind in (KEYS, HISTORY):
            continue
        await next_step()
        rows = part.unsorted_values() if isinstance(part, Table) else part.freeze()
        sample = rows[:: len(rows) // SAMPLE_ROWS or 1] if isinstance(rows, list) else list(islice(rows, SAMPLE_ROWS))
        size = sum([len(msgspec.msgpack.encode(row)) async for row in in_steps(sample)])
        found.append(SizeRow(TABLES[kind], len(rows), size * len(rows) // (len(sample) or 1)))
    return sorted((each for each in found if each.rows), key=attrgetter("bytes"), reverse=True)


async def prefix_sizes(prefix: bytes, before: Slice[KVEntry], now: Slice[KVEntry]) -> list[PrefixRow]:
    """Returns the largest and the fastest-growing KV folders under a prefix.

    Keys that are directly under the prefix are summed up in a row for the prefix itself. The keys are sorted, so the
    row of a folder is complete before the heavy-hitters sketch can evict it.
    """
    own, folders = PrefixRow(to_text(prefix)), HeavyHitters[PrefixRow](_MEASURES)
    unchanged = set(before.blocks) & set(now.blocks)
    async for block, folder, run in in_steps(_runs(prefix, now.blocks)):
        row = folders.rows.get(folder) if folder else own
        if row is None:
            folders.insert(folder, row := PrefixRow(run.name))
        elif folder:
            row.name = common_folder(row.name, run.name)
        row.rows += run.rows
        row.bytes += run.bytes
        row.growth += 0 if block in unchanged else run.bytes
    async for _, folder, run in in_steps(_runs(prefix, [each for each in before.blocks if each not in unchanged])):
        if row := folders.rows.get(folder) if folder else own:
            row.growth -= run.bytes
    folders.insert(b"", own)
    return folders.heaviest(ROWS_MAX)


def _runs(prefix: bytes, blocks: list[Block[KVEntry]]) -> Iterator[tuple[Block[KVEntry], bytes, SizeRow]]:
    """Splits each block of sorted keys into runs with the same folder, and yields each run's block, folder and size.

    The folder is empty for keys that are directly under the prefix.
    """
    folder_of = partial(_folder_of, len(prefix))
    for block in blocks:
        names = block.names
        if (folder := folder_of(names[0])) and names[-1].startswith(folder):
            yield block, folder, SizeRow(_common_name(names), len(names), _size_of(block))
            continue
        for folder, group in groupby(names, folder_of):
            run = tuple(group)
            size = sum(len(key) + len(block.rows[key].value) for key in run)
            yield block, folder, SizeRow(_common_name(run), len(run), size)


def _folder_of(begin: int, key: bytes) -> bytes:
    return key[: key.find(b"/", begin, NAME_BYTES_MAX) + 1]


def _common_name(keys: tuple[bytes, ...]) -> str:
    return common_folder(to_text(keys[0][:NAME_BYTES_MAX]), to_text(keys[-1][:NAME_BYTES_MAX]))


def _size_of(block: Block[KVEntry]) -> int:
    return sum(map(len, block.rows)) + sum(map(len, map(_value, block.rows.values())))
