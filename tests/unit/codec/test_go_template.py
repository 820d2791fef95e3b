"""The subset of Go's templates. compat/clients/go_sockaddr compares it with Go."""

import re

import pytest

from pyconsul.codec.go_template import Function, render
from pyconsul.errors import DecodeError

FUNCTIONS = {"letters": Function(tuple, (str,))}


@pytest.mark.parametrize(
    ("text", "output"),
    [
        ('a {{- "b" -}} c {{ -3 }} {{- /* }} */ -}} d', "abc -3d"),
        (r'{{ "}}\t\x41\\" }}{{ `\d` }}{{ 0x10 }}{{ true }}', "}}\tA\\\\d16true"),
        ('{{ "abc" | letters | len }} {{ index (letters "abc") 1 }} {{ . }} {{ $ }}', "3 b dot dot"),
        ('{{ range $i, $e := letters "ab" }}{{ $i }}{{ $e }}{{ . }}{{ end }}', "0aa1bb"),
        ('{{ range letters "" }}a{{ else }}{{ . }}{{ end }}', "dot"),
        ('{{ range letters "abc" }}{{ if eq . "x" "b" }}{{ continue }}{{ end }}{{ . }}{{ end }}', "ac"),
        ('{{ range letters "abc" }}{{ if ge . "b" }}{{ break }}{{ end }}{{ . }}{{ end }}', "a"),
        ('{{ if "" }}a{{ else if 0 }}b{{ else }}c{{ end }}{{ with "d" }}{{ . }}{{ end }}', "cd"),
        ("{{ $a := 1 }}{{ if 1 }}{{ $a = 2 }}{{ $a := 3 }}{{ $a }}{{ end }}{{ $a }}", "32"),
        ('{{ or "" "a" (index (letters "") 1) }}{{ and 1 0 2 }}{{ "b" | or "" }}{{ not "" }}', "a0btrue"),
        ('{{ printf "%s:%d %v%%" "a" 1 false }} {{ print 1 2 "a" 3 }} {{ println 1 "a" }}', "a:1 false% 1 2a3 1 a\n"),
    ],
)
def test_a_template_renders_the_expected_text(text: str, output: str) -> None:
    assert render(text, FUNCTIONS, "dot") == output


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("{{ 1", "{{ without }}"),
        ("{{ }}", "missing value"),
        ('{{ "a }}', "unexpected"),
        ("{{ (1 }}", 'unexpected "}}"'),
        ("{{ end }}", "unexpected {{end}}"),
        ("{{ if 1 }}", "{{if}} without {{end}}"),
        ('{{ define "a" }}{{ end }}', 'function "define" not defined'),
        (r'{{ "\d" }}', r"write \\d"),
        ("{{ if 1 }}{{ $a := 1 }}{{ end }}{{ $a }}", 'undefined variable "$a"'),
        ("{{ .Name }}", "can't evaluate field Name"),
        ("{{ letters }}", "want 1 got 0"),
        ("{{ letters 1 }}", "argument 1 of letters must be a string"),
        ('{{ letters "a" }}', "can be printed"),
        ('{{ eq 1 "1" }}', "incompatible types"),
        ('{{ printf "%5s" "a" }}', "printf takes"),
        ("{{ " + "(" * 100 + "}}", "nested too deeply"),
        ('{{ range letters "0123456789" }}' * 9 + "{{ end }}" * 9, "steps"),
        ('{{ $a := "a" }}' + "{{ $a = print $a $a }}" * 40, "too long"),
    ],
)
def test_an_invalid_template_is_refused_with_a_reason(text: str, error: str) -> None:
    with pytest.raises(DecodeError, match=re.escape(error)):
        render(text, FUNCTIONS, "dot")
