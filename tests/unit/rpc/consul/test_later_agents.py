"""Calls with fields that Consul's agents after 1.16.1 may send. No such agent was run, so some names are made up."""

from typing import Any

import pytest

from pyconsul.rpc.consul.config_entries import packed_argument
from tests.kit.memory import MemoryAgent, call_rpc

STATUSES = ["critical", "passing", "warning"]


@pytest.fixture
async def agent() -> MemoryAgent:
    """With one instance of ``web`` in each status, which is also its ID."""
    agent = MemoryAgent()
    for status in STATUSES:
        check = {"Name": status, "ServiceID": status, "Status": status}
        body = {"Node": "n", "Address": "192.0.2.1", "Service": {"ID": status, "Service": "web"}, "Check": check}
        await agent.ask("PUT", "/v1/catalog/register", body)
    return agent


@pytest.mark.parametrize(
    ("later", "expected"), [({}, STATUSES), ({"Later": 0}, STATUSES), ({"Later": 1}, STATUSES[1:])]
)
async def test_an_unknown_field_with_a_value_leaves_out_critical_instances(
    agent: MemoryAgent, later: dict[str, Any], expected: list[str]
) -> None:
    _, found = await call_rpc(agent.dispatcher, "Health.ServiceNodes", {"ServiceName": "web", **later})
    assert [each["Service"]["ID"] for each in found["Nodes"]] == expected


async def test_a_registration_with_named_ports_gets_the_default_one_and_a_warning(
    agent: MemoryAgent, caplog: pytest.LogCaptureFixture
) -> None:
    service = {"Service": "db", "Port": 0, "Ports": [{"Name": "a", "Port": 1}, {"Port": 2, "Default": True}]}
    await call_rpc(agent.dispatcher, "Catalog.Register", {"Node": "n", "Address": "192.0.2.1", "Service": service})
    assert [each["ServicePort"] for each in await agent.ask("GET", "/v1/catalog/service/db")] == [2]
    assert "Service.Ports of a registration by 'n' is unknown" in caplog.text


async def test_an_intention_with_an_unknown_field_is_refused(agent: MemoryAgent) -> None:
    permission = {"Action": "allow", "HTTP": {"Header": [{"Name": "team", "Contains": "billing"}]}}
    entry = {"Name": "api", "Sources": [{"Name": "web", "Permissions": [permission]}]}
    argument = packed_argument({"Kind": "service-intentions", "Op": "upsert", "Entry": entry})
    error, _ = await call_rpc(agent.dispatcher, "ConfigEntry.Apply", argument)
    assert "Contains" in error and "from a Consul later than 1.16.1" in error


async def test_a_check_with_a_session_name_is_refused(agent: MemoryAgent) -> None:
    body = {"Node": "n", "Address": "192.0.2.1", "Check": {"Name": "esm", "Definition": {"SessionName": "esm"}}}
    assert "register it at an agent" in await agent.ask("PUT", "/v1/catalog/register", body, 400)


@pytest.mark.parametrize(
    "path",
    [
        *(f"catalog/{each}" for each in ("service/web", "node/n", "node-services/n", "services", "nodes")),
        *(f"health/{each}" for each in ("service/web", "node/n", "checks/web", "state/any")),
    ],
)
async def test_a_query_for_a_peer_returns_no_local_instance(agent: MemoryAgent, path: str) -> None:
    local = "192.0.2.1" if path == "catalog/nodes" else "web"
    assert local in str(await agent.ask("GET", f"/v1/{path}"))
    assert local not in str(await agent.ask("GET", f"/v1/{path}?peer=partner"))
