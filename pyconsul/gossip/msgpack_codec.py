"""MessagePack as memberlist and Serf encode it: the old format, with one raw type for text and bytes.

The encoder writes no ``bin`` type. The decoders accept the old and the new string types, but no application-defined
extension types, and return strings as ``bytes``. Text is UTF-8 and not validated; invalid bytes are preserved as
surrogate escapes.
"""

from typing import Any

import msgpack

from pyconsul.errors import DecodeError

# A list header makes the decoder allocate room for all its elements before one was read. Long lists are therefore
# read element by element (serf_messages.py); everything else has short ones.
LIST_LENGTH_MAX = 1024
RECORD_MAX = 32 * 1024
_LENGTH_SIZES = {0xC4: 1, 0xC5: 2, 0xC6: 4, 0xD9: 1, 0xDA: 2, 0xDB: 4}
"""The size of the length field, by string type."""

_BAD_INPUT = (ValueError, TypeError, OverflowError, RecursionError, msgpack.UnpackException)
_packer = msgpack.Packer(use_bin_type=False, unicode_errors="surrogateescape", autoreset=True)


def _no_extension(code: int, data: bytes) -> Any:
    raise ValueError(f"extension type {code}")


def pack(value: object) -> bytes:
    """Encodes dicts, lists, str, bytes, int, bool, float and None."""
    packed: bytes = _packer.pack(value)
    return packed


def unpack_prefix(data: bytes) -> tuple[Any, bytes]:
    """Decodes the first object of ``data``, and returns it with the remaining bytes. Raises DecodeError."""
    try:
        value = msgpack.unpackb(
            data, raw=True, strict_map_key=False, ext_hook=_no_extension, max_array_len=LIST_LENGTH_MAX
        )
    except msgpack.ExtraData as extra:
        return extra.unpacked, bytes(extra.extra)
    except _BAD_INPUT as error:
        raise DecodeError(f"bad msgpack: {error}") from None
    return value, b""


def unpack_map(data: bytes) -> dict[Any, Any]:
    """Decodes the map at the start of ``data``, and ignores trailing bytes as peers do. Raises DecodeError."""
    value, _ = unpack_prefix(data)
    if not isinstance(value, dict):
        raise DecodeError(f"expected a msgpack map, got {type(value).__name__}")
    return value


def raw_at(data: bytes | bytearray, position: int) -> tuple[int, int] | None:
    """Returns the start and end offsets of the string at ``position``; None if its length has not arrived yet.

    Raises DecodeError if the value is not a string.
    """
    if len(data) <= position:
        return None
    kind = data[position]
    if 0xA0 <= kind <= 0xBF:
        return position + 1, position + 1 + kind - 0xA0
    if kind not in _LENGTH_SIZES:
        raise DecodeError(f"expected a msgpack string, got type {kind:#x}")
    begin = position + 1 + _LENGTH_SIZES[kind]
    return (begin, begin + int.from_bytes(data[position + 1 : begin], "big")) if len(data) >= begin else None


class StreamingUnpacker:
    """A streaming decoder for maps and raw bytes, up to ``size_max`` bytes in total.

    A map is limited to 32 KiB: a peer can make the decoder build an object per byte, which blocks all other threads.
    Methods raise DecodeError on invalid bytes; they return None while more input is needed.
    """

    def __init__(self, size_max: int) -> None:
        self._size_max = size_max
        self._data = bytearray()
        self._offered = 0
        self._map_begin = 0
        self._unpacker = msgpack.Unpacker(
            raw=True,
            strict_map_key=False,
            ext_hook=_no_extension,
            read_size=RECORD_MAX,
            max_buffer_size=2 * RECORD_MAX,
            max_array_len=LIST_LENGTH_MAX,
        )

    def feed(self, data: bytes) -> None:
        if len(self._data) + len(data) > self._size_max:
            raise DecodeError("message too long")
        self._data += data

    def next_map(self) -> dict[Any, Any] | None:
        while True:
            try:
                value = self._unpacker.unpack()
                break
            except msgpack.OutOfData:
                if self._offered - self._map_begin >= RECORD_MAX:
                    raise DecodeError("record too long") from None
            except _BAD_INPUT as error:
                raise DecodeError(f"bad msgpack: {error}") from None
            piece = self._data[self._offered : self._map_begin + RECORD_MAX]
            if not piece:
                return None
            self._unpacker.feed(piece)
            self._offered += len(piece)
        self._map_begin = self._unpacker.tell()
        if not isinstance(value, dict):
            raise DecodeError(f"expected a msgpack map, got {type(value).__name__}")
        return value

    def read_bytes(self, count: int) -> bytes | None:
        """Returns the ``count`` raw bytes after the last map, or None until they have arrived. No read may follow."""
        end = self._map_begin + count
        return bytes(self._data[self._map_begin : end]) if len(self._data) >= end else None

    def everything(self) -> bytearray:
        """Returns all bytes received so far."""
        return self._data


class Cursor:
    """A pull parser over a complete buffer. Lists and maps are never built, so a claimed length allocates nothing."""

    def __init__(self, data: bytes) -> None:
        self._unpacker = msgpack.Unpacker(
            raw=True, strict_map_key=False, ext_hook=_no_extension, max_buffer_size=max(1, len(data))
        )
        self._unpacker.feed(data)
        self._data = data

    def _call(self, name: str) -> Any:
        try:
            return getattr(self._unpacker, name)()
        except msgpack.OutOfData:
            raise DecodeError("msgpack cut short") from None
        except _BAD_INPUT as error:
            raise DecodeError(f"bad msgpack: {error}") from None

    def scalar(self) -> Any:
        """Reads a number, a string, a boolean or nil. Raises DecodeError for a list or a map."""
        position = self._unpacker.tell()
        if position < len(self._data) and _is_container(self._data[position]):
            raise DecodeError("expected a single msgpack value, got a list or a map")
        return self._call("unpack")

    def skip(self) -> None:
        self._call("skip")

    def is_nil(self) -> bool:
        """Returns whether the next object is nil, and consumes it if so."""
        position = self._unpacker.tell()
        if position < len(self._data) and self._data[position] == 0xC0:
            self._call("skip")
            return True
        return False

    def map_length(self) -> int:
        length: int = self._call("read_map_header")
        return length

    def list_length(self) -> int:
        length: int = self._call("read_array_header")
        return length


def _is_container(kind: int) -> bool:
    return 0x80 <= kind <= 0x9F or 0xDC <= kind <= 0xDF
