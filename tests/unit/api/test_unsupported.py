"""What needs a missing feature of the mesh is accepted with a warning."""

import json
import logging
from typing import Any

import pytest

from pyconsul.model.config_entry import ConfigEntry
from pyconsul.model.unsupported import entry_warnings
from pyconsul.server.leadership.bootstrap_entries import write_bootstrap_entries
from tests.kit.memory import MemoryAgent, Reply
from tests.unit.rpc.federation.servers import forwarding_to, server_of_dc2

NODE = {"Node": "n1", "Address": "10.0.0.1"}
ENTRIES = [
    ("api-gateway", {"Listeners": [{"Name": "a", "Port": 1, "Protocol": "tcp"}]}, "API gateways"),
    ("http-route", {}, "API gateways"),
    ("tcp-route", {}, "API gateways"),
    ("proxy-defaults", {"Name": "global", "Mode": "transparent"}, "transparent proxies"),
    ("service-defaults", {"Mode": "transparent"}, "transparent proxies"),
    ("service-defaults", {"Destination": {"Addresses": ["a.example"], "Port": 1}}, "destinations"),
    ("service-defaults", {"UpstreamConfig": {"Overrides": [{"Name": "a"}, {"Name": "b", "Peer": "p"}]}}, "peering"),
    ("service-resolver", {"Redirect": {"Service": "a", "Peer": "p"}}, "peering"),
    ("service-resolver", {"Failover": {"*": {"Targets": [{"Peer": "p"}]}}}, "peering"),
    ("exported-services", {"Name": "default", "Services": [{"Name": "a", "Consumers": [{"Peer": "p"}]}]}, "peering"),
    ("mesh", {"Name": "mesh", "Peering": {"PeerThroughMeshGateways": True}}, "peering"),
    ("mesh", {"Name": "mesh", "Peering": {}}, ""),
    ("service-defaults", {"Mode": "direct", "MeshGateway": {"Mode": "local"}, "Meta": {"Peer": "p"}}, ""),
    ("service-resolver", {"Failover": {"*": {"Targets": [{"Datacenter": "dc3"}]}}}, ""),
]


def proxy(**fields: Any) -> dict[str, Any]:
    return {"Kind": "connect-proxy", "Proxy": {"DestinationServiceName": "web", **fields}}


SERVICES = [
    ({"Kind": "api-gateway"}, "API gateways"),
    ({"Kind": "mesh-gateway", "Meta": {"consul-wan-federation": "1"}}, "WAN federation"),
    (proxy(Mode="transparent"), "transparent proxies"),
    (proxy(MutualTLSMode="permissive"), "permissive mTLS"),
    (proxy(Upstreams=[{"DestinationName": "a", "DestinationPeer": "p", "LocalBindPort": 2}]), "peering"),
    (proxy(Mode="direct"), ""),
    ({"Kind": "mesh-gateway"}, ""),
]


def assert_about(feature: str, warnings: list[str]) -> None:
    assert [feature in each for each in warnings] == ([True] if feature else []), warnings


def warnings_of(reply: Reply) -> list[str]:
    assert reply.status == 200, reply
    return list(json.loads(reply.headers.get("X-Pyconsul-Warnings", "[]")))


@pytest.mark.parametrize(("kind", "fields", "feature"), ENTRIES)
async def test_an_unsupported_config_entry_warns_on_direct_forwarded_and_cross_dc_writes(
    kind: str, fields: Any, feature: str, caplog: pytest.LogCaptureFixture
) -> None:
    server = await server_of_dc2()
    async with forwarding_to(server) as other:
        for send in (server.fetch, server.forward, other.fetch):
            caplog.clear()
            assert_about(
                feature, warnings_of(await send("PUT", "/v1/config?dc=dc2", {"Kind": kind, "Name": "x", **fields}))
            )
            assert_about(feature, caplog.messages)


@pytest.mark.parametrize(("fields", "feature"), SERVICES)
async def test_an_unsupported_service_warns_on_every_write_path_and_is_logged_once(
    fields: Any, feature: str, caplog: pytest.LogCaptureFixture
) -> None:
    server, service = await server_of_dc2(), {"Service": "x", "Port": 1, **fields}
    writes = {
        "/v1/catalog/register": {**NODE, "Datacenter": "dc2", "Service": service},
        "/v1/txn?dc=dc2": [{"Service": {"Verb": "set", "Node": "n1", "Service": service}}],
    }
    async with forwarding_to(server) as other:
        for send in (other.fetch, server.fetch, server.forward):
            for path, body in writes.items():
                assert_about(feature, warnings_of(await send("PUT", path, body)))
        assert_about(feature, caplog.messages)
        reply = await server.fetch("PUT", "/v1/agent/service/register", {"Name": "x", "Port": 1, **fields})
        assert_about(feature, warnings_of(reply))


async def test_a_failed_cas_write_of_an_unsupported_config_entry_gives_no_warning() -> None:
    reply = await MemoryAgent().fetch("PUT", "/v1/config?cas=7", {"Kind": "tcp-route", "Name": "x"})
    assert (reply.json(), warnings_of(reply)) == (False, [])


async def test_an_unsupported_bootstrap_config_entry_logs_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    await write_bootstrap_entries(MemoryAgent().api.consensus, [ConfigEntry("tcp-route", "x", {})], logging.getLogger())
    assert_about("config_entries.bootstrap: tcp-route 'x'", caplog.messages)


def test_a_config_entry_with_wrongly_typed_fields_gives_no_unsupported_feature_warning() -> None:
    assert entry_warnings(ConfigEntry("service-resolver", "x", {"Redirect": 7, "Failover": {"*": ["Targets"]}})) == []
