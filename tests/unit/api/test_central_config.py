"""Reads of proxies with what config entries say of them."""

import asyncio
import json
from typing import Any

import pytest

from tests.kit.memory import MemoryAgent, index_of

MERGED = "merge-central-config"


@pytest.fixture
async def agent() -> MemoryAgent:
    """A proxy of web, and web itself."""
    agent = MemoryAgent()
    proxy = {"DestinationServiceName": "web", "Config": {"own": 1}}
    for service in ({"Service": "web"}, {"Service": "px", "Kind": "connect-proxy", "Port": 1, "Proxy": proxy}):
        await agent.ask("PUT", "/v1/catalog/register", {"Node": "n1", "Address": "10.0.0.1", "Service": service})
    config = {"own": 2, "protocol": "tcp", "common": 3}
    await agent.ask("PUT", "/v1/config", {"Kind": "proxy-defaults", "Name": "global", "Config": config})
    return agent


async def shown(agent: MemoryAgent, query: str) -> list[dict[str, Any]]:
    """The proxy by all reads that know the parameter."""
    [health] = await agent.ask("GET", f"/v1/health/service/px?{query}")
    [instance] = await agent.ask("GET", f"/v1/catalog/service/px?{query}")
    [connected] = await agent.ask("GET", f"/v1/health/connect/web?{query}")
    services = (await agent.ask("GET", f"/v1/catalog/node-services/n1?{query}"))["Services"]
    [listed] = [each for each in services if each["Service"] == "px"]
    return [health["Service"]["Proxy"], instance["ServiceProxy"], connected["Service"]["Proxy"], listed["Proxy"]]


async def test_the_most_specific_proxy_setting_wins(agent: MemoryAgent) -> None:
    defaults = {"Kind": "service-defaults", "Name": "web", "Protocol": "http", "MeshGateway": {"Mode": "local"}}
    await agent.ask("PUT", "/v1/config", defaults)
    for proxy in await shown(agent, MERGED):
        assert proxy["Config"] == {"own": 1, "protocol": "http", "common": 3}
        assert proxy["MeshGateway"] == {"Mode": "local"}
    for proxy in await shown(agent, ""):
        assert (proxy["Config"], proxy["MeshGateway"]) == ({"own": 1}, {})
    [plain] = await agent.ask("GET", f"/v1/health/service/web?{MERGED}")
    assert "Config" not in plain["Service"]["Proxy"]


@pytest.mark.parametrize("path", ["health/service/px", "catalog/node-services/n1"])
async def test_a_new_config_entry_wakes_blocking_queries_with_merge_central_config(
    agent: MemoryAgent, path: str
) -> None:
    target = f"/v1/{path}?{MERGED}"
    index = index_of(await agent.respond("GET", target))
    waiting = asyncio.ensure_future(agent.ask("GET", f"{target}&index={index}"))
    await asyncio.sleep(0)
    await agent.ask("PUT", "/v1/config", {"Kind": "service-defaults", "Name": "web", "Protocol": "grpc"})
    assert '"protocol": "grpc"' in json.dumps(await waiting)
