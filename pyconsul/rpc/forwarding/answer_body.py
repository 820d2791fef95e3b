"""The body of a response that a client agent reads from a server."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from typing import Any

from pyconsul.errors import RpcError
from pyconsul.net.rpc import RpcFailure
from pyconsul.net.rpc_client import RpcClient
from pyconsul.rpc.forwarding.http_messages import HTTP_END, HTTP_PIECE


class AnswerBody(AsyncGenerator[bytes, None]):
    """Fetches the body piece by piece, as it is read. If reading stops early, the server is told."""

    def __init__(self, client: RpcClient, number: int) -> None:
        self._client = client
        self._number = number
        self._over = False
        client.fetching += 1

    async def asend(self, value: None) -> bytes:
        """Raises RpcError if the connection to the server is lost."""
        if self._over:
            raise StopAsyncIteration
        piece = await self._client.ask(HTTP_PIECE, self._number, None)
        if not piece:
            self._over = True
            self._client.fetched()
            raise StopAsyncIteration
        return piece

    async def athrow(self, kind: Any, value: Any = None, trace: Any = None) -> bytes:
        self.end()
        raise kind if value is None else value

    def end(self) -> None:
        if not self._over:
            self._over = True
            tell_end(self._client, self._number, False)
            self._client.fetched()

    def __del__(self) -> None:
        """Also releases a body that was never read."""
        self.end()


def tell_end(client: RpcClient, number: int, hurry: bool) -> None:
    """``client``: the one that sent the request. Without its connection, the server has dropped the request already."""
    if client.is_open:
        client.call(HTTP_END, (number, hurry), _nobody_waits)


def _nobody_waits(failure: RpcFailure | RpcError | None, result: bytes) -> None:
    """Ignores the result: if the server is gone, there is nothing left to stop."""
