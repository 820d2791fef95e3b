"""Texts of templates with values in them."""

import pytest

from pyconsul.codec.interpolation import interpolate
from pyconsul.errors import DecodeError

VARIABLES = {"name.full": "a-b", "name.suffix": "${name.full}"}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("plain $ { } $x", "plain $ { } $x"),
        ("x${name.full}y${ name.full }", "xa-bya-b"),
        ("${name.suffix}", "${name.full}"),
        ("$${name.full}", "${name.full}"),
        ("${match(0)}${match( 1 )}${match(9)}", "allone"),
    ],
)
def test_variables_are_interpolated(text: str, expected: str) -> None:
    assert interpolate(text, VARIABLES, ["all", "one"], "here") == expected


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("${name.full", "Bad format '.*' in here"),
        ("${name.full${match(1)}", "Bad format"),
        ("${nope}", "Bad evaluation for '.*' in here: unknown 'nope'. There are name.full"),
        ("${match(x)}", "Bad evaluation"),
        ("${}", "Bad evaluation"),
    ],
)
def test_malformed_or_unknown_interpolation_is_refused_with_a_reason(text: str, why: str) -> None:
    with pytest.raises(DecodeError, match=why):
        interpolate(text, VARIABLES, [], "here")
