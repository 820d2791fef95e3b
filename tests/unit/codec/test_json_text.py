"""JSON configuration: what Go accepts, and Go's words for the rest."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.codec.hcl_values import Repeated
from pyconsul.codec.json_text import parse_json_object
from pyconsul.errors import ConfigError


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("", "unexpected end of JSON input"),
        ('{"a": ', "unexpected end of JSON input"),
        ('{"a', "unexpected end of JSON input"),
        ('{"a":"\\', "unexpected end of JSON input"),
        ('{"a":"\\u12', "unexpected end of JSON input"),
        ('{"a":tr', "unexpected end of JSON input"),
        ("data", "invalid character 'd' looking for beginning of value"),
        ('{"a":1,}', "invalid character '}' looking for beginning of object key string"),
        ('{"a" 1}', "invalid character '1' after object key"),
        ('{"a":1 "b"}', "invalid character '\"' after object key:value pair"),
        ('{"a":[1,]}', "invalid character ']' looking for beginning of value"),
        ('{"a":[1 2]}', "invalid character '2' after array element"),
        ("{} x", "invalid character 'x' after top-level value"),
        ('{"a":tru}', "invalid character '}' in literal true (expecting 'e')"),
        ('{"a":01}', "invalid character '1' after object key:value pair"),
        ('{"a":-}', "invalid character '}' in numeric literal"),
        ('{"a":1.}', "invalid character '}' after decimal point in numeric literal"),
        ('{"a":1e}', "invalid character '}' in exponent of numeric literal"),
        ('{"a":"\n"}', "invalid character '\\n' in string literal"),
        ('{"a":"\\q"}', "invalid character 'q' in string escape code"),
        ('{"a":"\\u12x"}', "invalid character 'x' in \\u hexadecimal character escape"),
        ('{"a":NaN}', "invalid character 'N' looking for beginning of value"),
        ("{'a':1}", "invalid character '\\'' looking for beginning of object key string"),
        ("\ufeff{}", "invalid character 'ï' looking for beginning of value"),
        ("[]", "json: cannot unmarshal array into Go value of type map[string]interface {}"),
        ('"x"', "json: cannot unmarshal string into Go value of type map[string]interface {}"),
        ("true", "json: cannot unmarshal bool into Go value of type map[string]interface {}"),
        ("-1.5e+3", "json: cannot unmarshal number into Go value of type map[string]interface {}"),
    ],
)
def test_an_invalid_json_file_is_refused_with_a_reason(text: str, error: str) -> None:
    with pytest.raises(ConfigError) as caught:
        parse_json_object(text)
    assert str(caught.value).split("\n\tat line ")[0] == error


@pytest.mark.parametrize(
    ("text", "place"),
    [
        ('{\n  "a": 1,\n}\n', "line 3, column 1: take away the comma before it"),
        ('{\n  "a": [1, ]}\n', "line 2, column 12: take away the comma before it"),
        ('{"a": 1 // one\n}', "line 1, column 9: JSON has no comments"),
        ("{'a': 1}", "line 1, column 2: texts stand in double quotes"),
        ('{"NaN": 1,\n "a": NaN}', "line 2, column 7"),
        ('{"a":\x1b1}', "line 1, column 6: U+001B"),
        ('{\n  "a": 1\n  "b": 2\n}', "line 3, column 3: a comma is missing before it"),
        ('{\n  "a": "x\ny"\n}', "line 2, column 10"),
        ('{\n  "a": 1', "line 2, column 9"),
        ('{\n "a":\u00a01}', "line 2, column 6: U+00A0, no-break space"),
        ('{\n "a": \u201cx\u201d}', "line 2, column 7: '\u201c' U+201C, left double quotation mark"),
    ],
)
def test_syntax_errors_give_line_and_column(text: str, place: str) -> None:
    with pytest.raises(ConfigError) as caught:
        parse_json_object(text)
    assert str(caught.value).split("\n\tat ")[1] == place


def test_all_types_of_json_values_are_parsed() -> None:
    text = ' {"a": 1, "b": "\\u00e9\\n", "c": [true, null, {}], "d": -0.5e1, "e": []} '
    assert parse_json_object(text) == {"a": 1.0, "b": "é\n", "c": [True, None, {}], "d": -5.0, "e": []}
    assert isinstance(parse_json_object(text)["a"], float)
    assert parse_json_object("null") == {}


def test_all_values_of_a_repeated_name_are_kept() -> None:
    parsed = parse_json_object('{"a": 1, "b": 2, "a": {"c": 3}}')
    assert parsed == {"a": [1, {"c": 3}], "b": 2}
    assert isinstance(parsed["a"], Repeated)


def all_values(pairs: list[tuple[str, object]]) -> dict[str, object]:
    values = {name: [value for other, value in pairs if other == name] for name, _ in pairs}
    return {name: several[0] if len(several) == 1 else several for name, several in values.items()}


@given(st.text(alphabet='{}[],:"\\ue1.-+0tnalsr \n', max_size=40))
def test_the_json_parser_accepts_the_same_objects_as_pythons_json_module(text: str) -> None:
    try:
        expected: object = json.loads(text, parse_int=float, object_pairs_hook=all_values)
    except ValueError:
        expected = ConfigError
    try:
        found: object = parse_json_object(text)
    except ConfigError as error:
        assert expected is ConfigError or "cannot unmarshal" in str(error)
    else:
        assert found == (expected if expected is not None else {})
