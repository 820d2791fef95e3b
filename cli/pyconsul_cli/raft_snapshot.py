"""Reads a server's own snapshot, a file of ``raft/snapshots/``, for ``snapshot inspect``."""

from collections.abc import Iterator
from pathlib import Path

from pyconsul.errors import DecodeError
from pyconsul.state.archive.container import Meta
from pyconsul.state.archive.state_writer import write_state
from pyconsul.state.fsm.state_stream import read_snapshot
from pyconsul.state.store import Store
from pyconsul.storage.files import Files
from pyconsul.storage.snapshot_file import SnapshotDamage, read_state, verify
from pyconsul.system.windows import IS_WINDOWS, needs_unix


def as_archive_state(name: str) -> tuple[Meta, Iterator[bytes]]:
    """Verifies a server's Raft snapshot file, and returns its metadata and state in the format of a backup archive.

    Raises DecodeError if the file is damaged or unreadable.
    """
    if IS_WINDOWS:
        raise DecodeError(needs_unix("reading a file of a server's data directory"))
    files, path = Files(), Path(name)
    try:
        info = verify(files, path)
        contents = read_snapshot(read_state(files, path, info), Store().parts)
    except (SnapshotDamage, OSError) as error:
        raise DecodeError(f"{path}: {error}") from error
    meta = Meta(id=path.stem, index=info.meta.index, term=info.meta.term, size=info.data_bytes)
    return meta, write_state(contents, meta.index)
