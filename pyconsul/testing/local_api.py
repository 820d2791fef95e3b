"""The HTTP API over an in-memory store, called without a connection."""

from __future__ import annotations

from collections.abc import Coroutine
from typing import Any

from msgspec.structs import replace

from pyconsul.api import blocking
from pyconsul.api.app import App
from pyconsul.api.context import Api
from pyconsul.api.feed.publisher import Publisher
from pyconsul.codec import json
from pyconsul.local.events import EventBuffer
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Answer, Response
from pyconsul.net.http.response_info import NO_INFO
from pyconsul.system.clock import SystemClock, seeded_random
from pyconsul.testing.config import Settings, apply_settings, config_of
from pyconsul.testing.local_backend import LocalBackend


async def response_of(answer: Answer | Coroutine[Any, Any, Answer]) -> Response:
    """Waits for it if necessary."""
    return await blocking.response_of(await answer if isinstance(answer, Coroutine) else answer)


class LocalApi:
    """Needs a running event loop."""

    def __init__(self, settings: Settings | None = None) -> None:
        self.backend = LocalBackend()
        self.api = Api(self.backend, config_of(settings), EventBuffer(), SystemClock(), seeded_random(1))
        self.api.subscribe = Publisher(self.api).subscribe
        self.app = App(self.api)
        if settings is not None:
            apply_settings(self.app, settings)

    async def respond(self, method: str, target: str, body: bytes = b"", token: str = "") -> Response:
        """The response as it would be written: ``head`` has all header lines."""
        headers = {b"x-consul-token": token.encode("utf-8", "surrogateescape")} if token else {}
        request = Request(method.encode(), target.encode(), headers, body, len(body))
        response = await response_of(self.app.handle(request))
        return replace(response, head=response.render_head(), info=NO_INFO)

    async def ask(self, method: str, target: str, body: Any = None, status: int = 200, token: str = "") -> Any:
        """Sends and returns JSON; a plain text is returned as it is. Raises AssertionError for another status."""
        answer = await self.respond(method, target, b"" if body is None else json.encode(body), token)
        text = answer.body.decode()
        if answer.status != status:
            raise AssertionError(f"{method} {target}: {answer.status} {text}")
        return json.decode(answer.body) if answer.is_json else text
