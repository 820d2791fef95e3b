"""Shared by the gRPC client and server: the protocol byte, and the status codes that end a stream."""

GRPC = 8
"""The first byte of a connection to the server port that selects gRPC."""

OK, UNKNOWN, INVALID, RESOURCE_EXHAUSTED, ABORTED, UNIMPLEMENTED, UNAVAILABLE = 0, 2, 3, 8, 10, 12, 14

INTERNAL_ERROR = "internal error"
"""The message for an unexpected exception, whose own text is only logged."""


class GrpcStatusError(Exception):
    """Ends a stream with this gRPC status. After ABORTED, a client agent subscribes again at once."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code
