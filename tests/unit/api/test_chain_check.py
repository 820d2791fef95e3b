"""Config entries are refused that would contradict others about where requests go."""

import json
from typing import Any

import pytest

from pyconsul.model.config_entry import ConfigEntry
from pyconsul.state.fsm.commands import ConfigEntrySet
from tests.kit.memory import MemoryAgent


async def write(agent: MemoryAgent, kind: str, name: str, status: int = 200, **fields: Any) -> Any:
    return await agent.ask("PUT", "/v1/config", {"Kind": kind, "Name": name, **fields}, status)


@pytest.fixture
async def agent() -> MemoryAgent:
    """web speaks HTTP, and has a router."""
    agent = MemoryAgent()
    await write(agent, "service-defaults", "web", Protocol="http")
    await write(agent, "service-router", "web", Routes=[{"Destination": {"Service": "web"}}])
    return agent


async def test_a_service_with_a_router_cannot_have_its_protocol_changed_to_tcp(agent: MemoryAgent) -> None:
    why = 'discovery chain "web" uses a protocol "tcp" that does not permit advanced routing or splitting behavior'
    assert await write(agent, "service-defaults", "web", 500, Protocol="tcp") == why
    assert await agent.ask("DELETE", "/v1/config/service-defaults/web", status=500) == why
    await write(agent, "proxy-defaults", "global", Config={"protocol": "http"})
    await agent.ask("DELETE", "/v1/config/service-defaults/web")
    assert await agent.ask("DELETE", "/v1/config/proxy-defaults/global", status=500) == why


async def test_http_listeners_and_l7_intentions_are_refused_for_a_tcp_service(agent: MemoryAgent) -> None:
    listener = {"Port": 80, "Protocol": "http", "Services": [{"Name": "db"}]}
    why = 'service "db" has protocol "tcp", which '
    assert why + "does not match" in await write(agent, "ingress-gateway", "edge", 500, Listeners=[listener])
    source = {"Name": "web", "Permissions": [{"Action": "allow", "HTTP": {"PathExact": "/"}}]}
    assert why + "is incompatible" in await write(agent, "service-intentions", "db", 500, Sources=[source])
    rule = {"Permissions": source["Permissions"]}
    exact = "/v1/connect/intentions/exact?source=web&destination="
    assert why + "is incompatible" in await agent.ask("PUT", f"{exact}db", rule, 500)
    assert await agent.ask("PUT", f"{exact}web", rule) is True


def splitter(name: str, splits: list[dict[str, Any]]) -> bytes:
    return json.dumps({"Kind": "service-splitter", "Name": name, "Splits": splits}).encode()


async def test_invalid_entries_from_older_versions_block_no_other_write(agent: MemoryAgent) -> None:
    splits = [{"Weight": 100, "Service": name} for name in ("a", "b")]
    for name, split in zip(("b", "a"), splits, strict=True):  # in a circle
        entry = ConfigEntry("service-splitter", name, {"Splits": [split]})
        await agent.backend.consensus.write(ConfigEntrySet(entry, -1))
    await write(agent, "service-defaults", "a", Protocol="http", Meta={"of": "a"})
    answer = await agent.ask("GET", "/v1/discovery-chain/a", status=500)
    assert answer.startswith("failed to compile discovery chain: detected circular reference: [splitter:a.default")
    await agent.ask("DELETE", "/v1/config/service-splitter/a")
    await agent.ask("DELETE", "/v1/config/service-splitter/b")


async def test_the_expansion_of_nested_splitters_is_bounded() -> None:
    agent = MemoryAgent()
    await write(agent, "proxy-defaults", "global", Config={"protocol": "http"})
    for number in range(40):
        behind = {"Service": f"s{number - 1}"}
        splits = [{"Weight": 50, **behind, "RequestHeaders": {"Set": {"side": side}}} for side in "ab"]
        answer = await agent.respond("PUT", "/v1/config", splitter(f"s{number}", splits))
        if answer.status != 200:
            break
    assert b"splits requests into more than 2000 parts" in answer.body
    assert number == 9  # 1,024 parts of one, and half as many of each behind it
