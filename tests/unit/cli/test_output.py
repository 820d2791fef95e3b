"""Columns, tabs, JSON, log lines, base64 and paths."""

import io
import re
import socket

import pytest

from pyconsul.client.http.urls import clean_path
from pyconsul_cli.command import Io
from pyconsul_cli.main import main
from pyconsul_cli.output import columns, log_line, tabs, to_json
from tests.unit.cli.canned_agent import CannedAgent


def test_table_columns_are_padded_except_the_last() -> None:
    assert columns([("Node", "ID"), (" a-long-one ", "x"), ("é", "")]) == "Node        ID\na-long-one  x\né          "
    assert columns([]) == ""


def test_tab_alignment_does_not_pad_the_last_cell() -> None:
    assert tabs([("api", "x,y"), ("web-1", "")]) == "api        x,y\nweb-1      "


def test_json_output_escapes_html_characters_and_can_be_indented() -> None:
    assert to_json({"a": "<&>\u2028é"}, indent=None) == '{"a":"\\u003c\\u0026\\u003e\\u2028é"}'
    assert to_json([1, {}, []], indent="\t") == "[\n\t1,\n\t{},\n\t[]\n]"


def test_log_line_has_a_time_and_a_padded_level() -> None:
    line = log_line("WARN", "x: y")
    assert line.endswith(" [WARN]  x: y")
    assert line[10] == "T" and line[23] in "Z+-"


@pytest.mark.parametrize(
    ("path", "cleaned"),
    [
        ("a/b", "a/b"),
        ("a//b/", "a/b/"),
        ("/a/", "/a/"),
        ("a/./b/../c", "a/c"),
        ("../a", "../a"),
        ("/../a", "/a"),
        ("", ""),
        ("a/..", "."),
    ],
)
def test_paths_are_cleaned_as_go_does(path: str, cleaned: str) -> None:
    assert clean_path(path) == cleaned


class Terminal(io.BytesIO):
    def isatty(self) -> bool:
        return True


@pytest.mark.parametrize(
    ("environ", "painted"),
    [({"TERM": "xterm"}, True), ({"TERM": "xterm", "NO_COLOR": "1"}, False), ({"TERM": "dumb"}, False), ({}, False)],
)
def test_output_is_coloured_only_on_a_colour_terminal_without_no_color_set(
    agent: CannedAgent, environ: dict[str, str], painted: bool
) -> None:
    server = {"role": "consul", "build": "1.16.1:", "vsn": "2", "dc": "dc1", "segment": ""}
    found = [
        {"Name": "good", "Addr": "127.0.0.1", "Port": 8301, "Status": 1, "Tags": server},
        {"Name": "failed", "Addr": "127.0.0.2", "Port": 8301, "Status": 4, "Tags": server},
    ]
    agent.says("GET /v1/agent/members", found)
    plain, coloured = io.BytesIO(), Terminal()
    for stdout in (plain, coloured):
        assert main(["members"], Io(io.BytesIO(), stdout, io.BytesIO()), {**agent.environ, **environ}) == 0
    shown = coloured.getvalue().decode()
    assert ("\x1b[1mNode " in shown and "\x1b[32malive\x1b[0m" in shown and "\x1b[31mfailed\x1b[0m" in shown) is painted
    assert re.sub(r"\x1b\[\d+m", "", shown) == plain.getvalue().decode()
    assert "\x1b" not in plain.getvalue().decode()


@pytest.mark.parametrize(("stderr", "hint"), [(Terminal(), True), (io.BytesIO(), False)])
def test_an_unreachable_agent_is_explained_on_a_terminal(stderr: io.BytesIO, hint: bool) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
    code = main(["members"], Io(io.BytesIO(), io.BytesIO(), stderr), {"CONSUL_HTTP_ADDR": address})
    said = stderr.getvalue().decode()
    assert code == 1 and said.splitlines()[0].endswith(f"dial tcp {address}: connect: connection refused")
    assert ("CONSUL_HTTP_ADDR" in said) is hint
