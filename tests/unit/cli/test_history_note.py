"""What ``doctor`` and ``migrate`` say about former values of keys."""

from typing import Any

import pytest

from pyconsul.client.http.client import Client
from pyconsul.client.http.settings import Settings
from pyconsul.testing.memory_server import server
from pyconsul_cli.history_note import history_note
from tests.unit.cli.canned_agent import CannedAgent, Run


def told(leader: bool = False, acl: bool = True, **changed: Any) -> dict[str, Any]:
    """``/v1/agent/self`` of a server."""
    settings = {"Enabled": True, "MaxAge": "720h0m0s", "ExcludePrefixes": [], "RequireWrite": False, **changed}
    return {
        "Member": {"Name": "a"},
        "DebugConfig": {"ServerMode": True, "ACLsEnabled": acl, "KeyHistory": settings},
        "Stats": {"consul": {"leader": str(leader).lower()}, "serf_lan": {"encrypted": "true"}},
    }


def note(agent: CannedAgent, *servers: dict[str, Any]) -> str:
    with Client(Settings(agent.address)) as client:
        return history_note(client, servers)


def test_key_history_note_shows_the_leaders_retention_settings(agent: CannedAgent) -> None:
    assert "for up to 30 days" in note(agent, told())
    said = note(agent, told(Enabled=False), told(leader=True, MaxAge="90m", ExcludePrefixes=["a\nb/"]))
    assert "for up to 1h30m0s" in said and r'keys that begin with "a\nb/"' in said
    assert note(agent, told(), told(leader=True, Enabled=False)) == ""


def test_note_on_who_may_read_history_follows_the_most_permissive_server(agent: CannedAgent) -> None:
    assert "Everybody who reaches" in note(agent, told(acl=False, RequireWrite=True))
    said = note(agent, told(RequireWrite=True), told(RequireWrite=True))
    assert "may write the key" in said and "require_write" not in said
    older = told()
    del older["DebugConfig"]["KeyHistory"]
    for other in (told(), older):
        said = note(agent, told(leader=True, RequireWrite=True), other)
        assert "may read the key" in said and "require_write = true" in said


@pytest.mark.parametrize(("status", "kept"), [(200, True), (403, True), (404, False)])
def test_note_falls_back_to_probing_the_history_endpoint_if_settings_are_unknown(
    agent: CannedAgent, status: int, kept: bool
) -> None:
    agent.says("GET /v1/history/", b"", status)
    assert ("by default for up to 30 days" in note(agent)) == kept


def test_doctor_prints_the_key_history_note_and_still_exits_with_0(run: Run, agent: CannedAgent) -> None:
    agent.says("GET /v1/agent/self", {**told(), "DebugConfig": {}})
    agent.says("GET /v1/agent/members", [])
    agent.says("GET /v1/operator/keyring", [])
    agent.says("GET /v1/history/", {})
    code, stdout, _ = run("doctor", environ=agent.environ)
    assert code == 0 and "stay readable" in stdout and stdout.endswith("No problems found.\n")


@pytest.mark.storage
def test_migrate_prints_the_history_note_once_before_any_change(run: Run) -> None:
    with server() as old, server() as new:
        new.client.kv["own"] = "1"
        for how in ("-once", "-snapshot"):
            code, stdout, _ = run("migrate", f"-http-addr={new.url}", f"-from={old.url}", how, stdin=b"n\n")
            assert code == 1 and stdout.count("In Consul, they are gone for the API") == 1
