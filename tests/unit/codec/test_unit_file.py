"""Command lines for systemd. What it makes of them is in compat/platforms/systemd."""

import pytest

from pyconsul.codec.unit_file import arguments_of, command_line


@pytest.mark.parametrize(
    ("word", "written"),
    [
        ("/usr/bin/python3", "/usr/bin/python3"),
        ("-ca-file=/etc/tls/a.pem", "-ca-file=/etc/tls/a.pem"),
        ("-client-cert=", "-client-cert="),
        ("", '""'),
        ("it's here", '"it\'s here"'),
        ('say "x"', '"say \\"x\\""'),
        ("100%", '"100%%"'),
        ("$HOME", '"$$HOME"'),
        ("a\\b", '"a\\\\b"'),
        ("a\nb", '"a\\x0ab"'),
        (";", '";"'),
    ],
)
def test_arguments_are_quoted_for_a_systemd_unit(word: str, written: str) -> None:
    assert command_line(["echo", word, "end"]) == f"echo {written} end"


def test_arguments_are_read_back_as_they_were_written() -> None:
    arguments = ["-a=/plain", "", "it's here", 'say "x"', "100%%", "$$HOME", "a\\b\\", "#;"]
    assert arguments_of(command_line(["/a b/echo", *arguments])) == arguments
