"""How gRPC frames a message, and how it ends a stream."""

from __future__ import annotations

GRPC = 8
"""The first byte of a connection."""

UNKNOWN, INVALID, ABORTED, UNIMPLEMENTED, UNAVAILABLE = 2, 3, 10, 12, 14

PREFIX_BYTES = 5
"""So many bytes before a message say whether it is compressed, and how long it is."""


class EndedError(Exception):
    """The stream ends with this code. After ABORTED, the client agent begins anew at once."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code


def framed(message: bytes) -> bytes:
    return b"\0" + len(message).to_bytes(4, "big") + message
