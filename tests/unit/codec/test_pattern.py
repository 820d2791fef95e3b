"""Regular expressions in linear time: the same texts match as with the standard library, and Go's words for errors."""

import re
import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.codec.pattern import SEARCH_MAX, Pattern
from pyconsul.errors import DecodeError, OverBudgetError

ATOMS = st.sampled_from(
    [
        "a",
        "b",
        ".",
        "[ab]",
        "[^a]",
        "[a-c]",
        "(a|b)",
        "(?:ab)",
        "(?P<x>a|)",
        r"\d",
        r"\W",
        r"\.",
        r"\b",
        r"\B",
        "^",
        "$",
    ]
)
REPEATS = st.sampled_from(["", "", "", "*", "+", "?", "{2}", "{1,2}", "{0,1}", "{2,}", "{0}", "*?", "+?"])
NOT_REPEATED = ("^", "$", r"\b", r"\B")
EXPRESSIONS = st.lists(st.tuples(ATOMS, REPEATS), max_size=6).map(
    lambda parts: "".join(atom + ("" if atom in NOT_REPEATED else repeat) for atom, repeat in parts)
)


@given(EXPRESSIONS, st.text("ab1. ", max_size=8))
def test_a_pattern_matches_the_same_texts_as_pythons_re_module(expression: str, text: str) -> None:
    # Go's $ is the end of the text, Python's also stands before a last line break: \Z is meant. Its groups may repeat.
    standard = expression.replace("$", r"\Z").replace("(?P<x>", "(?:")
    expected = re.search(standard, text, re.ASCII) is not None
    assert Pattern(expression).search(text) is expected


@pytest.mark.parametrize(
    ("expression", "text", "expected"),
    [
        ("(?i)^WEB[a-c]$", "webB", True),
        ("(?i)straße", "STRAßE", True),
        ("a(?i)b|c", "aB", True),
        ("a(?i:b)c", "aBC", False),
        ("(?i-i)a", "A", False),
        ("^b$", "a\nb", False),
        ("(?m)^b$", "a\nb\nc", True),
        ("a.b", "a\nb", False),
        ("(?s)a.b", "a\nb", True),
        (r"\Aa\z", "a", True),
        (r"\Aa\z", "a\n", False),
        (r"\Q.*\E+", "x.**", True),
        (r"\Q.*", "ab", False),
        ("[[:alpha:]-]+$", "1a-", True),
        ("[^[:^digit:]]", "a1", True),
        (r"[\d_]", "a_", True),
        (r"[\w-]x", "-x", True),
        (r"\x41\x{42}", "AB", True),
        (r"\pL\p{Lu}\P{L}", "äÄ1", True),
        (r"\p{^Lu}", "A", False),
        ("a{,2}", "a{,2}", True),
        ("[]a]", "]", True),
        ("a|", "b", True),
        ("ab(?s)*c", "ac", True),
        ("", "", True),
        ("(?<name>a)", "a", True),
        (r"\bweb\b", "my web 1", True),
        (r"\bweb\b", "webs", False),
    ],
)
def test_each_construct_of_the_syntax_matches_as_expected(expression: str, text: str, expected: bool) -> None:
    assert Pattern(expression).search(text) is expected


@pytest.mark.parametrize("expression", ["(?:a+)+b", "(a|a)*b", "(a*)*b", "(?:a?){200}b", "(?:a{1,30}){1,30}b"])
def test_pathological_expressions_do_not_backtrack(expression: str) -> None:
    assert not Pattern(expression).search("a" * 400)


@pytest.mark.parametrize(
    ("expression", "text"),
    [
        ("(", "missing closing ): `(`"),
        ("a)", "unexpected ): `a)`"),
        ("[a", "missing closing ]: `[a`"),
        ("*", "missing argument to repetition operator: `*`"),
        ("a**", "invalid nested repetition operator: `**`"),
        ("a{9999}", "invalid repeat count: `{9999}`"),
        ("a{2,1}", "invalid repeat count: `{2,1}`"),
        ("[b-a]", "invalid character class range: `b-a`"),
        (r"\y", r"invalid escape sequence: `\y`"),
        ("a\\", "trailing backslash at end of expression: ``"),
        ("(?=a)", "invalid or unsupported Perl syntax: `(?=`"),
        (r"\p{Nope}", r"invalid character class range: `\p{Nope}`"),
        ("((a{100}){100}){100}", "invalid repeat count: `{100}`"),
    ],
)
def test_an_invalid_expression_gets_the_error_text_of_go(expression: str, text: str) -> None:
    with pytest.raises(DecodeError) as error:
        Pattern(expression)
    assert str(error.value) == text


@pytest.mark.parametrize("expression", ["x" * 2000, "(.{1,60}){1,16}", r"\pL" * 20, r"[\P{Lu}]" * 20])
def test_an_expression_that_is_too_expensive_is_refused(expression: str) -> None:
    with pytest.raises(OverBudgetError, match="expression too large"):
        Pattern(expression)


@pytest.mark.parametrize("method", ["search", "groups"])
def test_a_search_is_refused_if_the_text_is_too_long_for_the_expression(method: str) -> None:
    pattern = Pattern("(a?b?){200}z", captures=True)
    search, longest = getattr(pattern, method), "z" * (SEARCH_MAX // pattern.size)
    assert search(longest)
    with pytest.raises(OverBudgetError, match="so long a text"):
        search(longest + "z")


def test_pattern_size_is_small_for_a_simple_regex_and_large_for_a_costly_regex() -> None:
    assert Pattern("^web-[0-9]+$").size < 10
    assert Pattern("(a?b?){200}").size > 800


@given(st.text(r"ab\()[]{}|*+?^$.:-,<>PpQEx0123iLsmUdw", max_size=24), st.text("ab01\n", max_size=6))
def test_an_arbitrary_regex_compiles_or_raises_decode_error(expression: str, text: str) -> None:
    try:
        pattern = Pattern(expression)
    except DecodeError:
        return
    assert pattern.search(text) in (True, False)


def test_compiling_a_regex_without_google_re2_installed_raises_an_error_naming_the_package(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setitem(sys.modules, "re2", None)
    with pytest.raises(DecodeError, match="need the Python package google-re2"):
        Pattern("a")
