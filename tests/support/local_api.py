"""Lets tests call the HTTP API of an in-memory server directly, without a socket."""

from collections.abc import Coroutine
from typing import Any

from msgspec.structs import replace

from pyconsul.api import blocking
from pyconsul.api.app import App
from pyconsul.api.context import Api
from pyconsul.codec import json
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.local.events import EventBuffer
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Answer, Response
from pyconsul.net.http.response_info import NO_INFO
from pyconsul.system.clock import SystemClock
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend
from pyconsul.testing.lone_server import lone_server_parts
from tests.support.seeds import seeded_random


async def response_of(answer: Answer | Coroutine[Any, Any, Answer]) -> Response:
    """Resolves what an HTTP handler returned to a ``Response``, waiting if the result is still pending."""
    return await blocking.response_of(await answer if isinstance(answer, Coroutine) else answer)


class LocalApi:
    """An in-memory HTTP API that tests call without a socket. It must be created in a running event loop."""

    def __init__(self, settings: RuntimeConfig | None = None) -> None:
        self.backend = LocalBackend()
        self.api = Api(
            self.backend,
            settings or agent_config(),
            EventBuffer(),
            SystemClock(),
            seeded_random(1),
            make_server_parts=lone_server_parts,
            resolver=None,
        )
        self.app = App(self.api)

    async def respond(self, method: str, target: str, body: bytes = b"", token: str = "") -> Response:
        """Handles one request, and returns the response with all header lines rendered into ``head``."""
        headers = {b"x-consul-token": token.encode("utf-8", "surrogateescape")} if token else {}
        request = Request(method.encode(), target.encode(), headers, body, len(body))
        response = await response_of(self.app.handle(request))
        return replace(response, head=response.render_head(), info=NO_INFO)

    async def ask(self, method: str, target: str, body: Any = None, status: int = 200, token: str = "") -> Any:
        """Sends a request with a JSON body, and returns the parsed JSON response, or its text if it is not JSON.

        Raises AssertionError if the response's status is not ``status``.
        """
        answer = await self.respond(method, target, b"" if body is None else json.encode(body), token)
        text = answer.body.decode()
        if answer.status != status:
            raise AssertionError(f"{method} {target}: {answer.status} {text}")
        return json.decode(answer.body) if answer.is_json else text
