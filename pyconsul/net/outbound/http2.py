"""HTTP/2 connections for one request or one ping. Import ``h2.connection`` in a thread first: it is slow to import."""

import weakref
from collections import deque
from collections.abc import Iterable
from http import HTTPStatus
from typing import TYPE_CHECKING, Any

from pyconsul.codec.quote import quote
from pyconsul.net.outbound.message import Body, Head, Headers
from pyconsul.net.outbound.stream import OutboundStream

if TYPE_CHECKING:
    from h2.connection import H2Connection
    from h2.events import Event

STREAM = 1
PING = b"pyconsul"
HEAD_BYTES_MAX = 262_144
FRAME_HEAD_BYTES = 9
GOAWAY = 7

_REASONS = {status.value: status.phrase for status in HTTPStatus}
_ONLY_HTTP1 = ("connection", "proxy-connection", "keep-alive", "transfer-encoding", "upgrade", "host")


def new_h2(owner: object, **settings: Any) -> H2Connection:
    """Creates a client-side ``H2Connection`` that is freed together with ``owner``.

    The object is part of a reference cycle, so a finalizer on ``owner`` clears its attributes.
    """
    from h2.config import H2Configuration
    from h2.connection import H2Connection

    h2 = H2Connection(H2Configuration(**settings))
    weakref.finalize(owner, vars(h2).clear)
    return h2


class Http2Connection:
    """An HTTP/2 client connection for a single request or ping.

    Its methods raise OSError if the server closes the connection, resets the stream, or does not speak HTTP/2.
    """

    def __init__(self, stream: OutboundStream) -> None:
        from h2.settings import SettingCodes, Settings

        self.trailers: dict[str, list[str]] = {}
        """The response's trailers, available once its body has been read."""
        self._h2 = new_h2(self, validate_inbound_headers=False, validate_outbound_headers=False)
        self._h2.decoder.max_header_list_size = HEAD_BYTES_MAX
        settings = {SettingCodes.ENABLE_PUSH: 0, SettingCodes.MAX_HEADER_LIST_SIZE: HEAD_BYTES_MAX}
        self._h2.local_settings = Settings(initial_values=settings)
        self._h2.initiate_connection()
        self._stream = stream
        self._received = b""
        self._events: deque[Event] = deque()
        self._unsent = memoryview(b"")

    async def ping(self) -> None:
        from h2.events import PingAckReceived

        self._h2.ping(PING)
        while not isinstance(await self._event(), PingAckReceived):
            pass

    async def request(self, method: str, scheme: str, authority: str, path: str, headers: Headers, body: bytes) -> Head:
        """Sends the request, and returns the head of the response."""
        from h2.events import ResponseReceived

        fields = [(":method", method), (":scheme", scheme), (":authority", authority), (":path", path)]
        fields += [(name.lower(), value) for name, value in headers if name.lower() not in _ONLY_HTTP1]
        encoded = [(name.encode(), value.encode("utf-8", "surrogateescape")) for name, value in fields]
        self._h2.send_headers(STREAM, encoded, end_stream=not body)
        self._unsent = memoryview(body)
        while not isinstance(event := await self._event(), ResponseReceived):
            pass
        found = _by_name(event.headers)
        code = found.get(":status", [""])[0]
        if not (len(code) == 3 and code.isascii() and code.isdecimal()):
            raise ConnectionError(f"malformed HTTP status code {quote(code[:20])}")
        return Head(int(code), f"{code} {_REASONS.get(int(code), '')}", found)

    async def body(self) -> Body:
        from h2.events import DataReceived, StreamEnded, TrailersReceived

        while not isinstance(event := await self._event(), StreamEnded):
            if isinstance(event, TrailersReceived):
                self.trailers = _by_name(event.headers)
            elif isinstance(event, DataReceived):
                self._h2.acknowledge_received_data(event.flow_controlled_length, STREAM)
                yield event.data

    async def _event(self) -> Event:
        from h2.events import ConnectionTerminated, StreamReset
        from h2.exceptions import ProtocolError

        while not self._events:
            try:
                # Feed h2 one frame at a time, so that an invalid frame after a complete response cannot fail the
                # request.
                if frame := self._next_frame():
                    self._events += self._h2.receive_data(frame)
                    continue
                self._send()
                data = await self._stream.read()
                if not data:
                    raise ConnectionError("connection closed by the other side")
                self._received += data
            except ProtocolError as error:
                raise ConnectionError(f"no HTTP/2 is spoken there: {error}") from error
        event = self._events.popleft()
        if isinstance(event, ConnectionTerminated):
            raise ConnectionError(f"the other side ended the connection: error code {event.error_code}")
        if isinstance(event, StreamReset):
            raise ConnectionError(f"stream terminated by RST_STREAM with error code: {event.error_code}")
        return event

    def _next_frame(self) -> bytes:
        """Takes the next complete frame from the receive buffer, or returns b"" if there is none.

        A graceful GOAWAY that still allows the response is skipped, because h2 reads nothing after a GOAWAY. nginx
        sends one before it responds to the last request that it allows on a connection.
        """
        while len(self._received) >= FRAME_HEAD_BYTES:
            length = int.from_bytes(self._received[:3])
            if length > self._h2.max_inbound_frame_size:
                raise ConnectionError(f"no HTTP/2 is spoken there: it sent {quote(self._received[:20])}")
            end = FRAME_HEAD_BYTES + length
            if len(self._received) < end:
                break
            frame, self._received = self._received[:end], self._received[end:]
            last_stream, error_code = frame[FRAME_HEAD_BYTES:][:4], frame[FRAME_HEAD_BYTES:][4:8]
            if frame[3] != GOAWAY or any(error_code) or not any(last_stream):
                return frame
        return b""

    def _send(self) -> None:
        """Sends the pending frames, and as much of the request's body as the other side has room for."""
        while self._unsent and (room := self._h2.local_flow_control_window(STREAM)) > 0:
            count = min(room, self._h2.max_outbound_frame_size)
            piece, self._unsent = self._unsent[:count], self._unsent[count:]
            self._h2.send_data(STREAM, bytes(piece), end_stream=not self._unsent)
        self._stream.write(self._h2.data_to_send())


def _by_name(fields: Iterable[tuple[Any, Any]]) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for name, value in fields:
        found.setdefault(name.decode("latin-1"), []).append(value.decode("utf-8", "surrogateescape"))
    return found
