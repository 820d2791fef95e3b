"""A parser for Server-Sent Events (``text/event-stream``), without IO."""

from codecs import BOM_UTF8
from typing import NamedTuple

from pyconsul.client.http.errors import AnswerError

EVENT_BYTES_MAX = 64 * 1024 * 1024


class Message(NamedTuple):
    """One block of Server-Sent Events fields, with None for absent ones. A block without ``data`` is not an event."""

    event: bytes | None
    id: bytes | None
    data: bytes | None


class Parser:
    """An incremental parser for one response. It takes linear time, however the response is split into chunks."""

    def __init__(self, size_max: int = EVENT_BYTES_MAX) -> None:
        self._size_max = size_max
        self._line = bytearray()
        """The start of a line whose end has not arrived yet."""
        self._fields: dict[bytes, bytearray] = {}
        self._after_cr = False
        self._at_start = True
        self.comments = 0
        """The number of comment lines so far, which servers send as heartbeats. The first line is not counted."""

    def feed(self, chunk: bytes) -> list[Message]:
        """Parses a chunk, and returns the messages that it completes.

        Raises AnswerError if an incomplete message exceeds ``size_max``.
        """
        if not chunk:
            return []
        if self._after_cr:
            chunk = chunk.removeprefix(b"\n")
        self._after_cr = chunk.endswith(b"\r")
        lines = chunk.splitlines()
        rest = lines.pop() if lines and not chunk.endswith((b"\r", b"\n")) else b""
        if lines:
            lines[0] = bytes(self._line + lines[0]).removeprefix(BOM_UTF8 if self._at_start else b"")
            self._line.clear()
            self.comments += sum(line.startswith(b":") for line in lines[self._at_start :])
            self._at_start = False
        self._line += rest
        messages = []
        for line in lines:
            if line:
                self._add_field(line)
            elif self._fields:
                found = {name: bytes(value) for name, value in self._fields.items()}
                messages.append(Message(found.get(b"event"), found.get(b"id"), found.get(b"data")))
                self._fields.clear()
        if len(self._line) + sum(map(len, self._fields.values())) > self._size_max:
            raise AnswerError(f"an event of the stream is longer than {self._size_max} bytes")
        return messages

    def _add_field(self, line: bytes) -> None:
        name, _, value = line.partition(b":")
        value = value.removeprefix(b" ")
        if name == b"data" and name in self._fields:
            self._fields[name] += b"\n" + value
        elif name in (b"event", b"id", b"data"):
            self._fields[name] = bytearray(value)
