"""Encodes and decodes the calls and replies of Consul's RPC. No IO.

A call is two MessagePack values: ``{"ServiceMethod", "Seq"}`` and the argument. A reply is ``{"ServiceMethod", "Seq",
"Error"}`` and the result. Consul uses the old MessagePack format, which has one type for strings and bytes.
"""

from functools import partial
from typing import Any, NamedTuple

import msgpack

from pyconsul.errors import DecodeError

VALUES_MAX = 200_000
"""The maximum number of MessagePack values in a call, which take far more memory decoded than encoded. It is high
because Consul's servers request all new tokens of another datacenter at once."""
SMALL_BYTES = 2048
"""Input up to this size is decoded without counting its values first."""


class RpcCall(NamedTuple):
    """A decoded RPC call. The strings in ``argument`` are decoded with ``surrogateescape``, as they may be binary."""

    method: str
    number: int
    argument: Any
    size: int = 0
    """The size of the encoded call, in bytes."""


def _size_tables() -> tuple[list[int], list[int], dict[int, tuple[int, int, int]]]:
    """Builds three lookup tables for scanning MessagePack, each indexed by the first byte of a value.

    The first gives the value's size, and the second the number of values nested in it. The third covers types with a
    length prefix: it gives the width of the prefix, the extra bytes to add, and the values per counted item (0 if the
    prefix counts bytes).
    """
    sizes, inner = [1] * 256, [0] * 256
    for count in range(16):
        inner[0x80 + count] = 2 * count
        inner[0x90 + count] = count
    for count in range(32):
        sizes[0xA0 + count] = 1 + count
    for first, size in zip((0xCA, 0xCB, *range(0xCC, 0xD4)), (4, 8, 1, 2, 4, 8, 1, 2, 4, 8), strict=True):
        sizes[first] = 1 + size
    for first, size in zip(range(0xD4, 0xD9), (1, 2, 4, 8, 16), strict=True):
        sizes[first] = 2 + size
    prefixed = {0xDC: (2, 0, 1), 0xDD: (4, 0, 1), 0xDE: (2, 0, 2), 0xDF: (4, 0, 2)}
    for firsts, more in (((0xC4, 0xC5, 0xC6), 0), ((0xC7, 0xC8, 0xC9), 1), ((0xD9, 0xDA, 0xDB), 0)):
        prefixed |= {first: (1 << power, more, 0) for power, first in enumerate(firsts)}
    for first in prefixed:
        sizes[first] = 0
    return sizes, inner, prefixed


_SIZES, _INNER, _PREFIXED = _size_tables()


def as_bytes(text: str) -> bytes:
    """Returns the original bytes of a string that was decoded from an RPC message."""
    return text.encode("utf-8", "surrogateescape")


def as_wire_string(data: bytes) -> str:
    """Returns the string that is encoded as exactly these bytes in an RPC message."""
    return data.decode("utf-8", "surrogateescape")


def unpack_all(text: str) -> list[Any]:
    """Decodes the MessagePack values embedded in a binary string. Raises DecodeError."""
    data = text.encode("utf-8", "surrogateescape")
    reader, found = ValueReader(len(data)), list[Any]()
    reader.feed(data)
    while reader.waiting_bytes:
        if not reader.is_complete():
            raise DecodeError("unreadable call: it ends in the middle of a value")
        found += reader.take()
    return found


_unpack = partial(msgpack.unpackb, raw=False, unicode_errors="surrogateescape", strict_map_key=False)


class ValueReader:
    """An incremental MessagePack decoder with size limits.

    ``feed`` it bytes, and ``take`` the next ``count`` values once it ``is_complete``. No value is decoded before all of
    it has arrived. ``waiting_bytes`` counts the bytes that are buffered and not yet taken.
    """

    VALUES_MAX = VALUES_MAX

    def __init__(self, bytes_max: int, count: int = 1) -> None:
        self._bytes_max = bytes_max
        self._count = count
        self._list_head = pack_list_head(count)
        """An array header that is put before the ``count`` values, so that they can be decoded in one step."""
        self._data = bytearray()
        self._reset()

    def _reset(self) -> None:
        self._decoded: list[Any] = []
        """Values that were small enough to be decoded without a scan."""
        self._at = 0
        """The offset after the last scanned value, which may not have arrived completely."""
        self._missing = 1
        self._values = 0
        """The number of values scanned so far. Only while it is 0 is the buffer sure to begin with the first value."""
        self._ends: list[int] = []

    @property
    def waiting_bytes(self) -> int:
        return len(self._data)

    def feed(self, data: bytes) -> None:
        self._data += data

    def is_complete(self) -> bool:
        """Returns whether the next ``count`` values have fully arrived. Raises DecodeError if they exceed the limits.

        The scan resumes where it stopped, so a value costs no more to scan in many chunks than in one.
        """
        if self._decoded or (not self._values and self._decode_small()):
            return True
        while len(self._ends) < self._count:
            if not self._find_end():
                return False
            self._ends.append(self._at)
            self._missing = 1
        return True

    def take(self) -> list[Any]:
        """Removes and decodes the next ``count`` values. Raises DecodeError if they are malformed."""
        data, ends = self._data, self._ends
        try:
            return self._decoded or [_unpack(data[begin:end]) for begin, end in zip([0, *ends], ends, strict=False)]
        except (ValueError, TypeError, msgpack.UnpackException) as error:  # A map as a key raises TypeError.
            raise DecodeError(f"unreadable call: {error!r}") from error
        finally:
            del data[: ends[-1]]
            self._reset()

    def _decode_small(self) -> bool:
        """Decodes all values at once if the input is small and complete. Returns whether it did so.

        Small input needs no scan, because it cannot hold more values than bytes.
        """
        size = len(self._data)
        if size > SMALL_BYTES or size > self._bytes_max:
            return False
        try:
            self._decoded = _unpack(self._list_head + self._data)
        except msgpack.ExtraData as more:
            self._decoded = more.unpacked
            size -= len(more.extra)
        except ValueError, TypeError, msgpack.UnpackException:  # The input is incomplete or malformed.
            return False
        self._ends = [size]
        return True

    def rest(self) -> bytes:
        """Returns the buffered bytes that follow the values already taken."""
        return bytes(self._data)

    def _find_end(self) -> bool:
        data, at, missing, values = self._data, self._at, self._missing, self._values
        size = len(data)
        while missing and at < size:
            first = data[at]
            length = _SIZES[first]
            if length:
                inner = _INNER[first]
            else:
                width, more, each = _PREFIXED[first]
                if at + 1 + width > size:
                    break
                count = int.from_bytes(data[at + 1 : at + 1 + width], "big")
                length = 1 + width + (0 if each else count + more)
                inner = count * each
            at += length
            missing += inner - 1
            values += 1
            if at > self._bytes_max or values + missing > self.VALUES_MAX:
                raise DecodeError(f"a call of more than {self._bytes_max} bytes or {self.VALUES_MAX} values")
        self._at, self._missing, self._values = at, missing, values
        return not missing and at <= size


class CallReader(ValueReader):
    """An incremental decoder for a sequence of RPC calls, each a header followed by an argument."""

    def __init__(self, bytes_max: int) -> None:
        super().__init__(bytes_max, 2)

    def next(self) -> RpcCall:
        """Returns the next call, once ``is_complete`` is true. Raises DecodeError if the call is malformed."""
        before = self.waiting_bytes
        head, argument = self.take()
        method, number = (head.get("ServiceMethod"), head.get("Seq")) if isinstance(head, dict) else (None, None)
        if not isinstance(method, str) or not isinstance(number, int):
            raise DecodeError("a call without a method or a number")
        return RpcCall(method, number, argument, before - self.waiting_bytes)


_packer = msgpack.Packer(use_bin_type=False, unicode_errors="surrogateescape")
EMPTY_RESULT = b"\x80"
"""An empty MessagePack map, which is sent as the result of a call that failed or returns nothing."""


def pack(value: Any) -> bytes:
    packed: bytes = _packer.pack(value)
    return packed


def pack_list_head(size: int) -> bytes:
    """Returns the MessagePack header of an array of ``size`` values."""
    head: bytes = _packer.pack_array_header(size)
    return head


def pack_map_head(size: int) -> bytes:
    """Returns the MessagePack header of a map of ``size`` pairs."""
    head: bytes = _packer.pack_map_header(size)
    return head


def encode_reply(call: RpcCall, result: bytes, error: str = "") -> bytes:
    """Encodes the reply to a call: its header, followed by ``result``, which must already be MessagePack."""
    return pack({"ServiceMethod": call.method, "Seq": call.number, "Error": error}) + result
