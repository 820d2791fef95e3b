"""The format of a log segment: header, frames, batches. Pure functions without IO.

The byte layout is in docs/design/storage.md, "The log". In short: a segment is a header followed by batches. A batch
has the data of one save, and ends with a commit frame that numbers it and has a checksum of all of it. A batch is
written only after the one before it was synced, so only the last batch of the last segment can be incomplete.

tests/unit/storage/test_segment.py pins the layout.
"""

import struct
from collections.abc import Iterator, Sequence
from pathlib import Path
from zlib import crc32

import msgspec

from pyconsul.raft.messages import NOTHING, Entry, HardState, Position
from pyconsul.system.invariant import invariant

MAGIC = b"PYCWAL\r\n"
VERSION = 1
HEADER = struct.Struct("<8sIQQQ16s8xI")  # magic, version, serial, first index, first sequence, id, crc32
HEADER_BYTES = HEADER.size
FRAME = struct.Struct("<IIBQQ")  # crc32 of the rest, payload length, kind, term, index
FRAME_BYTES = FRAME.size
_HEAD = struct.Struct("<IBQQ")  # the frame header without its crc32
_CRC = struct.Struct("<I")
_COMMIT = struct.Struct("<16sIB")  # payload of a commit frame: segment id, crc32 of the batch's other frames, flags
COMMIT_BYTES = _COMMIT.size
COMMIT_FRAME_BYTES = FRAME_BYTES + COMMIT_BYTES

MAX_PAYLOAD_BYTES = 64 << 20
MAX_BATCH_BYTES = 256 << 20
MAX_SEGMENT_BYTES = 512 << 20  # the largest size at which a segment may still take one more batch
RESERVED_BYTES = 1 << 20  # How much of a segment file is preallocated at a time, ahead of the writes.
MAX_FILE_BYTES = MAX_SEGMENT_BYTES + MAX_BATCH_BYTES + RESERVED_BYTES

# The kinds of frames, and what each stores in a frame's `term`, `index` and payload. No kind is 0, so that zeroed space
# is never read as a frame.
HARD_STATE = 1  # Holds Raft's term and commit index. The payload is the vote and ``HardState.forgotten``.
COMMIT = 2  # Ends a batch. `term` is the batch's number, and `index` the file offset of its first frame.
CONTINUE = 3  # Starts a segment. `term` and `index` identify the last entry before the segment.
RESET = 4  # Drops all stored entries. The log continues after `term` and `index`, which a snapshot covers.
ENTRY = 16  # A Raft entry's frame has the kind ENTRY + `entry.kind`, and the entry's data as its payload.

FLAG_CLOSED = 1  # A commit frame's flag that marks a clean shutdown.

FrameTuple = tuple[int, int, int, bytes, int]  # kind, term, index, payload, offset in the file


class Segment(msgspec.Struct):
    """A segment on disk. ``last``: the highest index of an entry in it that is still part of the log (0: none)."""

    path: Path
    header: SegmentHeader
    last: int = 0


class SegmentDamage(Exception):
    """A log segment has invalid bytes at ``offset``, in the batch that begins at ``start``.

    The caller decides whether the damage is a torn last write or corruption.
    """

    def __init__(self, start: int, offset: int, reason: str, sequence: int) -> None:
        super().__init__(reason)
        self.start = start
        self.offset = offset
        self.reason = reason
        self.sequence = sequence


class UnknownVersion(SegmentDamage):
    """The segment is not corrupt, but was written by a newer pyconsul in a format that this version cannot read."""


class SegmentHeader(msgspec.Struct, frozen=True):
    """The header at the start of a log segment's file.

    ``serial`` numbers the segments in order of creation. ``first_index`` is the log's next index when the segment was
    created. ``sequence`` is the number of the segment's first batch.
    """

    serial: int
    first_index: int
    sequence: int
    id: bytes

    @property
    def name(self) -> str:
        return f"{self.serial:010d}-{self.first_index:020d}-{self.id.hex()}.wal"

    @property
    def salt(self) -> int:
        """The seed of the frames' checksums: a frame of another segment is never valid in this one."""
        return crc32(self.id)

    def encode(self) -> bytes:
        fields = (MAGIC, VERSION, self.serial, self.first_index, self.sequence, self.id)
        return HEADER.pack(*fields, crc32(HEADER.pack(*fields, 0)[:-4]))


class Batch(msgspec.Struct, gc=False):
    """The frames of one synced write to the log, which occupy the bytes from ``start`` to ``end`` of a segment.

    ``frames`` omits the commit frame that ends the batch.
    """

    start: int
    end: int
    sequence: int
    flags: int
    frames: list[FrameTuple]


def decode_header(data: bytes) -> SegmentHeader:
    """Parses a segment's header. Raises SegmentDamage if it is corrupt, or UnknownVersion for a newer format.

    To keep these two cases apart, later formats must leave the magic, the version and the final checksum in place.
    """
    if len(data) < HEADER_BYTES:
        raise SegmentDamage(0, len(data), "the file ends within its header", 0)
    magic, version, serial, first_index, sequence, ident, crc = HEADER.unpack_from(data)
    if magic != MAGIC:
        raise SegmentDamage(0, 0, "this is not the header of a log segment", 0)
    if crc != crc32(data[: HEADER_BYTES - 4]):
        raise SegmentDamage(0, 0, "the checksum of the header is wrong", 0)
    if version != VERSION:
        raise UnknownVersion(0, len(MAGIC), f"format version {version} is not known to this version of pyconsul", 0)
    return SegmentHeader(serial, first_index, sequence, ident)


def encode_batch(
    header: SegmentHeader,
    sequence: int,
    offset: int,
    *,
    position: tuple[int, int, int] | None = None,
    hard_state: HardState | None = None,
    entries: Sequence[Entry] = (),
    flags: int = 0,
) -> bytes:
    """Serializes a batch, including its commit frame, for writing at ``offset`` of the segment.

    ``position``, if given, is the (kind, term, index) of a CONTINUE or RESET frame that starts the batch.
    """
    salt = header.salt
    head_of, crc_of, crc = _HEAD.pack, _CRC.pack, crc32
    parts: list[bytes] = []
    add = parts.append
    if position is not None:
        head = head_of(0, *position)
        add(crc_of(crc(head, salt)))
        add(head)
    if hard_state is not None:
        vote = encode_vote(hard_state)
        head = head_of(len(vote), HARD_STATE, hard_state.term, hard_state.commit)
        add(crc_of(crc(vote, crc(head, salt))))
        add(head)
        add(vote)
    for entry in entries:
        data = bytes(entry.data)
        size = len(data)
        if size > MAX_PAYLOAD_BYTES:
            invariant(False, "an entry is at most 64 MiB", size=size)
        head = head_of(size, ENTRY + entry.kind, entry.term, entry.index)
        parts += crc_of(crc(data, crc(head, salt))), head, data
    body = b"".join(parts)
    invariant(len(body) <= MAX_BATCH_BYTES, "a batch is at most 256 MiB", size=len(body))
    seal = _COMMIT.pack(header.id, crc(body), flags)
    head = head_of(len(seal), COMMIT, sequence, offset)
    return b"".join((body, crc_of(crc(seal, crc(head, salt))), head, seal))


def encode_vote(hard_state: HardState) -> bytes:
    """Serializes the vote and ``HardState.forgotten`` as the payload of a HARD_STATE frame.

    ``forgotten`` is the log position that this server may have acknowledged before it lost its disk. Older versions,
    which do not know that field, read it as part of the vote. That is harmless: they grant no other vote in this term,
    and write the next hard state without the field.
    """
    vote = hard_state.vote.encode(errors="surrogateescape")
    if hard_state.forgotten == NOTHING and b"\0" not in vote:
        return vote
    return b"%b\0%d\0%d" % (vote, *hard_state.forgotten)


def decode_vote(payload: bytes) -> tuple[str, Position]:
    """Parses the payload of a HARD_STATE frame into the vote and ``HardState.forgotten``."""
    vote, *forgotten = payload.rsplit(b"\0", 2)
    if len(forgotten) == 2 and forgotten[0].isdigit() and forgotten[1].isdigit():
        return vote.decode(errors="surrogateescape"), (int(forgotten[0]), int(forgotten[1]))
    return payload.decode(errors="surrogateescape"), NOTHING


def written_bytes(data: bytes) -> int:
    """Returns the length of a segment's data without the preallocated zeros at its end.

    The result may fall a few bytes short, because a batch may end in zeros. No batch consists only of zeros.
    """
    return len(data.rstrip(b"\0"))


def read_batches(data: bytes, header: SegmentHeader) -> Iterator[Batch]:
    """Parses and yields the batches of a segment file. Raises SegmentDamage at the first corrupt record.

    Lengths are checked against the file's size before anything is copied.
    """
    salt = header.salt
    size = len(data)
    written = written_bytes(data)
    view = memoryview(data)
    unpack, crc = FRAME.unpack_from, crc32
    position = HEADER_BYTES
    sequence = header.sequence
    while position < written:
        start = position
        frames: list[FrameTuple] = []
        while True:
            payload = position + FRAME_BYTES
            if payload > size:
                raise SegmentDamage(start, position, "the file ends within a record", sequence)
            want, length, kind, term, index = unpack(data, position)
            end = payload + length
            if length > MAX_PAYLOAD_BYTES or end > size:
                raise SegmentDamage(start, position, f"a record of {length} bytes does not fit into the file", sequence)
            if crc(view[position + 4 : end], salt) != want:
                raise SegmentDamage(start, position, "the checksum of a record is wrong", sequence)
            if kind == COMMIT:
                break
            frames.append((kind, term, index, data[payload:end], position))
            position = end
        if length != _COMMIT.size:
            raise SegmentDamage(start, position, "a commit record has a wrong size", sequence)
        ident, body_crc, flags = _COMMIT.unpack_from(data, payload)
        if ident != header.id or index != start or term != sequence:
            raise SegmentDamage(start, position, f"a commit record of batch {term} at {index} stands here", sequence)
        if crc(view[start:position]) != body_crc:
            raise SegmentDamage(start, position, f"the checksum of batch {sequence} is wrong", sequence)
        position = end
        yield Batch(start, end, sequence, flags, frames)
        sequence += 1


def ends_before_first_commit(data: bytes) -> bool:
    """Whether a segment was cut or zeroed within its header or its first batch, so that nothing of it is usable."""
    try:
        header = decode_header(data)
    except SegmentDamage as damage:
        return written_bytes(data) < HEADER_BYTES and not isinstance(damage, UnknownVersion)
    try:
        return next(read_batches(data, header), None) is None
    except SegmentDamage as damage:
        return not was_followed(data, header, damage)


def was_followed(data: bytes, header: SegmentHeader, damage: SegmentDamage) -> bool:
    """Returns whether another batch was written after the damaged one, which proves that the damaged one was synced.

    It finds commit frames by searching for the segment's ID, which occurs nowhere else after the header, and then
    validates each match.
    """
    written = written_bytes(data)
    at = data.find(header.id, damage.start)
    while at != -1:
        marker = at - FRAME_BYTES
        end = at + _COMMIT.size
        if marker >= damage.start and end <= len(data):
            want, length, kind, sequence, start = FRAME.unpack_from(data, marker)
            if (
                kind == COMMIT
                and length == _COMMIT.size
                and crc32(data[marker + 4 : end], header.salt) == want
                and (sequence > damage.sequence or (start == damage.start and end < written))
            ):
                return True
        at = data.find(header.id, at + 1)
    return False
