"""Raft logs in memory, and ways to look into their files and to change them."""

from pathlib import Path

from pyconsul.raft.messages import Entry, HardState
from pyconsul.storage import recovery
from pyconsul.storage.files import Files
from pyconsul.storage.raft_storage import RaftStorage
from pyconsul.storage.segment import (
    decode_header,
    read_batches,
)
from tests.support.memory_files import MemoryFiles

ROOT = Path("/data/raft")


def entries(term: int, first: int, last: int, size: int = 10) -> list[Entry]:
    return [Entry(term, index, 0, b"%d" % index * size) for index in range(first, last + 1)]


def segments(files: Files) -> list[Path]:
    return [ROOT / name for name in recovery.segment_names(files.names(ROOT))]


def written(closed: bool = False, segment_bytes: int = 1 << 20) -> MemoryFiles:
    """Three batches: entries 1-3, 4-6, 7-9."""
    files = MemoryFiles()
    storage = RaftStorage.open(ROOT, files, segment_bytes=segment_bytes)
    for first in (1, 4, 7):
        storage.save(HardState(first, "me", first - 1), entries(first, first, first + 2))
    if closed:
        storage.close()
    files.kill()
    return files


def replace(files: MemoryFiles, path: Path, data: bytes) -> None:
    handle = files.open(path)
    files.truncate(handle, 0)
    files.write(handle, data, 0)
    files.sync(handle)
    files.close(handle)


def batch_starts(data: bytes) -> list[int]:
    header = decode_header(data)
    return [batch.start for batch in read_batches(data, header)]


def small_entries(first: int, last: int, term: int = 1) -> list[Entry]:
    return [Entry(term, index, 0, b"payload %d" % index) for index in range(first, last + 1)]
