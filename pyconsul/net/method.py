"""Declares a method of pyconsul's own RPC: the types of argument and result, and the format that introduced it."""

from collections.abc import Callable
from functools import cached_property
from typing import Any, cast, get_args

import msgspec

from pyconsul.errors import DecodeError

_encode = msgspec.msgpack.Encoder().encode


class Method[A, R]:
    """The declaration of an RPC method with its argument and result types, as in ``Method[str, Session](name, since)``.

    Values are serialized with msgpack, except that ``bytes`` are sent unchanged and None is sent as no bytes.

    ``since`` is the data format (formats.py) that introduced the method. Calls are not sent to agents with an older
    format. ``repeatable`` allows a call to be retried on another server, even if the first may have executed it.

    Once released, a method never changes. A different argument or result needs a new method with a new name; only the
    records in them may get new fields at their end. See docs/design/formats.md.
    """

    def __init__(self, name: str, since: int, *, repeatable: bool = False) -> None:
        self.name = name
        self.since = since
        self.repeatable = repeatable

    def __repr__(self) -> str:
        return f"Method({self.name})"

    @cached_property
    def kinds(self) -> tuple[Any, Any]:
        """The type parameters: the types of argument and result."""
        argument, result = get_args(self.__orig_class__)  # type: ignore[attr-defined]
        return argument, result

    @cached_property
    def write(self) -> Callable[[A], bytes]:
        """The function that serializes the method's argument."""
        kind = self.kinds[0]
        if kind is bytes:
            return lambda argument: cast(bytes, argument)
        return (lambda argument: b"") if kind is type(None) else _encode

    @cached_property
    def read(self) -> Callable[[bytes], A]:
        """The function that parses the method's argument. It raises DecodeError for malformed data."""
        return _reader(self.kinds[0], f"unreadable request {self.name}")

    @cached_property
    def read_result(self) -> Callable[[bytes], R]:
        """The function that parses the method's result. It raises DecodeError for malformed data."""
        return _reader(self.kinds[1], f"unreadable result of {self.name}")


def _reader(kind: Any, error_prefix: str) -> Callable[[bytes], Any]:
    if kind is bytes:
        return lambda data: data
    if kind is type(None):
        return lambda data: None
    decode = msgspec.msgpack.Decoder(kind).decode

    def read(data: bytes) -> Any:
        try:
            return decode(data)
        except msgspec.MsgspecError as error:
            raise DecodeError(f"{error_prefix}: {error}") from error

    return read
