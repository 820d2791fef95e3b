"""The format of a snapshot file: header, state, trailer (docs/design/storage.md, "Snapshots").

The file is sent to other servers unchanged, so that they can verify the original checksum.
"""

import hashlib
import re
import struct
from collections.abc import Callable, Generator, Iterator
from pathlib import Path
from zlib import crc32

import msgspec

from pyconsul.codec.blake2 import blake2b
from pyconsul.errors import StorageError
from pyconsul.raft.messages import SnapshotMeta
from pyconsul.storage.files import Files, read_all

MAGIC = b"PYCSNAP\n"
VERSION = 1
HEADER = struct.Struct("<8sII16sI")  # magic, version, length of meta, id, crc32 of the fields before it and meta
HEADER_BYTES = HEADER.size
LENGTH = struct.Struct("<Q")
DIGEST_BYTES = 32
TRAILER_BYTES = LENGTH.size + DIGEST_BYTES
MAX_META_BYTES = 1 << 20
READ_BYTES = 1 << 20
SUFFIX = ".snap"
NAME = re.compile(r"([0-9]{20})-([0-9]{20})-([0-9a-f]{32})\.snap")

_encode_meta = msgspec.msgpack.encode
_decode_meta = msgspec.msgpack.Decoder(SnapshotMeta).decode


class SnapshotDamage(Exception):
    """A snapshot file is corrupt. ``offset`` is the position of the damage, as far as it is known."""

    def __init__(self, offset: int, reason: str) -> None:
        super().__init__(reason)
        self.offset = offset
        self.reason = reason


class UnknownSnapshotVersion(SnapshotDamage):
    """The snapshot is not corrupt, but was written by a newer pyconsul in a format that this version cannot read."""


class SnapshotInfo(msgspec.Struct, frozen=True):
    """The metadata and layout of a verified snapshot file.

    ``size`` is the file's size. The serialized state begins at ``data_offset`` and is ``data_bytes`` long.
    """

    meta: SnapshotMeta
    id: bytes
    size: int
    data_offset: int
    data_bytes: int


def file_name(meta: SnapshotMeta, ident: bytes) -> str:
    return f"{meta.term:020d}-{meta.index:020d}-{ident.hex()}{SUFFIX}"


def new_hash() -> hashlib.blake2b:
    """Returns a BLAKE2b hash for a snapshot's checksum. Raises StorageError if Python forbids it, as in FIPS mode."""
    try:
        return blake2b(digest_size=DIGEST_BYTES)
    except (TypeError, ValueError) as error:
        raise StorageError(
            f"servers need BLAKE2b for checksums, and this Python refuses it, as in FIPS mode ({error}): "
            "use another Python, or pyconsul as one file"
        ) from error


def encode_header(meta: SnapshotMeta, ident: bytes) -> bytes:
    encoded = _encode_meta(meta)
    crc = crc32(encoded, crc32(HEADER.pack(MAGIC, VERSION, len(encoded), ident, 0)[:-4]))
    return HEADER.pack(MAGIC, VERSION, len(encoded), ident, crc) + encoded


def decode_header(read: Callable[[int, int], bytes], size: int) -> tuple[SnapshotMeta, bytes, int]:
    """Parses a snapshot's header, and returns the metadata, the file's ID and the offset of the state.

    ``read(length, offset)`` reads from the file, which has ``size`` bytes. Raises SnapshotDamage for an invalid header.
    """
    head = read(HEADER_BYTES, 0)
    if len(head) < HEADER_BYTES:
        raise SnapshotDamage(len(head), "the file ends within its header")
    magic, version, length, ident, crc = HEADER.unpack(head)
    if magic != MAGIC:
        raise SnapshotDamage(0, "this is not the header of a snapshot")
    if length > MAX_META_BYTES or HEADER_BYTES + length + TRAILER_BYTES > size:
        raise SnapshotDamage(len(MAGIC) + 4, f"a description of {length} bytes does not fit into the file")
    encoded = read(length, HEADER_BYTES)
    if crc32(encoded, crc32(head[:-4])) != crc:
        raise SnapshotDamage(0, "the checksum of the header is wrong")
    if version != VERSION:  # the header has the same form in all versions
        raise UnknownSnapshotVersion(len(MAGIC), f"format version {version} is not known to this version of pyconsul")
    try:
        meta = _decode_meta(encoded)
    except msgspec.DecodeError as error:
        raise SnapshotDamage(HEADER_BYTES, f"the description cannot be read: {error}") from error
    return meta, ident, HEADER_BYTES + length


def verify(files: Files, path: Path, progress: Callable[[int], None] | None = None) -> SnapshotInfo:
    """Reads a whole snapshot file to verify its checksums, and returns its metadata and layout.

    ``progress`` is called with the number of bytes done. Raises SnapshotDamage if the file is corrupt, or ``OSError``.
    """
    steps = verify_in_steps(files, path)
    while True:
        try:
            done = next(steps)
        except StopIteration as end:
            info: SnapshotInfo = end.value
            return info
        if progress is not None:
            progress(done)


def verify_in_steps(files: Files, path: Path) -> Generator[int, None, SnapshotInfo]:
    """Verifies a snapshot file like ``verify``, but yields the number of bytes done after each MiB."""
    handle = files.open_read(path)
    try:
        size = files.size(handle)

        def read(length: int, offset: int) -> bytes:
            return read_all(files, handle, length, offset)

        meta, ident, data_offset = decode_header(read, size)
        data_bytes = size - data_offset - TRAILER_BYTES
        digest = new_hash()
        end = size - DIGEST_BYTES
        for offset in range(0, end, READ_BYTES):
            digest.update(read(min(READ_BYTES, end - offset), offset))
            yield offset
        trailer = read(TRAILER_BYTES, end - LENGTH.size)
        if len(trailer) < TRAILER_BYTES or LENGTH.unpack_from(trailer)[0] != data_bytes:
            raise SnapshotDamage(end - LENGTH.size, "its length is not the one noted at its end")
        if digest.digest() != trailer[LENGTH.size :]:
            raise SnapshotDamage(end, "the checksum over the file is wrong")
        return SnapshotInfo(meta, ident, size, data_offset, data_bytes)
    finally:
        files.close(handle)


def read_state(files: Files, path: Path, info: SnapshotInfo) -> Iterator[bytes]:
    """Yields a snapshot's serialized state in chunks of up to 1 MiB, split at arbitrary offsets. May raise
    ``OSError``.
    """
    handle = files.open_read(path)
    try:
        end = info.data_offset + info.data_bytes
        for offset in range(info.data_offset, end, READ_BYTES):
            yield read_all(files, handle, min(READ_BYTES, end - offset), offset)
    finally:
        files.close(handle)
