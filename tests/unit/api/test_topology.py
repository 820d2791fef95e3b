"""What the web page of Consul shows of connections between services."""

from typing import Any

import pytest

from pyconsul.testing.config import agent_config
from tests.kit.memory import MemoryAgent
from tests.unit.api.guarded_agent import guarded_agent

TOPOLOGY = "/v1/internal/ui/service-topology"


async def with_proxies(agent: MemoryAgent) -> None:
    """web connects to db and cache through a proxy; a gateway lets others in to web."""
    for name in ("web", "db", "cache", "edge"):
        kind = {"Kind": "ingress-gateway"} if name == "edge" else {}
        node = {"Node": "n1", "Address": "10.0.0.1", "Service": {"Service": name, "Port": 1, **kind}}
        await agent.ask("PUT", "/v1/catalog/register", node)
    names = ("db", "cache", "nothing")
    upstreams = [{"DestinationName": name, "LocalBindPort": port} for port, name in enumerate(names, 9191)]
    proxy = {"DestinationServiceName": "web", "Upstreams": upstreams, "Mode": "transparent"}
    service = {"Service": "web-proxy", "Kind": "connect-proxy", "Port": 2, "Proxy": proxy}
    await agent.ask("PUT", "/v1/catalog/register", {"Node": "n1", "Address": "10.0.0.1", "Service": service})
    listener = {"Port": 80, "Protocol": "http", "Services": [{"Name": "web"}]}
    await agent.ask("PUT", "/v1/config", {"Kind": "service-defaults", "Name": "web", "Protocol": "http"})
    await agent.ask("PUT", "/v1/config", {"Kind": "ingress-gateway", "Name": "edge", "Listeners": [listener]})
    sources = [{"Name": "web", "Action": "deny"}]
    await agent.ask("PUT", "/v1/config", {"Kind": "service-intentions", "Name": "db", "Sources": sources})


def allowed(services: list[dict[str, Any]]) -> dict[str, bool]:
    return {each["Name"]: each["Intention"]["Allowed"] for each in services}


async def test_the_topology_lists_upstreams_and_downstreams() -> None:
    agent = MemoryAgent()
    await with_proxies(agent)
    web = await agent.ask("GET", f"{TOPOLOGY}/web?kind=")
    assert (web["Protocol"], web["TransparentProxy"]) == ("http", True)
    assert allowed(web["Upstreams"]) == {"db": False, "cache": True}
    assert allowed(web["Downstreams"]) == {"edge": True}
    assert web["Upstreams"][1]["Intention"]["HasExact"]
    db = await agent.ask("GET", f"{TOPOLOGY}/db?kind=")
    assert (db["Protocol"], db["Upstreams"], allowed(db["Downstreams"])) == ("tcp", [], {"web": False})
    edge = await agent.ask("GET", f"{TOPOLOGY}/edge?kind=ingress-gateway")
    assert (edge["Protocol"], allowed(edge["Upstreams"])) == ("http", {"web": True})
    assert [(each["Name"], each["Source"]) for each in edge["Downstreams"]] == [("web", "default-allow")]


async def test_the_topology_endpoint_gives_500_without_a_connect_ca() -> None:
    agent = MemoryAgent(agent_config(connect={"enabled": False}))
    assert "no cluster ca config setup" in await agent.ask("GET", f"{TOPOLOGY}/web?kind=", status=500)


@pytest.mark.access_control
async def test_the_topology_reports_acl_filtering() -> None:
    agent, _, _ = await guarded_agent(some='service "db" { policy = "read" } node_prefix "" { policy = "read" }')
    shown = await agent.ask("GET", f"{TOPOLOGY}/db?kind=", token="some")
    assert shown["FilteredByACLs"] and not shown["Upstreams"]
    assert not (await agent.ask("GET", f"{TOPOLOGY}/db?kind=", token="managing"))["FilteredByACLs"]
