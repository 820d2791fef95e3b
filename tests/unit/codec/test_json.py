"""Consul-shaped JSON: what is written and what is understood."""

import contextlib
import json as standard
from base64 import b64encode

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.codec import json
from pyconsul.codec.base64 import decode_base64
from pyconsul.codec.numbers import parse_bool, parse_uint
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import DecodeError
from pyconsul.model.kv import KVEntry, serialize_entry
from pyconsul.model.user_event import UserEvent, decode_user_event, encode_user_event


def test_encode_escapes_html_characters_and_unicode_line_separators() -> None:
    assert json.encode({"<a>": "&\u2028\u2029ü"}) == '{"\\u003ca\\u003e":"\\u0026\\u2028\\u2029ü"}'.encode()


def test_pretty_json_is_indented_by_four_spaces() -> None:
    assert json.pretty(b'{"a":[],"b":[1]}') == b'{\n    "a": [],\n    "b": [\n        1\n    ]\n}\n'


@given(st.binary(), st.binary(), st.integers(0, 2**64 - 1), st.text(max_size=5))
def test_kv_entry_encodes_to_valid_json_with_html_characters_escaped(
    key: bytes, value: bytes, flags: int, session: str
) -> None:
    data = json.encode(serialize_entry(KVEntry(key, value, flags, 1, 2, 3, session)))
    assert not any(letter in data for letter in b"<>&")
    fields = standard.loads(data)
    assert fields.pop("Session", "") == session
    assert fields == {
        "LockIndex": 3,
        "Key": to_text(key),
        "Flags": flags,
        "Value": b64encode(value).decode() if value else None,
        "CreateIndex": 1,
        "ModifyIndex": 2,
    }


def test_each_invalid_utf8_byte_becomes_one_replacement_character() -> None:
    assert to_text(b"a\xff\xfe\xe2\x82b") == "a\ufffd\ufffd\ufffd\ufffdb"


@pytest.mark.parametrize(
    ("data", "value"),
    [
        (b' {"a":1} rest', {"a": 1}),
        (b"null", None),
        (b'{"a":1,"b":2,"a":3}', {"b": 2, "a": 3}),
        (b'"\\ud800x"', "\ufffdx"),
        (b'["\xff"]', ["\ufffd"]),
        (b"18446744073709551615", 2**64 - 1),
        (b'["' + b'[,\\"' * 50_000 + b'"]', ['[,"' * 50_000]),
    ],
)
def test_decode_returns_the_first_json_value_and_ignores_trailing_data(data: bytes, value: object) -> None:
    assert json.decode(data) == value


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"", "EOF"),
        (b" \n", "EOF"),
        (b"[", "unexpected EOF"),
        (b'{"a', "unexpected EOF"),
        (b'{"a":', "unexpected EOF"),
        (b"xx", "invalid character 'x' looking for beginning of value"),
        (b'{"a":1,}', "invalid character '}' looking for beginning of object key string"),
        (b'{"a":1 "b"}', "invalid character '\"' after object key:value pair"),
        (b"[1,]", "invalid character ']' looking for beginning of value"),
        (b'{"a":tru}', "invalid character '}' in literal true (expecting 'e')"),
        (b"[1.]", "invalid character ']' after decimal point in numeric literal"),
        (b'{"a":"\\q"}', "invalid character 'q' in string escape code"),
        (b'"\x00"', "invalid character '\\x00' in string literal"),
        (b"[\xff]", "invalid character 'ÿ' looking for beginning of value"),
        (b"NaN", "invalid character 'N' looking for beginning of value"),
        (b"-Infinity", "invalid character 'I' in numeric literal"),
        (b"1e400", None),
        (b"[" * 1000, "exceeded max depth"),
        (b"[" * 201 + b"]" * 201, "exceeded max depth"),
        (b'["\\\\",' + b"[" * 1000, "exceeded max depth"),
        (b"[" + b"0," * 20_000 + b"0]", "json: more than 20000 values"),
        (b"[" + b'"a,",' * 20_000 + b'"a"]', "json: more than 20000 values"),
        (b"{" + b'"a":"b",' * 20_000 + b'"a":"b"}', "json: more than 20000 values"),
        (b"1" * 10_000, None),
    ],
)
def test_invalid_json_is_refused_with_a_reason(data: bytes, why: str | None) -> None:
    with pytest.raises(DecodeError) as error:
        json.decode(data)
    assert why is None or str(error.value) == why


@given(st.binary())
def test_arbitrary_bytes_decode_as_json_or_raise_decode_error(data: bytes) -> None:
    with contextlib.suppress(DecodeError):
        json.encode(json.decode(data))


@given(st.binary())
def test_base64_is_decoded_with_or_without_line_breaks(data: bytes) -> None:
    text = b64encode(data).decode()
    assert decode_base64(text) == data
    assert decode_base64("\n".join(text)) == data


@pytest.mark.parametrize(
    ("text", "at"),
    [
        ("a", 0), ("xyz!", 3), ("!!", 0), ("YQ", 0), ("YQ=", 3), ("YQ==x", 4), ("Y Q==", 1), ("ü", 0), ("Y=Q=", 1),
        ("aGVsbG8", 4), ("aG=lbG8=", 2), ("====", 0), ("aGVsbG8=x", 8), ("aGVs\nbG8", 5), ("YQ\r\n=\n", 6),
        ("YQ=\n!", 3),
    ],
)  # fmt: skip
def test_a_base64_error_names_the_offset(text: str, at: int) -> None:
    with pytest.raises(DecodeError) as refused:
        decode_base64(text)
    assert str(refused.value) == f"illegal base64 data at input byte {at}"


@given(st.text(alphabet="AQ=!\n", max_size=9))
def test_arbitrary_text_decodes_as_base64_or_raises_decode_error(text: str) -> None:
    with contextlib.suppress(DecodeError):
        decode_base64(text)


def test_parse_uint_and_parse_bool_accept_go_syntax_and_refuse_other_text() -> None:
    assert parse_uint("007") == 7
    assert parse_bool("T") and not parse_bool("FALSE")
    for text in ("", "+1", "1_0", "١", "18446744073709551616", "0x1"):
        with pytest.raises(DecodeError):
            parse_uint(text)
    with pytest.raises(DecodeError):
        parse_bool("yes")


def test_a_user_event_survives_encoding_and_decoding() -> None:
    event = UserEvent("1c2c6b7e-0000-4000-8000-000000000001", "deploy", b"\x00", "n", "s", "t", 1, 7)
    assert decode_user_event(encode_user_event(event), 7) == event
    bare = encode_user_event(UserEvent("1", "x"))
    assert b"nf" not in bare and b"\xa1p" not in bare
    with pytest.raises(DecodeError):
        decode_user_event(b"\x91", 1)
