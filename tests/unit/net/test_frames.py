"""Frames: sizes are bounded."""

import pytest

from pyconsul.errors import DecodeError
from pyconsul.net.frames import FrameReader, frame


def test_an_oversized_frame_is_refused_as_soon_as_its_header_arrives() -> None:
    reader = FrameReader(frame_bytes_max=10)
    assert reader.feed(frame(b"0123456789")) == [b"0123456789"]
    with pytest.raises(DecodeError, match="frame of 11 bytes, limit 10"):
        reader.feed((11).to_bytes(4, "big"))
    with pytest.raises(DecodeError, match="frame of 11 bytes, limit 10"):
        FrameReader(frame_bytes_max=10).feed(frame(bytes(11)))


def test_payload_arriving_after_its_header_is_not_parsed_as_a_new_frame() -> None:
    reader, inner = FrameReader(), frame(b"inner")
    assert reader.feed(frame(inner)[:4]) == []
    assert reader.feed(inner) == [inner]
