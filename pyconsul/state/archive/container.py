"""Reads and writes a snapshot archive's container: a gzipped tar of ``meta.json``, ``state.bin`` and ``SHA256SUMS``.

Both directions stream the data in chunks of bounded size. The error messages are Consul's.
"""

import hashlib
import tarfile
import zlib
from collections.abc import Callable, Iterator
from typing import IO, Any

import msgspec

from pyconsul.codec import json
from pyconsul.errors import DecodeError

META, STATE, SUMS = "meta.json", "state.bin", "SHA256SUMS"
BLOCK = 512
PADDED_TO = 20 * BLOCK
"""Common tar programs pad an archive to a multiple of this size."""
GZIP_HEAD_BYTES = 10
GZIP_MAGIC = b"\x1f\x8b"
PIECE_BYTES = 1 << 18
READ_BYTES = 65_536
SMALL_BYTES_MAX = 1 << 20
"""The maximum size of ``meta.json`` and of ``SHA256SUMS``."""

_GZIP = 16 + zlib.MAX_WBITS
_LEVEL = 1
_READ, _HASH = "failed to read snapshot file: ", "failed checking integrity of snapshot: "
_CUT_OFF = {
    META: "failed to read snapshot metadata",
    STATE: "failed to read or write snapshot data",
    SUMS: "failed to read snapshot hashes",
}


class Meta(msgspec.Struct, rename="pascal"):
    """The contents of an archive's ``meta.json``. The Raft term and the list of servers matter only to Consul."""

    version: int = 1
    id: str = msgspec.field(default="", name="ID")
    index: int = 0
    term: int = 0
    peers: str | None = None
    configuration: dict[str, Any] = {}
    configuration_index: int = 0
    size: int = 0
    drop_unknown_fields: bool | msgspec.UnsetType = msgspec.UNSET
    """Whether a restore may drop fields that could restrict access. Unlike a parameter, this passes any agent."""


# Writing


class ArchiveWriter:
    """A streaming writer of a snapshot archive.

    Call ``begin``, then ``write`` for each chunk of ``state.bin``, then ``end``. Each returns the archive's next bytes.
    """

    def __init__(self, mtime: int) -> None:
        self._mtime = mtime
        self._gzip = zlib.compressobj(_LEVEL, zlib.DEFLATED, _GZIP)
        self._hashes = {META: hashlib.sha256(), STATE: hashlib.sha256()}
        self._size = 0

    def begin(self, meta: Meta) -> bytes:
        text = json.encode(msgspec.to_builtins(meta)) + b"\n"
        self._hashes[META].update(text)
        self._size = meta.size
        return self._gzip.compress(self._head(META, len(text)) + _padded(text) + self._head(STATE, meta.size))

    def write(self, piece: bytes) -> bytes:
        self._hashes[STATE].update(piece)
        return self._gzip.compress(piece)

    def end(self) -> bytes:
        sums = "".join(f"{found.hexdigest()}  {name}\n" for name, found in self._hashes.items()).encode()
        rest = bytes(-self._size % BLOCK) + self._head(SUMS, len(sums)) + _padded(sums) + bytes(2 * BLOCK)
        return self._gzip.compress(rest) + self._gzip.flush()

    def _head(self, name: str, size: int) -> bytes:
        info = tarfile.TarInfo(name)
        info.size, info.mode, info.mtime = size, 0o600, self._mtime
        return info.tobuf(tarfile.USTAR_FORMAT)


def _padded(data: bytes) -> bytes:
    return data + bytes(-len(data) % BLOCK)


# Reading


def state_in(file: IO[bytes], archive: ArchiveReader) -> Iterator[bytes]:
    """Reads an archive file from its start, and yields the chunks of its ``state.bin``.

    Raises DecodeError if the archive is damaged.
    """
    if file.seekable():
        file.seek(0)
    while data := file.read(READ_BYTES):
        yield from archive.feed(data)
    archive.end()


class ArchiveReader:
    """An incremental parser and verifier of a snapshot archive.

    Pass each chunk of the archive to ``feed``, which yields chunks of ``state.bin``, and then call ``end``. Both raise
    DecodeError if the archive is damaged.
    """

    def __init__(self) -> None:
        self._gzip = zlib.decompressobj(_GZIP)
        self._first: bytes | None = b""
        """The first bytes of the input, buffered until they fill a gzip header; None afterwards."""
        self._buffer = bytearray()
        self._step: Callable[[ArchiveReader], Iterator[bytes]] = ArchiveReader._head
        self._name = ""
        self._left = self._padding = self._state_size = self._tar_bytes = 0
        self._small = {META: bytearray(), SUMS: bytearray()}
        self._hashes = {META: hashlib.sha256(), STATE: hashlib.sha256()}
        self._behind = 0
        """The number of decompressed bytes that follow the end of the tar."""
        self._behind_is_empty = True
        self._over = False

    def feed(self, data: bytes) -> Iterator[bytes]:
        if self._first is not None:
            self._first += data
            if len(self._first) < GZIP_HEAD_BYTES:
                return
            data, self._first = self._first, None
        while data:
            try:
                plain = self._gzip.decompress(data, PIECE_BYTES)
            except zlib.error as error:
                if self._tar_bytes:
                    raise DecodeError(f"{_READ}{self._where()}: gzip: invalid checksum") from error
                hint = ": it is unpacked, so pack it: gzip < FILE > NEW_FILE" if data.startswith(META.encode()) else ""
                raise DecodeError(f"failed to decompress snapshot: gzip: invalid header{hint}") from error
            if self._gzip.eof and self._gzip.unused_data:
                raise DecodeError("unexpected EOF")
            data = self._gzip.unconsumed_tail
            self._tar_bytes += len(plain)
            self._buffer += plain
            yield from self._go_on()
        while not self._gzip.eof and (plain := self._gzip.decompress(b"", PIECE_BYTES)):
            self._tar_bytes += len(plain)
            self._buffer += plain
            yield from self._go_on()

    def end(self) -> Meta:
        """Verifies that the archive is complete and its checksums match, and returns its metadata."""
        if self._first is not None:
            raise DecodeError(f"failed to decompress snapshot: {'unexpected ' if self._first else ''}EOF")
        if not self._over:
            raise DecodeError(f"{_READ}{self._where()}: unexpected EOF")
        self._check_sums()
        if self._behind and not (self._behind_is_empty and self._tar_bytes % PADDED_TO == 0):
            raise DecodeError(f"{self._behind} unread uncompressed bytes remain")
        if not self._gzip.eof:
            raise DecodeError("unexpected EOF")
        meta = self.read_meta()
        if meta.version not in (0, 1):
            raise DecodeError(f"Raft error when restoring snapshot: unsupported snapshot version {meta.version}")
        if meta.size != self._state_size:
            sizes = f"({self._state_size} != {meta.size})"
            raise DecodeError(
                f"Raft error when restoring snapshot: failed to write snapshot, size didn't match {sizes}"
            )
        return meta

    def _where(self) -> str:
        return _CUT_OFF.get(self._name, "failed reading snapshot")

    def _go_on(self) -> Iterator[bytes]:
        """Parses as much of the buffered tar data as possible, yielding the chunks of ``state.bin``."""
        while self._buffer:
            before = len(self._buffer)
            yield from self._step(self)
            if len(self._buffer) == before:
                return

    def _head(self) -> Iterator[bytes]:
        buffer = self._buffer
        if len(buffer) < BLOCK:
            return
        block = bytes(buffer[:BLOCK])
        if not any(block):
            if len(buffer) < 2 * BLOCK:
                return
            if any(buffer[BLOCK : 2 * BLOCK]):
                raise DecodeError(f"{_READ}failed reading snapshot: archive/tar: invalid tar header")
            del buffer[: 2 * BLOCK]
            self._over, self._step = True, ArchiveReader._rest
            return
        try:
            info = tarfile.TarInfo.frombuf(block, "utf-8", "surrogateescape")
        except tarfile.HeaderError as error:
            hint = (
                ": it is packed twice, so unpack it: gunzip < FILE > NEW_FILE" if block.startswith(GZIP_MAGIC) else ""
            )
            raise DecodeError(f"{_READ}failed reading snapshot: archive/tar: invalid tar header{hint}") from error
        if info.name not in _CUT_OFF:
            raise DecodeError(f'{_READ}unexpected file "{info.name}" in snapshot')
        del buffer[:BLOCK]
        self._name, self._left, self._padding = info.name, info.size, -info.size % BLOCK
        self._step = ArchiveReader._body
        if not info.size:
            self._name, self._step = "", ArchiveReader._head
        yield from ()

    def _body(self) -> Iterator[bytes]:
        buffer = self._buffer
        if self._left:
            piece = bytes(buffer[: self._left])
            del buffer[: len(piece)]
            self._left -= len(piece)
            if self._name in self._hashes:
                self._hashes[self._name].update(piece)
            if self._name == STATE:
                self._state_size += len(piece)
                yield piece
            else:
                self._keep(piece)
        if not self._left:
            padding = min(self._padding, len(buffer))
            del buffer[:padding]
            self._padding -= padding
            if not self._padding:
                self._name, self._step = "", ArchiveReader._head

    def _keep(self, piece: bytes) -> None:
        content = self._small[self._name]
        content += piece
        if len(content) > SMALL_BYTES_MAX:
            raise DecodeError(f'{_READ}"{self._name}" is larger than {SMALL_BYTES_MAX} bytes')

    def _rest(self) -> Iterator[bytes]:
        self._behind += len(self._buffer)
        self._behind_is_empty = self._behind_is_empty and not any(self._buffer)
        self._buffer.clear()
        yield from ()

    def _check_sums(self) -> None:
        missing = dict.fromkeys(self._hashes)
        for line in self._small[SUMS].decode("utf-8", "replace").splitlines():
            digest, _, name = line.partition("  ")
            found = self._hashes.get(name)
            if found is None:
                raise DecodeError(f'{_READ}{_HASH}list missing hash for "{name}"')
            if digest != found.hexdigest():
                raise DecodeError(f'{_READ}{_HASH}hash check failed for "{name}"')
            missing.pop(name, None)
        for name in missing:
            raise DecodeError(f'{_READ}{_HASH}file missing for "{name}"')

    @property
    def has_meta(self) -> bool:
        """Whether ``meta.json`` has been reached."""
        return bool(self._small[META])

    def read_meta(self) -> Meta:
        """Parses ``meta.json``, which usually precedes ``state.bin``. Only ``end`` verifies its checksum."""
        try:
            return msgspec.json.decode(bytes(self._small[META]), type=Meta)
        except msgspec.MsgspecError as error:
            raise DecodeError(f"{_READ}failed to decode snapshot metadata: {error}") from error
