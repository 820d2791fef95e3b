"""Increases the Raft index in a snapshot archive's metadata, for ``snapshot restore -bump-index``.

After a restore, the servers of both pyconsul and Consul continue above that index.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain
from typing import IO

import msgspec

from pyconsul.errors import CallerError
from pyconsul.state.archive.container import ArchiveReader, ArchiveWriter, state_in

INDEX_MAX = 2**52
"""The largest index that a bump may produce: half of the range in which JavaScript's integers are exact.

An index never decreases, so an excessive bump could not be undone.
"""


def with_index_bumped(file: IO[bytes], amount: int) -> Iterator[bytes]:
    """Yields the chunks of a copy of the archive whose Raft index is higher by ``amount``.

    The copy uses gzip level 0, for speed. Raises CallerError if the index would exceed ``INDEX_MAX``. For a damaged
    archive, it raises DecodeError before the copy is complete.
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
