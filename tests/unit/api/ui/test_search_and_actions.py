"""What the servers do for the web UI's search, first page and actions."""

from typing import Any

import pytest

from pyconsul.api.catalog import ui_search
from pyconsul.testing.local_backend import tokens_of
from tests.kit.memory import MemoryAgent

ROOT = "11111111-2222-3333-4444-555555555555"
INSTANCES = (
    ("n1", "10.0.0.1", {"ID": "a-web-4", "Service": "web", "Port": 80}),
    ("n1", "10.0.0.1", {"ID": "web-40", "Service": "web", "Port": 81, "Tags": ["Primary"]}),
    ("n2", "10.0.0.11", {"ID": "Web-4", "Service": "web", "Port": 80}),
    ("n2", "10.0.0.11", {"ID": "db", "Service": "db", "Address": "192.0.2.7", "Tags": ["primary"]}),
    ("n3", "fd00::7", {"ID": "six", "Service": "six", "Port": 80}),
)


@pytest.fixture
async def agent() -> MemoryAgent:
    agent = MemoryAgent()
    agent.api.resolver = await tokens_of(agent.backend, ROOT, default=False)
    for node, address, service in INSTANCES:
        await agent.ask(
            "PUT", "/v1/catalog/register", {"Node": node, "Address": address, "Service": service}, token=ROOT
        )
    return agent


async def token_with(agent: MemoryAgent, rules: str) -> str:
    await agent.ask("PUT", "/v1/acl/policy", {"Name": "p", "Rules": rules}, token=ROOT)
    return str((await agent.ask("PUT", "/v1/acl/token", {"Policies": [{"Name": "p"}]}, token=ROOT))["SecretID"])


async def search(agent: MemoryAgent, query: str, token: str = ROOT) -> tuple[int, list[str]]:
    found: Any = await agent.ask("GET", f"/v1/internal/ui/instance-search?{query}", token=token)
    return found["Total"], [each["ID"] for each in found["Instances"]]


@pytest.mark.parametrize(
    ("query", "ids"),
    [
        ("has=WEB-4", ["Web-4", "web-40", "a-web-4"]),
        ("has=primary", ["db", "web-40"]),
        ("has=primary&has=web", ["web-40"]),
        ("has=primary&lacks=web", ["db"]),
        ("has=10.0.0.1", ["a-web-4", "web-40", "Web-4"]),
        ("has=10.0.0.1:81", ["web-40"]),
        ("has=192.0.2", ["db"]),
        ("has=[fd00::7]:80", ["six"]),
        ("has=.*", []),
    ],
)
async def test_instance_search_returns_matches_ranked_by_relevance(
    agent: MemoryAgent, query: str, ids: list[str]
) -> None:
    assert await search(agent, query) == (len(ids), ids)


async def test_instance_search_truncates_results_but_reports_the_full_total(
    agent: MemoryAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ui_search, "RESULTS_MAX", 1)
    assert await search(agent, "has=web-4") == (3, ["Web-4"])


async def test_an_instance_is_found_only_with_permission_on_node_and_service(agent: MemoryAgent) -> None:
    token = await token_with(agent, 'node "n2" { policy = "read" } service "web" { policy = "read" }')
    assert await search(agent, "has=", token) == (1, ["Web-4"])
    assert await search(agent, "has=", "") == (0, [])


@pytest.mark.access_control
async def test_readable_keys_lists_the_keys_and_prefixes_that_the_token_may_read(agent: MemoryAgent) -> None:
    rules = 'key_prefix "a/b/" { policy = "write" } key_prefix "a/b/c" { policy = "deny" } key "k" { policy = "read" }'
    token = await token_with(agent, rules + ' service "web" { policy = "read" }')
    found = await agent.ask("GET", "/v1/internal/acl/readable-keys", token=token)
    assert found == [{"Name": "a/b/", "Prefix": True}, {"Name": "k", "Prefix": False}]
    assert await agent.ask("GET", "/v1/internal/acl/readable-keys") == []


@pytest.mark.parametrize(
    "target", ["maintenance?enable=true", "service/maintenance/web?enable=true", "service/deregister/web?"]
)
async def test_an_agent_write_gives_409_and_changes_nothing_if_the_if_node_parameter_names_another_node(
    target: str,
) -> None:
    agent = MemoryAgent()
    await agent.ask("PUT", "/v1/agent/service/register", {"Name": "web"})

    async def state() -> list[Any]:
        return [await agent.ask("GET", f"/v1/agent/{what}") for what in ("services", "checks")]

    before = await state()
    refused = await agent.respond("PUT", f"/v1/agent/{target}&if-node=other")
    assert refused.status == 409 and b'node "other"' in refused.body
    assert await state() == before
    assert (await agent.respond("PUT", f"/v1/agent/{target}&if-node={agent.backend.node_name.upper()}")).status == 200
    assert await state() != before
