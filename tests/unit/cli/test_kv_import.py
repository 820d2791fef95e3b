"""``pyconsul kv import`` writes in transactions, with the output and the result of one PUT for each key."""

import json
from base64 import b64encode
from collections import Counter
from functools import partial
from unittest.mock import Mock

import pytest

from pyconsul.client.http.errors import RequestError
from pyconsul.errors import LeadershipLostError, NoLeaderError
from pyconsul.server.capacity.quota import DISK_EXHAUSTED, OVER_QUOTA
from pyconsul.server.replication.raft_loop import FULL_DISK
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend
from pyconsul_cli.agent_client import AgentClient
from tests.kit.memory_thread import running_local_server


def entry(key, value=b"x", flags=0, **more):
    return {"key": key, "flags": flags, "value": b64encode(value).decode(), **more}


def numbered(count, value=b"x"):
    return [entry(f"app/{number:03}", value) for number in range(count)]


def writes(agent):
    return [each for each in agent.requests if each.startswith("PUT ")]


def lines_for(entries):
    return "".join(f"Imported: {each['key']}\n" for each in entries)


def import_entries(run, environ, entries, *flags):
    return run("kv", "import", *flags, json.dumps(entries), environ=environ)


def exported(run, environ):
    return json.loads(run("kv", "export", environ=environ)[1])


@pytest.mark.parametrize(
    ("count", "size", "keys_per_index"), [(300, 1, [1, 128, 128, 43]), (6, 60_000, [1, 2, 2, 1]), (3, 524_288, [1] * 3)]
)
def test_kv_import_splits_its_transactions_by_key_count_and_size(run, environ, count, size, keys_per_index):
    entries = numbered(count, b"x" * size)
    assert import_entries(run, environ, entries)[:2] == (0, lines_for(entries))
    assert exported(run, environ) == entries
    stored = json.loads(run("kv", "get", "-recurse", "-format=json", environ=environ)[1])
    assert list(Counter(each["ModifyIndex"] for each in stored).values()) == keys_per_index


def test_kv_import_preserves_unusual_key_names_binary_values_and_large_flags(run, environ):
    entries = [entry("a"), entry('b %41?#+<"\\é😀', bytes(range(256)), 2**64 - 1), entry("folder/", b"")]
    assert import_entries(run, environ, entries) == (0, lines_for(entries), "")
    assert exported(run, environ) == entries


@pytest.mark.parametrize("surrogate", ["\ud800", "\udc80"], ids=["high", "low"])
def test_kv_import_replaces_a_lone_surrogate_in_a_key_as_consul_does(run, environ, surrogate):
    replaced = [entry("a\ufffd")]
    assert import_entries(run, environ, [entry(f"a{surrogate}")]) == (0, lines_for(replaced), "")
    assert exported(run, environ) == replaced


def test_kv_import_writes_a_duplicate_key_by_a_separate_put_in_input_order(run, agent):
    agent.otherwise = 200, b"true"
    agent.says("PUT /v1/txn", {"Results": []})
    assert import_entries(run, agent.environ, list(map(entry, "abcbde")), "-datacenter=dc2")[0] == 0
    assert writes(agent) == [f"PUT /v1/{path}?dc=dc2" for path in ("kv/a", "txn", "kv/b", "txn")]


@pytest.mark.access_control
@pytest.mark.parametrize(
    "refused",
    [*map(entry, ["", "/app", "../app", "app/\x01", "secret"]), entry("big", bytes(1001)), entry("n", namespace="n")],
    ids=lambda each: ascii(each["key"]),
)
def test_an_import_stops_at_a_refused_key_with_the_error_of_its_put(run, refused):
    config = agent_config(acl={"enabled": True, "default_policy": "allow"}, limits={"kv_max_value_size": 1000})
    with running_local_server(config, partial(LocalBackend, management_secret="m")) as address:
        environ = {"CONSUL_HTTP_ADDR": address, "CONSUL_HTTP_TOKEN": "m"}
        run("acl", "policy", "create", "-name=p", '-rules=key "secret" { policy = "read" }', environ=environ)
        token = run("acl", "token", "create", "-policy-name=p", "-format=json", environ=environ)[1]
        environ["CONSUL_HTTP_TOKEN"] = json.loads(token)["SecretID"]
        before, error = numbered(135), import_entries(run, environ, [refused])[2]
        code, stdout, stderr = import_entries(run, environ, [*before, refused, entry("z")])
        assert (code, stdout) == (1, lines_for(before)) and stderr.endswith(f" app/\n{error}")
        assert exported(run, environ) == before


def test_kv_import_with_a_namespace_fails_and_writes_nothing(run, environ):
    assert import_entries(run, environ, numbered(3), "-namespace=team")[:2] == (1, "")
    assert exported(run, environ) == []


@pytest.mark.parametrize(
    ("status", "text"),
    [
        *((status, "") for status in (302, 403, 404, 409, 413, 429, 501)),
        (200, "<h1>Welcome</h1>"),
        (500, str(NoLeaderError())),
        (500, OVER_QUOTA),
        (500, DISK_EXHAUSTED),
        (503, FULL_DISK),
    ],
)
def test_the_keys_of_a_refused_transaction_are_written_by_puts(run, agent, status, text):
    agent.otherwise = 200, b"true"
    agent.says("PUT /v1/txn", text.encode(), status)
    assert import_entries(run, agent.environ, numbered(3)) == (0, lines_for(numbered(3)), "")
    assert agent.requests[1:] == ["PUT /v1/txn", "PUT /v1/kv/app/001", "PUT /v1/kv/app/002"]


@pytest.mark.parametrize(("status", "text"), [(500, str(LeadershipLostError())), (503, "upstream reset"), (504, "")])
def test_a_transaction_with_an_unknown_outcome_ends_the_import_and_names_its_keys(run, agent, status, text):
    agent.otherwise = 200, b"true"
    agent.says("PUT /v1/txn", text.encode(), status)
    code, stdout, stderr = import_entries(run, agent.environ, numbered(200))
    assert (code, stdout, len(writes(agent))) == (1, "Imported: app/000\n", 2)
    assert stderr.startswith(f"Error! Failed writing data for key app/001: Unexpected response code: {status} ({text})")
    assert "unknown whether the 128 keys from app/001 to app/128 were written" in stderr


@pytest.mark.parametrize("sent", [True, False])
def test_a_lost_connection_leaves_the_outcome_unknown_only_if_the_transaction_was_sent(run, monkeypatch, sent):
    error = RequestError("connection lost", sent=sent)
    monkeypatch.setattr(AgentClient, "request", Mock(side_effect=[Mock(), error, error]))
    code, _, stderr = import_entries(run, {}, numbered(3))
    assert (code, "for key app/001: connection lost" in stderr, "unknown" in stderr) == (1, True, sent)


def test_ctrl_c_during_a_transaction_names_the_keys_that_may_have_been_written(run, monkeypatch):
    monkeypatch.setattr(AgentClient, "request", Mock(side_effect=[Mock(), KeyboardInterrupt]))
    code, _, stderr = import_entries(run, {}, numbered(3))
    assert code == 130 and "unknown whether the 2 keys from app/001 to app/002 were written" in stderr
