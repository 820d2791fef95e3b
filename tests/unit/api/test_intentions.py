"""Intentions and config entries: which rule counts, what is refused, and who finds proxies and gateways."""

from typing import Any

import pytest

from pyconsul.codec import json
from pyconsul.model.config_entry import ConfigEntry
from pyconsul.state.fsm.commands import ConfigEntrySet
from tests.kit.memory import MemoryAgent

INTENTIONS = "/v1/connect/intentions"


@pytest.fixture
async def agent() -> MemoryAgent:
    return MemoryAgent()


async def test_the_matching_intention_with_the_highest_precedence_decides_an_intention_check(
    agent: MemoryAgent,
) -> None:
    async def allowed(source: str, destination: str) -> bool:
        found = await agent.ask("GET", f"{INTENTIONS}/check?source={source}&destination=default/{destination}")
        verdict: bool = found["Allowed"]
        return verdict

    assert await allowed("web", "db")
    rules = [("*", "*", "deny"), ("web", "*", "allow"), ("*", "db", "deny"), ("api", "db", "allow")]
    for source, destination, action in rules:
        await agent.ask("PUT", f"{INTENTIONS}/exact?source={source}&destination={destination}", {"Action": action})
    asked = [("web", "mail"), ("web", "db"), ("api", "db"), ("api", "mail")]
    assert [await allowed(*pair) for pair in asked] == [True, False, True, False]
    found = await agent.ask("GET", f"{INTENTIONS}/match?by=destination&name=db")
    assert [each["Precedence"] for each in found["db"]] == [9, 8, 6, 5]
    await agent.ask("DELETE", f"{INTENTIONS}/exact?source=*&destination=db")
    assert await allowed("web", "db")


async def test_the_only_intention_of_a_service_can_be_replaced(agent: MemoryAgent) -> None:
    for action in ("allow", "deny"):
        await agent.ask("PUT", f"{INTENTIONS}/exact?source=web&destination=db", {"Action": action})
    assert [each["Action"] for each in await agent.ask("GET", INTENTIONS)] == ["deny"]


async def test_intentions_stored_by_older_versions_can_be_updated(agent: MemoryAgent) -> None:
    sources = [{"Name": name, "Action": "allow", "Namespace": "default"} for name in ("web", "evil")]
    await agent.backend.consensus.write(ConfigEntrySet(ConfigEntry("service-intentions", "db", {"Sources": sources})))
    await agent.ask("PUT", f"{INTENTIONS}/exact?source=evil&destination=db", {"Action": "deny"})
    found = await agent.ask("GET", INTENTIONS)
    assert {each["SourceName"]: each["Action"] for each in found} == {"web": "allow", "evil": "deny"}


@pytest.mark.parametrize(
    ("field", "refusal"),
    [("SourcePeer", "SourcePeer field is not supported"), ("SourceSamenessGroup", "a Consul Enterprise feature")],
)
async def test_an_intention_for_another_clusters_service_is_refused_instead_of_allowing_the_local_one(
    agent: MemoryAgent, field: str, refusal: str
) -> None:
    local = {"SourceName": "web", "DestinationName": "db", "Action": "deny", field: ""}
    made = await agent.ask("POST", INTENTIONS, local)
    for method, path in (("POST", ""), ("PUT", f"/{made['ID']}"), ("PUT", "/exact?source=web&destination=db")):
        assert refusal in await agent.ask(method, INTENTIONS + path, {**local, "Action": "allow", field: "east"}, 500)
    assert [each["Action"] for each in await agent.ask("GET", INTENTIONS)] == ["deny"]


async def test_an_intention_with_a_peer_source_does_not_apply_to_the_local_service(agent: MemoryAgent) -> None:
    """Such sources come from Consul, by a snapshot or by replication."""
    peered = {"Name": "web", "Action": "allow", "Precedence": 9, "Type": "consul", "Peer": "east"}
    others = {"Name": "*", "Action": "deny", "Precedence": 8, "Type": "consul"}
    entry = ConfigEntry("service-intentions", "db", {"Sources": [peered, others]})
    await agent.backend.consensus.write(ConfigEntrySet(entry))
    pair = "source=web&destination=db"

    async def sources(path: str = "") -> list[str]:
        found = await agent.ask("GET", INTENTIONS + path)
        listed = next(iter(found.values())) if path else found
        return [f"{each.get('SourcePeer', '')}/{each['SourceName']}" for each in listed]

    assert await agent.ask("GET", f"{INTENTIONS}/check?{pair}") == {"Allowed": False}
    await agent.ask("GET", f"{INTENTIONS}/exact?{pair}", status=404)
    assert await sources("/match?by=source&name=web") == ["east/web", "/*"]
    await agent.ask("PUT", f"{INTENTIONS}/exact?{pair}", {"Action": "deny"})
    assert await sources() == await sources("/match?by=destination&name=db") == ["/web", "east/web", "/*"]
    for source in ("web", "*"):
        await agent.ask("DELETE", f"{INTENTIONS}/exact?source={source}&destination=db")
    assert await sources() == ["east/web"]


async def test_writing_back_an_intention_leaves_its_config_entry_as_it_was(agent: MemoryAgent) -> None:
    provider = {"Kind": "jwt-provider", "Name": "okta", "JSONWebKeySet": {"Local": {"Filename": "keys.json"}}}
    await agent.ask("PUT", "/v1/config", provider)
    shared = {"Meta": {"team": "data"}, "JWT": {"Providers": [{"Name": "okta"}]}}
    sources = [{"Name": name, "Action": "allow"} for name in ("web", "api")]
    await agent.ask("PUT", "/v1/config", {"Kind": "service-intentions", "Name": "db", "Sources": sources, **shared})
    before = await agent.ask("GET", "/v1/config/service-intentions/db")
    exact = f"{INTENTIONS}/exact?source=web&destination=db"
    found = await agent.ask("GET", exact)
    assert {name: found[name] for name in shared} == shared
    await agent.ask("PUT", exact, found)
    after = await agent.ask("GET", "/v1/config/service-intentions/db")
    assert after | {"ModifyIndex": 0} == before | {"ModifyIndex": 0}
    made = await agent.ask("POST", INTENTIONS, {"SourceName": "old", "DestinationName": "db", "Action": "deny"})
    assert "Meta" not in await agent.ask("GET", f"{INTENTIONS}/{made['ID']}")


async def test_the_intention_list_applies_filter_expressions(agent: MemoryAgent) -> None:
    for source, action in (("web", "allow"), ("*", "deny")):
        await agent.ask("PUT", f"{INTENTIONS}/exact?source={source}&destination=db", {"Action": action})
    for expression, found in (("Action+==+deny", ["*"]), ("Precedence+==+9", ["web"]), ("Meta.a+==+b", [])):
        answer = await agent.ask("GET", f"{INTENTIONS}?filter={expression}")
        assert [each["SourceName"] for each in answer] == found
    assert "not valid" in await agent.ask("GET", f"{INTENTIONS}?filter=Bogus+==+1", status=500)


async def test_an_intention_can_be_managed_by_its_id(agent: MemoryAgent) -> None:
    rule = {"SourceNS": "default", "SourceName": "api", "DestinationNS": "default", "DestinationName": "db"}
    made = await agent.ask("POST", INTENTIONS, {**rule, "Action": "allow", "SourceType": "consul"})
    await agent.ask("POST", INTENTIONS, {**rule, "Action": "deny"}, 500)
    path = f"{INTENTIONS}/{made['ID']}"
    before = await agent.ask("GET", path)
    assert (before["ID"], before["Action"], before["SourceName"]) == (made["ID"], "allow", "api")
    await agent.ask("PUT", path, {**rule, "SourceName": "other", "Action": "deny"})
    after = await agent.ask("GET", path)
    assert (after["CreatedAt"], after["Action"], after["SourceName"]) == (before["CreatedAt"], "deny", "other")
    await agent.ask("DELETE", path)
    assert await agent.ask("GET", path, status=404) == "Intention not found"
    assert await agent.ask("GET", "/v1/config/service-intentions") == []
    assert "UUID" in await agent.ask("GET", f"{INTENTIONS}/hello", status=400)


@pytest.mark.access_control
async def test_intentions_decide_whether_a_connection_is_authorized(agent: MemoryAgent) -> None:
    domain = (await agent.ask("GET", "/v1/connect/ca/roots"))["TrustDomain"]
    question = {"Target": "db", "ClientCertURI": f"spiffe://{domain}/ns/default/dc/dc1/svc/web", "ClientCertSerial": ""}
    found = await agent.ask("POST", "/v1/agent/connect/authorize", question)
    assert found == {"Authorized": True, "Reason": "Default behavior configured by ACLs"}
    await agent.ask("PUT", f"{INTENTIONS}/exact?source=web&destination=db", {"Action": "deny"})
    found = await agent.ask("POST", "/v1/agent/connect/authorize", question)
    assert not found["Authorized"] and found["Reason"].startswith("Matched L4 intention: default/web => default/db")
    await agent.ask("POST", "/v1/agent/connect/authorize", {**question, "ClientCertURI": "spiffe://x"}, 400)
    await agent.ask("PUT", f"{INTENTIONS}/exact?source=web&destination=CACHE", {"Action": "deny"})
    assert (await agent.ask("GET", f"{INTENTIONS}/check?source=web&destination=cache")) == {"Allowed": False}


async def test_an_intention_source_without_type_or_precedence_gets_the_defaults(agent: MemoryAgent) -> None:
    sources = [{"Name": "*", "Action": "deny", "Type": "", "Precedence": 0}, {"Name": "web", "Action": "allow"}]
    await agent.ask("PUT", "/v1/config", {"Kind": "service-intentions", "Name": "db", "Sources": sources})
    found = await agent.ask("GET", "/v1/config/service-intentions/db")
    assert [(each["Name"], each["Type"], each["Precedence"]) for each in found["Sources"]] == [
        ("web", "consul", 9),
        ("*", "consul", 8),
    ]


@pytest.mark.parametrize(
    ("entry", "text"),
    [
        ({"Name": "x"}, "does not contain a kind"),
        ({"Kind": "nonsense", "Name": "x"}, "invalid config entry kind: nonsense"),
        ({"Kind": "service-defaults", "Name": "x", "Protokoll": "http"}, 'invalid config key "Protokoll"'),
        ({"Kind": "service-defaults", "Name": "x", "Expose": {"Path": 1}}, 'invalid config key "Expose.Path"'),
        ({"Kind": "service-defaults", "Name": "x", "MaxInboundConnections": "no"}, "'MaxInboundConnections': strconv"),
        ({"Kind": "service-resolver", "Name": "x", "ConnectTimeout": "15x"}, 'unknown unit "x" in duration "15x"'),
        ({"Kind": "service-resolver", "Name": "x", "Subsets": "v1"}, "'Subsets' expected a map"),
        ({"Kind": "sameness-group", "Name": "x"}, "enterprise-only"),
        ({"Kind": "service-defaults"}, "Name is required"),
        ({"Kind": "service-defaults", "Name": "x", "Namespace": "other"}, "namespaces are a consul enterprise feature"),
        ({"Kind": "proxy-defaults", "Name": "x"}, 'only "global" is supported'),
        ({"Kind": "proxy-defaults", "Config": "abc"}, "'Config' expected a map"),
    ],
)
async def test_invalid_config_entries_are_refused_with_a_reason(
    agent: MemoryAgent, entry: dict[str, Any], text: str
) -> None:
    response = await agent.respond("PUT", "/v1/config", json.encode(entry))
    assert response.status in (400, 500) and text in response.body.decode()


async def test_connect_and_ingress_queries_return_the_proxies_and_gateways_of_a_service(agent: MemoryAgent) -> None:
    proxy = {"ID": "p", "Service": "web-proxy", "Kind": "connect-proxy", "Port": 1}
    proxy["Proxy"] = {"DestinationServiceName": "web"}
    gateway = {"ID": "g", "Service": "edge", "Kind": "ingress-gateway", "Port": 2}
    native = {"ID": "w", "Service": "web", "Port": 3, "Connect": {"Native": True}}
    for service in (proxy, gateway, native, {"ID": "plain", "Service": "web", "Port": 4}):
        await agent.ask("PUT", "/v1/catalog/register", {"Node": "n", "Address": "10.0.0.1", "Service": service})
    listeners = [{"Port": 8080, "Services": [{"Name": "web"}]}]
    assert await agent.ask("GET", "/v1/health/ingress/web") == []
    await agent.ask("PUT", "/v1/config", {"Kind": "ingress-gateway", "Name": "edge", "Listeners": listeners})
    found = [
        [each["Service"]["ID"] for each in await agent.ask("GET", f"/v1/health/{kind}/web")]
        for kind in ("connect", "ingress")
    ]
    assert found == [["p", "w"], ["g"]]
    linked = [{"Name": "web", "SNI": "w"}, {"Name": "*", "SNI": "others"}]
    await agent.ask("PUT", "/v1/config", {"Kind": "terminating-gateway", "Name": "out", "Services": linked})
    await agent.ask("PUT", "/v1/catalog/register", {"Node": "n", "Address": "10.0.0.1", "Service": {"Service": "db"}})
    links = await agent.ask("GET", "/v1/catalog/gateway-services/out")
    assert [(link["Service"]["Name"], link["SNI"], link.get("FromWildcard")) for link in links] == [
        ("db", "others", True),
        ("web", "w", None),
    ]
    assert [each["ServiceID"] for each in await agent.ask("GET", "/v1/catalog/connect/web")] == ["p", "w"]
    node = await agent.ask("GET", "/v1/catalog/node-services/n")
    assert [each["ID"] for each in node["Services"]] == ["db", "g", "p", "plain", "w"]
