"""The interface through which the handler of a gRPC request writes its response stream."""

import asyncio
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from typing import Protocol

from pyconsul.rpc.wire.grpc_status import INTERNAL_ERROR, OK, UNKNOWN, GrpcStatusError


class GrpcStream(Protocol):
    """The response stream of one gRPC request.

    Writing never blocks, so the writer has to keep ``unsent_bytes`` bounded: it either pauses until ``on_drain`` is
    called, or ends the stream.
    """

    unsent_bytes: int
    """The written bytes that flow control or a busy socket holds back. A small write that fits the flow-control windows
    is never counted."""
    on_drain: Callable[[], None] | None
    """Called when ``unsent_bytes`` has fallen to 0 again, never from inside ``write``."""
    on_close: Callable[[], None] | None
    """Called when the peer has reset the stream, or the connection is gone; not after ``end``."""

    def write(self, data: bytes) -> None:
        """Queues framed messages. Streams may share ``data``, which is not copied. Ignored once closed."""

    def end(self, code: int, message: str) -> None:
        """Ends the stream with a gRPC status, after all written data. Does nothing if the stream is closed."""


def send_in_task(stream: GrpcStream, chunks: AsyncGenerator[bytes]) -> None:
    """Writes the chunks as fast as the peer reads, then ends the stream: with OK, or the GrpcStatusError raised.

    It takes over ``on_drain`` and ``on_close``.
    """
    task = asyncio.get_running_loop().create_task(_send(stream, chunks))

    def cancel() -> None:
        task.cancel()

    stream.on_close = cancel  # This reference also keeps the task from being garbage-collected.


async def _send(stream: GrpcStream, chunks: AsyncGenerator[bytes]) -> None:
    drained = asyncio.Event()
    stream.on_drain = drained.set
    try:
        async with aclosing(chunks):
            async for chunk in chunks:
                stream.write(chunk)
                if stream.unsent_bytes:
                    drained.clear()
                    await drained.wait()
    except GrpcStatusError as error:
        stream.end(error.code, str(error))
    except Exception:
        stream.end(UNKNOWN, INTERNAL_ERROR)
        raise  # The event loop logs the exception.
    else:
        stream.end(OK, "")
