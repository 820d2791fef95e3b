"""Names from the cluster make no rows of their own, and do not steer a terminal."""

import pytest

import pyconsul
from pyconsul.client import txn
from pyconsul.codec.go_flags import ParsedFlags
from pyconsul_cli.command import Context, Io
from pyconsul_cli.migration.live import _print_keys
from tests.kit.memory_thread import running_local_server

NAME = "x\nforged\r\x1b[2K\x85forged\u2028forged\u202e\n"
SHOWN = r"x\nforged\r\x1b[2K\u0085forged\u2028forged\u202e\n"
RULE = {"SourceName": NAME, "DestinationName": "b", "Action": "deny", "Precedence": 1, "Meta": {NAME: NAME}}
POLICY = {"ID": "1", "Name": "p", "Description": NAME, "Rules": ""}
TOKEN = {"AccessorID": "1", "Description": NAME, "Policies": [POLICY], "Roles": [POLICY]}


def is_harmless(text):
    return all(line.replace("\t", "").isprintable() and not line.startswith("forged") for line in text.split("\n"))


@pytest.mark.parametrize(
    ("command", "path", "answer"),
    [
        ("catalog nodes -detailed", "catalog/nodes", [{"Node": NAME, "Meta": {"a": NAME}}]),
        ("catalog services", "catalog/services", {NAME: []}),
        ("catalog services -tags", "catalog/services", {"a": [NAME]}),
        ("catalog datacenters", "catalog/datacenters", [NAME]),
        ("config list -kind=a", "config/a", [{"Name": NAME}]),
        ("intention list", "connect/intentions", [RULE]),
        ("intention match b", "connect/intentions/match", {"b": [RULE]}),
        ("intention get a b", "connect/intentions/exact", RULE | {"CreatedAt": "2026-01-01T00:00:00Z"}),
        ("acl policy list", "acl/policies", [POLICY]),
        ("acl token list", "acl/tokens", [TOKEN]),
        (
            "acl token read -expanded -accessor-id=11111111-2222-3333-4444-555555555555",
            "acl/token/11111111-2222-3333-4444-555555555555",
            TOKEN | {"ExpandedPolicies": [POLICY], "ExpandedRoles": [POLICY]},
        ),
        ("maint", "agent/checks", {"a": {"CheckID": "_service_maintenance:a", "ServiceID": NAME, "Notes": NAME}}),
        ("operator autopilot state", "operator/autopilot/state", {"Servers": {"a": {"Meta": {"a": NAME}}}}),
    ],
)
def test_control_characters_in_listed_names_are_escaped(run, agent, command, path, answer):
    agent.says("GET /v1/agent/self", {})
    agent.says(f"GET /v1/{path}", answer)
    code, stdout, stderr = run(*command.split(), environ=agent.environ)
    assert (code, stderr) == (0, "")
    assert SHOWN in stdout and is_harmless(stdout)


def test_migrate_escapes_control_characters_in_keys(tmp_path):
    with (tmp_path / "out").open("w+b") as out:
        _print_keys(Context(None, ParsedFlags({}, set(), set(), []), Io(out, out, out), {}), [NAME])
    assert (tmp_path / "out").read_text() == f"  {SHOWN}\n"


@pytest.fixture
def environ():
    """Of a server with the key ``app/NAME``, which only a transaction can write."""
    with running_local_server() as address, pyconsul.Client(address) as client:
        client.transaction([txn.put(f"app/{NAME}", "1\x85forged")])
        yield {"CONSUL_HTTP_ADDR": address}


def test_kv_commands_escape_control_characters_in_displayed_keys(run, at_terminal, environ):
    for command in ("history", "history -diff", "undo"):
        stdout = run("kv", *command.split(), "app/", environ=environ)[1]
        assert SHOWN in stdout and is_harmless(stdout), command
    for flag in ("-keys", "-recurse", "-detailed"):
        shown = at_terminal("kv", "get", "-recurse", flag, "app/", environ=environ)[1]
        assert SHOWN in shown and is_harmless(shown), flag
        assert NAME in run("kv", "get", "-recurse", flag, "app/", environ=environ)[1]


def test_history_and_undo_refuse_an_unprintable_key_and_suggest_recurse(run, environ):
    for command in ("history", "undo", "history -forget"):
        code, stdout, stderr = run("kv", *command.split(), f"app/{NAME}", stdin=b"y\n", environ=environ)
        assert code == 1 and is_harmless(stdout + stderr)
        assert "unprintable character" in stderr and stderr.endswith("-recurse app/x\n")
