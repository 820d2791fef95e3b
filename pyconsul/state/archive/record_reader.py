"""Splits the state in a snapshot archive into Consul's records, without interpreting them.

The command line verifies and inspects archives with this module, and so need not load the state store.
"""

from collections.abc import Iterator
from typing import Any

import msgpack

from pyconsul.errors import DecodeError

VALUE_BYTES_MAX = 256 << 20
_UNREADABLE = (ValueError, LookupError, TypeError, msgpack.UnpackException)


class RecordReader:
    """An incremental parser that splits an archive's ``state.bin`` into records.

    Pass each chunk to ``feed``, which yields the type, value and size of each record, and then call ``end``. Both raise
    DecodeError for malformed data. ``index`` is the largest Raft index in the state, as the file's header gives it. The
    header counts towards the size of the first record.
    """

    def __init__(self) -> None:
        self.index = 0
        self._unpacker = msgpack.Unpacker(raw=True, strict_map_key=False, max_buffer_size=VALUE_BYTES_MAX)
        self._fed = self._consumed = 0
        self._has_header = False
        self._kind: int | None = None

    def feed(self, data: bytes) -> Iterator[tuple[int, Any, int]]:
        self._fed += len(data)
        unpacker = self._unpacker
        try:
            unpacker.feed(data)
            for value in unpacker:
                if not self._has_header:
                    self._has_header, self.index = True, value[b"LastIndex"]
                elif self._kind is None:
                    self._kind = _type(value)
                else:
                    kind, self._kind = self._kind, None
                    at, self._consumed = self._consumed, unpacker.tell()
                    yield kind, value, self._consumed - at
        except _UNREADABLE as error:
            raise DecodeError(
                f"the state in the snapshot is unreadable after {self._consumed} bytes: {error!r}"
            ) from error

    def end(self) -> None:
        if not self._has_header or self._kind is not None or self._unpacker.tell() != self._fed:
            raise DecodeError("the state in the snapshot ends in the middle of a record")


def _type(value: Any) -> int:
    if type(value) is not int or not 0 <= value < 128:
        raise DecodeError(f"no type of a record: {value!r}")
    return value
