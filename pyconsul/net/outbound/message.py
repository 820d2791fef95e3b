"""The header and body types shared by the HTTP/1 and HTTP/2 clients."""

from collections.abc import AsyncGenerator, Sequence
from typing import NamedTuple

Headers = list[tuple[str, str]]


class Head(NamedTuple):
    """The status and headers of an HTTP response.

    ``status`` is the code with its reason phrase. ``headers`` maps lower-case names to their values. For HTTP/1, it
    holds only the few headers that ``http1._KEPT`` lists.
    """

    code: int
    status: str
    headers: dict[str, list[str]]

    def first(self, name: str) -> str:
        return self.headers.get(name, [""])[0]


Body = AsyncGenerator[bytes]
"""The chunks of a response body. Iterating may raise OSError or DecodeError."""


def with_defaults(headers: Sequence[tuple[str, str]], defaults: Headers) -> Headers:
    """Returns ``headers`` with ``defaults`` filled in for the headers that are missing or empty."""
    given = {name.lower() for name, value in headers if value}
    added = {name.lower(): (name, value) for name, value in defaults if name.lower() not in given}
    return [*added.values(), *(each for each in headers if each[0].lower() not in added)]
