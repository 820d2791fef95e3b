"""Declares a method of pyconsul's own RPC: the types of argument and result, and the format that introduced it."""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property
from typing import Any, Generic, TypeVar, cast, get_args

import msgspec

from pyconsul.errors import DecodeError

A = TypeVar("A")
R = TypeVar("R")

_encode = msgspec.msgpack.Encoder().encode


class Method(Generic[A, R]):
    """``Method[str, Session](name, since)``: an RPC method with the types of its argument and its result. ``bytes`` are
    sent as they are, and None as no bytes.

    ``since``: the format (formats.py) that introduced it. It is not sent to agents of older versions.
    ``repeatable``: a call is sent again, to another server, although one may have executed it.

    Once released, a method never changes. Another argument or result needs a new method with a new name; only the
    records in them may get new fields at their end. Design: docs/design/formats.md.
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
        """Encodes an argument."""
        kind = self.kinds[0]
        if kind is bytes:
            return lambda argument: cast(bytes, argument)
        return (lambda argument: b"") if kind is type(None) else _encode

    @cached_property
    def read(self) -> Callable[[bytes], A]:
        """Decodes an argument. Raises DecodeError."""
        return _reader(self.kinds[0], f"unreadable request {self.name}")

    @cached_property
    def read_result(self) -> Callable[[bytes], R]:
        """Raises DecodeError."""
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
