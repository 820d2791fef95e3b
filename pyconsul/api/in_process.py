"""In-process requests: the agent calls its own API without a connection."""

from __future__ import annotations

from pyconsul.api.app import App
from pyconsul.api.blocking import response_of
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Response, StreamedResponse


async def read(app: App, target: str, token: str) -> tuple[Response, list[bytes]]:
    """The response to a GET request, and its body in chunks.

    For JSON, each chunk is a complete value. Several chunks are lists to be concatenated.
    """
    headers = {b"x-consul-token": token.encode("utf-8", "surrogateescape")} if token else {}
    response = await response_of(app.handle(Request(b"GET", target.encode(), headers)))
    if isinstance(response, StreamedResponse):
        return response, [piece async for piece in response.pieces if piece]
    return response, [response.body]
