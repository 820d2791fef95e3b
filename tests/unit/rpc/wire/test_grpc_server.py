"""The server side of HTTP/2: against the client of the h2 library, and with frames that no client should send."""

from collections import defaultdict
from typing import Any

import hpack
import pytest
from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.settings import SettingCodes
from hypothesis import given, settings
from hypothesis import strategies as st

from pyconsul.rpc.wire import grpc_server, http2
from pyconsul.rpc.wire.grpc_server import BDP_PING, GrpcRequest, GrpcSession, ServerStream
from pyconsul.rpc.wire.http2 import Http2Error, header_block
from pyconsul.rpc.wire.shared_bytes import SharedBytes
from tests.support.http2_frames import OPENING, REQUEST, REQUEST_BLOCK, frame, request

REPLY = header_block([(":status", "200")])


class Pair:
    """h2's client and a session. h2 raises if the session breaks a rule. ``piece``: the size of each read."""

    def __init__(self, piece: int = 2**20, shared: SharedBytes | None = None) -> None:
        self.shared = SharedBytes() if shared is None else shared
        self.session = GrpcSession(self.shared, lambda: None)
        self.client = H2Connection(H2Configuration(header_encoding="utf-8"))
        self.client.initiate_connection()
        self.data: dict[int, bytes] = defaultdict(bytes)
        self.events: list[Any] = []
        self._piece = piece
        self.exchange()

    def exchange(self) -> None:
        while (data := self.client.data_to_send()) or self.session.can_send:
            for begin in range(0, len(data), self._piece):
                receive(self.session, data[begin : begin + self._piece])
            for event in self.client.receive_data(self.session.to_send()):
                self.events.append(event)
                if isinstance(event, events.DataReceived):
                    self.data[event.stream_id] += event.data

    def ask(self, body: bytes = b"x", padding: int | None = None, **more: Any) -> int:
        number: int = self.client.get_next_available_stream_id()
        self.client.send_headers(number, REQUEST, **more)
        self.client.send_data(number, body, end_stream=True, pad_length=padding)
        self.exchange()
        return number

    def start(self) -> GrpcRequest:
        started = self.session.start(REPLY)
        assert started is not None
        return started

    def open(self) -> ServerStream:
        self.ask()
        return self.start().stream

    def seen(self, kind: type) -> list[Any]:
        self.exchange()
        return [event for event in self.events if isinstance(event, kind)]


def receive(session: GrpcSession, data: bytes) -> None:
    session.feed(data)
    while session.receive():
        pass


def opened(data: bytes = b"") -> GrpcSession:
    session = GrpcSession(SharedBytes(), lambda: None)
    receive(session, OPENING)
    session.to_send()
    receive(session, data)
    return session


def setting(name: int, value: int) -> bytes:
    return frame(http2.SETTINGS, 0, 0, http2.SETTING.pack(name, value))


def window_update(number: int, size: int) -> bytes:
    return frame(http2.WINDOW_UPDATE, 0, number, size.to_bytes(4, "big"))


def reset(number: int, code: int) -> bytes:
    return frame(http2.RST_STREAM, 0, number, code.to_bytes(4, "big"))


@pytest.mark.parametrize("piece", [1, 7, 2**20])
def test_a_grpc_request_is_decoded_and_its_reply_ends_with_status_and_escaped_message_trailers(piece: int) -> None:
    pair = Pair(piece)
    pair.client.update_settings({SettingCodes.HEADER_TABLE_SIZE: 100, SettingCodes.MAX_FRAME_SIZE: 2**20})
    for _ in range(2):  # the second takes its headers from the dynamic table
        number = pair.ask(b"question", padding=9, priority_weight=3)
        pair.client.prioritize(number, weight=5)
        stream, headers, body = pair.start()
        assert (headers, body) == ({name.encode(): value.encode() for name, value in REQUEST}, b"question")
        stream.write(b"answer")
        stream.end(3, " nö 100%\ud800 ")
        stream.write(b"too late")
        stream.end(0, "")
        trailers = pair.seen(events.TrailersReceived)[-1]
        assert dict(trailers.headers) == {"grpc-status": "3", "grpc-message": "n%C3%B6 100%25%3F"}
        assert trailers.stream_ended
        assert pair.data[number] == b"answer"
    assert pair.session.waiting_bytes == 0


ACTIONS = st.tuples(
    st.sampled_from(["write", "write", "window", "connection", "settings", "exchange", "reset", "end"]),
    st.integers(0, 2),
    st.sampled_from([1, 2, 100, 16_384, 16_385, 70_000]),
)


@settings(max_examples=60, deadline=None)
@given(st.sampled_from([0, 1, 1000, 65_535]), st.sampled_from([1, 2**20]), st.lists(ACTIONS, max_size=30))
def test_all_data_arrives_in_order_and_within_the_windows(
    window: int, piece: int, actions: list[tuple[str, int, int]]
) -> None:
    pair = Pair(piece)
    client = pair.client
    client.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: window})
    streams = {place: pair.open() for place in range(3)}
    written: dict[int, bytes] = {stream.number: b"" for stream in streams.values()}
    for step, (action, place, size) in enumerate(actions):
        stream = streams.get(place)
        if action == "connection":
            client.increment_flow_control_window(size)
        elif action == "settings":
            pair.exchange()
            client.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: size})
            pair.exchange()
        elif action == "exchange" or stream is None:
            pair.exchange()
        elif action == "write":
            data = (bytes(range(step, 251)) * 400)[:size]
            stream.write(data)
            written[stream.number] += data
        elif action == "window":
            client.increment_flow_control_window(size, stream.number)
        elif action == "end":
            streams.pop(place).end(0, "")
        else:
            pair.exchange()
            client.reset_stream(streams.pop(place).number)
            del written[stream.number]
    for stream in streams.values():
        stream.end(0, "")
    client.increment_flow_control_window(2**30)
    client.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 2**30})
    assert {event.stream_id for event in pair.seen(events.StreamEnded)} == written.keys()
    assert {number: pair.data[number] for number in written} == written
    assert (pair.session.unsent_bytes, len(pair.shared)) == (0, 0)


def test_a_stream_with_an_exhausted_window_blocks_no_other_and_drains_after_a_window_update() -> None:
    pair, calls = Pair(), []
    pair.client.increment_flow_control_window(2**20)
    slow, quick = pair.open(), pair.open()
    slow.on_drain = lambda: calls.append(slow.unsent_bytes)
    slow.write(bytes(70_000))
    pair.exchange()
    quick.write(b"event")
    pair.exchange()
    assert (slow.unsent_bytes, calls, pair.data[quick.number]) == (70_000 - 65_535, [], b"event")
    pair.client.increment_flow_control_window(2**16, slow.number)
    pair.exchange()
    assert calls == [0]


def test_a_window_made_negative_by_settings_blocks_data_until_it_is_positive() -> None:
    session = opened(request(1))
    started = session.start(REPLY)
    assert started is not None
    started.stream.write(bytes(100))
    receive(session, setting(http2.INITIAL_WINDOW_SIZE, 10))
    session.to_send()
    started.stream.write(b"abc")
    receive(session, window_update(1, 90))
    assert session.to_send() == b""
    receive(session, window_update(1, 2))
    assert session.to_send() == frame(http2.DATA, 0, 1, b"ab")


def test_on_close_is_called_once_per_aborted_stream_and_not_for_a_stream_the_server_ended() -> None:
    pair, closed = Pair(), []
    streams = [pair.open() for _ in range(3)]
    for stream in streams:
        stream.on_close = lambda stream=stream: closed.append(stream.number)
        stream.write(bytes(100_000))
    streams[2].end(0, "")
    pair.client.reset_stream(1)
    pair.exchange()
    assert closed == [1]
    pair.session.close()
    streams[1].write(b"x")
    assert (closed, pair.session.unsent_bytes, len(pair.shared), pair.session.can_send) == ([1, 3], 0, 0, False)


def test_a_buffer_shared_by_several_connections_counts_once_in_their_unsent_bytes() -> None:
    shared, data = SharedBytes(), bytes(200_000)
    pairs = [Pair(shared=shared) for _ in range(3)]
    for pair in pairs:
        pair.open().write(data)
    for pair in (pairs[1], pairs[0], pairs[2]):
        assert sum(each.session.unsent_bytes for each in pairs) // len(data) == 1
        pair.session.close()
        assert pair.session.unsent_bytes == 0


def test_the_receive_window_is_replenished_as_padded_requests_arrive() -> None:
    pair = Pair()
    for _ in range(30):
        pair.ask(bytes(16_000), padding=255)
        pair.start().stream.end(0, "")
    assert pair.client.outbound_flow_control_window > 32_000


def test_a_request_with_the_maximum_stream_id_is_accepted() -> None:
    assert opened(request(http2.UINT31_MAX)).has_request


def test_a_long_grpc_status_message_is_truncated_to_fit_one_frame() -> None:
    pair = Pair()
    pair.open().end(2, "ö" * 20_000)
    assert dict(pair.seen(events.TrailersReceived)[0].headers)["grpc-message"] == "%C3%B6" * 2048


def test_a_bdp_ping_is_acked_only_after_half_a_window_of_data_or_the_next_ping() -> None:
    pair = Pair()
    stream = pair.open()
    pair.client.ping(BDP_PING)
    stream.write(bytes(grpc_server.BDP_SAMPLE_BYTES - 1))
    assert not pair.seen(events.PingAckReceived)
    stream.write(b"x")
    assert len(pair.seen(events.PingAckReceived)) == 1
    pair.client.ping(BDP_PING)
    assert len(pair.seen(events.PingAckReceived)) == 1
    pair.client.ping(bytes(8))
    assert [event.ping_data for event in pair.seen(events.PingAckReceived)] == [BDP_PING, BDP_PING, bytes(8)]


def test_headers_with_padding_and_continuation_frames_are_reassembled() -> None:
    first = frame(http2.HEADERS, http2.PADDED | http2.END_STREAM, 1, b"\2" + REQUEST_BLOCK[:5] + bytes(2))
    session = opened(first + frame(http2.CONTINUATION, 0, 1, REQUEST_BLOCK[5:9]))
    assert session.waiting_bytes > 0
    assert session.awaited is not None
    receive(session, frame(http2.CONTINUATION, http2.END_HEADERS, 1, REQUEST_BLOCK[9:]))
    started = session.start(REPLY)
    assert started is not None
    assert (started.headers[b":path"], session.waiting_bytes) == (b"/a/b", 0)


def test_unknown_frames_and_late_ones_for_closed_streams_are_ignored() -> None:
    late = frame(http2.DATA, 0, 1, b"x") + window_update(1, 1) + reset(1, 8)
    unknown = frame(99, 0xFF, 0, b"x") + setting(99, 1) + frame(http2.PING, http2.ACK, 0, bytes(8))
    session = opened(request(1) + reset(1, 8) + late + unknown + frame(http2.GOAWAY, 0, 0, bytes(8)))
    assert (session.to_send(), session.has_request) == (frame(http2.SETTINGS, http2.ACK, 0), False)


HEAD = frame(http2.HEADERS, http2.END_HEADERS, 1, REQUEST_BLOCK)
BEGUN = frame(http2.HEADERS, 0, 1)
REPEATED = hpack.Encoder().encode([("a", "x" * 1000)] * 9)

VIOLATIONS = {
    "too large a frame": (http2.frame_head(http2.DATA, 0, 1, 16_385), http2.FRAME_SIZE_ERROR),
    "a short PING": (frame(http2.PING, 0, 0, b"x"), http2.FRAME_SIZE_ERROR),
    "a short GOAWAY": (frame(http2.GOAWAY, 0, 0, b"x"), http2.FRAME_SIZE_ERROR),
    "a short setting": (frame(http2.SETTINGS, 0, 0, b"x"), http2.FRAME_SIZE_ERROR),
    "an ACK with settings": (frame(http2.SETTINGS, http2.ACK, 0, bytes(6)), http2.FRAME_SIZE_ERROR),
    "a short priority": (frame(http2.HEADERS, http2.HAS_PRIORITY, 1, b"x"), http2.FRAME_SIZE_ERROR),
    "PING on a stream": (frame(http2.PING, 0, 1, bytes(8)), http2.PROTOCOL_ERROR),
    "DATA on no stream": (frame(http2.DATA, 0, 0), http2.PROTOCOL_ERROR),
    "DATA on an idle stream": (frame(http2.DATA, 0, 1), http2.PROTOCOL_ERROR),
    "reset of an idle stream": (request(3) + reset(2, 8), http2.PROTOCOL_ERROR),
    "DATA after the end": (request(1) + frame(http2.DATA, 0, 1), http2.STREAM_CLOSED),
    "too much padding": (HEAD + frame(http2.DATA, http2.PADDED, 1, b"\1"), http2.PROTOCOL_ERROR),
    "no length of padding": (frame(http2.HEADERS, http2.PADDED, 1), http2.PROTOCOL_ERROR),
    "an even stream": (request(2), http2.PROTOCOL_ERROR),
    "an older stream": (request(3) + request(1), http2.PROTOCOL_ERROR),
    "a push": (frame(http2.PUSH_PROMISE, 0, 1, bytes(4)), http2.PROTOCOL_ERROR),
    "a stray CONTINUATION": (frame(http2.CONTINUATION, 0, 1), http2.PROTOCOL_ERROR),
    "CONTINUATION of another": (BEGUN + frame(http2.CONTINUATION, 0, 3), http2.PROTOCOL_ERROR),
    "interrupted headers": (BEGUN + frame(http2.PING, 0, 0, bytes(8)), http2.PROTOCOL_ERROR),
    "endless CONTINUATIONs": (BEGUN + frame(http2.CONTINUATION, 0, 1) * 17, http2.ENHANCE_YOUR_CALM),
    "large headers": (BEGUN + frame(http2.CONTINUATION, 0, 1, bytes(5000)) * 2, http2.ENHANCE_YOUR_CALM),
    "headers that expand": (frame(http2.HEADERS, http2.END_HEADERS, 1, REPEATED), http2.COMPRESSION_ERROR),
    "an unknown index": (frame(http2.HEADERS, http2.END_HEADERS, 1, b"\xfe"), http2.COMPRESSION_ERROR),
    "an endless index": (frame(http2.HEADERS, http2.END_HEADERS, 1, b"\xff" * 8000 + b"\1"), http2.COMPRESSION_ERROR),
    "an empty update": (window_update(0, 0), http2.PROTOCOL_ERROR),
    "a huge connection window": (window_update(0, 2**31 - 1), http2.FLOW_CONTROL_ERROR),
    "a huge stream window": (HEAD + window_update(1, 2**31 - 1), http2.FLOW_CONTROL_ERROR),
    "a huge initial window": (setting(http2.INITIAL_WINDOW_SIZE, 2**31), http2.FLOW_CONTROL_ERROR),
    "small frames": (setting(http2.MAX_FRAME_SIZE, 16_383), http2.PROTOCOL_ERROR),
    "push is no boolean": (setting(http2.ENABLE_PUSH, 2), http2.PROTOCOL_ERROR),
}


@pytest.mark.parametrize("name", VIOLATIONS)
def test_an_http2_protocol_violation_raises_http2_error_with_the_matching_code(name: str) -> None:
    data, code = VIOLATIONS[name]
    with pytest.raises(Http2Error) as raised:
        opened(data)
    assert raised.value.code == code


@pytest.mark.parametrize("data", [b"G", http2.PREFACE + request(1)])
def test_a_connection_that_does_not_begin_with_the_preface_and_settings_is_refused(data: bytes) -> None:
    with pytest.raises(Http2Error):
        receive(GrpcSession(SharedBytes(), lambda: None), data)


@pytest.mark.parametrize(
    ("data", "number", "code"),
    [
        (frame(http2.HEADERS, http2.END_HEADERS, 1, header_block(REQUEST[1:])), 1, http2.PROTOCOL_ERROR),
        (HEAD + frame(http2.DATA, 0, 1, bytes(16_384)) * 5, 1, http2.ENHANCE_YOUR_CALM),
        (request(1, bytes(16_384)) + HEAD.replace(b"\0\0\0\1", b"\0\0\0\3", 1) + frame(0, 0, 3, bytes(16_384)) * 4,
         3, http2.REFUSED_STREAM),
    ],
    ids=["no method", "too large", "too many bytes"],
)  # fmt: skip
def test_a_refused_request_leaves_the_connection_open(
    data: bytes, number: int, code: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(grpc_server, "WAITING_BYTES_MAX", 80_000)
    session = opened(data)
    assert session.to_send().endswith(reset(number, code))
    while (started := session.start(REPLY)) is not None:
        started.stream.end(0, "")
    assert session.waiting_bytes == 0
    receive(session, request(7))
    assert session.has_request


def test_at_the_stream_limit_goaway_is_sent_and_open_streams_are_still_served(monkeypatch, reached_limits) -> None:
    monkeypatch.setattr(grpc_server, "STREAMS_MAX", 2)
    session = opened(request(1) + request(3) + request(5))
    last_stream = (3).to_bytes(4, "big")
    assert session.to_send().endswith(
        frame(http2.GOAWAY, 0, 0, last_stream + bytes(4)) + reset(5, http2.REFUSED_STREAM)
    )
    assert [each["limit"] for each in reached_limits()] == ["grpc.streams"]
    first, second = session.start(REPLY), session.start(REPLY)
    first.stream.end(0, "")
    second.stream.write(b"event")
    assert session.to_send().endswith(frame(http2.DATA, 0, 3, b"event"))
    receive(session, request(7))  # the client has taken it for unprocessed, although there is room again
    assert not session.has_request
    assert session.go_away(1).endswith(last_stream + (1).to_bytes(4, "big"))


def test_only_consecutive_resets_of_unserved_streams_trigger_the_reset_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(grpc_server, "RESETS_MAX", 3)
    session = opened()
    for number in range(1, 100, 4):
        receive(session, request(number) + reset(number, 8) + request(number + 2))
        assert session.start(REPLY) is not None
        receive(session, reset(number + 2, 8))
    with pytest.raises(Http2Error, match="too many streams were reset"):
        receive(session, b"".join(request(number) + reset(number, 8) for number in range(101, 109, 2)))
