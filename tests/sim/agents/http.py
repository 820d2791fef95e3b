"""The users' HTTP client: one request for each simulated connection."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import httptools

from tests.sim.agents.machine import HTTP_PORT, Machine

NO_RESPONSE = 0
"""The status if the connection was refused or broke, or the time was up."""


@dataclass
class Response:
    status: int = NO_RESPONSE
    headers: dict[str, str] = field(default_factory=dict)
    body: bytes = b""

    def __str__(self) -> str:
        return f"{self.status} {self.body[:200].decode(errors='replace')}" if self.status else "no response"


class _Exchange(asyncio.Protocol):
    """``on_data`` takes the body of a response with status 200 as it arrives."""

    def __init__(self, on_data: Callable[[bytes], None] | None) -> None:
        self.done: asyncio.Future[Response] = asyncio.get_running_loop().create_future()
        self._on_data = on_data
        self._parser = httptools.HttpResponseParser(self)
        self._response = Response()
        self._pieces: list[bytes] = []

    def data_received(self, data: bytes) -> None:
        self._parser.feed_data(data)
        if self._on_data is not None and self._parser.get_status_code() == 200:
            while self._pieces:  # outside of the parser, which would wrap a Violation
                self._on_data(self._pieces.pop(0))

    def on_header(self, name: bytes, value: bytes) -> None:
        self._response.headers[name.decode().lower()] = value.decode()

    def on_body(self, data: bytes) -> None:
        self._pieces.append(data)

    def on_message_complete(self) -> None:
        self._response.status, self._response.body = self._parser.get_status_code(), b"".join(self._pieces)
        self._finish(self._response)

    def connection_lost(self, exc: Exception | None) -> None:
        self._finish(Response())

    def _finish(self, response: Response) -> None:
        if not self.done.done():
            self.done.set_result(response)


async def request(
    at: Machine, method: str, target: str, body: bytes = b"", seconds_max: float | None = 10.0,
    on_data: Callable[[bytes], None] | None = None,
) -> Response:  # fmt: skip
    exchange = _Exchange(on_data)
    transport: Any = None
    try:
        async with asyncio.timeout(seconds_max):
            transport, _ = await asyncio.get_running_loop().create_connection(lambda: exchange, at.host, HTTP_PORT)
            head = f"{method} {target} HTTP/1.1\r\nHost: {at.host}\r\nContent-Length: {len(body)}\r\n\r\n"
            transport.write(head.encode() + body)
            return await exchange.done
    except OSError:
        return Response()
    finally:
        if transport is not None:
            transport.abort()
