"""Dumps a log for ``pyconsul debug wal DIR``. Changes and locks nothing, and continues after corruption."""

from collections.abc import Iterator
from pathlib import Path
from typing import Union

import msgspec

from pyconsul.errors import StorageError
from pyconsul.storage.files import Files, Guard
from pyconsul.storage.log_end import LogEnd, read_log_end
from pyconsul.storage.recovery import Replay, read_file, segment_names
from pyconsul.storage.segment import (
    COMMIT_BYTES,
    COMMIT_FRAME_BYTES,
    CONTINUE,
    ENTRY,
    FLAG_CLOSED,
    HARD_STATE,
    MAX_FILE_BYTES,
    RESET,
    SegmentDamage,
    SegmentHeader,
    decode_header,
    read_batches,
)
from pyconsul.storage.snapshot_file import NAME, SnapshotDamage, SnapshotInfo, verify

_NAMES = {HARD_STATE: "hard-state", CONTINUE: "continue", RESET: "reset"}


class SegmentFound(msgspec.Struct, frozen=True, tag="segment"):
    """The item of a log dump that marks the start of a segment. ``bytes`` is the size of the segment's file."""

    path: Path
    header: SegmentHeader
    bytes: int


class RecordFound(msgspec.Struct, frozen=True, tag="record"):
    """The item of a log dump that describes one record in a segment.

    ``bytes`` is the length of the record's payload. ``kind`` is one of:

    - "hard-state": ``index`` is the commit index. ``note`` is the vote and, after a disk loss, ``HardState.forgotten``.
    - "continue" or "reset": ``term`` and ``index`` identify the entry after which the log continues.
    - "entry": ``note`` is the kind of the Raft entry.
    - "commit": ``index`` is the batch's sequence number. ``note`` is "closed" for the last batch of a clean shutdown.
    """

    path: Path
    offset: int
    kind: str
    term: int
    index: int
    bytes: int
    note: str = ""


class SnapshotFound(msgspec.Struct, frozen=True, tag="snapshot"):
    """A snapshot whose checksum is valid."""

    path: Path
    info: SnapshotInfo


class ProblemFound(msgspec.Struct, frozen=True, tag="problem"):
    """The item of a log dump that reports damage in a file.

    With ``torn``, the damage is a torn write, which the next start truncates. Otherwise it is corruption. In the log,
    it prevents the next start. In a snapshot, it does so only if the server cannot do without that snapshot.
    """

    path: Path
    offset: int
    text: str
    torn: bool = False


Found = Union[SegmentFound, RecordFound, SnapshotFound, ProblemFound]  # noqa: UP007


def inspect(path: Path | str, files: Files | None = None) -> Iterator[Found]:
    """Lists and verifies what is in ``<data-dir>/raft``, segment by segment, then the snapshots.

    While an agent writes to it, the end of the last segment may look torn. Raises StorageError when it cannot read.
    """
    path = Path(path)
    files = Files() if files is None else files
    guard = Guard()
    # Read `log-end` before the segments. A running agent may extend the log, which would otherwise look truncated.
    known_end = read_log_end(path, files, guard)
    with guard.reading(path):
        names = segment_names(files.names(path))
    # The same replay as at startup, so that both agree on what is torn and what is corrupt.
    replay = Replay(path, files)
    if not names:
        try:
            replay.check_end(known_end)
        except StorageError as error:
            yield ProblemFound(path, 0, str(error))
    for name in names:
        segment = path / name
        with guard.reading(segment):
            data = read_file(files, segment)
        if data is None:
            yield ProblemFound(segment, MAX_FILE_BYTES, "no segment is that large")
            continue
        problem = _check_segment(replay, segment, data, name == names[-1], known_end)
        yield from _records(segment, data, problem)
        if problem is not None and not problem.torn:
            replay = Replay(path, files)
    yield from _snapshots(path / "snapshots", files, guard)


def _check_segment(
    replay: Replay, path: Path, data: bytes, is_last: bool, known_end: LogEnd | None
) -> ProblemFound | None:
    """Replays a segment without keeping its entries, and returns the problem that recovery would find, if any."""
    try:
        replay.read(path, data, is_last, lambda done: None)
        if is_last:
            replay.check_end(known_end)
    except StorageError as error:
        return ProblemFound(path, replay.end, str(error))
    replay.forget_entries()
    if replay.torn_bytes:
        return ProblemFound(path, replay.end, f"an unfinished write of {replay.torn_bytes} bytes", torn=True)
    return None


def _records(path: Path, data: bytes, problem: ProblemFound | None) -> Iterator[Found]:
    try:
        header = decode_header(data)
        yield SegmentFound(path, header, len(data))
        for batch in read_batches(data, header):
            for kind, term, index, payload, offset in batch.frames:
                if kind >= ENTRY:
                    yield RecordFound(path, offset, "entry", term, index, len(payload), str(kind - ENTRY))
                elif kind == HARD_STATE:
                    vote = payload.replace(b"\0", b" ").decode(errors="backslashreplace")
                    yield RecordFound(path, offset, "hard-state", term, index, len(payload), vote)
                else:
                    yield RecordFound(path, offset, _NAMES.get(kind, f"kind {kind}"), term, index, len(payload))
            note = "closed" if batch.flags & FLAG_CLOSED else ""
            yield RecordFound(path, batch.end - COMMIT_FRAME_BYTES, "commit", 0, batch.sequence, COMMIT_BYTES, note)
    except SegmentDamage as damage:
        if problem is None or not problem.torn:
            yield ProblemFound(path, damage.offset, problem.text if problem else damage.reason)
        else:
            yield ProblemFound(path, damage.start, problem.text, torn=True)
        return
    if problem is not None:
        yield problem


def _snapshots(path: Path, files: Files, guard: Guard) -> Iterator[Found]:
    with guard.reading(path):
        names = files.names(path)
    for name in names:
        if NAME.fullmatch(name):
            try:
                with guard.reading(path / name):
                    info = verify(files, path / name)
                yield SnapshotFound(path / name, info)
            except SnapshotDamage as damage:
                yield ProblemFound(path / name, damage.offset, damage.reason)
