"""Raises the index that an archive states. Every server, Consul's too, continues above that index after a restore."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain
from typing import IO

import msgspec

from pyconsul.errors import CallerError
from pyconsul.state.archive.container import ArchiveReader, ArchiveWriter, state_in

INDEX_MAX = 2**52
"""Half of the integers that JavaScript has exactly. An index never falls again, so a mistake could not be undone."""


def with_index_bumped(file: IO[bytes], amount: int) -> Iterator[bytes]:
    """The archive in chunks, uncompressed for speed. Raises CallerError, and DecodeError before the copy of a damaged
    archive is complete.
    """
    reader, writer = ArchiveReader(), ArchiveWriter(0, level=0)
    state = state_in(file, reader)
    first = next(state, b"")
    meta = reader.read_meta()
    if meta.index + amount > INDEX_MAX:
        raise CallerError(f"the index {meta.index} plus {amount} is above {INDEX_MAX}: raise it by less")
    yield writer.begin(msgspec.structs.replace(meta, index=meta.index + amount))
    yield from map(writer.write, chain([first], state))
    yield writer.end()
