"""``pyconsul kv export`` of more data than one batch, and of keys that ACLs hide."""

import io
import json
import tracemalloc
from collections.abc import Iterator
from functools import partial
from typing import Any
from unittest.mock import Mock

import pytest

from pyconsul.client.http import client, json_lists
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend
from pyconsul_cli.command import Io
from pyconsul_cli.main import main
from pyconsul_cli.output import to_json
from tests.kit.memory_thread import running_local_server
from tests.unit.cli.canned_agent import CannedAgent, Run


def export(monkeypatch: pytest.MonkeyPatch, body: bytes, stdout: Any, status: int = 200) -> tuple[int, bytes]:
    def chunks(*_: object) -> Iterator[bytes]:
        return (body[at : at + 4099] for at in range(0, len(body), 4099))

    connection = Mock(head=Mock(return_value=(status, {})), body=chunks)
    monkeypatch.setattr(client, "Connection", lambda *_: connection)
    monkeypatch.setattr(json_lists, "BATCH_CHARACTERS", 20_000)
    stderr = io.BytesIO()
    code = main(["kv", "export"], Io(io.BytesIO(), stdout, stderr), {})
    assert connection.send.call_count == 1  # one read is consistent
    return code, stderr.getvalue()


def keys(count: int, characters: int) -> list[dict[str, Any]]:
    return [{"Key": f'é<"}},{{{number}', "Flags": 2**64 - 1, "Value": "A" * characters} for number in range(count)]


@pytest.mark.parametrize(("count", "characters"), [(0, 0), (1, 0), (900, 0), (3, 100_000)])
@pytest.mark.parametrize("indent", [None, 4])
def test_export_prints_one_json_list_however_many_batches_it_takes(
    monkeypatch: pytest.MonkeyPatch, count: int, characters: int, indent: Any
) -> None:
    entries, stdout = keys(count, characters), io.BytesIO()
    body = json.dumps(entries, indent=indent, ensure_ascii=False).encode()
    assert export(monkeypatch, body, stdout, 200 if count else 404) == (0, b"")
    expected = [{name.lower(): value for name, value in entry.items()} for entry in entries]
    assert stdout.getvalue().decode() == to_json(expected, indent="\t") + "\n"


@pytest.mark.parametrize("end", [b"", b",", b",1]", b"]]", b',{"Key"]'])
def test_a_malformed_response_prints_nothing(monkeypatch: pytest.MonkeyPatch, end: bytes) -> None:
    code, error = export(monkeypatch, json.dumps(keys(100, 1000)).encode()[:-1] + end, stdout := io.BytesIO())
    assert (code, stdout.getvalue()) == (1, b"") and error.startswith(b"Error querying Consul agent: the answer is not")


def test_export_needs_less_memory_than_twice_the_data_size(monkeypatch: pytest.MonkeyPatch) -> None:
    body, stdout = json.dumps(keys(1000, 4000)).encode(), Mock(isatty=bool, write=len)
    export(monkeypatch, b"[]", stdout)  # for the imports
    tracemalloc.start()
    try:
        assert export(monkeypatch, body, stdout) == (0, b"")
        assert tracemalloc.get_traced_memory()[1] < 2 * 1000 * 3000
    finally:
        tracemalloc.stop()


@pytest.mark.access_control
def test_an_export_fails_if_acls_have_left_out_keys_and_warns_if_they_may_have(run: Run) -> None:
    config = agent_config(acl={"enabled": True, "default_policy": "deny"})
    with running_local_server(config, partial(LocalBackend, management_secret="m")) as address:
        environ = {"CONSUL_HTTP_ADDR": address}
        as_operator = partial(run, environ={**environ, "CONSUL_HTTP_TOKEN": "m"})

        def exported(*words: str) -> tuple[int, list[str], str]:
            code, stdout, stderr = run("kv", "export", *words, environ=environ)
            return code, [entry["key"] for entry in json.loads(stdout)], stderr

        for key in ("app/a", "vault/b"):
            as_operator("kv", "put", key, "x")
        as_operator("acl", "policy", "create", "-name=app", '-rules=key_prefix "app/" { policy = "read" }')
        token = json.loads(as_operator("acl", "token", "create", "-policy-name=app", "-format=json")[1])["SecretID"]
        assert exported("-token=m") == (0, ["app/a", "vault/b"], "")
        assert exported("-token=m", "nothing/") == (0, [], "")
        assert exported(f"-token={token}", "app/") == (0, ["app/a"], "")
        for prefix, visible in (("", ["app/a"]), ("vault/", [])):
            code, found, error = exported(f"-token={token}", prefix)
            assert (code, found) == (2, visible) and error.startswith("Error: the export lacks keys")
            assert f'key_prefix "{prefix}" {{ policy = "read" }}' in error and "-allow-partial" in error
            code, found, warning = exported(f"-token={token}", "-allow-partial", prefix)
            assert (code, found) == (0, visible) and warning.startswith("Warning: the export lacks keys")
        code, found, error = exported()
        assert (code, found) == (2, []) and error.startswith("Error: the export may lack keys") and "-token" in error
        code, found, warning = exported("-allow-partial")
        assert (code, found) == (0, []) and warning.startswith("Warning: the export may lack keys")
        anonymous = "-accessor-id=00000000-0000-0000-0000-000000000002"
        assert as_operator("acl", "token", "update", anonymous, "-policy-name=app")[0] == 0
        assert exported("app/") == (0, ["app/a"], "")
        assert exported("app") == (0, ["app/a"], warning.replace('""', '"app"')), "a mere suspicion is no failure"
        assert exported() == exported("-token=anonymous") == (0, ["app/a"], warning)


@pytest.mark.parametrize(("policy", "expected"), [("deny", 2), ("allow", 0)])
def test_the_default_policy_decides_on_an_empty_export_if_the_agent_does_not_tell_anonymous_permissions(
    run: Run, agent: CannedAgent, policy: str, expected: int
) -> None:
    agent.more_headers = {"X-Consul-Default-Acl-Policy": policy}
    agent.says("POST /v1/internal/acl/authorize", b"", 403)
    code, stdout, stderr = run("kv", "export", environ=agent.environ)
    assert (code, stdout, "may lack keys" in stderr) == (expected, "[]\n", bool(expected))
