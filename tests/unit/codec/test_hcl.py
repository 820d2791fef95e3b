"""HCL 1, as configuration files use it."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.codec.hcl import DEPTH_MAX, parse_hcl
from pyconsul.codec.hcl_values import HclBlocks
from pyconsul.errors import ConfigError


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("", {}),
        ("a = 1", {"a": 1}),
        ('a = "x" b = true c = false', {"a": "x", "b": True, "c": False}),
        ("a = -3\nb = 0x1F\nc = 017\nd = 0", {"a": -3, "b": 31, "c": 15, "d": 0}),
        ("a = 1.5\nb = 1e3\nc = -2.5e-1", {"a": 1.5, "b": 1000.0, "c": -0.25}),
        ("a = .5\nb = 5.", {"a": 0.5, "b": 5.0}),
        ("a = []", {"a": []}),
        ('a = ["x", 1, true,]', {"a": ["x", 1, True]}),
        ('a = ["x",\n # why\n "y"]', {"a": ["x", "y"]}),
        ("a = 1, b = 2", {"a": 1, "b": 2}),
        ("a = 1\na = 2", {"a": 2}),
        ("a = [1]\na = [2]", {"a": [1, 2]}),
        ('"a b" = 1', {"a b": 1}),
        ("a-b.c_d = 1", {"a-b.c_d": 1}),
        ("# x\n// y\n/* z\n */ a = 1 # end", {"a": 1}),
        ("\ufeffa = 1", {"a": 1}),
        ('{"a": [1]}', {"a": [1]}),
        ("a = [1,, 2, ]", {"a": [1, 2]}),
    ],
)
def test_hcl_values_are_parsed(text: str, value: dict[str, object]) -> None:
    assert parse_hcl(text) == value


@pytest.mark.parametrize("text", ["p { http = 1 }", "p = { http = 1 }", "p {\n  http = 1\n}\n", '"p" { "http" = 1 }'])
def test_block_parses_the_same_with_or_without_an_equals_sign(text: str) -> None:
    parsed = parse_hcl(text)
    assert parsed == {"p": [{"http": 1}]}
    assert isinstance(parsed["p"], HclBlocks)


def test_repeated_and_labelled_blocks_become_lists() -> None:
    assert parse_hcl("p { a = 1 } p { b = 2 }") == {"p": [{"a": 1}, {"b": 2}]}
    assert parse_hcl('service "web" { port = 1 }') == {"service": [{"web": [{"port": 1}]}]}


def test_repeated_objects_are_blocks_in_json_too() -> None:
    text = '{"a": {"b": 1}, "a": {"c": 2}, "a": {"d": 3}, "e": 1, "e": 2, "f": ["x"], "f": ["y"]}'
    assert parse_hcl(text) == {"a": [{"b": 1.0}, {"c": 2.0}, {"d": 3.0}], "e": 2.0, "f": ["x", "y"]}


def test_objects_in_a_list_parse_as_plain_objects_without_commas_between_fields() -> None:
    parsed = parse_hcl('watches = [{ type = "key" key = "a" args = ["/bin/true"] }, {type="x"}]')
    assert parsed == {"watches": [{"type": "key", "key": "a", "args": ["/bin/true"]}, {"type": "x"}]}
    assert not isinstance(parsed["watches"], HclBlocks)


@pytest.mark.parametrize(
    ("text", "value"),
    [
        (r'a = "q\"b\\n\n\t\u00e9\x41"', 'q"b\\n\n\té' + "A"),
        (r'a = "\101\134"', "A\\"),
        (r'a = "\U0001F600"', "\U0001f600"),
        ('a = "{{ GetInterfaceIP \\"eth0\\" }}"', '{{ GetInterfaceIP "eth0" }}'),
        ('a = "${ f("x") }"', '${ f("x") }'),
        ("a = <<EOF\none\n  two\nEOF\n", "one\n  two\n"),
        ("a = <<EOF\nEOF", ""),
        ("a = <<EOF \t\none\nEOF \n", "one\n"),
        ("a = <<EOF\r\none\r\ntwo\r\nEOF\r\n", "one\ntwo\n"),
        ("a = <<EOF\n  one\n  EOF\n", "  one\n"),
        ("a = <<-EOF\n    one\n      two\n    EOF\n", "one\n  two\n"),
        ("a = <<-EOF\n    one\n    two\n  EOF\n", "  one\n  two\n"),
        ("a = <<-EOF\n  one\n\n  two\n  EOF\n", "  one\n\n  two\n"),
    ],
)
def test_hcl_string_literals_are_parsed(text: str, value: str) -> None:
    assert parse_hcl(text) == {"a": value}


def test_error_line_number_counts_lines_in_heredocs_comments_and_interpolations() -> None:
    text = 'a = <<EOF\nx\nEOF\n/* \n */ b = "${\n}"\n?'
    with pytest.raises(ConfigError, match=r"^At 7:1: illegal char '\?'$"):
        parse_hcl(text)


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("a =\nfoo {", "At 2:1: Unknown token: 2:1 IDENT foo"),
        ("a = ]", "At 1:5: Unknown token: 1:5 RBRACK ]"),
        ("a =", "EOF token found"),
        ("a {", "At 1:5: object expected closing RBRACE got: EOF"),
        ("a", "At 1:2: key 'a' expected start of object ('{') or assignment ('=')"),
        ('a "b" = 1', "At 1:7: nested object expected: LBRACE got: ASSIGN"),
        ("= 1", "At 1:1: no object keys found!"),
        ("}", "At 1:1: expected: IDENT | STRING | ASSIGN | LBRACE got: RBRACE"),
        ("a = 1\n\u00a0 b = 2", "At 2:1: illegal char U+00A0, no-break space"),
        ("a = \u201cx\u201d", "At 1:5: illegal char '\u201c' U+201C, left double quotation mark"),
        ("```json\n{}\n```", "At 1:1: illegal char '`'"),
        ("a = [1 2]", "At 1:8: error parsing list, expected comma or list end, got: NUMBER"),
        ("a = [1", "At 1:7: error parsing list, expected comma or list end, got: EOF"),
        ('a = "x', "At 1:5: literal not terminated"),
        ('a = "x\ny"', "At 1:5: literal not terminated"),
        (r'a = "\q"', "At 1:7: illegal char escape"),
        (r'a = "\ud800"', "At 1:7: illegal char escape"),
        ("/* x", "At 1:1: comment not terminated"),
        ("/ x", "At 1:1: expected '/' for comment"),
        ("a = 08", "At 1:5: illegal octal number"),
        ("a = 1x", "At 1:5: illegal number"),
        ("a = 0x", "At 1:5: illegal number"),
        ("a = -", "At 1:5: illegal number"),
        ("a = <<EOF\nx", "At 1:5: heredoc not terminated"),
        ("a = <<EOF", "At 1:5: heredoc not terminated"),
        ("a = <x", "At 1:5: heredoc expected second '<' and an anchor"),
    ],
)
def test_syntax_errors_give_line_and_column(text: str, error: str) -> None:
    with pytest.raises(ConfigError) as caught:
        parse_hcl(text)
    assert str(caught.value).split("\n")[0] == error


@pytest.mark.parametrize(
    ("text", "remedy"),
    [
        ("a = 'x'", "texts stand in double quotes"),
        ("a = dc1", "texts stand in double quotes"),
        ("a = 10s", "texts stand in double quotes"),
        ("a: 1", "write '=' between a key and its value"),
        ('# mine\n{"a": 1}', "JSON has no comments: the text must begin with '{'"),
    ],
)
def test_common_syntax_errors_include_a_hint_for_the_fix(text: str, remedy: str) -> None:
    with pytest.raises(ConfigError) as caught:
        parse_hcl(text)
    assert str(caught.value).split("\n\t")[1] == remedy


def test_too_deep_nesting_raises_config_error() -> None:
    with pytest.raises(ConfigError, match=f"more than {DEPTH_MAX} objects"):
        parse_hcl("a = " + "[" * 10_000)
    with pytest.raises(ConfigError, match="exceeded max depth"):
        parse_hcl('{"a":' * 10_000)


def test_labels_of_blocks_count_towards_the_nesting_limit() -> None:
    deepest = "key " + "a " * (DEPTH_MAX - 1) + "{}\n"
    assert parse_hcl(deepest * 2)
    for text in ("a " + deepest, "outer {" + deepest + "}", "key " + "a " * 10_000 + "{}"):
        with pytest.raises(ConfigError, match=f"more than {DEPTH_MAX} objects, lists and labels"):
            parse_hcl(text)


@given(st.text(alphabet='ab1.-_ \n\t"\\{}[]=,<EOF#/*$x', max_size=60))
def test_arbitrary_text_parses_or_raises_config_error(text: str) -> None:
    try:
        assert isinstance(parse_hcl(text), dict)
    except ConfigError as error:
        assert str(error)
