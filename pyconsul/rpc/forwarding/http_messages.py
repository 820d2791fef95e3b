"""Forwarded HTTP requests: the messages between client agents and servers.

A client agent has no copy of the state, so it forwards whole requests, and the server handles them like its own. Large
bodies are sent in pieces, in both directions. The next piece is sent only when the last one was consumed, so each side
buffers one piece at most, and a large body does not block other requests on the connection.

| method | argument | result |
|---|---|---|
| ``http`` | HttpCall | HttpAnswer |
| ``http.body`` | [id, piece, whether it is the last] | empty, when the next piece is wanted. The first piece is empty |
| ``http.piece`` | id | the next piece of the response body; empty at the end |
| ``http.end`` | [id, hurry] | empty. ``hurry``: answer a blocking read now. Otherwise, drop the request |
"""

from __future__ import annotations

import msgspec

from pyconsul.formats import FIRST, SECOND
from pyconsul.net.method import Method

HTTP = "http"

PIECE_BYTES = 256 * 1024

CLIENT_HEADER = b"x-pyconsul-client"
"""The address of the client whose write is forwarded, for the history of keys. Older servers ignore it."""


class HttpCall(msgspec.Struct, array_like=True, forbid_unknown_fields=True, frozen=True, gc=False):
    """A forwarded request. ``id`` is unique for the client, ``node`` is its node name; the rest is as in api.request.

    ``streamed``: the body follows with ``http.body``.
    """

    id: int
    node: str
    method: bytes
    target: bytes
    headers: dict[bytes, bytes]
    body: bytes | None
    announced: int | None
    streamed: bool


class HttpAnswer(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A response. ``head``: header lines. ``streamed``: fetch the body with ``http.piece``. ``size``: its length, if
    known.
    """

    status: int
    head: bytes
    is_json: bool
    body: bytes
    streamed: bool = False
    size: int | None = None


HTTP_CALL = Method[HttpCall, HttpAnswer](HTTP, SECOND)
HTTP_BODY = Method[tuple[int, bytes, bool], bytes]("http.body", SECOND)
HTTP_PIECE = Method[int, bytes]("http.piece", SECOND)
HTTP_END = Method[tuple[int, bool], bytes]("http.end", FIRST)

encode = msgspec.msgpack.Encoder().encode
