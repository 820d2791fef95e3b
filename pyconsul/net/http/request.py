"""An HTTP request, as received."""

import re
from collections.abc import AsyncIterator

import msgspec

from pyconsul.codec.utf8 import to_text
from pyconsul.net.http.style import PLAIN, ResponseStyle
from pyconsul.system.time_slices import TimeSlices

READ_METHODS = (b"GET", b"HEAD", b"OPTIONS")

_token = re.compile(
    b"([?&;]%b=)[^&]*" % b"".join(b"(?:%c|%%%02x)" % (letter, letter) for letter in b"token"), re.IGNORECASE
)
"""Matches the ``token`` query parameter, even if letters of its name are percent-encoded."""
_token_in_path = re.compile(rb"(v1/+acl/+(?:clone|create|destroy|info|list|update)/)[^?]+")
"""Matches the secret in a path of Consul's legacy ACL API. These endpoints do not exist, but old clients call them."""


class Request(msgspec.Struct, eq=False):
    """A parsed HTTP request.

    - ``headers`` maps lower-case names to values. If a header is repeated, the first value counts.
    - ``body`` is None if the body was too large to read. ``stream`` yields the body if the application streams it.
    - ``announced`` is the length of the body according to the headers, or None if it is unknown.
    - ``from_page`` is True if a browser sent the request.
    - ``style``, set by the application, is the format of the response.
    - ``subject``, set by the application, is the key under which metrics count the request. None means uncounted.
    - ``time_slices`` is the scheduler of the request's connection, if there is one.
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
        """Whether the request is cancelled when the client half-closes, even if it is not a blocking query.

        The application opts in by setting ``subject`` to an object whose ``is_abortable`` is true.
        """
        return getattr(self.subject, "is_abortable", False)


def without_token(target: bytes) -> str:
    """Returns the request target with the ACL tokens in its path and query hidden, so that it is safe to log."""
    return to_text(_token.sub(rb"\1<hidden>", _token_in_path.sub(rb"\1<hidden>", target)))
