"""Calls and their answers, as bytes of a stream. No IO.

A call is two values of MessagePack: ``{"ServiceMethod", "Seq"}`` and the argument; an answer is ``{"ServiceMethod",
"Seq", "Error"}`` and the result. It is the older MessagePack, in which texts and bytes are the same.
"""

from __future__ import annotations

from functools import partial
from typing import Any, NamedTuple

import msgpack

from pyconsul.errors import DecodeError

VALUES_MAX = 200_000
"""One call may have so many values: as objects they take far more memory than as bytes. Consul's servers ask for all
new tokens of another datacenter at once."""
SMALL_BYTES = 2048
"""Values of up to so many bytes are made without counting what is in them."""


class Call(NamedTuple):
    """``argument``: texts that are not UTF-8 have surrogates in place of the bytes that do not fit."""

    method: str
    number: int
    argument: Any


def _extents() -> tuple[list[int], list[int], dict[int, tuple[int, int, int]]]:
    """For each first byte of a value: how long it is, and how many values are in it.

    The third result is for those that have their length behind that byte: in so many bytes, to which so much is added,
    and how many values there are for each (0: it counts bytes).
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
    told = {0xDC: (2, 0, 1), 0xDD: (4, 0, 1), 0xDE: (2, 0, 2), 0xDF: (4, 0, 2)}
    for firsts, more in (((0xC4, 0xC5, 0xC6), 0), ((0xC7, 0xC8, 0xC9), 1), ((0xD9, 0xDA, 0xDB), 0)):
        told |= {first: (1 << power, more, 0) for power, first in enumerate(firsts)}
    for first in told:
        sizes[first] = 0
    return sizes, inner, told


_SIZES, _INNER, _TOLD = _extents()


def as_bytes(text: str) -> bytes:
    """What a text of a call was."""
    return text.encode("utf-8", "surrogateescape")


def as_sent(data: bytes) -> str:
    """The text that stands for bytes in a call."""
    return data.decode("utf-8", "surrogateescape")


def unpack_all(text: str) -> list[Any]:
    """The values in a text that stands for bytes. Raises DecodeError."""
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
    """``feed`` what came, and ``take`` the next values, ``count`` of them, when they are ``is_complete``.

    ``waiting_bytes``: what is not taken yet. Nothing is made of a value before all of it is there.
    """

    VALUES_MAX = VALUES_MAX

    def __init__(self, bytes_max: int, count: int = 1) -> None:
        self._bytes_max = bytes_max
        self._count = count
        self._data = bytearray()
        self._begin()

    def _begin(self) -> None:
        self._made: list[Any] = []
        """Values that were small enough to be made without a look at their size."""
        self._at = 0
        """Behind the last value that was looked at, which may not be there as a whole."""
        self._missing = 1
        self._values = 0
        self._ends: list[int] = []

    @property
    def waiting_bytes(self) -> int:
        return len(self._data)

    def feed(self, data: bytes) -> None:
        self._data += data

    def is_complete(self) -> bool:
        """Raises DecodeError for values that are too large.

        It goes on from where the last look ended, so that a value in many pieces costs no more than one.
        """
        if not self._at and self._make_small():
            return True
        while len(self._ends) < self._count:
            if not self._find_end():
                return False
            self._ends.append(self._at)
            self._missing = 1
        return True

    def take(self) -> list[Any]:
        """Raises DecodeError for what has no meaning."""
        data, ends = self._data, self._ends
        try:
            return self._made or [_unpack(data[begin:end]) for begin, end in zip([0, *ends], ends, strict=False)]
        except (ValueError, TypeError, msgpack.UnpackException) as error:  # TypeError: a map as the name of a field
            raise DecodeError(f"unreadable call: {error!r}") from error
        finally:
            del data[: ends[-1]]
            self._begin()

    def _make_small(self) -> bool:
        """Makes all values at once if they are there. There are no more values than bytes."""
        rest = bytes(self._data)
        if len(rest) > min(SMALL_BYTES, self._bytes_max):
            return False
        made = list[Any]()
        while len(made) < self._count:
            try:
                made.append(_unpack(rest))
                rest = b""
            except msgpack.ExtraData as more:
                made.append(more.unpacked)
                rest = more.extra
            except (ValueError, TypeError, msgpack.UnpackException):  # something is missing, or has no meaning
                return False
        self._made = made
        self._ends = [len(self._data) - len(rest)]
        return True

    def rest(self) -> bytes:
        """What came behind the values that were taken."""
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
                width, more, each = _TOLD[first]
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
    """Reads one call after the other."""

    def __init__(self, bytes_max: int) -> None:
        super().__init__(bytes_max, 2)

    def next(self) -> Call:
        """Raises DecodeError for what is no call."""
        head, argument = self.take()
        method, number = (head.get("ServiceMethod"), head.get("Seq")) if isinstance(head, dict) else (None, None)
        if not isinstance(method, str) or not isinstance(number, int):
            raise DecodeError("a call without a method or a number")
        return Call(method, number, argument)


_packer = msgpack.Packer(use_bin_type=False, unicode_errors="surrogateescape")
NOTHING = b"\x80"
"""The result of a call that failed, or has none."""


def pack(value: Any) -> bytes:
    packed: bytes = _packer.pack(value)
    return packed


def pack_list_head(size: int) -> bytes:
    """So many values follow."""
    head: bytes = _packer.pack_array_header(size)
    return head


def pack_map_head(size: int) -> bytes:
    """So many pairs of values follow."""
    head: bytes = _packer.pack_map_header(size)
    return head


def encode_answer(call: Call, result: bytes, error: str = "") -> bytes:
    """``result``: packed."""
    return pack({"ServiceMethod": call.method, "Seq": call.number, "Error": error}) + result
