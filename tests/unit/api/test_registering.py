"""Services and their proxies, as they are given to the API and as it shows them."""

import json
from typing import Any

import pytest

from tests.kit.memory import MemoryAgent


async def test_service_locality_is_returned_by_health_catalog_and_agent_endpoints() -> None:
    agent = MemoryAgent()
    place = {"Region": "r1", "Zone": "z1"}
    of_catalog = {"Node": "n1", "Address": "10.0.0.1", "Service": {"Service": "web", "Locality": place}}
    assert (await agent.respond("PUT", "/v1/catalog/register", json.dumps(of_catalog).encode())).body == b"true"
    await agent.respond("PUT", "/v1/agent/service/register", json.dumps({"Name": "db", "Locality": place}).encode())
    for target, name in (
        ("/v1/health/service/web", "Locality"),
        ("/v1/catalog/service/web", "ServiceLocality"),
        ("/v1/catalog/node/n1", "Locality"),
        ("/v1/agent/services", "Locality"),
    ):
        shown = (await agent.respond("GET", target)).body
        assert f'"{name}":{{"Region":"r1","Zone":"z1"}}'.encode() in shown, target


async def test_a_sidecar_is_registered_and_deregistered_with_its_service() -> None:
    agent = MemoryAgent()

    async def ids(kind: str) -> set[str]:
        return set(await agent.ask("GET", f"/v1/agent/{kind}"))

    body = json.dumps({"Name": "web", "Port": 80, "Connect": {"SidecarService": {}}}).encode()
    assert (await agent.respond("PUT", "/v1/agent/service/register", body)).status == 200
    assert await ids("services") == {"web", "web-sidecar-proxy"}
    assert await ids("checks") == {"service:web-sidecar-proxy:1", "service:web-sidecar-proxy:2"}
    await agent.respond("PUT", "/v1/agent/service/deregister/web")
    assert await ids("services") == await ids("checks") == set()
    body = json.dumps({"Name": "web", "Connect": {"SidecarService": {"Nonsense": 1}}}).encode()
    answer = await agent.respond("PUT", "/v1/agent/service/register", body)
    assert (answer.status, answer.body) == (400, b'Request decode failed: json: unknown field "Nonsense"')


async def test_a_separately_registered_proxy_survives_deregistration_of_its_service() -> None:
    agent = MemoryAgent()
    proxy = {
        "Name": "web-sidecar-proxy",
        "Kind": "connect-proxy",
        "Port": 1,
        "Proxy": {"DestinationServiceName": "web"},
    }
    for definition in ({"Name": "web"}, proxy):
        await agent.ask("PUT", "/v1/agent/service/register", definition)
    await agent.respond("PUT", "/v1/agent/service/deregister/web")
    assert list(await agent.ask("GET", "/v1/agent/services")) == ["web-sidecar-proxy"]


async def test_sidecar_proxy_fields_are_accepted_in_snake_case() -> None:
    agent = MemoryAgent()
    sidecar = {"proxy": {"upstreams": [{"destination_name": "db", "local_bind_port": 9}]}}
    definition = {"name": "web", "port": 80, "connect": {"sidecar_service": sidecar}}
    await agent.ask("PUT", "/v1/agent/service/register", definition)
    found = (await agent.ask("GET", "/v1/agent/service/web-sidecar-proxy"))["Proxy"]
    assert found["DestinationServiceName"] == "web"
    assert [(each["DestinationName"], each["LocalBindPort"]) for each in found["Upstreams"]] == [("db", 9)]


@pytest.mark.parametrize(
    "wrong",
    [
        {"DestinationServiceName": 5},
        {"Upstreams": "x"},
        {"LocalServicePort": "80"},
        {"Config": "abc"},
        {"EnvoyExtensions": [{"Required": "yes"}]},
    ],
)
async def test_a_proxy_with_a_value_of_the_wrong_type_is_refused(wrong: dict[str, Any]) -> None:
    agent, proxy = (
        MemoryAgent(),
        {"Kind": "connect-proxy", "Port": 1, "Proxy": {"DestinationServiceName": "web"} | wrong},
    )
    by_agent = json.dumps({"Name": "p"} | proxy).encode()
    by_catalog = json.dumps({"Node": "n1", "Address": "10.0.0.1", "Service": {"Service": "p"} | proxy}).encode()
    for path, body in (("agent/service/register", by_agent), ("catalog/register", by_catalog)):
        answer = await agent.respond("PUT", f"/v1/{path}", body)
        assert answer.status == 400 and b"cannot unmarshal" in answer.body


UPSTREAM = {"DestinationName": "db", "LocalBindPort": 9}


@pytest.mark.parametrize(
    ("wrong", "error"),
    [
        ({"Kind": "api-gateway", "Proxy": {"DestinationServiceName": "web"}}, "The Proxy.DestinationServiceName"),
        ({"Kind": "mesh-gateway", "Connect": {"SidecarService": {}}}, "A mesh-gateway cannot have a sidecar"),
        ({"Connect": {"SidecarService": {"ID": "x"}}}, "A SidecarService cannot specify an ID"),
        ({"Kind": "connect-proxy", "Proxy": {"DestinationServiceName": "web", "Upstreams": [{}]}}, "upstream dest"),
    ],
)
async def test_agent_and_catalog_register_refuse_a_service_whose_fields_are_invalid_for_its_kind(
    wrong: dict[str, Any], error: str
) -> None:
    agent, service = MemoryAgent(), {"Port": 1} | wrong
    for path, body, status, head in (
        ("agent/service/register", {"Name": "s"} | service, 400, "Validation failed: "),
        ("catalog/register", {"Node": "n", "Address": "a", "Service": {"Service": "s"} | service}, 500, ""),
    ):
        answer = await agent.respond("PUT", f"/v1/{path}", json.dumps(body).encode())
        assert answer.status == status
        assert answer.body.decode().startswith(f"{head}1 error occurred:\n\t* {error}")


async def test_a_transaction_refuses_a_mesh_gateway_without_a_port() -> None:
    service = {"Service": "s", "Kind": "mesh-gateway"}
    operation = {"Service": {"Verb": "set", "Node": "n", "Service": service}}
    answer = await MemoryAgent().respond("PUT", "/v1/txn", json.dumps([operation]).encode())
    [error] = json.loads(answer.body)["Errors"]
    assert (answer.status, "Port must be non-zero for a mesh-gateway" in error["What"]) == (409, True)


@pytest.mark.parametrize(
    ("sidecar", "error"),
    [
        ({"Proxy": {"Upstreams": [UPSTREAM, UPSTREAM]}}, "Failed Validation: 1 error occurred:"),
        ({"Meta": {"consul-x": "y"}}, "Invalid SidecarService: Couldn't load metadata pair"),
        ({"Check": {"HTTP": "x"}}, "Invalid check in sidecar_service: Interval must be > 0"),
    ],
)
async def test_an_invalid_sidecar_gives_400_with_its_error_and_registers_nothing(
    sidecar: dict[str, Any], error: str
) -> None:
    agent, definition = MemoryAgent(), {"Name": "web", "Port": 80, "Connect": {"SidecarService": sidecar}}
    answer = await agent.respond("PUT", "/v1/agent/service/register", json.dumps(definition).encode())
    assert answer.status == 400 and answer.body.decode().startswith(error)
    assert await agent.ask("GET", "/v1/agent/services") == {}


@pytest.mark.parametrize(
    ("service", "given", "found"),
    [
        ({"Port": 80}, {}, {"LocalServiceAddress": "127.0.0.1", "LocalServicePort": 80}),
        ({"SocketPath": "/s"}, {}, {"LocalServiceSocketPath": "/s"}),
        ({"Port": 80}, {"LocalServiceSocketPath": "/t"}, {"LocalServiceSocketPath": "/t"}),
        ({"Port": 80}, {"LocalServiceAddress": "::1"}, {"LocalServiceAddress": "::1", "LocalServicePort": 80}),
    ],
)
async def test_a_sidecar_defaults_to_the_local_port_or_socket_of_its_service(
    service: dict[str, Any], given: dict[str, Any], found: dict[str, Any]
) -> None:
    agent, definition = MemoryAgent(), {"Name": "web", "Connect": {"SidecarService": {"Proxy": given}}} | service
    await agent.ask("PUT", "/v1/agent/service/register", definition)
    proxy = (await agent.ask("GET", "/v1/agent/service/web-sidecar-proxy"))["Proxy"]
    assert {name: value for name, value in proxy.items() if name.startswith("Local")} == found


async def test_empty_proxy_fields_are_omitted_or_defaulted_in_responses_as_in_consul() -> None:
    agent = MemoryAgent()
    given = {
        "DestinationServiceName": "web",
        "DestinationServiceID": "",
        "Config": {},
        "Upstreams": [UPSTREAM | {"DestinationNamespace": ""}],
        "TransparentProxy": {"OutboundListenerPort": 0},
        "Expose": {"Checks": False, "Paths": [{"Path": "/a", "ListenerPort": 5, "Protocol": ""}]},
    }
    service = {"Kind": "connect-proxy", "Port": 1, "Proxy": given}
    await agent.respond("PUT", "/v1/agent/service/register", json.dumps({"Name": "p"} | service).encode())
    found = await agent.ask("GET", "/v1/agent/service/p")
    assert found["Meta"] == {}
    assert found["Proxy"] == {
        "DestinationServiceName": "web",
        "Upstreams": [UPSTREAM | {"DestinationType": "service", "MeshGateway": {}}],
        "MeshGateway": {},
        "Expose": {"Paths": [{"Path": "/a", "ListenerPort": 5, "ParsedFromCheck": False}]},
    }
    body = {"Node": "n1", "Address": "10.0.0.1", "Service": {"Service": "p"} | service}
    await agent.ask("PUT", "/v1/catalog/register", body)
    listed = (await agent.ask("GET", "/v1/catalog/node/n1"))["Services"]["p"]
    assert listed["Meta"] is None
    assert listed["Proxy"] == {
        "DestinationServiceName": "web",
        "Mode": "",
        "Upstreams": [UPSTREAM | {"DestinationType": "", "Datacenter": "", "MeshGateway": {}}],
        "MeshGateway": {},
        "Expose": {"Paths": [{"Path": "/a", "ListenerPort": 5}]},
    }


@pytest.mark.parametrize("field", ["Interval", "Timeout", "DeregisterCriticalServiceAfter"])
async def test_an_empty_duration_string_in_a_check_gives_400(field: str) -> None:
    check = {"Name": "c", "TCP": "127.0.0.1:1", "Interval": "10s"} | {field: ""}
    for path, body in (
        ("agent/service/register", {"Name": "s", "Check": check}),
        ("agent/check/register", check),
        ("catalog/register", {"Node": "n", "Address": "a", "Check": {"Name": "c", "Definition": check}}),
    ):
        answer = await MemoryAgent().respond("PUT", f"/v1/{path}", json.dumps(body).encode())
        assert (answer.status, answer.body) == (400, b'Request decode failed: time: invalid duration ""')


async def test_node_services_of_an_empty_node_are_null_but_an_empty_list_with_a_filter() -> None:
    agent = MemoryAgent()
    await agent.respond("PUT", "/v1/catalog/register", json.dumps({"Node": "n1", "Address": "10.0.0.1"}).encode())
    for query, services in (("", None), ("?filter=Port==80", [])):
        answer = await agent.respond("GET", f"/v1/catalog/node-services/n1{query}")
        assert json.loads(answer.body)["Services"] == services
