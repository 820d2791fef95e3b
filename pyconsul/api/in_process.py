"""In-process requests: the agent calls its own API without a connection."""

from __future__ import annotations

import asyncio
from contextlib import aclosing

from pyconsul.api.app import App
from pyconsul.api.blocking import response_of
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Response, StreamedResponse
from pyconsul.net.http.streaming import join_json


async def read(app: App, target: str, token: str) -> Response:
    """The response to a GET request, with its whole body. Yields to the event loop between the chunks of a long one."""
    headers = {b"x-consul-token": token.encode("utf-8", "surrogateescape")} if token else {}
    response = await response_of(app.handle(Request(b"GET", target.encode(), headers)))
    if not isinstance(response, StreamedResponse):
        return response
    chunks = []
    async with aclosing(response.pieces) as pieces:
        async for chunk in join_json(pieces, indented=False) if response.is_json else pieces:
            chunks.append(chunk)
            await asyncio.sleep(0)
    return Response(response.status, await asyncio.to_thread(b"".join, chunks), response.head, response.is_json)
