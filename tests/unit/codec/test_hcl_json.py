"""JSON where HCL may stand: what Consul takes, and nothing lost."""

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.codec.go_json import DEPTH_MAX
from pyconsul.codec.hcl_json import parse_hcl_json
from pyconsul.codec.hcl_values import HclBlocks
from pyconsul.errors import ConfigError


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("{}", {}),
        (
            ' {"a": 1, "b": -2.5e1, "c": "x", "d": true, "e": null}\n',
            {"a": 1, "b": -25, "c": "x", "d": True, "e": None},
        ),
        ('{"a": 1,}', {"a": 1}),
        ('{"a": {"b": 1,},}', {"a": [{"b": 1}]}),
        ('{"a": ["x", "y",]}', {"a": ["x", "y"]}),
        ('{"a": [,"x",, "y" "z"]}', {"a": ["x", "y", "z"]}),
        ('{"a": [[1], true, null]}', {"a": [[1], True, None]}),
        ('{"a": .5, "b": 5., "c": 0}', {"a": 0.5, "b": 5, "c": 0}),
        ('{"a": "tab\there"}', {"a": "tab\there"}),
        (r'{"a": "\x41\101\u00e9\U0001F600\/\a"}', {"a": "AA\u00e9\U0001f600/\a"}),
        (r'{"a": "\ud83d\ude00 \ud83d"}', {"a": "\U0001f600 \ufffd"}),
        ('{"a" "b": {"c": 1}}', {"a": [{"b": [{"c": 1}]}]}),
        ('{"a": 123456789012345678901234567890}', {"a": 123456789012345678901234567890.0}),
    ],
)
def test_json_values_are_parsed_as_hcl_reads_them(text: str, value: dict[str, object]) -> None:
    assert parse_hcl_json(text) == value


def test_repeated_or_listed_json_objects_parse_as_hcl_blocks() -> None:
    for text in ('{"a": {"b": 1}, "a": {"b": 2}}', '{"a": [{"b": 1}, {"b": 2}]}'):
        parsed = parse_hcl_json(text)
        assert parsed == {"a": [{"b": 1}, {"b": 2}]}
        assert isinstance(parsed["a"], HclBlocks)


NO_COMMA = "invalid character '\"' after object key:value pair\n\tat "


@pytest.mark.parametrize(
    ("text", "error", "kept"),
    [
        (
            '{"a": 1\n "b": 2}',
            f"{NO_COMMA}line 2, column 2: a comma is missing before it",
            {"a": 1},
        ),
        (
            '{"a": {"b": 1 "c": 2}, "d": 3}',
            f"{NO_COMMA}line 1, column 15: a comma is missing before it",
            {"a": [{"b": 1}]},
        ),
        ('{"a": 1, "b": {"c": 2}', "unexpected end of JSON input\n\tat line 1, column 23", {"a": 1, "b": [{"c": 2}]}),
        ('{"a": 1, "b":', "unexpected end of JSON input\n\tat line 1, column 14", {"a": 1}),
        ('{"a": 1} x', "invalid character 'x' after top-level value\n\tat line 1, column 10", {"a": 1}),
        ('{"a"}', "invalid character '}' after object key\n\tat line 1, column 5", {}),
        ('{"a": 1, "b": }', "invalid character '}' looking for beginning of value\n\tat line 1, column 15", {"a": 1}),
        (
            '{"a": {"b": ["x"}, "c": 2}',
            "invalid character '}' looking for beginning of value\n\tat line 1, column 17",
            {"a": [{}], "c": 2},
        ),
    ],
)
def test_malformed_json_that_consul_silently_drops_is_an_error_unless_drops_are_enabled(
    text: str, error: str, kept: dict[str, object]
) -> None:
    with pytest.raises(ConfigError) as caught:
        parse_hcl_json(text)
    assert str(caught.value) == error
    assert parse_hcl_json(text, drops=True) == kept


@pytest.mark.parametrize("drops", [True, False])
@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("{,}", "invalid character ',' looking for beginning of object key string"),
        ('{"a": 1,,}', "invalid character ',' looking for beginning of object key string"),
        ("{a: 1}", "invalid character 'a' looking for beginning of object key string"),
        ('{"a" 1: 2}', "invalid character '1' after object key"),
        ('{"a": 01}', "invalid character '0' looking for beginning of value"),
        ('{"a": nil}', "invalid character 'n' looking for beginning of value"),
        ('{"a": ["x"', "unexpected end of JSON input"),
        ('{"a": "x\ny"}', "invalid character '\\n' in string literal"),
        (r'{"a": "\q"}', "invalid character 'q' in string escape code"),
        (r'{"a": "\U00110000"}', "invalid character 'U' in string escape code"),
        ('{"a": 1, // why\n}', "invalid character '/' looking for beginning of object key string"),
        ('{"a":' * (DEPTH_MAX + 2), "exceeded max depth"),
    ],
)
def test_invalid_hcl_json_is_refused_with_a_reason(text: str, error: str, drops: bool) -> None:
    with pytest.raises(ConfigError) as caught:
        parse_hcl_json(text, drops=drops)
    assert str(caught.value).split("\n\tat line ")[0] == error


def as_hcl(value: Any) -> Any:
    """How HCL has a value of JSON."""
    if isinstance(value, list):
        return [{name: as_hcl(item) for name, item in v.items()} if isinstance(v, dict) else as_hcl(v) for v in value]
    return [{name: as_hcl(item) for name, item in value.items()}] if isinstance(value, dict) else value


_json = st.recursive(
    st.none()
    | st.booleans()
    | st.integers(-(10**18), 10**18)
    | st.floats(allow_nan=False, allow_infinity=False)
    | st.text(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3),
    max_leaves=12,
)


@given(st.dictionaries(st.text(), _json, max_size=4), st.sampled_from((None, 2)), st.booleans())
def test_any_valid_json_object_parses_to_the_equivalent_hcl_value(
    value: dict[str, Any], indent: int | None, ascii_only: bool
) -> None:
    text = json.dumps(value, indent=indent, ensure_ascii=ascii_only)
    assert [parse_hcl_json(text)] == as_hcl(value)


@given(st.text(alphabet='{}[],:"\\ux1.-+0tnalsr \n', max_size=40), st.booleans())
def test_arbitrary_text_parses_or_raises_config_error(text: str, drops: bool) -> None:
    try:
        assert isinstance(parse_hcl_json("{" + text, drops=drops), dict)
    except ConfigError as error:
        assert str(error)
