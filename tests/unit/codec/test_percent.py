"""Percent-encoding: the same as the standard library's, on any bytes."""

from urllib.parse import quote_from_bytes, unquote_to_bytes

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.codec.percent import escape_beyond_ascii, is_malformed, unescape

PARTS = st.sampled_from(
    [b"%0a", b"%0D", b"%3d", b"%25", b"=", b"=\n", b"=0a", b" ", b"\n", b"\t\r\n", b"_", b"\xff", b"a"]
)


@given(st.lists(PARTS).map(b"".join))
def test_unescape_agrees_with_the_standard_library(data: bytes) -> None:
    assert unescape(data) == unquote_to_bytes(data)


@given(st.binary())
def test_percent_encoding_round_trips(data: bytes) -> None:
    assert unescape(quote_from_bytes(data).encode()) == data


@given(st.binary() | st.lists(PARTS | st.just(b"\\x41")).map(b"".join))
def test_non_ascii_bytes_are_percent_escaped(data: bytes) -> None:
    escaped = escape_beyond_ascii(data)
    assert escaped.isascii() and unquote_to_bytes(escaped) == unquote_to_bytes(data)


@pytest.mark.parametrize("data", [b"%4", b"%zz", b"a%", b"%4a%%", b"%", b"%-1"])
def test_malformed_percent_escapes_are_detected(data: bytes) -> None:
    assert is_malformed(data)
    assert not is_malformed(b"%4A%2f")
