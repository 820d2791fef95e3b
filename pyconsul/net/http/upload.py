"""Streams a request body to its handler, with backpressure: while the handler is busy, the client has to wait."""

import asyncio
from collections.abc import AsyncIterator, Callable

from pyconsul.errors import CallerError
from pyconsul.net.http.connection import ServerConnection
from pyconsul.net.http.head import InvalidRequest


class Upload(AsyncIterator[bytes]):
    """An async iterator over the chunks of a request body that is still arriving.

    It calls ``wants_more`` when it has run out of data. The connection must call ``received`` when more has arrived.
    """

    __slots__ = ("_http", "_more", "_wants_more")

    def __init__(self, http: ServerConnection, wants_more: Callable[[], None]) -> None:
        self._http = http
        self._wants_more = wants_more
        self._more: asyncio.Future[None] | None = None

    @property
    def waits(self) -> bool:
        """Whether the handler cannot go on without more of the body."""
        return self._more is not None and not self._more.done()

    async def __anext__(self) -> bytes:
        """Waits for the next chunk of the body. Raises CallerError if the body is malformed."""
        while True:
            try:
                piece = self._http.take_piece()
            except InvalidRequest as refused:
                raise CallerError(str(refused), 400) from refused
            if piece is None:
                raise StopAsyncIteration
            if piece:
                return piece
            self._more = asyncio.get_running_loop().create_future()
            self._wants_more()
            await self._more

    def received(self) -> None:
        """Wakes the handler that is waiting for more of the body."""
        more, self._more = self._more, None
        if more is not None and not more.done():
            more.set_result(None)
