"""The typed fields of a response, as headers and back."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.errors import DecodeError
from pyconsul.net.http.response import JSON_HEAD
from pyconsul.net.http.response_info import NO_INFO, STREAMING, ResponseInfo, parse_head

FULL = ResponseInfo(7, False, 12, STREAMING, "stale", True, True, 3, b"a b\xff", "c0ffee", "é: x", ("one\r\n", "ü"))
HEAD = (
    b"X-Consul-Index: 7\r\nX-Consul-Knownleader: false\r\nX-Consul-Lastcontact: 12\r\n"
    b"X-Consul-Query-Backend: streaming\r\nX-Consul-Effective-Consistency: stale\r\nX-Cache: HIT\r\nAge: 3\r\n"
    b"X-Consul-Results-Filtered-By-Acls: true\r\nX-Consul-Next-After: a%20b%FF\r\nX-Consul-Contenthash: c0ffee\r\n"
    b'X-Consul-Reason: \xc3\xa9: x\r\nX-Pyconsul-Warnings: ["one\\r\\n", "\\u00fc"]\r\n'
)


def test_response_info_renders_to_the_headers_of_earlier_releases_and_parses_back_unchanged():
    assert all(getattr(FULL, name) != getattr(NO_INFO, name) for name in ResponseInfo.__struct_fields__)
    assert FULL.render() == HEAD
    assert parse_head(JSON_HEAD + HEAD + b"X-Of-A-Newer-Server: 1\r\n") == (
        JSON_HEAD + b"X-Of-A-Newer-Server: 1\r\n",
        FULL,
    )


@pytest.mark.parametrize("info", [NO_INFO, ResponseInfo(0), ResponseInfo(known_leader=True, cache_hit=False)])
def test_zero_and_false_header_values_are_parsed_back_as_set_rather_than_missing(info):
    assert parse_head(info.render()) == (b"", info)


@given(st.text(), st.binary())
def test_user_supplied_text_cannot_inject_a_header(text, key):
    assert len(ResponseInfo(next_after=key, reason=f"x{text}", warnings=(text,)).render().splitlines()) == 3


@pytest.mark.parametrize("line", [b"X-Consul-Index: x", b"X-Pyconsul-Warnings: [1]", b"X-Consul-Reason: \xff"])
def test_malformed_header_raises_an_error_that_names_it(line):
    with pytest.raises(DecodeError, match=line.partition(b":")[0].decode()):
        parse_head(line + b"\r\n")


@given(st.integers(0, len(HEAD)), st.binary(max_size=4))
def test_corrupt_headers_raise_decode_error_or_can_be_rendered_again(at, damage):
    with suppress(DecodeError):
        rest, info = parse_head(HEAD[:at] + damage + HEAD[at + 1 :])
        assert (rest + info.render()).endswith(b"\r\n")
