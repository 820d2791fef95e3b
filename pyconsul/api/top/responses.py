"""Counts the bytes and errors of HTTP responses, whether they are immediate, deferred or streamed."""

from collections.abc import AsyncGenerator
from typing import Any

from pyconsul.api.load_meter import MeteredSlices
from pyconsul.net.http.response import Answer, Deferred, Response, StreamedResponse
from pyconsul.net.http.response_info import STREAMING


def metered(answer: Answer, time_slices: MeteredSlices) -> Answer:
    """Counts a response's bytes and errors in the load meter, and returns the response, wrapped if it is deferred.

    A 404 does not count as an error, because it is the normal result for a missing key.
    """
    if not isinstance(answer, Response):
        return _MeteredDeferred(answer, time_slices)
    time_slices.count_sent(len(answer.body))
    if answer.status >= 400 and answer.status != 404:
        time_slices.meter.count_error(time_slices.label, answer.status)
    # Subscriptions are skipped here. The publisher counts their load, since most of them begin before the measurement.
    if isinstance(answer, StreamedResponse) and answer.hurry is None and answer.info.backend != STREAMING:
        answer.pieces = _MeteredPieces(answer.pieces, time_slices)
    return answer


class _MeteredDeferred(Deferred):
    __slots__ = ("_time_slices",)

    def __init__(self, answer: Deferred, time_slices: MeteredSlices) -> None:
        super().__init__()
        self._time_slices = time_slices
        self.follow(answer)

    def resolve(self, response: Response) -> None:
        metered(response, self._time_slices)
        super().resolve(response)


class _MeteredPieces(AsyncGenerator[bytes]):
    """A wrapper around a streamed body that counts its bytes and CPU time.

    It is a class because a generator that is closed before its first step would not close the wrapped body.
    """

    def __init__(self, pieces: AsyncGenerator[bytes], time_slices: MeteredSlices) -> None:
        self._pieces = pieces
        self._time_slices = time_slices

    async def asend(self, value: None) -> bytes:
        piece = await self._time_slices.charged(self._pieces.asend(value))
        self._time_slices.count_sent(len(piece))
        return piece

    async def athrow(self, *error: Any) -> bytes:
        return await self._pieces.athrow(*error)

    async def aclose(self) -> None:
        await self._pieces.aclose()
