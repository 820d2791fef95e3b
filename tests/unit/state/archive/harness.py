"""Writes and reads snapshot archives in memory."""

import io
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgpack

from pyconsul.state.archive.container import ArchiveReader, ArchiveWriter, Meta
from pyconsul.state.archive.preview import restore_warnings
from pyconsul.state.archive.state_reader import StateReader
from pyconsul.state.archive.state_writer import write_state
from pyconsul.state.store import INDEX_TABLE, Contents, Store

DATA = Path(__file__).parent / "data"
LAST_INDEX = 90

Record = tuple[int, Any]
"""The type of one of Consul's records, and its value."""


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


def archive(*records: Record) -> bytes:
    pack = msgpack.Packer(use_bin_type=False).pack
    state = pack({"LastIndex": LAST_INDEX}) + b"".join(bytes((kind,)) + pack(value) for kind, value in records)
    writer = ArchiveWriter(0)
    return writer.begin(Meta(index=LAST_INDEX, size=len(state))) + writer.write(state) + writer.end()


def restored(data: bytes) -> Store:
    store = Store()
    store.replace(contents_of(data))
    return store


def warnings(*records: Record) -> list[str]:
    return restore_warnings(io.BytesIO(archive(*records)))
