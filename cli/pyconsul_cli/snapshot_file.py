"""Verifies snapshot files, and reports the number and size of their records for ``snapshot inspect``."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from io import BufferedReader
from typing import Any, BinaryIO

from pyconsul.state.archive.container import READ_BYTES, ArchiveReader, Meta, state_in
from pyconsul.state.archive.kinds import KEY, name_of, time_left_ms
from pyconsul.state.archive.record_reader import RecordReader
from pyconsul.storage.snapshot_file import MAGIC
from pyconsul_cli.output import tabs, to_json
from pyconsul_cli.progress import format_size
lazy from pyconsul_cli.raft_snapshot import as_archive_state

EXPIRING_KEYS = "ExpiringKVS"
"""The name of the type that keys with a TTL are counted as."""


@dataclass(slots=True)
class Size:
    count: int = 0
    bytes: int = 0

    def add(self, size: int) -> None:
        self.count += 1
        self.bytes += size


@dataclass(slots=True)
class SnapshotStats:
    """The statistics of a snapshot, as ``snapshot inspect`` prints them.

    ``types`` maps the name of each record type to the count and size of its records. ``keys`` maps each KV key to the
    size of its record. ``times_left_ms`` maps those with a TTL to the time that they have left.
    """

    meta: Meta
    types: dict[str, Size]
    keys: dict[str, int]
    times_left_ms: dict[str, int]

    def by_prefix(self, depth: int, prefix: str) -> dict[str, Size]:
        """Returns the count and size of the keys under ``prefix``, grouped by their first ``depth`` path segments."""
        found: dict[str, Size] = {}
        for key, size in self.keys.items():
            if key.startswith(prefix):
                found.setdefault("/".join(key.split("/")[:depth]), Size()).add(size)
        return found

    def as_text(self, depth: int | None, prefix: str) -> str:
        """Formats the statistics as text tables. The table of KV keys is omitted if ``depth`` is None."""
        meta = self.meta
        head = [["ID", meta.id], ["Size", str(meta.size)], ["Index", str(meta.index)], ["Term", str(meta.term)]]
        blocks = [tabs([*head, ["Version", str(meta.version)]]), _table("Type", self.types)]
        if depth is not None:
            blocks.append(_table("Key Name", self.by_prefix(depth, prefix)))
        return "\n".join(f" {line}" if line else "" for line in "\n\n".join(blocks).split("\n"))

    def as_json(self, depth: int | None, prefix: str) -> str:
        meta, keys = self.meta, None if depth is None else self.by_prefix(depth, prefix)
        shown = {
            "Meta": {
                "ID": meta.id, "Size": meta.size, "Index": meta.index, "Term": meta.term, "Version": meta.version
            },
            "Stats": _objects(self.types),
            "StatsKV": None if keys is None else _objects(keys),
            "TotalSize": _total(self.types.values()),
            "TotalSizeKV": 0 if keys is None else _total(keys.values()),
        }  # fmt: skip
        return to_json(shown, indent="   ")


def read(file: BinaryIO) -> SnapshotStats:
    """Returns the statistics of a snapshot archive, or of a Raft snapshot from a server's data directory.

    A Raft snapshot is recognised only in a file that was opened with mode "rb", and is opened again by its name. Raises
    DecodeError for a damaged file.
    """
    if isinstance(file, BufferedReader) and file.peek().startswith(MAGIC):
        meta, state = as_archive_state(file.name)
        return SnapshotStats(meta, *_sizes(state))
    archive = ArchiveReader()
    sizes = _sizes(state_in(file, archive))
    return SnapshotStats(archive.end(), *sizes)


def _sizes(state: Iterable[bytes]) -> tuple[dict[str, Size], dict[str, int], dict[str, int]]:
    types: dict[str, Size] = {}
    keys: dict[str, int] = {}
    times_left_ms: dict[str, int] = {}
    for kind, value, size in _records(state):
        left_ms = time_left_ms(kind, value)
        types.setdefault(name_of(kind) if left_ms is None else EXPIRING_KEYS, Size()).add(size)
        if kind == KEY or left_ms is not None:
            keys[key := value[b"Key"].decode("utf-8", "replace")] = size
            if left_ms is not None:
                times_left_ms[key] = left_ms
    return types, keys, times_left_ms


class ArchiveVerifier:
    """Verifies the checksums and records of an archive file, which may still be growing.

    Verifying during a download uses the time in which the server compresses the next part. Both methods leave the
    file's position at its end, and raise DecodeError for a damaged archive.
    """

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self._verified_bytes = 0
        self._archive, self._records = ArchiveReader(), RecordReader()

    def catch_up(self) -> None:
        """Reads and verifies what was appended to the file since the last call."""
        self._file.seek(self._verified_bytes)
        while data := self._file.read(READ_BYTES):
            self._verified_bytes += len(data)
            for piece in self._archive.feed(data):
                for _ in self._records.feed(piece):
                    pass

    def finish(self) -> Meta:
        """Verifies the rest of the file and that the archive is complete. Returns the archive's metadata."""
        self.catch_up()
        meta = self._archive.end()
        self._records.end()
        return meta


def verify(file: BinaryIO) -> Meta:
    """Verifies a complete archive file and returns its metadata. Raises DecodeError if the archive is damaged."""
    return ArchiveVerifier(file).finish()


def _records(state: Iterable[bytes]) -> Iterator[tuple[int, Any, int]]:
    records = RecordReader()
    for piece in state:
        yield from records.feed(piece)
    records.end()


def _largest_first(sizes: dict[str, Size]) -> list[tuple[str, Size]]:
    return sorted(sizes.items(), key=lambda item: (-item[1].bytes, item[0]))


def _total(sizes: Iterable[Size]) -> int:
    return sum(size.bytes for size in sizes)


def _objects(sizes: dict[str, Size]) -> list[dict[str, Any]]:
    return [{"Name": name, "Sum": size.bytes, "Count": size.count} for name, size in _largest_first(sizes)]


def _table(title: str, sizes: dict[str, Size]) -> str:
    line = ["-" * len("Type"), "-" * len("Type"), "-" * len("Type")]
    rows = [[title, "Count", "Size"], line]
    rows += [[name, str(size.count), format_size(size.bytes)] for name, size in _largest_first(sizes)]
    return tabs([*rows, line, ["Total", "", format_size(_total(sizes.values()))]])
