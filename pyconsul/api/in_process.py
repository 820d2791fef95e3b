"""In-process requests: the agent calls its own API without a connection."""

from __future__ import annotations

import asyncio

from pyconsul.api.app import App
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Answer, Response, StreamedResponse


async def response_of(answer: Answer) -> Response:
    """Awaits a deferred response. Cancelling the caller cancels the request."""
    if isinstance(answer, Response):
        return answer
    future: asyncio.Future[Response] = asyncio.get_running_loop().create_future()
    answer.then(lambda response: None if future.done() else future.set_result(response))
    try:
        return await future
    except asyncio.CancelledError:
        answer.cancel()
        raise


async def read(app: App, target: str, token: str) -> tuple[Response, list[bytes]]:
    """The response to a GET request, and its body in chunks.

    For JSON, each chunk is a complete value. Several chunks are lists to be concatenated.
    """
    headers = {b"x-consul-token": token.encode("utf-8", "surrogateescape")} if token else {}
    response = await response_of(app.handle(Request(b"GET", target.encode(), headers)))
    if isinstance(response, StreamedResponse):
        return response, [piece async for piece in response.pieces if piece]
    return response, [response.body]
