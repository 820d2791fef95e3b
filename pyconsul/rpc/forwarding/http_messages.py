"""Forwarded HTTP requests: the messages between client agents and servers.

A client agent has no copy of the state, so it forwards whole requests, and the server handles them like its own. Large
bodies are streamed in chunks, in both directions, with backpressure: the next chunk is sent only when the last was
consumed. So each side buffers at most one chunk, and a large body does not block other requests on the connection.

| method | argument | result |
|---|---|---|
| ``http`` | HttpCall | HttpAnswer |
| ``http.body`` | [id, chunk, whether it is the last] | empty, when the next chunk is wanted. The first chunk is empty |
| ``http.piece`` | id | the next chunk of the response body; empty at the end |
| ``http.end`` | [id, hurry] | empty. ``hurry``: end a blocking query now. Otherwise, cancel the request |
"""

import msgspec

from pyconsul.formats import FORMAT_1, FORMAT_2
from pyconsul.net.method import Method

HTTP = "http"

CHUNK_BYTES = 256 * 1024

CLIENT_HEADER = b"x-pyconsul-client"
"""The header with the HTTP client's address in a forwarded write, for the KV history."""


class HttpCall(msgspec.Struct, array_like=True, forbid_unknown_fields=True, frozen=True, gc=False):
    """An HTTP request that a client agent forwards to a server.

    ``node`` is the agent's name, and ``id`` is unique within that agent. If ``streamed`` is set, the body follows in
    ``http.body`` calls. The other fields are as in ``Request``.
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
    """A server's response to a forwarded HTTP request.

    ``head`` holds the header lines. If ``streamed`` is set, the body has to be fetched with ``http.piece`` calls, and
    ``size`` is its length, if known.
    """

    status: int
    head: bytes
    is_json: bool
    body: bytes
    streamed: bool = False
    size: int | None = None


HTTP_CALL = Method[HttpCall, HttpAnswer](HTTP, FORMAT_2)
HTTP_BODY = Method[tuple[int, bytes, bool], bytes]("http.body", FORMAT_2)
HTTP_PIECE = Method[int, bytes]("http.piece", FORMAT_2)
HTTP_END = Method[tuple[int, bool], bytes]("http.end", FORMAT_1)

encode = msgspec.msgpack.Encoder().encode
