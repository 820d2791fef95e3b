"""A client's HTTP/2 frames, made by hand."""

from pyconsul.rpc.wire import http2

REQUEST = [(":method", "POST"), (":scheme", "http"), (":path", "/a/b"), (":authority", "x")]
REQUEST_BLOCK = http2.header_block(REQUEST)


def frame(kind: int, flags: int, number: int, payload: bytes = b"") -> bytes:
    return http2.frame_head(kind, flags, number, len(payload)) + payload


def request(number: int, body: bytes = bytes(5), block: bytes = REQUEST_BLOCK) -> bytes:
    return frame(http2.HEADERS, http2.END_HEADERS, number, block) + frame(http2.DATA, http2.END_STREAM, number, body)


OPENING = http2.PREFACE + frame(http2.SETTINGS, 0, 0)
