"""``kv sync``, ``kv move`` and ``kv copy`` write only what they have checked, whatever happens meanwhile."""

from __future__ import annotations

import json
import shlex
from collections import Counter
from pathlib import Path

import pytest

import pyconsul
from pyconsul import testing
from pyconsul.client.http.client import Answer
from pyconsul.client.http.errors import RequestError
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_thread import running_local_server
from pyconsul_cli.agent_client import AgentClient

SYNC = ("sync", "-yes", "-delete", "app", "app.json")


@pytest.fixture
def environ(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with testing.server() as server:
        yield {"CONSUL_HTTP_ADDR": server.address}


@pytest.fixture
def client(environ):
    with pyconsul.Client(environ["CONSUL_HTTP_ADDR"]) as client:
        yield client


@pytest.fixture
def kv(run, environ):
    return lambda *words, stdin=b"": run("kv", *words, stdin=stdin, environ=environ)


@pytest.fixture
def before_transaction(monkeypatch):
    """Calls a function with the number and the operations of each transaction. It may return a response instead."""

    def install(hook):
        request, sent = AgentClient.request, []

        def hooked(self, method, path, query=(), body=None, **more):
            if path == "/v1/txn":
                sent.append(json.loads(body))
                if isinstance(answer := hook(len(sent), sent[-1]), Answer):
                    return answer
            return request(self, method, path, query, body, **more)

        monkeypatch.setattr(AgentClient, "request", hooked)
        return sent

    return install


def save(**fields):
    Path("app.json").write_text(json.dumps(fields))


def fill(client, keys):
    for key, value in keys.items():
        client.kv[key] = value


def stored(client):
    return {each.key: each.text for each in client.kv.list()}


def test_sync_lists_its_changes_without_values_and_writes_only_those_and_keeps_flags(kv, client):
    fill(client, {"app/same": "s", "app/surplus": "x", "apple": "y"})
    client.kv.put("app/old", "hunter1", flags=2**64 - 1)
    same = client.kv.entry("app/same")
    save(same="s", old="hunter2", new="hunter3")
    code, stdout, stderr = kv("sync", "app", "app.json", stdin=b"y\n")
    assert (code, stderr) == (0, "") and "hunter" not in stdout
    assert stdout.startswith("create  app/new\nchange  app/old\nKeys that are in no file: 1.")
    assert (client.kv.entry("app/same"), client.kv.entry("app/old").flags) == (same, 2**64 - 1)
    assert stored(client) == {
        "app/same": "s",
        "app/old": "hunter2",
        "app/new": "hunter3",
        "app/surplus": "x",
        "apple": "y",
    }
    assert kv(*SYNC)[1].startswith("delete  app/surplus\nSuccess! Keys changed: 1\n") and "apple" in client.kv


def test_sync_writes_nothing_with_check_or_without_consent(kv, client):
    fill(client, {"app/a": "1", "app/b": "2"})
    save(a="1")
    assert [
        kv("sync", *flags, "app/", "app.json")[0] for flags in (["-check"], ["-check", "-delete", "-yes"], ["-delete"])
    ] == [0, 2, 1]
    assert kv("sync", "-check", "-delete", "-diff", "app", "app.json")[1] == "delete  app/b\n@@ -1 +0,0 @@\n-2\n"
    assert stored(client) == {"app/a": "1", "app/b": "2"}


def test_sync_with_delete_refuses_files_without_any_key(kv, client):
    fill(client, {"app/a": "1"})
    save()
    assert kv(*SYNC)[0] == 1 and stored(client) == {"app/a": "1"}


@pytest.mark.parametrize("before", [{}, {"app/0": "old", "app/gone": "x"}], ids=["new folder", "used folder"])
def test_the_undo_that_sync_prints_takes_back_all_its_transactions(kv, client, before):
    fill(client, before)
    save(**{str(number): "new" for number in range(300)})
    undo = shlex.split(kv(*SYNC)[1].splitlines()[-1])
    assert len(stored(client)) == 300
    assert kv(*undo[2:], "-yes")[0] == 0 and stored(client) == before


def test_sync_prints_its_undo_if_it_is_unknown_whether_its_only_transaction_was_written(kv, client, before_transaction):
    def write_and_interrupt(number, operations):
        if number == 1:
            client.request("PUT", "/v1/txn", body=json.dumps(operations).encode())
            raise KeyboardInterrupt

    fill(client, {"app/gone": "x"})
    save(a="1")
    before_transaction(write_and_interrupt)
    undo = shlex.split(kv(*SYNC)[1].splitlines()[-1])
    assert stored(client) == {"app/a": "1"} and undo[1:3] == ["kv", "undo"]
    assert kv(*undo[2:], "-yes")[0] == 0 and stored(client) == {"app/gone": "x"}


@pytest.mark.parametrize("plan", [(404, b""), (200, b'{"Index": 7}')], ids=["no history", "excluded prefix"])
def test_sync_prints_no_undo_for_a_folder_without_a_history(run, environ, agent, plan):
    agent.answers["GET /v1/undo/app/"] = plan
    agent.says("GET /v1/history/app/", {"Changes": []})
    agent.says("PUT /v1/txn", {"Results": []})
    save(a=1)
    assert run("kv", *SYNC, environ=agent.environ)[1].endswith("Success! Keys changed: 1\n")


@pytest.mark.parametrize("words", [SYNC, ("move", "app/", "new/")], ids=lambda words: words[0])
def test_the_keys_of_locks_and_semaphores_are_skipped_and_named(kv, client, words):
    fill(client, {"app/free": "1"})
    save(lock="2", free="2")
    with client.lock("app/lock") as lock, client.semaphore("app/slots", 2) as semaphore:
        code, _, stderr = kv(*words)
        assert code == 1 and "Skipped app/lock: it is locked" in stderr and "Skipped app/slots/.lock" in stderr
        assert client.kv.entry("app/lock").session == lock.session and semaphore.held
        assert client.kv.get("app/free") != b"1"


def test_sync_skips_keys_that_change_meanwhile_and_a_second_run_finishes(kv, client, before_transaction):
    fill(client, {"app/changed": "0", "app/surplus": "0"})
    save(changed="1", created="1", quiet="1")
    theirs = {"app/changed": "x", "app/created": "x", "app/surplus": "x"}
    before_transaction(lambda number, _: number == 1 and fill(client, theirs))
    code, stdout, stderr = kv(*SYNC)
    assert code == 1 and stored(client) == {**theirs, "app/quiet": "1"} and "kv undo" in stdout
    assert (
        stderr
        == "".join(f"Skipped {key}: it was changed meanwhile\n" for key in theirs)
        + "Error! Keys skipped: 3. Keys changed: 1\n"
    )
    assert kv(*SYNC)[0] == 0 and set(stored(client).values()) == {"1"}


@pytest.mark.parametrize(
    ("failure", "code", "is_in_doubt"),
    [(RequestError("lost", sent=True), 1, True), (RequestError("refused"), 1, False), (KeyboardInterrupt(), 130, True)],
)
def test_after_an_outage_sync_says_how_far_it_got_and_a_second_run_finishes(
    kv, client, before_transaction, failure, code, is_in_doubt
):
    def fail(number, _):
        if number == 2:
            raise failure

    save(**{f"{number:03}": "1" for number in range(300)})
    before_transaction(fail)
    got, stdout, stderr = kv(*SYNC)
    assert got == code and "128 of 300 changes were written, in order up to app/127." in stderr and "kv undo" in stdout
    assert ("whether the next 128 were: app/128 to app/255" in stderr) == is_in_doubt
    assert "Keys changed: 172" in kv(*SYNC)[1] and len(stored(client)) == 300


@pytest.mark.parametrize("verb", ["move", "copy"])
def test_a_folder_keeps_its_flags_and_binary_values_and_each_key_moves_atomically(kv, client, before_transaction, verb):
    for number in range(100):
        client.kv.put(f"r&d/{number}", bytes([255, number]), flags=2**64 - 1)
    fill(client, {"r&d/": "", "r&dx": "stays"})
    old = client.kv.list("r&d/")
    sent = before_transaction(lambda *_: None)
    code, stdout, stderr = kv(verb, "r&d/", "new")
    assert (code, stderr, len(stdout.splitlines())) == (0, "", 101)
    assert [(each.key[4:], each.value, each.flags) for each in client.kv.list("new/")] == [
        (each.key[4:], each.value, each.flags) for each in old
    ]
    assert client.kv.list("r&d/") == (old if verb == "copy" else []) and "r&dx" in client.kv
    for operations in sent:
        assert len(set(Counter(each["KV"]["Verb"] for each in operations).values())) == 1


def test_a_single_key_gets_a_new_name_or_goes_into_a_folder(kv, client):
    fill(client, {"a/b": "1", "a/b/c": "2"})
    assert kv("move", "a/b", "d")[:2] == (0, "Moved: a/b -> d\n")
    assert kv("copy", "d", "e/")[:2] == (0, "Copied: d -> e/d\n")
    assert stored(client) == {"a/b/c": "2", "d": "1", "e/d": "1"}
    assert "For a folder, write a/" in kv("move", "a", "b")[2] and "no keys below b/" in kv("copy", "b/", "c/")[2]


def test_a_folder_moves_up_even_if_its_keys_take_each_others_names(kv, client):
    fill(client, {"a/b/b/x": "deep", "a/b/x": "shallow"})
    assert kv("move", "a/b/", "a/")[0] == 0 and stored(client) == {"a/b/x": "deep", "a/x": "shallow"}


@pytest.mark.parametrize("size", [1, 500_000], ids=["in a transaction", "too large for a transaction"])
@pytest.mark.parametrize("verb", ["move", "copy"])
def test_nothing_is_overwritten_and_a_key_that_changes_or_goes_meanwhile_is_skipped(
    kv, client, before_transaction, verb, size
):
    value = "v" * size
    fill(client, {f"old/{name}": value for name in ("changed", "deleted", "quiet", "taken")})

    def interfere(number, _):
        if number == 1:
            fill(client, {"old/changed": "x", "new/taken": "x"})
            del client.kv["old/deleted"]

    before_transaction(interfere)
    code, stdout, stderr = kv(verb, "old/", "new/")
    assert (code, stdout.split()[1:]) == (1, ["old/quiet", "->", "new/quiet"])
    assert stderr.splitlines()[:3] == [
        "Skipped old/changed: it was changed meanwhile",
        "Skipped old/deleted: it was changed meanwhile",
        "Skipped old/taken: new/taken exists already",
    ]
    expected = {"old/changed": "x", "old/taken": value, "new/taken": "x", "new/quiet": value}
    assert stored(client) == expected | ({"old/quiet": value} if verb == "copy" else {})


def test_a_large_key_that_changes_between_its_copy_and_its_deletion_stays(kv, client, before_transaction):
    client.kv["old"] = bytes(500_000)
    before_transaction(lambda number, _: number == 3 and client.kv.put("old", "x"))
    assert "Skipped old: it was changed meanwhile. A copy is at new" in kv("move", "old", "new")[2]
    assert (client.kv["old"], len(client.kv["new"])) == (b"x", 500_000)


def test_sync_skips_a_value_that_no_request_has_room_for(kv, client):
    save(a="1", big="x" * 600_000, large="x" * 500_000)
    code, _, stderr = kv(*SYNC)
    assert code == 1 and "Skipped app/big: Request body" in stderr and client.kv.keys() == ["app/a", "app/large"]


@pytest.mark.parametrize("command", ["sync", "import"])
def test_batches_shrink_to_what_an_older_consul_accepts(kv, client, before_transaction, command):
    refusal = Answer(413, {}, b"Transaction contains too many operations (128 > 64)")
    sent = before_transaction(lambda _, operations: len(operations) > 64 and refusal)
    save(**{str(number): "1" for number in range(200)})
    entries = json.dumps([{"key": str(number), "value": "eA=="} for number in range(201)])
    assert kv(*(SYNC if command == "sync" else ("import", entries)))[0] == 0
    assert list(map(len, sent)) == [128, 64, 64, 64, 8] and len(stored(client)) >= 200


def test_batches_shrink_to_a_lowered_limit_on_the_size_of_transactions(run, environ, before_transaction):
    sent = before_transaction(lambda *_: None)
    save(**{str(number): "x" * 1000 for number in range(100)})
    with running_local_server(agent_config(limits={"txn_max_req_len": 20_000, "kv_max_value_size": 20_000})) as address:
        assert "Keys changed: 100" in run("kv", *SYNC, environ={"CONSUL_HTTP_ADDR": address})[1]
    assert len(sent) < 20


@pytest.mark.parametrize("name", ["", "/", "/app", "app//", "a//b", "app/.."])
def test_a_name_that_an_unset_variable_may_have_shaped_is_refused_without_a_request(run, agent, name):
    lines = [("kv", "sync", name, "x"), ("kv", "move", name, "x"), ("kv", "copy", "x/", name)]
    for words in (*lines, ("kv", "run", f"-prefix={name}", "true"), ("lock", "-once-per=1h", name, "true")):
        code, _, stderr = run(*words, environ=agent.environ)
        assert code == 1 and "Is a variable unset?" in stderr
    assert agent.requests == []


@pytest.mark.parametrize(
    "words",
    [("move", "a", "a"), ("move", "a/", "a"), ("move", "a/", "a/b/"), ("move", "a/b", "a/"), ("copy", "a/", "a/")],
)
def test_a_move_onto_or_into_itself_is_refused(run, agent, words):
    assert "onto or into itself" in run("kv", *words, environ=agent.environ)[2] and agent.requests == []
