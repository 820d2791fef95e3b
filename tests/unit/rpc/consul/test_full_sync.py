"""The full sync of a Consul agent writes nothing while its services are unchanged. For Go, nil differs from empty."""

from typing import Any

import pytest

from pyconsul.server.backend import ReadMeta, ReadMode
from pyconsul.state.fsm.commands import Deregister
from tests.kit.memory import MemoryAgent

PROXY = {
    "Service": "web",
    "Kind": "connect-proxy",
    "Port": 1,
    "Proxy": {"DestinationServiceName": "a", "Upstreams": []},
}
CHECK = {"Node": "n1", "CheckID": "c", "ServiceID": "web", "Status": "passing", "ServiceTags": ["outdated"]}


async def register(agent: MemoryAgent, **fields: Any) -> bool:
    """Returns whether it has added a log entry."""
    before = agent.backend.consensus.machine.applied_index
    reply = await agent.call("Catalog.Register", **{"Node": "n1", "Address": "a", "SkipNodeUpdate": True, **fields})
    assert not reply.error
    return agent.backend.consensus.machine.applied_index > before


@pytest.mark.parametrize("tags", [None, [], ["a"]])
async def test_registered_services_and_checks_are_returned_with_nil_and_empty_fields_kept_distinct(
    tags: list[str] | None,
) -> None:
    agent = MemoryAgent()
    sent = {"Service": "web", "Tags": tags, "Meta": None, "TaggedAddresses": {}}
    await register(agent, Service=sent, Check=CHECK)
    (service,) = (await agent.call("Catalog.NodeServiceList", Node="n1")).result["NodeServices"]["Services"]
    (check,) = (await agent.call("Health.NodeChecks", Node="n1")).result["HealthChecks"]
    assert sent.items() <= service.items() and check["ServiceTags"] == tags
    (shown,) = (await agent.ask("GET", "/v1/catalog/node-services/n1"))["Services"]
    assert shown["Tags"] == (tags or []) and "TaggedAddresses" not in shown


@pytest.mark.parametrize(
    ("change", "is_written"),
    [
        ({}, False),
        ({"Check": None}, False),
        ({"Service": {**PROXY, "Port": 2}}, True),
        ({"Check": {**CHECK, "Status": "critical"}}, True),
        ({"Check": {**CHECK, "CheckID": "other"}}, True),
        ({"Address": "b", "SkipNodeUpdate": False}, True),
    ],
)
async def test_a_repeated_registration_is_written_only_if_it_differs(change: dict[str, Any], is_written: bool) -> None:
    agent = MemoryAgent()
    assert await register(agent, Service=PROXY, Check=CHECK)
    assert await register(agent, **{"Service": PROXY, "Check": CHECK, **change}) == is_written


async def test_a_lagging_server_does_not_skip_reregistering_a_deregistered_service(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    agent = MemoryAgent()
    await register(agent, Service=PROXY)

    async def catch_up(mode: ReadMode) -> ReadMeta:
        agent.apply(Deregister("n1", "web"))
        return ReadMeta(True, 0, False)

    monkeypatch.setattr(agent.backend.consensus, "read", catch_up)
    await register(agent, Service=PROXY)
    assert agent.store.catalog.service("n1", "web") is not None
