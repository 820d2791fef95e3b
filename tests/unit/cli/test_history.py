"""``kv history``, ``kv undo`` and ``kv get -at`` against a server in memory."""

import json
from functools import partial

import pytest

import pyconsul
from pyconsul.state.history.pages import VALUE_MAX
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend
from tests.kit.memory_thread import running_local_server
from tests.unit.cli.canned_agent import AtTerminal, CannedAgent, Run


def test_the_history_of_a_key_is_listed_and_a_former_value_restored(run: Run, environ: dict[str, str]) -> None:
    run("kv", "put", "dsn", "host=a\nport=1", environ=environ)
    run("kv", "put", "-flags=7", "dsn", "host=b\nport=1", environ=environ)
    _, shown, _ = run("kv", "history", "dsn", environ=environ)
    head, changed, created = shown.splitlines()
    assert head.split() == ["Time", "Index", "By", "Change"]
    assert changed.endswith("127.0.0.1  changed, 13 to 13 bytes, flags 0 to 7") and created.endswith(
        "created, 13 bytes"
    )
    _, shown, _ = run("kv", "history", "-diff", "-limit=1", "dsn", environ=environ)
    assert shown.partition("\n")[2] == "@@ -1,2 +1,2 @@\n-host=a\n+host=b\n port=1\n"
    assert run("kv", "history", "-limit=0", "dsn", environ=environ)[1].splitlines() == [head, changed, created]
    assert run("kv", "history", "-limit=-1", "dsn", environ=environ)[2] == "Error! -limit must not be negative: -1\n"
    found = json.loads(run("kv", "history", "-format=json", "dsn", environ=environ)[1])
    assert [each["After"]["Flags"] for each in found] == [7, 0]
    first = str(found[1]["Index"])
    assert run("kv", "get", f"-at={first}", "dsn", environ=environ) == (0, "host=a\nport=1\n", "")
    code, _, said = run("kv", "get", "-at=3d", "dsn", environ=environ)
    assert code == 1 and "the history of keys begins at index" in said
    assert run("kv", "undo", "-yes", "dsn", environ=environ)[0] == 0
    assert run("kv", "get", "dsn", environ=environ)[1] == "host=a\nport=1\n"


def test_kv_undo_restores_a_recursively_deleted_prefix_after_confirmation(
    run: Run, at_terminal: AtTerminal, environ: dict[str, str]
) -> None:
    for name in ("app/a", "app/b/c", "other"):
        run("kv", "put", name, name, environ=environ)
    before = run("kv", "get", "-recurse", environ=environ)
    run("kv", "delete", "-recurse", "app/", environ=environ)
    code, shown = at_terminal("kv", "undo", "app/", typed=b"n\n", environ=environ)
    assert code == 1 and "restore  app/a" in shown and "Nothing was changed" in shown
    code, shown = at_terminal("kv", "undo", "app/", typed=b"y\n", environ=environ)
    assert code == 0 and "Keys brought back: 2" in shown
    assert run("kv", "get", "-recurse", environ=environ) == before


def test_kv_undo_exits_with_1_if_the_only_deleted_value_was_too_large_for_the_history(
    run: Run, environ: dict[str, str]
) -> None:
    run("kv", "put", "large", "x" * (VALUE_MAX + 1), environ=environ)
    run("kv", "delete", "large", environ=environ)
    assert run("kv", "undo", "-yes", "large", environ=environ) == (
        1,
        "",
        "Left as it is: large: its value was too large to be kept\nError! Nothing can be brought back\n",
    )


@pytest.mark.access_control
@pytest.mark.parametrize(
    ("command", "status", "body"),
    [("history", 200, b'{"Changes":[],"Next":""}'), ("undo", 404, b"there is no change in the history")],
)
def test_a_history_hidden_by_a_missing_token_is_explained(
    at_terminal: AtTerminal, agent: CannedAgent, command: str, status: int, body: bytes
) -> None:
    agent.says(f"GET /v1/{command}/a", body, status)
    assert "no token" not in at_terminal("kv", command, "a", environ=agent.environ)[1]
    agent.more_headers = {"X-Consul-Default-Acl-Policy": "deny"}
    assert "You gave no token" in at_terminal("kv", command, "a", environ=agent.environ)[1]


def test_history_forget_says_that_copies_remain_in_snapshots(at_terminal: AtTerminal, environ: dict[str, str]) -> None:
    code, shown = at_terminal("kv", "history", "-forget", "secret", typed=b"y\n", environ=environ)
    assert code == 0 and "Forgotten" in shown and "snapshots" in shown


def test_history_forget_erases_a_keys_history_only_if_confirmed(run: Run, environ: dict[str, str]) -> None:
    run("kv", "put", "secret", "1", environ=environ)
    code, _, said = run("kv", "history", "-forget", "secret", environ=environ)
    assert code == 1 and said == "Nothing was forgotten.\n"
    assert run("kv", "history", "-forget", "-yes", "secret", environ=environ)[0] == 0
    assert run("kv", "history", "secret", environ=environ)[1] == "No changes of secret are known\n"


@pytest.mark.parametrize("key", ["app//dsn", "./app/dsn", "app/x/../dsn", "app/dsn/.", "//app/dsn"])
def test_delete_undo_and_forget_refuse_a_key_with_empty_or_dot_segments(
    run: Run, environ: dict[str, str], key: str
) -> None:
    run("kv", "put", "app/dsn", "good", environ=environ)
    run("kv", "put", "app/dsn", "bad", environ=environ)
    before = run("kv", "history", "-diff", "app/", environ=environ)
    for line in ("delete", "delete -recurse", "delete -forget", "undo", "undo -yes", "history -forget"):
        code, shown, said = run("kv", *line.split(), key, environ=environ)
        assert (code, shown) == (1, ""), "neither a plan nor a question"
        assert f"/{key.removeprefix('/')} for /v1/" in said and "/app/dsn, so" in said and "transaction" in said
    assert run("kv", "history", "-diff", "app/", environ=environ) == before


@pytest.mark.parametrize("flags", ["", "-detailed", "-format=json", "-base64"])
@pytest.mark.parametrize("count", [1, 25])
def test_kv_get_at_reports_values_that_were_too_large_for_the_history(
    run: Run, environ: dict[str, str], flags: str, count: int
) -> None:
    with pyconsul.Client(environ["CONSUL_HTTP_ADDR"]) as client:
        for number in range(count):
            client.kv[f"certs/{number:02}"] = bytes(VALUE_MAX + 1)
        at = f"-at={client.kv.list('certs/')[-1].modify_index}"
        client.kv.delete_all("certs/")
    code, _, said = run("kv", "get", "-recurse", at, *flags.split(), "certs/", environ=environ)
    assert code == 0 and said.startswith('Warning: "certs/00": its value was too large to be kept\n')
    assert ("more" in said.splitlines()[-1]) == (count == 25)
    code, _, said = run("kv", "get", at, *flags.split(), "certs/00", environ=environ)
    assert code == 1 and "too large to be kept" in said


@pytest.mark.parametrize(("last", "lines"), [("t: not kept", 21), ("and 6 more whose values are not kept", 20)])
def test_kv_get_at_mentions_more_missing_values_when_the_agents_warnings_are_capped(
    run: Run, agent: CannedAgent, last: str, lines: int
) -> None:
    agent.more_headers = {"X-Pyconsul-Warnings": json.dumps([*(f"{n}: not kept" for n in range(19)), last])}
    said = run("kv", "get", "-recurse", "-at=5", environ=agent.environ)[2].splitlines()
    assert len(said) == lines and "more" in said[-1]


def test_warning_repeated_on_several_history_pages_is_printed_once(run: Run, agent: CannedAgent) -> None:
    agent.says("GET /v1/history/a", {"Changes": [{}], "Next": "1+1"})
    agent.more_headers = {"X-Pyconsul-Warnings": '["a part is missing"]'}
    code, shown, said = run("kv", "history", "-format=json", "-limit=3", "a", environ=agent.environ)
    assert (code, json.loads(shown), said) == (0, [{}, {}, {}], "Warning: a part is missing\n")
    agent.says("GET /v1/history/a", b"", 404)
    assert run("kv", "history", "a", environ=agent.environ)[2].startswith("Warning: a part is missing\n")


def test_kv_delete_forget_deletes_nothing_at_an_agent_without_the_erase_endpoint(run: Run, agent: CannedAgent) -> None:
    code, shown, said = run("kv", "delete", "-forget", "a", environ=agent.environ)
    assert (code, shown, agent.requests) == (1, "", ["DELETE /v1/erase/a"])
    assert "Nothing was deleted" in said and "kv history -forget" in said


def test_recursive_delete_forget_with_an_empty_prefix_needs_confirmation(run: Run, agent: CannedAgent) -> None:
    agent.says("DELETE /v1/erase/", True)
    code, _, said = run("kv", "delete", "-forget", "-recurse", "", environ=agent.environ)
    assert (code, said, agent.requests) == (1, "Nothing was deleted.\n", [])
    assert run("kv", "delete", "-forget", "-recurse", "", stdin=b"y\n", environ=agent.environ)[0] == 0
    assert agent.requests == ["DELETE /v1/erase/?recurse="]


def test_recursive_delete_forget_refuses_a_prefix_that_is_no_folder(run: Run, agent: CannedAgent) -> None:
    code, _, said = run("kv", "delete", "-forget", "-recurse", "app/my log", environ=agent.environ)
    assert (code, agent.requests) == (1, [])
    assert "write app/my log/" in said and "kv history -forget -recurse 'app/my log'" in said


@pytest.mark.parametrize(("key", "scope"), [("app/log", "that begin with app/log"), ("app/log/", "below app/log/")])
def test_history_forget_tells_a_prefix_from_a_folder_when_it_asks_and_when_it_reports(
    run: Run, environ: dict[str, str], key: str, scope: str
) -> None:
    code, shown, _ = run("kv", "history", "-forget", "-recurse", key, stdin=b"y\n", environ=environ)
    assert code == 0 and shown.count(f"former values of all keys {scope}") == 2


def test_a_key_is_deleted_and_its_history_forgotten_in_one_step(
    run: Run, at_terminal: AtTerminal, environ: dict[str, str]
) -> None:
    def known() -> set[str]:
        return {
            each["Key"] for each in json.loads(run("kv", "history", "-format=json", "-recurse", environ=environ)[1])
        }

    for key in ("a", "b", "c/1", "c/2", "d"):
        run("kv", "put", key, "secret", environ=environ)
    assert run("kv", "delete", "d", environ=environ) == (0, "Success! Deleted key: d\n", "")
    index = json.loads(run("kv", "get", "-format=json", "b", environ=environ)[1])["ModifyIndex"]
    code, _, said = run("kv", "delete", "-forget", "-cas", f"-modify-index={index + 1}", "b", environ=environ)
    assert code == 1 and "CAS failed" in said and known() == {"a", "b", "c/1", "c/2", "d"}
    assert run("kv", "delete", "-forget", "-cas", f"-modify-index={index}", "b", environ=environ)[0] == 0
    assert run("kv", "delete", "-forget", "-recurse", "c/", environ=environ)[0] == 0
    code, shown = at_terminal("kv", "delete", "-forget", "a", environ=environ)
    assert code == 0 and "Forgotten" in shown and "snapshots" in shown
    assert known() == {"d"} and run("kv", "get", "-recurse", environ=environ)[1] == ""


@pytest.mark.access_control
def test_the_commands_and_the_python_client_say_that_a_value_is_withheld_and_which_token_gets_it(
    run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    config = agent_config(acl={"enabled": True, "default_policy": "deny"})
    with running_local_server(config, partial(LocalBackend, management_secret="m")) as address:
        managing = {"CONSUL_HTTP_ADDR": address, "CONSUL_HTTP_TOKEN": "m"}
        run("kv", "put", "db", "hunter2", environ=managing)
        at = json.loads(run("kv", "get", "-format=json", "db", environ=managing)[1])["ModifyIndex"]
        run("kv", "delete", "db", environ=managing)
        run("acl", "policy", "create", "-name=p", '-rules=key "db" { policy = "write" }', environ=managing)
        token = json.loads(run("acl", "token", "create", "-policy-name=p", "-format=json", environ=managing)[1])
        later, remedy = {**managing, "CONSUL_HTTP_TOKEN": token["SecretID"]}, 'or one with acl = "write"'

        for line in (f"get -at={at}", "undo -yes"):
            code, shown, said = run("kv", *line.split(), "db", environ=later)
            assert (code, shown) == (1, "") and '"db" is withheld' in said and remedy in said
        code, shown, said = run("kv", "history", "-diff", "db", environ=later)
        assert code == 0 and shown.count("(the value is withheld)") == 2 and remedy in said

        with pyconsul.Client(address, token=token["SecretID"]) as client:
            assert [(each.before, each.after) for each in client.kv.history("db")] == [(None, None)] * 2
            assert remedy in caplog.text
            for call in (partial(client.kv.get, at=at), client.kv.plan_undo, client.kv.undo):
                with pytest.raises(pyconsul.StatusError, match=remedy):
                    call("db")
