"""What both ends of a gRPC connection share: its first byte, and the status with which a stream ends."""

from __future__ import annotations

GRPC = 8
"""The first byte of a connection."""

UNKNOWN, INVALID, ABORTED, UNIMPLEMENTED, UNAVAILABLE = 2, 3, 10, 12, 14


class EndedError(Exception):
    """The stream ends with this code. After ABORTED, the client agent begins anew at once."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code
