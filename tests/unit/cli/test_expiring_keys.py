"""No command makes a key with a TTL permanent, or the reverse, unless it is asked to."""

import json
from pathlib import Path
from types import SimpleNamespace

import pytest

import pyconsul
from pyconsul import testing
from pyconsul_cli.backups import drill


@pytest.fixture
def server(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with testing.server() as server:
        yield server


@pytest.fixture
def command(run, server):
    """Runs a command at a server that has the permanent key app/setting, and app/cache with a TTL."""

    def run_there(*words):
        return run(*words, environ={"CONSUL_HTTP_ADDR": server.address})

    assert run_there("kv", "put", "app/setting", "1")[0] == run_there("kv", "put", "-ttl=10m", "app/cache", "2")[0] == 0
    return run_there


@pytest.fixture
def has_ttl(server):
    with pyconsul.Client(server.address) as client:
        yield lambda: {each.key: each.expires is not None for each in client.kv.list()}


def test_kv_get_shows_the_time_of_expiry_and_kv_history_the_expiry(server, command):
    assert command("kv", "get", "-detailed", "-recurse", "app/")[1].count("\nExpires ") == 1
    server.advance(600)
    assert command("kv", "history", "app/cache")[1].splitlines()[1].split()[3:] == [
        "its",
        "TTL",
        "expired,",
        "1",
        "byte",
    ]


def test_kv_put_says_why_an_agent_without_the_path_has_written_nothing(run, agent):
    agent.says("PUT /v1/expiring/a", "", 404)
    code, _, error = run("kv", "put", f"-http-addr={agent.address}", "-ttl=1m", "a", "v")
    assert code == 1 and "keys with a TTL need pyconsul 0.11.0" in error


@pytest.mark.parametrize(
    ("words", "remedy"), [(["app/cache", "-ttl=1m"], "must come before KEY"), (["-ttl=1d", "app/cache"], "such as 30s")]
)
def test_a_ttl_in_the_wrong_place_or_unit_is_refused_with_the_remedy(command, has_ttl, words, remedy):
    code, _, error = command("kv", "put", *words)
    assert code == 1 and remedy in error and has_ttl()["app/cache"]


@pytest.mark.parametrize("mode", ["-once", "-snapshot"])
def test_migrate_asks_before_it_replaces_the_targets_keys_with_a_ttl(command, has_ttl, mode):
    command("kv", "delete", "app/setting")
    with testing.server() as source:
        source.client.kv.put("app/cache", "2")
        code, _, error = command("migrate", f"-from={source.address}", mode)
        assert code == 1 and "Nothing was changed" in error and has_ttl() == {"app/cache": True}
        assert command("migrate", f"-from={source.address}", mode, "-overwrite")[0] == 0
    assert has_ttl() == {"app/cache": False}


@pytest.mark.parametrize("verb", ["move", "copy"])
def test_a_move_or_copy_skips_a_key_with_a_ttl_and_fails(command, has_ttl, verb):
    code, _, error = command("kv", verb, "app/", "new/")
    assert code == 1 and "Skipped app/cache: it has a TTL" in error
    assert has_ttl() == {"app/cache": True, "new/setting": False} | ({"app/setting": False} if verb == "copy" else {})


def test_a_move_onto_an_equal_key_with_a_ttl_is_refused(command, has_ttl):
    command("kv", "put", "app/setting", "2")
    code, _, error = command("kv", "move", "app/setting", "app/cache")
    assert code == 1 and "app/cache exists already, and has a TTL" in error
    assert has_ttl() == {"app/cache": True, "app/setting": False}


def test_an_export_leaves_out_and_counts_the_keys_with_a_ttl(command):
    code, exported, warning = command("kv", "export", "app/")
    assert (code, [each["key"] for each in json.loads(exported)]) == (0, ["app/setting"])
    assert "keys with a TTL are left out" in warning and warning.endswith(": 1\n")


def test_an_import_refuses_an_entry_of_the_http_api_that_has_a_ttl(command, has_ttl):
    entries = [{"Key": "a", "Value": "eA=="}, {"Key": "b", "Value": "eA==", "Expires": "2030-01-01T00:00:00Z"}]
    code, _, error = command("kv", "import", json.dumps(entries))
    assert code == 1 and "Entry 2 (b) has a TTL" in error
    assert "a" not in has_ttl()


def test_a_sync_leaves_a_key_with_a_ttl_and_refuses_a_file_that_has_it(command, has_ttl):
    Path("app.json").write_text('{"setting": 3}')
    assert command("kv", "sync", "-yes", "-delete", "app", "app.json")[0] == 0
    Path("app.json").write_text('{"setting": 3, "cache": 2}')
    code, _, error = command("kv", "sync", "-yes", "-delete", "app", "app.json")
    assert code == 1 and "it has a TTL" in error
    assert has_ttl() == {"app/cache": True, "app/setting": False}


def test_a_backup_counts_a_key_with_a_ttl_and_restores_it_with_the_time_that_it_had_left(server, command, has_ttl):
    server.advance(400)
    command("snapshot", "save", "backup.snap")
    stats = json.loads(command("snapshot", "inspect", "-kvdetails", "-kvdepth=1", "-format=json", "backup.snap")[1])
    counts = {each["Name"]: each["Count"] for each in stats["Stats"] + stats["StatsKV"]}
    assert (counts["KVS"], counts["ExpiringKVS"], counts["app"], counts.get("Tombstone")) == (1, 1, 2, None)
    server.advance(4000)
    assert command("snapshot", "restore", "backup.snap")[0] == 0
    server.advance(100)
    assert has_ttl() == {"app/cache": True, "app/setting": False}
    server.advance(100)
    assert has_ttl() == {"app/setting": False}


@pytest.mark.parametrize(
    ("seconds", "code", "said"), [(600, 0, "except for 1 whose TTL ended"), (60, 1, "lacks 1 keys")]
)
def test_a_drill_excuses_a_missing_key_only_if_its_ttl_has_ended_meanwhile(command, monkeypatch, seconds, code, said):
    def without_the_cache(folder, file, progress):
        file.seek(0)
        restored = drill.read(file)
        del restored.keys["app/cache"]
        return restored

    monkeypatch.setattr(drill, "_restored", without_the_cache)
    monkeypatch.setattr(drill, "time", SimpleNamespace(monotonic=iter([0, seconds]).__next__))
    command("snapshot", "save", "backup.snap")
    result = command("snapshot", "drill", "backup.snap")
    assert result[0] == code and said in result[1] + result[2]
