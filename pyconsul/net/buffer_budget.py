"""A shared budget, in size and time, for the partial messages and unread responses that connections buffer.

Over the budget, the connection with the oldest buffer is closed. That is usually a broken or malicious peer's, because
working peers send or read a whole message within moments. The time limit applies only if the budget's owner calls
``expire``: the server port does, while the HTTP server has its own timeouts.
"""

from collections.abc import Callable, Iterator

BYTES_MAX = 128 * 1024 * 1024
"""The default budget, which a group of connections shares: two frames of the largest size."""

SECONDS_MAX = 30.0
"""A connection that buffers one message for longer, without progress, is closed."""

PROGRESS_BYTES = 16 * 1024
"""The bytes that a peer must send or read to restart its timeout, so that a trickle cannot hold a buffer forever."""

OUR_TURN = -1
"""A special frame number for a frame that was received in full and is waiting to be processed.

Such a frame counts towards the byte budget but never times out, because the delay is not the peer's fault.
"""


class _Buffer:
    __slots__ = ("began", "moved", "number", "size")

    def __init__(self, number: int, size: int, began: float) -> None:
        self.number, self.size, self.began = number, size, began
        self.moved = 0


class BufferBudget[C]:
    """A limit on how many bytes a group of connections may buffer, and for how long.

    ``what`` describes the buffered data in log messages. When a limit is exceeded, ``drop(connection, why)`` is called
    and must close the connection.
    """

    def __init__(self, what: str, drop: Callable[[C, str], None], bytes_max: int = BYTES_MAX) -> None:
        self.bytes = 0
        self.drop = drop
        self._what = what
        self._bytes_max = bytes_max
        self._buffers: dict[C, _Buffer] = {}  # Each connection's buffer, oldest first.

    def __len__(self) -> int:
        return len(self._buffers)

    def __iter__(self) -> Iterator[C]:
        return iter(self._buffers)

    def update(self, connection: C, number: int, size: int, now: float) -> None:
        """Records that a connection buffers ``size`` bytes of its frame ``number``. A new number restarts the timeout.

        If the total exceeds the budget, the connections with the oldest buffers are closed.
        """
        buffer = self._buffers.get(connection)
        if buffer is not None and buffer.number == number and size:
            self.bytes += size - buffer.size
            buffer.size = size
        else:
            self.forget(connection)
            if size:
                self._buffers[connection] = _Buffer(number, size, now)
                self.bytes += size
        while self.bytes > self._bytes_max:
            self._evict(next(iter(self._buffers)), f"too many bytes of {self._what}")

    def note_progress(self, connection: C, size: int, now: float) -> None:
        """Records that the peer has sent or read ``size`` more bytes. Every ``PROGRESS_BYTES`` restart its timeout."""
        buffer = self._buffers.get(connection)
        if buffer is not None and size > 0:
            buffer.moved += size
            if buffer.moved >= PROGRESS_BYTES:
                buffer.began, buffer.moved = now, 0

    def forget(self, connection: C) -> None:
        """Stops tracking a connection that was closed or no longer buffers anything."""
        buffer = self._buffers.pop(connection, None)
        if buffer is not None:
            self.bytes -= buffer.size

    def expire(self, now: float) -> None:
        """Closes the connections whose buffered message has made no progress for ``SECONDS_MAX``."""
        for connection, buffer in list(self._buffers.items()):
            if now - buffer.began >= SECONDS_MAX and buffer.number != OUR_TURN:
                self._evict(connection, f"{self._what} for too long")

    def _evict(self, connection: C, why: str) -> None:
        self.forget(connection)
        self.drop(connection, why)
