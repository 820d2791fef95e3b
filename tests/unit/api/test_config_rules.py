"""Config entries: what is refused, with Consul's words, and what is stored."""

import json
from pathlib import Path
from typing import Any

import pytest

from pyconsul.errors import CallerError
from pyconsul.mesh.config_kinds import entry_of
from pyconsul.model.config_entry import ConfigEntry
from pyconsul.server.connect.certificates import new_key, new_root
from pyconsul.state.fsm.commands import ConfigEntrySet
from tests.kit.memory import MemoryAgent

Fields = dict[str, Any]

REFUSED = json.loads((Path(__file__).parent / "data/refused_entries.json").read_text())
"""Entries, and what Consul 1.16.1 answers."""


@pytest.mark.parametrize(("entry", "text"), REFUSED, ids=[f"{entry['Kind']}: {text[:60]}" for entry, text in REFUSED])
def test_invalid_config_entries_are_refused_with_consuls_error_text(entry: Fields, text: str) -> None:
    with pytest.raises(CallerError) as caught:
        entry_of(entry)
    assert (caught.value.status, str(caught.value)) == (500, text)


@pytest.mark.parametrize(
    ("kind", "given", "stored"),
    [
        (
            "service-intentions",
            {"Sources": [{"Name": "*", "Permissions": [{"Action": "deny", "HTTP": {"Methods": ["get"]}}]}]},
            {
                "Sources": [
                    {
                        "Name": "*",
                        "Permissions": [{"Action": "deny", "HTTP": {"Methods": ["GET"]}}],
                        "Precedence": 8,
                        "Type": "consul",
                    }
                ]
            },
        ),
        (
            "service-splitter",
            {"Splits": [{"Weight": 33.333, "RequestHeaders": {}}, {"Weight": 66.667}]},
            {"Splits": [{"Weight": 33.33, "RequestHeaders": {}}, {"Weight": 66.67}]},
        ),
        (
            "service-defaults",
            {"Protocol": "HTTP", "UpstreamConfig": {"Defaults": {"Protocol": "TCP", "ConnectTimeoutMs": -1}}},
            {"Protocol": "http", "UpstreamConfig": {"Defaults": {"Protocol": "tcp"}}},
        ),
        (
            "ingress-gateway",
            {"Listeners": [{"Port": 1, "Services": [{"Name": "a"}]}], "Defaults": {"MaxConnections": 5}},
            {
                "Listeners": [{"Port": 1, "Protocol": "tcp", "Services": [{"Name": "a"}]}],
                "Defaults": {"MaxConnections": 5, "MaxPendingRequests": 0, "MaxConcurrentRequests": 0},
            },
        ),
        (
            "jwt-provider",
            {"JSONWebKeySet": {"Local": {"Filename": "keys"}}},
            {"JSONWebKeySet": {"Local": {"Filename": "keys"}}, "ClockSkewSeconds": 30},
        ),
        (
            "api-gateway",
            {"Listeners": [{"Name": "a", "Port": 1, "Protocol": "TCP", "TLS": {"Certificates": [{"Name": "c"}]}}]},
            {
                "Listeners": [
                    {
                        "Name": "a",
                        "Port": 1,
                        "Protocol": "tcp",
                        "TLS": {"Certificates": [{"Kind": "inline-certificate", "Name": "c"}]},
                    }
                ]
            },
        ),
        (
            "http-route",
            {"Parents": [{"Name": "a"}], "Rules": [{"Matches": [{"Method": "get"}], "Services": [{"Name": "b"}]}]},
            {
                "Parents": [{"Kind": "api-gateway", "Name": "a"}],
                "Rules": [
                    {
                        "Matches": [{"Method": "GET", "Path": {"Match": "prefix", "Value": "/"}}],
                        "Services": [{"Name": "b", "Weight": 1}],
                    }
                ],
            },
        ),
    ],
)
def test_config_entries_are_normalized_as_in_consul(kind: str, given: Fields, stored: Fields) -> None:
    assert entry_of({"Kind": kind, "Name": "web", **given}).fields == stored


def test_an_inline_certificate_with_a_mismatched_weak_or_malformed_key_pair_is_refused() -> None:
    def said(certificate: str, key: str) -> str:
        entry = {"Kind": "inline-certificate", "Name": "web", "Certificate": certificate, "PrivateKey": key}
        try:
            entry_of(entry)
        except CallerError as error:
            return str(error)
        return ""

    one, other, weak = (
        new_root("a.test", new_key(*kind), 0, 1e9) for kind in (("ec", 256), ("ec", 256), ("rsa", 1024))
    )
    assert said(one.certificate, one.private_key) == ""
    assert said(one.certificate, other.private_key) == "tls: private key does not match public key"
    assert said(weak.certificate, weak.private_key) == "key length must be at least 2048 bits"
    assert said(one.certificate, "x") == "failed to parse private key PEM"
    assert said("x", one.private_key) == "failed to parse certificate PEM"
    cut = one.certificate.replace("MII", "AAA")
    assert said(cut, one.private_key) == "failed to parse certificate: x509: malformed certificate"


async def test_config_writes_and_deletes_that_conflict_with_other_entries_are_refused() -> None:
    agent = MemoryAgent()

    async def put(kind: str, name: str, status: int = 200, **fields: Any) -> Any:
        return await agent.ask("PUT", "/v1/config", {"Kind": kind, "Name": name, **fields}, status)

    await put("ingress-gateway", "edge")
    assert await put("terminating-gateway", "edge", 500) == (
        'cannot create a "terminating-gateway" config entry with name "edge", '
        'a "ingress-gateway" config entry with that name already exists'
    )

    permissive: Fields = {"MutualTLSMode": "permissive"}
    assert "AllowEnablingPermissiveMutualTLS=false" in await put("service-defaults", "web", 500, **permissive)
    await put("mesh", "mesh", AllowEnablingPermissiveMutualTLS=True)
    await put("service-defaults", "web", **permissive)
    await put("mesh", "mesh")
    await put("service-defaults", "web", **permissive, Protocol="http")

    checked: Fields = {"JWT": {"Providers": [{"Name": "okta"}]}, "Sources": [{"Name": "api", "Action": "allow"}]}
    missing = "1 error occurred:\n\t* Referenced JWT Provider does not exist. Provider Name: okta\n\n"
    assert await put("service-intentions", "web", 500, **checked) == missing
    await put("jwt-provider", "okta", JSONWebKeySet={"Local": {"Filename": "keys"}})
    await put("service-intentions", "web", **checked)
    assert await agent.ask("DELETE", "/v1/config/jwt-provider/okta", status=500) == (
        "cannot delete jwt provider config entry referenced by an intention. Provider name: okta, intention name: web"
    )
    await agent.ask("DELETE", "/v1/config/service-intentions/web")
    await agent.ask("DELETE", "/v1/config/jwt-provider/okta")


async def test_the_intention_endpoints_refuse_invalid_permissions() -> None:
    agent = MemoryAgent()
    permissions = [{"Action": "allow", "HTTP": {"PathExact": "a"}}]
    path = "/v1/connect/intentions/exact?source=api&destination=web"
    found = await agent.ask("PUT", path, {"Permissions": permissions}, 500)
    assert found == "Sources[0].Permissions[0].HTTP.PathExact doesn't start with '/': \"a\""
    pair = {"SourceName": "api", "DestinationName": "web"}
    assert await agent.ask("POST", "/v1/connect/intentions", {**pair, "Permissions": permissions}, 500) == (
        "2 errors occurred:\n\t* Action must be set to 'allow' or 'deny'\n"
        "\t* Permissions must not be set when using the legacy APIs\n\n"
    )


async def test_an_intention_can_be_deleted_from_an_invalid_entry_stored_by_another_version() -> None:
    agent = MemoryAgent()
    sources = [
        {"Name": "a", "Permissions": [{"Action": "allow"}], "Type": "consul", "Precedence": 6},
        {"Name": "b", "Action": "allow", "Type": "consul", "Precedence": 6},
    ]
    stored = {"Sources": sources, "JWT": {"Providers": [{"VerifyClaims": []}]}}
    await agent.backend.consensus.write(ConfigEntrySet(ConfigEntry("service-intentions", "*", stored)))
    await agent.ask("DELETE", "/v1/connect/intentions/exact?source=b&destination=*")
    [left] = await agent.ask("GET", "/v1/connect/intentions")
    assert left["SourceName"] == "a"
    await agent.ask("DELETE", "/v1/config/jwt-provider/okta")


NO_FILTERS = {"Headers": None, "URLRewrite": None}


@pytest.mark.parametrize(
    ("kind", "name", "given", "shown"),
    [
        (
            "proxy-defaults",
            "global",
            {"Mode": "transparent"},
            {
                "Kind": "proxy-defaults", "Name": "global", "Mode": "transparent", "TransparentProxy": {},
                "Config": None, "MeshGateway": {}, "Expose": {}, "AccessLogs": {},
            },
        ),
        (
            "service-defaults",
            "web",
            {"UpstreamConfig": {"Defaults": {}, "Overrides": [{"Name": "db", "MeshGateway": {"Mode": "local"}}]}},
            {
                "Kind": "service-defaults", "Name": "web", "Protocol": "", "TransparentProxy": {}, "MeshGateway": {},
                "Expose": {},
                "UpstreamConfig": {
                    "Overrides": [{"Name": "db", "Peer": "", "MeshGateway": {"Mode": "local"}}],
                    "Defaults": {"Peer": "", "MeshGateway": {}},
                },
            },
        ),
        (
            "ingress-gateway",
            "in",
            {"Listeners": [{"Port": 6, "Protocol": "tcp", "Services": [{"Name": "web"}]}]},
            {
                "Kind": "ingress-gateway", "Name": "in", "TLS": {"Enabled": False},
                "Listeners": [{"Port": 6, "Protocol": "tcp", "Services": [{"Name": "web", "Hosts": None}]}],
            },
        ),
        (
            "http-route",
            "r",
            {"Parents": [{"Name": "g"}], "Rules": [{"Services": [{"Name": "web"}]}]},
            {
                "Kind": "http-route", "Name": "r",
                "Parents": [{"Kind": "api-gateway", "Name": "g", "SectionName": ""}],
                "Rules": [
                    {
                        "Filters": NO_FILTERS,
                        "Matches": None,
                        "Services": [{"Name": "web", "Weight": 1, "Filters": NO_FILTERS}],
                    }
                ],
                "Hostnames": None,
            },
        ),
    ],
)  # fmt: skip
async def test_a_config_entry_is_returned_with_the_same_empty_fields_and_field_order_as_in_consul(
    kind: str, name: str, given: Fields, shown: Fields
) -> None:
    agent = MemoryAgent()
    await agent.ask("PUT", "/v1/config", {"Kind": kind, "Name": name, **given})
    found = await agent.ask("GET", f"/v1/config/{kind}/{name}")
    assert found.pop("CreateIndex") == found.pop("ModifyIndex") > 0
    assert json.dumps(found) == json.dumps(shown), "in the same order, too"
