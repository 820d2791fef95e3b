"""Streams on one connection, however it is cut, and however small the windows are."""

from collections import defaultdict

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.errors import DecodeError
from pyconsul.rpc.wire import yamux
from pyconsul.rpc.wire.yamux import (  # fmt: skip
    ACK,
    DATA,
    FIN,
    HEADER,
    PING,
    RST,
    STREAMS_MAX,
    SYN,
    WINDOW,
    WINDOW_BYTES,
    ClientSession,
    YamuxSession,
    header,
)


class Frames:
    """What the other side reads: the data of each stream, and all other frames."""

    def __init__(self) -> None:
        self.data: defaultdict[int, bytes] = defaultdict(bytes)
        self.others: list[tuple[int, int, int, int]] = []

    def read(self, data: bytes) -> None:
        while data:
            version, kind, flags, stream, length = HEADER.unpack(data[:12])
            assert version == 0
            data = data[12:]
            if kind == DATA:
                self.data[stream] += data[:length]
                data = data[length:]
            else:
                self.others.append((kind, flags, stream, length))


def begun(*streams: int) -> YamuxSession:
    session = YamuxSession()
    for stream in streams:
        session.feed(header(WINDOW, SYN, stream, 0))
    session.to_send()
    return session


def cut(data: bytes, places: list[int]) -> list[bytes]:
    ends = sorted({place % (len(data) + 1) for place in places} | {len(data)})
    return [data[begin:end] for begin, end in zip([0, *ends], ends, strict=False)]


@given(st.lists(st.tuples(st.sampled_from([1, 3, 5]), st.binary(max_size=40)), max_size=20), st.lists(st.integers(0)))
def test_each_stream_gets_its_data_however_the_bytes_are_split(
    said: list[tuple[int, bytes]], places: list[int]
) -> None:
    session = begun(1, 3, 5)
    told: defaultdict[int, bytes] = defaultdict(bytes)
    wanted: defaultdict[int, bytes] = defaultdict(bytes)
    for stream, data in said:
        wanted[stream] += data
    for piece in cut(b"".join(header(DATA, 0, stream, len(data)) + data for stream, data in said), places):
        for stream, heard in session.feed(piece):
            told[stream] += heard or b""
    assert {stream: data for stream, data in told.items() if data} == {
        stream: data for stream, data in wanted.items() if data
    }


@given(st.binary(min_size=1, max_size=200), st.lists(st.integers(20_000, 400_000), min_size=1, max_size=5))
def test_a_stream_sends_no_more_data_than_its_send_window_allows(seed: bytes, steps: list[int]) -> None:
    answer = seed * (1_000_000 // len(seed))
    session, frames, room = begun(1), Frames(), WINDOW_BYTES
    session.send(1, answer)
    turn = 0
    while True:
        frames.read(session.to_send())
        assert len(frames.data[1]) == min(room, len(answer))
        assert session.unsent_bytes == len(answer) - len(frames.data[1])
        if not session.unsent_bytes:
            break
        session.feed(header(WINDOW, 0, 1, steps[turn % len(steps)]))
        room += steps[turn % len(steps)]
        turn += 1
    assert frames.data[1] == answer
    assert session.moves == turn


def test_consuming_received_data_sends_a_window_update_of_the_same_size() -> None:
    session, frames = begun(1), Frames()
    half = bytes(WINDOW_BYTES // 2)
    for _ in range(10):
        assert session.feed(header(DATA, 0, 1, len(half)) + half) == [(1, half)]
        session.take(1, len(half))
    frames.read(session.to_send())
    assert frames.others == [(WINDOW, 0, 1, len(half))] * 10


def test_data_beyond_the_window_is_refused() -> None:
    session = begun(1)
    with pytest.raises(DecodeError, match="has room for"):
        session.feed(header(DATA, 0, 1, WINDOW_BYTES + 1))


def test_syn_is_acked_and_fin_closes_the_stream_in_both_directions() -> None:
    session, frames = YamuxSession(), Frames()
    session.feed(header(WINDOW, SYN, 1, 0))
    assert session.feed(header(DATA, FIN, 1, 2) + b"ab") == [(1, b"ab"), (1, None)]
    frames.read(session.to_send())
    assert frames.others == [(WINDOW, ACK, 1, 0), (WINDOW, FIN, 1, 0)]
    session.send(1, b"nobody reads this")
    assert session.feed(header(DATA, 0, 1, 2) + b"cd") == []
    assert (session.to_send(), session.unsent_bytes, len(session)) == (b"", 0, 0)


def test_a_reset_stream_frees_its_unsent_data() -> None:
    session = begun(1)
    session.send(1, bytes(2 * WINDOW_BYTES))
    assert session.unsent_bytes == WINDOW_BYTES
    assert session.feed(header(WINDOW, RST, 1, 0)) == [(1, None)]
    assert session.unsent_bytes == 0


def test_a_ping_is_acked_with_the_same_ping_id() -> None:
    session = YamuxSession()
    session.feed(header(PING, SYN, 0, 77))
    session.feed(header(PING, ACK, 0, 78))
    assert session.to_send() == header(PING, ACK, 0, 77)


def test_the_number_of_streams_is_limited() -> None:
    session = begun(*range(1, 2 * STREAMS_MAX, 2))
    session.feed(header(WINDOW, SYN, 2 * STREAMS_MAX + 1, 0))
    assert session.to_send() == header(WINDOW, RST, 2 * STREAMS_MAX + 1, 0)
    assert len(session) == STREAMS_MAX


@pytest.mark.parametrize(
    "frame", [header(WINDOW, SYN, 2, 0), header(WINDOW, SYN, 1, 0) * 2, header(4, 0, 1, 0), b"\x01" + bytes(11)]
)
def test_a_frame_with_an_invalid_stream_id_type_or_version_is_refused(frame: bytes) -> None:
    with pytest.raises(DecodeError):
        YamuxSession().feed(frame)


def answer(stream: int, size: int) -> bytes:
    return header(DATA, 0, stream, size) + bytes(size)


@pytest.mark.parametrize("before", [0, 1000, WINDOW_BYTES])
def test_an_abandoned_stream_is_reset_once_its_peer_has_used_up_the_window(before: int) -> None:
    session = ClientSession()
    stream = session.open()
    session.feed(answer(stream, before))
    session.to_send()
    session.end(stream)
    assert session.feed(answer(stream, WINDOW_BYTES - before)) == []
    assert session.to_send() == header(WINDOW, FIN, stream, 0) + header(WINDOW, RST, stream, 0)


def test_an_abandoned_stream_with_a_small_answer_ends_without_a_reset(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(yamux, "STREAMS_MAX", 1)
    session = ClientSession()
    for _ in range(3):
        stream = session.open()
        session.end(stream)
        assert session.feed(answer(stream, WINDOW_BYTES - 1) + header(WINDOW, FIN, stream, 0)) == []
        assert session.to_send() == header(WINDOW, SYN, stream, 0) + header(WINDOW, FIN, stream, 0)


def test_the_oldest_half_closed_stream_is_reset_when_the_stream_limit_is_exceeded(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(yamux, "STREAMS_MAX", 2)
    session, frames = ClientSession(), Frames()
    for _ in range(3):
        session.end(session.open())
    frames.read(session.to_send())
    assert [stream for _, flags, stream, _ in frames.others if flags == RST] == [1]
