"""Writes and reads snapshot archives in memory."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

from pyconsul.state.archive.container import ArchiveReader, ArchiveWriter, Meta
from pyconsul.state.archive.state_reader import StateReader
from pyconsul.state.archive.state_writer import write_state
from pyconsul.state.store import INDEX_TABLE, Contents, Store

DATA = Path(__file__).parent / "data"


def pieces(data: bytes, size: int) -> Iterator[bytes]:
    for at in range(0, len(data), size):
        yield data[at : at + size]


def contents_of(archive: bytes, size: int = 1 << 20) -> Contents:
    outer, inner = ArchiveReader(), StateReader()
    rows: dict[int, list[Any]] = {kind: [] for kind in Store().parts}
    for piece in pieces(archive, size):
        for part in outer.feed(piece):
            for kind, row in inner.feed(part):
                rows[kind].append(row)
    outer.end()
    for kind, row in inner.end():
        rows[kind].append(row)
    rows[INDEX_TABLE].sort()
    rows[3].reverse()
    return Contents(inner.index, inner.key_index, rows)


def archive_of(contents: Contents) -> bytes:
    state = b"".join(write_state(contents, contents.index))
    writer = ArchiveWriter(0)
    return writer.begin(Meta(index=contents.index, size=len(state))) + writer.write(state) + writer.end()
