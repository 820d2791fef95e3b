"""What HTTP/1 and HTTP/2 have in common."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence
from typing import NamedTuple

Headers = list[tuple[str, str]]


class Head(NamedTuple):
    """Of a response. ``status``: the code with its reason. ``headers``: the values by lower-case name."""

    code: int
    status: str
    headers: dict[str, list[str]]

    def first(self, name: str) -> str:
        return self.headers.get(name, [""])[0]


Body = AsyncGenerator[bytes, None]
"""The pieces of a response's body. Raises OSError and DecodeError."""


def with_defaults(headers: Sequence[tuple[str, str]], defaults: Headers) -> Headers:
    """The headers, with each default that they lack or leave empty."""
    given = {name.lower() for name, value in headers if value}
    added = {name.lower(): (name, value) for name, value in defaults if name.lower() not in given}
    return [*added.values(), *(each for each in headers if each[0].lower() not in added)]
