"""What a person at a terminal is told, and that scripts are not."""

import base64
import json
import socket
import sys
from pathlib import Path

import pytest

from pyconsul.agent.main import DATA_DIR_HINT
from pyconsul.agent.main import run as run_agent
from pyconsul_cli.hints import LEFT_OUT, NO_SERVER, NO_TOKEN
from pyconsul_cli.registry import COMMANDS
from pyconsul_cli.terminal import fit
from tests.unit.cli.canned_agent import AtTerminal, CannedAgent, Run, one_line

DENIES = {"X-Consul-Default-Acl-Policy": "deny"}


def entry(key: str, value: bytes) -> dict[str, object]:
    return {"Key": key, "Value": base64.b64encode(value).decode(), "Flags": 0, "CreateIndex": 1, "ModifyIndex": 1}


@pytest.mark.parametrize("name", ["kv", "acl token", *COMMANDS])
def test_help_of_every_command_fits_the_terminal_width(at_terminal: AtTerminal, name: str) -> None:
    for columns in (60, 80):
        code, shown = at_terminal(*name.split(), "-h", columns=columns)
        commands = ("    $ ", "Usage: ")  # which nobody could copy from two lines
        assert code == 0
        assert [line for line in shown.splitlines() if len(line) > columns and not line.startswith(commands)] == []


def test_columns_variable_overrides_the_terminal_width(at_terminal: AtTerminal) -> None:
    shown = at_terminal("kv", "get", "-h", environ={"COLUMNS": "60"})[1]
    assert 50 < max(len(line) for line in shown.splitlines() if "$ pyconsul" not in line) <= 60


def test_text_is_wrapped_to_the_width_but_indented_commands_are_not() -> None:
    text = (
        "12. one two three four\n   one two three four\none two three four\n    one two three four\n\n1 of 3 is alive"
    )
    assert fit(text, 13).splitlines() == [
        "12. one two",
        "    three",
        "    four",
        "   one two",
        "   three four",
        "one two three",
        "four",
        "    one two three four",
        "",
        "1 of 3 is",
        "alive",
    ]


# --- mistakes ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("line", "last"),
    [
        ("get greeting", "There is no command get. Did you mean: pyconsul kv get?"),
        ("kv ls", "There is no command kv ls. Did you mean: pyconsul kv get -keys?"),
        ("help", "There is no command help. Did you mean: pyconsul -h?"),
        ("help kv put", "There is no command help. Did you mean: pyconsul kv put -h?"),
        ("kv help", "There is no command kv help. Did you mean: pyconsul kv -h?"),
        ("kv put -cass a b", "flag provided but not defined: -cass. Did you mean -cas?"),
        ("agent -dve", "flag provided but not defined: -dve. Did you mean -dev?"),
        ("kv get greeting -recurse", "    pyconsul kv get -recurse greeting"),
        ("kv put a b -flags 3", "    pyconsul kv put -flags 3 a b"),
        ("kv import app.json", "    pyconsul kv import @app.json"),
        ("services deregister web", "    pyconsul services deregister -id=web"),
        ("services register web", "    pyconsul services register -name=web"),
        ("kv get", "Error! Missing KEY argument"),
    ],
)
def test_usage_error_ends_with_a_hint_only_at_a_terminal(
    at_terminal: AtTerminal, run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, line: str, last: str
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "app.json").write_text("[]")
    code, shown = at_terminal(*line.split())
    assert shown.splitlines()[-1] == last
    plain_code, stdout, stderr = run(*line.split())
    assert (plain_code, stdout) == (code, "")
    assert last not in stderr.splitlines()[1:]


def test_flag_after_an_argument_gets_a_hint_with_the_corrected_order(at_terminal: AtTerminal) -> None:
    code, shown = at_terminal("kv", "get", "-stale", "a b", "-recurse")
    assert code == 1
    assert shown.splitlines()[-2:] == [
        "Options stand before the arguments:",
        "    pyconsul kv get -stale -recurse 'a b'",
    ]


@pytest.mark.parametrize(
    ("given", "corrected"),
    [
        ("a -token=secret", "-token=TOKEN a"),
        ("--token secret a -stale", "--token TOKEN -stale a"),
        ("token -token-file=b", "-token-file=b token"),
    ],
)
def test_hint_with_the_corrected_order_does_not_repeat_the_token(
    at_terminal: AtTerminal, given: str, corrected: str
) -> None:
    _, shown = at_terminal("kv", "get", *given.split())
    assert shown.splitlines()[-1] == f"    pyconsul kv get {corrected}"


# --- who does not answer, and why -------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("address", "hint"),
    [
        ("{}", "If you have no cluster yet, try an empty one: pyconsul agent -dev"),
        pytest.param("127.0.35.9:8500", "Start it, or check its client_addr", marks=pytest.mark.loopback_addresses),
        pytest.param("127.0.35.9", "The port is missing: 127.0.35.9:8500", marks=pytest.mark.loopback_addresses),
        pytest.param(
            "https://127.0.35.9", "The port is missing: 127.0.35.9:8501", marks=pytest.mark.loopback_addresses
        ),
    ],
)
def test_a_refused_connection_is_explained(at_terminal: AtTerminal, address: str, hint: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        free = f"127.0.0.1:{listener.getsockname()[1]}"
    code, shown = at_terminal("members", environ={"CONSUL_HTTP_ADDR": address.format(free)})
    assert code == 1
    assert hint in one_line(shown)


def test_no_leader_error_shows_cause_and_remedy_only_at_a_terminal(
    at_terminal: AtTerminal, run: Run, agent: CannedAgent
) -> None:
    agent.says("PUT /v1/kv/a", b"No cluster leader", 500)
    told = {"Cause": "The cluster waits for 2 more servers.", "Remedy": "Run this on each of them", "Command": "x y"}
    agent.says("GET /v1/status/leaderless", told)
    code, shown = at_terminal("kv", "put", "a", "b", environ=agent.environ)
    plain = "Error! Failed writing data: Unexpected response code: 500 (No cluster leader)\n"
    assert (code, shown) == (1, f"{plain}The cluster waits for 2 more servers. Run this on each of them:\n    x y\n")
    assert run("kv", "put", "a", "b", environ=agent.environ) == (1, "", plain)
    agent.says("GET /v1/status/leaderless", b"", 404)  # Consul
    assert at_terminal("kv", "put", "a", "b", environ=agent.environ) == (1, plain)


@pytest.mark.parametrize(
    ("status", "body", "environ", "hint"),
    [
        (500, b"No known Consul servers", {}, NO_SERVER),
        (403, b"Permission denied: anonymous token lacks permission", {}, NO_TOKEN),
        (403, b"Permission denied: token lacks permission", {"CONSUL_HTTP_TOKEN": "x"}, ""),
        (
            403,
            b"ACL not found",
            {"CONSUL_HTTP_TOKEN": "x"},
            "This cluster does not know the token in CONSUL_HTTP_TOKEN.",
        ),
    ],
)
def test_error_response_of_the_agent_is_followed_by_the_hint_for_its_cause(
    at_terminal: AtTerminal, agent: CannedAgent, status: int, body: bytes, environ: dict[str, str], hint: str
) -> None:
    agent.says("GET /v1/kv/a", body, status)
    code, shown = at_terminal("kv", "get", "a", environ={**agent.environ, **environ})
    first, _, rest = shown.partition("\n")
    assert code == 1 and body.decode() in first
    assert one_line(rest) == one_line(hint)


@pytest.mark.access_control
@pytest.mark.parametrize(
    ("line", "path", "body"),
    [
        ("members", "/v1/agent/members", b"[]"),
        ("catalog nodes", "/v1/catalog/nodes", b"[]"),
        ("catalog services", "/v1/catalog/services", b"{}"),
        ("kv get -recurse", "/v1/kv/", b""),
    ],
)
def test_an_empty_result_caused_by_a_missing_token_is_explained(
    at_terminal: AtTerminal, run: Run, agent: CannedAgent, line: str, path: str, body: bytes
) -> None:
    agent.says(f"GET {path}", body, 200 if body else 404)
    _, nothing = at_terminal(*line.split(), environ=agent.environ)
    agent.more_headers = DENIES
    code, stdout, stderr = run(*line.split(), environ=agent.environ)
    assert stdout + stderr == nothing
    assert at_terminal(*line.split(), environ=agent.environ)[0] == code
    assert one_line(at_terminal(*line.split(), environ=agent.environ)[1]).endswith(NO_TOKEN)
    agent.more_headers = {**DENIES, "X-Consul-Results-Filtered-By-ACLs": "true"}
    with_token = {**agent.environ, "CONSUL_HTTP_TOKEN": "x"}
    assert at_terminal(*line.split(), environ=with_token)[1].endswith(f"{LEFT_OUT}\n")


def test_join_shows_the_agents_warning_of_a_duplicate_node_name_only_at_a_terminal(
    at_terminal: AtTerminal, run: Run, agent: CannedAgent
) -> None:
    agent.says("PUT /v1/agent/join/10.0.0.1", b"")
    done = "Successfully joined cluster by contacting 1 nodes.\n"
    assert at_terminal("join", "10.0.0.1", environ=agent.environ) == (0, done)
    why = "The agent at 10.0.0.2 has the node name a, too. Start one of the two with another -node"
    agent.more_headers = {"X-Pyconsul-Warnings": json.dumps([why])}
    assert run("join", "10.0.0.1", environ=agent.environ) == (0, done, "")
    code, shown = at_terminal("join", "10.0.0.1", environ=agent.environ)
    assert (code, one_line(shown)) == (0, f"{done.strip()} But the others do not know this agent. {why}.")


# --- values -----------------------------------------------------------------------------------------------------------


def test_kv_get_shows_the_size_of_a_binary_value_instead_of_its_bytes(
    at_terminal: AtTerminal, run: Run, agent: CannedAgent
) -> None:
    picture = b"\x89PNG\r\n\x1a\n\0" + bytes(range(256)) * 10
    agent.says("GET /v1/kv/p", [entry("p", picture)])
    code, shown = at_terminal("kv", "get", "p", environ=agent.environ)
    assert code == 0
    assert shown.splitlines()[0] == "(binary, 2,569 bytes)"
    assert shown.splitlines()[-1] == "    pyconsul kv get -base64 p | base64 -d > FILE"
    encoded = base64.b64encode(picture).decode()
    assert at_terminal("kv", "get", "-base64", "p", environ=agent.environ) == (0, f"{encoded}\n")
    assert run("kv", "get", "p", environ=agent.environ)[1] == (picture + b"\n").decode("utf-8", "backslashreplace")


def test_escape_sequences_in_a_value_do_not_reach_the_terminal(
    at_terminal: AtTerminal, run: Run, agent: CannedAgent
) -> None:
    agent.says("GET /v1/kv/a", [entry("a", b"\x1b]0;owned\x07\tgr\xc3\xbcn\r\n")])
    assert at_terminal("kv", "get", "a", environ=agent.environ) == (0, "\\x1b]0;owned\\x07\tgrün\n\n")
    assert run("kv", "get", "a", environ=agent.environ)[1] == "\x1b]0;owned\x07\tgrün\r\n\n"


# --- deleting everything ----------------------------------------------------------------------------------------------


def test_deleting_all_keys_needs_confirmation(at_terminal: AtTerminal, run: Run, agent: CannedAgent) -> None:
    agent.says("GET /v1/kv/", [f"k{number}" for number in range(2811)])
    agent.says("DELETE /v1/kv/", b"true")
    agent.says("DELETE /v1/kv/app/", b"true")
    line = ("kv", "delete", "-recurse")
    code, shown = at_terminal(*line, typed=b"\n", environ=agent.environ)
    assert code == 1
    assert shown.startswith("This deletes all 2,811 keys. [y/N] ") and shown.endswith("Nothing was deleted.\n")
    assert not [asked for asked in agent.requests if asked.startswith("DELETE")]
    assert at_terminal(*line, typed=b"y\n", environ=agent.environ)[1].endswith("Success! Deleted keys with prefix: \n")
    assert run(*line, environ=agent.environ) == (0, "Success! Deleted keys with prefix: \n", "")
    done = (0, "Success! Deleted keys with prefix: app/\n")
    assert at_terminal(*line, "app/", environ=agent.environ) == done
    assert [asked.split("?")[0] for asked in agent.requests if asked.startswith("DELETE")] == [
        "DELETE /v1/kv/",
        "DELETE /v1/kv/",
        "DELETE /v1/kv/app/",
    ]


@pytest.mark.parametrize("terminal", [True, False])
def test_missing_data_dir_error_adds_a_hint_only_at_a_terminal(
    terminal: bool, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sys.stderr, "isatty", lambda: terminal, raising=False)
    assert run_agent(["-server", "-bind=127.0.0.1"]) == 1
    told = capsys.readouterr().err.splitlines()
    assert told[0] == "==> data_dir cannot be empty"
    assert told[1:] == ([DATA_DIR_HINT] if terminal else [])
