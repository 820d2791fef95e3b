"""The frames of HTTP/2 (RFC 9113), as a server reads and writes them (docs/decisions/0018-own-http2-server.md)."""

from collections.abc import Iterable
from struct import Struct

import hpack

from pyconsul.errors import DecodeError

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

DATA, HEADERS, PRIORITY, RST_STREAM, SETTINGS, PUSH_PROMISE, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = range(10)
ACK, END_STREAM, END_HEADERS, PADDED, HAS_PRIORITY = 0x1, 0x1, 0x4, 0x8, 0x20
ENABLE_PUSH, MAX_CONCURRENT_STREAMS, INITIAL_WINDOW_SIZE, MAX_FRAME_SIZE, MAX_HEADER_LIST_SIZE = range(2, 7)
NO_ERROR, PROTOCOL_ERROR, FLOW_CONTROL_ERROR, STREAM_CLOSED, FRAME_SIZE_ERROR = 0, 1, 3, 5, 6
REFUSED_STREAM, COMPRESSION_ERROR, ENHANCE_YOUR_CALM = 7, 9, 11

FRAME_BYTES = 16_384
"""The largest payload that every peer accepts. None larger is read or written."""
DEFAULT_WINDOW = 65_535
UINT31_MAX = 2**31 - 1
"""The largest window and stream ID. The bit above is reserved."""
HEADER_BYTES_MAX = 8192
"""The size limit for the headers of a request, both encoded and decoded."""
CONTINUATIONS_MAX = 16

SETTING = Struct("!HL")
_HEAD = Struct("!LBL")
"""The layout of a frame header: length and type in one word, flags, and stream ID."""
_HEAD_BYTES = _HEAD.size
_FIXED_SIZES = {PRIORITY: 5, RST_STREAM: 4, PING: 8, WINDOW_UPDATE: 4}
_OF_CONNECTION = frozenset((SETTINGS, PING, GOAWAY))
_OF_STREAM = frozenset((DATA, HEADERS, PRIORITY, RST_STREAM))
_NO_DYNAMIC_TABLE = b"\x20"
"""Sets the size of HPACK's dynamic table to 0, which fits any SETTINGS of the peer."""

Frame = tuple[int, int, int, bytes]
"""Type, flags, stream ID and payload."""


class Http2Error(DecodeError):
    """An HTTP/2 error that ends the connection. ``code`` is the error code for the GOAWAY frame."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(f"HTTP/2: {text}")
        self.code = code


def frame_head(kind: int, flags: int, number: int, size: int) -> bytes:
    return _HEAD.pack(size << 8 | kind, flags, number)


def header_block(headers: Iterable[tuple[str, str]]) -> bytes:
    """Encodes headers with HPACK but without its dynamic table, so that the block is valid on every connection."""
    never_indexed = [(name, value, True) for name, value in headers]
    return _NO_DYNAMIC_TABLE + hpack.Encoder().encode(never_indexed, huffman=False)


def unpadded(flags: int, payload: bytes) -> bytes:
    """Returns a frame's payload without its padding. Raises Http2Error if the padding is invalid."""
    if not flags & PADDED:
        return payload
    if not payload or payload[0] >= len(payload):
        raise Http2Error(PROTOCOL_ERROR, "more padding than payload")
    return payload[1 : len(payload) - payload[0]]


class Http2Reader:
    """A parser that splits a client's bytes into frames, and validates them as far as it can without stream state.

    A header block is returned as one HEADERS frame, with its CONTINUATIONs and without padding and priority.
    """

    __slots__ = ("_block", "_continuations", "_data", "_decoder", "_has_preface", "_has_settings", "_position")

    def __init__(self) -> None:
        self._data = b""
        self._position = self._continuations = 0
        self._has_preface = self._has_settings = False
        self._block: Frame | None = None
        """The HEADERS frame that waits for a CONTINUATION."""
        self._decoder = hpack.Decoder(HEADER_BYTES_MAX)

    @property
    def waiting_bytes(self) -> int:
        """The number of bytes that were received, but not yet returned as a frame."""
        return len(self._data) - self._position + (0 if self._block is None else _HEAD_BYTES + len(self._block[3]))

    def feed(self, data: bytes) -> None:
        self._data, self._position = self._data[self._position :] + data, 0

    def next(self) -> Frame | None:
        """Returns the next frame, or None if more bytes are needed. Raises Http2Error."""
        if not self._has_preface:
            if not PREFACE.startswith(self._data[: len(PREFACE)]):
                raise Http2Error(PROTOCOL_ERROR, "no connection preface")
            if len(self._data) < len(PREFACE):
                return None
            self._has_preface, self._position = True, len(PREFACE)
        while (frame := self._split()) is not None:
            if self._block is None and frame[0] not in (HEADERS, CONTINUATION):
                return frame
            block = self._block = self._joined(*frame)
            if frame[1] & END_HEADERS:
                self._block, self._continuations = None, 0
                return block
        return None

    def headers(self, block: bytes) -> dict[bytes, bytes]:
        """Decodes a header block. Call it for every block, in order. Raises Http2Error."""
        try:
            return dict(self._decoder.decode(block, raw=True))
        except hpack.HPACKError as error:  # The error's message is left out, because it may quote an ACL token.
            raise Http2Error(COMPRESSION_ERROR, f"unreadable headers ({type(error).__name__})") from error

    def _split(self) -> Frame | None:
        data, begin = self._data, self._position + _HEAD_BYTES
        if len(data) < begin:
            return None
        first, flags, number = _HEAD.unpack_from(data, self._position)
        size, kind, number = first >> 8, first & 0xFF, number & UINT31_MAX
        if size > FRAME_BYTES or size != _FIXED_SIZES.get(kind, size) or (kind == GOAWAY and size < 8):
            raise Http2Error(FRAME_SIZE_ERROR, "a frame of the wrong size")
        if kind in (_OF_CONNECTION if number else _OF_STREAM) or kind == PUSH_PROMISE:
            raise Http2Error(PROTOCOL_ERROR, "a frame that is not allowed on its stream")
        if not self._has_settings:
            if kind != SETTINGS or flags & ACK:
                raise Http2Error(PROTOCOL_ERROR, "the first frame is not SETTINGS")
            self._has_settings = True
        end = begin + size
        if end > len(data):
            return None
        if end == len(data):
            self._data, self._position = b"", 0
        else:
            self._position = end
        return kind, flags, number, data[begin:end]

    def _joined(self, kind: int, flags: int, number: int, payload: bytes) -> Frame:
        block = self._block
        if block is None and kind == HEADERS:
            payload = unpadded(flags, payload)
            if flags & HAS_PRIORITY:
                if len(payload) < _FIXED_SIZES[PRIORITY]:
                    raise Http2Error(FRAME_SIZE_ERROR, "a frame of the wrong size")
                payload = payload[_FIXED_SIZES[PRIORITY] :]
        elif block is not None and kind == CONTINUATION and number == block[2]:
            flags, payload = block[1], block[3] + payload
            self._continuations += 1
        else:
            raise Http2Error(PROTOCOL_ERROR, "a CONTINUATION is missing or out of place")
        if len(payload) > HEADER_BYTES_MAX or self._continuations > CONTINUATIONS_MAX:
            raise Http2Error(ENHANCE_YOUR_CALM, "headers are too large")
        return HEADERS, flags, number, payload
