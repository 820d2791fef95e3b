"""Encodes and decodes the state in Raft snapshots.

The same state gives the same bytes on every server, except for the key history, whose pages each server compresses,
purges and may lose independently.

The stream is a magic number, followed by frames: length of the payload (4 bytes, big-endian), kind (1 byte), payload
(msgpack). The first frame is a header with the version and the number of rows of each kind, and the last one marks the
end. Between them are the rows of ``Store.parts``, about 48 KiB per frame. The storage layer adds checksums.

The version is ``Store.format``, the data format (formats.py) that the log has reached, even if no row needs that
format. Formats 1 and 2 are both written as version 1. A header of format 2 is recognized by listing kinds of rows that
format 1 did not know, even if there are no such rows.
"""

import struct
import zlib
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import msgspec

from pyconsul.errors import DecodeError
from pyconsul.formats import FORMAT, FORMAT_1, FORMAT_2
from pyconsul.state.shared_tags import SharedTags
from pyconsul.state.store import CA, HISTORY, Contents
from pyconsul.state.table import Part

MAGIC = b"pyconsul-state\n"
FIRST_VERSION = 1
CHUNK_BYTES_MAX = 64 * 1024
FRAME_BYTES_MAX = 256 * 1024 * 1024  # a frame holds at least one row, and a row may be large
_FRAME_BYTES_TARGET = 48 * 1024
_ROWS_MAX = 512
_COMPRESSION_LEVEL = 1
_SAMPLE_BYTES = 2048
_FRAME_HEAD = struct.Struct(">IB")

_HEAD, _END = 0, 1
_ARRAY_HEAD = struct.Struct(">BI")  # The header of a msgpack array: the byte 0xDD, and the number of items.
_ARRAY = 0xDD


class _Head(msgspec.Struct, array_like=True):
    """The header frame of a snapshot. ``rows`` maps each kind of row to the number of such rows that follow.

    The number for the key history leaves out its pages and gaps.
    """

    version: int
    index: int
    kv_index: int
    rows: dict[int, int]


_encode = msgspec.msgpack.Encoder().encode
_encode_into = msgspec.msgpack.Encoder().encode_into
_head_decoder = msgspec.msgpack.Decoder(_Head)


# Writing


def write_snapshot(contents: Contents) -> Iterator[bytes]:
    """Encodes the state as a snapshot, and yields it in chunks of at most ``CHUNK_BYTES_MAX``.

    Each step does a bounded amount of work: it encodes at most one frame, and may yield an empty chunk.
    """
    is_first = contents.format == FORMAT_1
    counts = {kind: len(rows) for kind, rows in contents.rows.items() if len(rows) or (not is_first and kind < HISTORY)}
    version = FIRST_VERSION if contents.format <= FORMAT_2 else contents.format
    yield MAGIC + _frame(_HEAD, _encode(_Head(version, contents.index, contents.kv_index, counts)))
    for kind, rows in contents.rows.items():
        for payload in row_batches(rows):
            yield from _chunks(_frame(kind, payload)) if payload else (b"",)
    yield _frame(_END, _encode([]))


def row_batches(rows: Iterable[Any]) -> Iterator[bytes]:
    """Encodes rows in batches, and yields each batch as a msgpack array.

    None in ``rows`` is not a row, but a chance for the caller to pause: the generator yields empty bytes for it.
    """
    encoded = bytearray()
    count = 0
    for row in rows:
        if row is None:
            yield b""
            continue
        _encode_into(row, encoded, -1)
        count += 1
        if len(encoded) >= _FRAME_BYTES_TARGET or count == _ROWS_MAX:
            yield _ARRAY_HEAD.pack(_ARRAY, count) + encoded
            encoded.clear()
            count = 0
    if count:
        yield _ARRAY_HEAD.pack(_ARRAY, count) + encoded


def _frame(kind: int, payload: bytes) -> bytes:
    return _FRAME_HEAD.pack(len(payload), kind) + payload


def _chunks(frame: bytes) -> Iterator[bytes]:
    if len(frame) <= CHUNK_BYTES_MAX:
        yield frame
        return
    for at in range(0, len(frame), CHUNK_BYTES_MAX):
        yield frame[at : at + CHUNK_BYTES_MAX]


# Reading


def read_snapshot(chunks: Iterable[bytes], parts: Mapping[int, Part]) -> Contents:
    """Decodes a snapshot from chunks of any size, and returns its contents.

    Raises DecodeError if the stream is not a snapshot, or is corrupt, truncated or too new.
    """
    frames = _frames(chunks)
    kind, payload = next(frames, (_END, b""))
    if kind != _HEAD:
        raise DecodeError("the state snapshot does not begin with a header")
    head: _Head = _decoded(_head_decoder, payload, "head")
    if head.version > FORMAT:
        raise DecodeError(f"the state snapshot has data format {head.version}, this version of pyconsul reads {FORMAT}")
    decoders = {kind: rows_decoder(part.row_type) for kind, part in parts.items()}
    tables: dict[int, list[Any]] = {kind: [] for kind in parts}
    shared_tags = SharedTags()
    for kind, payload in frames:
        if kind == _END:
            break
        decoder = decoders.get(kind)
        if decoder is None:
            raise DecodeError(f"the state snapshot has rows of an unknown kind: {kind}")
        tables[kind].extend(shared_tags.share(_decoded(decoder, payload, f"rows of kind {kind}")))
    else:
        raise DecodeError("the state snapshot ends too early")
    if next(frames, None) is not None:
        raise DecodeError("the state snapshot has data after its end")
    for kind, table in tables.items():
        # The history's rows are generated lazily, so the header does not have their exact number.
        if head.rows.get(kind, 0) != len(table) and kind != HISTORY:
            raise DecodeError(
                f"the state snapshot has {len(table)} rows of kind {kind} instead of {head.rows.get(kind, 0)}"
            )
    return Contents(head.index, head.kv_index, tables, _format_of(head))


def _format_of(head: _Head) -> int:
    if head.version > FIRST_VERSION:
        return head.version
    return FORMAT_2 if any(kind >= CA for kind in head.rows) else FORMAT_1


def encode_rows(rows: Iterable[Any]) -> Iterator[bytes]:
    """Encodes rows of one kind as chunks that ``decode_rows`` reads.

    The chunks are compressed, because they are written to the disks of all servers.
    """
    return map(_compressed, row_batches(rows))


def encode_checked_rows(rows: Iterable[Any], part: Part) -> Iterator[bytes]:
    """Encodes rows as ``encode_rows`` does, but raises DecodeError for a row that ``decode_rows`` would refuse."""
    for payload in row_batches(rows):
        _decoded(rows_decoder(part.row_type), payload, "piece")
        yield _compressed(payload)


def _compressed(payload: bytes) -> bytes:
    """Compresses a payload with zlib, or only wraps it in zlib's format if a sample hardly shrinks.

    Deflate takes the longest for data that it cannot shrink, such as encrypted or compressed values.
    """
    sample = payload[:_SAMPLE_BYTES]
    is_futile = len(payload) > len(sample) and len(zlib.compress(sample, _COMPRESSION_LEVEL)) > 0.85 * len(sample)
    return zlib.compress(payload, 0 if is_futile else _COMPRESSION_LEVEL)


def decode_rows(payload: bytes, part: Part) -> list[Any]:
    """Decodes one chunk from ``encode_rows`` into rows of ``part``. Raises DecodeError if the chunk is malformed."""
    try:
        plain = zlib.decompress(payload)
    except zlib.error as error:
        raise DecodeError(f"the state snapshot has an unreadable piece: {error}") from error
    rows: list[Any] = _decoded(rows_decoder(part.row_type), plain, "piece")
    return rows


def rows_decoder(row_type: Any) -> msgspec.msgpack.Decoder[list[Any]]:
    return msgspec.msgpack.Decoder(list[row_type])


def _decoded(decoder: Any, payload: bytes, what: str) -> Any:
    try:
        return decoder.decode(payload)
    except msgspec.MsgspecError as error:
        raise DecodeError(f"the state snapshot has an unreadable {what}: {error}") from error


def _frames(chunks: Iterable[bytes]) -> Iterator[tuple[int, bytes]]:
    """Splits the stream into frames, and yields the kind and payload of each.

    Raises DecodeError if the stream lacks the magic number, is truncated, or announces a frame that exceeds
    ``FRAME_BYTES_MAX``.
    """
    buffer = bytearray()
    at = 0
    begun = False
    for chunk in chunks:
        buffer += chunk
        if not begun:
            if len(buffer) < len(MAGIC):
                continue
            if not buffer.startswith(MAGIC):
                raise DecodeError("this is not a state snapshot: wrong first bytes")
            begun, at = True, len(MAGIC)
        while len(buffer) - at >= _FRAME_HEAD.size:
            length, kind = _FRAME_HEAD.unpack_from(buffer, at)
            if length > FRAME_BYTES_MAX:
                raise DecodeError(f"the state snapshot has a frame of {length} bytes")
            end = at + _FRAME_HEAD.size + length
            if len(buffer) < end:
                break
            yield kind, bytes(memoryview(buffer)[at + _FRAME_HEAD.size : end])
            at = end
        del buffer[:at]
        at = 0
    if buffer or not begun:
        raise DecodeError("the state snapshot ends in the middle of a frame")
