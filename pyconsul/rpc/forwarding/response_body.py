"""The streamed body of a forwarded request's response, as a client agent reads it from a server."""

from collections.abc import AsyncGenerator
from typing import Any

from pyconsul.errors import RpcError
from pyconsul.net.rpc import RpcFailure
from pyconsul.net.rpc_client import RpcClient
from pyconsul.rpc.forwarding.http_messages import HTTP_END, HTTP_PIECE


class ResponseBody(AsyncGenerator[bytes]):
    """A streamed response body that fetches one chunk from the server per read.

    If reading stops early, the request is cancelled on the server.
    """

    def __init__(self, client: RpcClient, number: int) -> None:
        self._client = client
        self._number = number
        self._finished = False
        self._abandoned = ""
        self._fetch = 0
        """The sequence number of the latest RPC call that fetches a chunk."""
        client.fetching += 1

    @property
    def is_open(self) -> bool:
        return not self._finished

    async def asend(self, value: None) -> bytes:
        """Fetches the next chunk from the server.

        Raises RpcError if the connection to the server is lost, or the body was abandoned.
        """
        if self._abandoned:
            raise RpcError(self._abandoned, sent=True)
        if self._finished:
            raise StopAsyncIteration
        self._fetch = self._client.next_number
        chunk = await self._client.invoke(HTTP_PIECE, self._number, None)
        if not chunk:
            self._finished = True
            self._client.fetched()
            raise StopAsyncIteration
        return chunk

    async def athrow(self, kind: Any, value: Any = None, trace: Any = None) -> bytes:
        self.end()
        raise kind if value is None else value

    def hurry(self) -> None:
        """Asks the server to finish a body that would otherwise never end, such as an event stream."""
        if not self._finished:
            send_end(self._client, self._number, True)

    def abandon(self, reason: str) -> None:
        """Ends the body without waiting for its server. The pending or next read raises RpcError with this reason."""
        if not self._finished:
            self._abandoned = reason
            self._client.complete(self._fetch, RpcError(reason, sent=True), b"")
            self.end()

    def end(self) -> None:
        if not self._finished:
            self._finished = True
            send_end(self._client, self._number, False)
            self._client.fetched()

    def __del__(self) -> None:
        """Cancels an unfinished request on the server, even if its body was never read."""
        self.end()


def send_end(client: RpcClient, number: int, hurry: bool) -> None:
    """Tells the server to cancel a forwarded request or, with ``hurry``, to finish it now.

    ``client`` must be the client that sent the request. If its connection is closed, the server has already dropped the
    request.
    """
    if client.is_open:
        client.call(HTTP_END, (number, hurry), _ignore_reply)


def _ignore_reply(failure: RpcFailure | RpcError | None, result: bytes) -> None:
    """Ignores the result: if the server is gone, there is nothing left to stop."""
