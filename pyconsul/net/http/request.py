"""An HTTP request, as received."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator

import msgspec

from pyconsul.codec.utf8 import to_text
from pyconsul.net.http.style import PLAIN, ResponseStyle
from pyconsul.system.time_slices import TimeSlices

READ_METHODS = (b"GET", b"HEAD", b"OPTIONS")

_token = re.compile(
    b"([?&]%b=)[^&]*" % b"".join(b"(?:%c|%%%02x)" % (letter, letter) for letter in b"token"), re.IGNORECASE
)
"""Also if letters of the name are escaped."""


class Request(msgspec.Struct, eq=False):
    """A parsed request.

    - ``headers``: values by lower-case name; the first one counts if a header is repeated.
    - ``body``: None if it was too large to read. ``stream``: the body, if the application streams it.
    - ``announced``: Content-Length, None if there was none.
    - ``from_page``: a browser sent it.
    - ``style``, ``subject``: set by the application: the format of the response, and the key under which metrics count
      the request (None: not at all).
    - ``time_slices``: of its connection, if it has one.
    """

    method: bytes
    target: bytes
    headers: dict[bytes, bytes] = msgspec.field(default_factory=dict)
    body: bytes | None = b""
    announced: int | None = None
    peer: str = ""
    from_page: bool = False
    stream: AsyncIterator[bytes] | None = None
    style: ResponseStyle = PLAIN
    subject: object = None
    time_slices: TimeSlices | None = None

    @property
    def is_abortable(self) -> bool:
        """Whether it ends when its client half-closes, although it is no blocking query. Its subject may say so."""
        return getattr(self.subject, "is_abortable", False)


def without_token(target: bytes) -> str:
    """The target as it may appear in logs: without a token, which is a secret."""
    return to_text(_token.sub(rb"\1<hidden>", target))
