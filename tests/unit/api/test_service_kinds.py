"""What a service may be of which kind. The messages are those of Consul 1.16.1."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from pyconsul.mesh.service_kinds import GATEWAYS, error_list, kind_errors
from pyconsul.model.catalog import Service

DB = {"DestinationType": "", "DestinationName": "db", "Datacenter": "", "LocalBindPort": 9}
EMPTY = {"DestinationType": "", "DestinationName": "", "Datacenter": ""}
KEY_OF_DB = '[type="", name="db", partition="", namespace="", peer="", datacenter=""]'


def proxy(**more: Any) -> Service:
    return Service("n", "p", "p", port=1, kind="connect-proxy", proxy={"DestinationServiceName": "web", **more})


def errors_of(service: Service, sidecar: dict[str, Any] | None = None) -> list[str]:
    text = kind_errors(service, sidecar)
    found = [line.removeprefix("\t* ") for line in text.splitlines() if line.startswith("\t* ")]
    assert text == error_list(found)
    return found


NO_PARTITION = "upstreams cannot target another datacenter in non default partition"
TWICE_BOUND = "upstreams cannot contain duplicates by local bind address and port or unix path; "


@pytest.mark.parametrize(
    ("upstreams", "errors"),
    [
        ([DB], []),
        ([DB, DB | {"Datacenter": "dc2", "LocalBindPort": 10}], []),
        ([EMPTY], ["upstream destination name cannot be empty"]),
        ([DB | {"DestinationName": "*"}], ["upstream destination name cannot be a wildcard"]),
        ([{"DestinationName": "*", "DestinationType": "", "CentrallyConfigured": True}], []),
        ([DB | {"DestinationType": "x"}], ['unknown upstream destination type: "x"']),
        ([DB | {"Datacenter": "dc2", "DestinationPartition": "a"}], [NO_PARTITION]),
        ([DB | {"DestinationPeer": "a", "DestinationPartition": "default"}], []),
        (
            [DB | {"DestinationPeer": "a", "DestinationPartition": "b"}],
            ["upstreams must target peers in the same partition as the service"],
        ),
        (
            [DB | {"DestinationPeer": "a", "Datacenter": "dc2"}],
            ["upstream cannot specify both destination peer and datacenter"],
        ),
        ([DB | {"LocalBindPort": 0}], ["upstream local bind port or local socket path must be defined and nonzero"]),
        (
            [DB | {"LocalBindSocketPath": "/s"}],
            ["only one of upstream local bind port or local socket path can be defined and nonzero"],
        ),
        ([DB, DB], [f"upstreams cannot contain duplicates of {KEY_OF_DB}"]),
        ([DB, DB | {"DestinationName": "b"}], [f'{TWICE_BOUND}"127.0.0.1:9" is specified twice']),
        (
            [DB | {"DestinationName": name, "LocalBindPort": 0, "LocalBindSocketPath": "/s"} for name in "ab"],
            [f'{TWICE_BOUND}"/s" is specified twice'],
        ),
        (
            [DB | {"DestinationName": name, "LocalBindAddress": "::1"} for name in "ab"],
            [f'{TWICE_BOUND}"[::1]:9" is specified twice'],
        ),
    ],
)
def test_invalid_or_duplicate_upstreams_get_consuls_error_messages(
    upstreams: list[dict[str, Any]], errors: list[str]
) -> None:
    assert errors_of(proxy(Upstreams=upstreams)) == errors


@pytest.mark.parametrize(
    ("paths", "errors"),
    [
        ([{"Path": "/a", "ListenerPort": 5, "Protocol": "HTTP2"}, {"Path": "/b", "ListenerPort": 65535}], []),
        ([{"ListenerPort": 5}], ["expose.paths: empty path exposed"]),
        ([{"Path": "/a"}], ["expose.paths: invalid listener port: 0"]),
        ([{"Path": "/a", "ListenerPort": 65536}], ["expose.paths: invalid listener port: 65536"]),
        ([{"Path": "/a", "ListenerPort": 5}] * 2, ["expose.paths: duplicate listener ports exposed"]),
        (
            [{"Path": "/a", "ListenerPort": 5, "Protocol": "GRPC"}],
            ["protocol 'grpc' not supported for path: /a, must be in: [http http2]"],
        ),
    ],
)
def test_an_exposed_path_with_an_invalid_path_port_or_protocol_is_an_error(
    paths: list[dict[str, Any]], errors: list[str]
) -> None:
    assert errors_of(proxy(Expose={"Paths": paths})) == errors


def test_all_validation_errors_of_a_proxy_are_reported_in_order() -> None:
    service = replace(
        proxy(
            DestinationServiceName=" ",
            Config={"envoy_hcp_metrics_bind_socket_dir": "x" * 71},
            Upstreams=[EMPTY],
            Expose={"Paths": [{"Path": "/a"}]},
        ),
        port=0,
        connect={"Native": True},
    )
    assert errors_of(service, {"id": "x", "connect": {"SidecarService": {}}}) == [
        "Port or SocketPath must be set for a connect-proxy",
        "Proxy.DestinationServiceName must be non-empty for Connect proxy services",
        "A Proxy cannot also be Connect Native, only typical services",
        "Proxy.Config: envoy_hcp_metrics_bind_socket_dir length 71 exceeds max 70",
        "upstream destination name cannot be empty",
        "expose.paths: invalid listener port: 0",
        "A SidecarService cannot specify an ID as this is managed by the agent",
        "A SidecarService cannot have a nested SidecarService",
        "Port or SocketPath must be set for a Connect native service.",
    ]


@pytest.mark.parametrize("kind", GATEWAYS)
def test_a_gateway_with_a_sidecar_proxy_fields_or_a_missing_required_port_is_invalid(kind: str) -> None:
    gateway = Service("n", "g", "g", kind=kind)
    port = [] if kind in ("ingress-gateway", "api-gateway") else [f"Port must be non-zero for a {kind}"]
    assert errors_of(gateway) == port
    assert errors_of(replace(gateway, port=1)) == []
    wrong = replace(gateway, port=1, proxy={"DestinationServiceName": "web", "Upstreams": [DB]})
    assert errors_of(wrong, {}) == [
        f"A {kind} cannot have a sidecar service defined",
        f"The Proxy.DestinationServiceName configuration is invalid for a {kind}",
        f"The Proxy.Upstreams configuration is invalid for a {kind}",
    ]


@given(st.sets(st.text(min_size=1).filter(lambda name: name != "*"), min_size=1, max_size=5))
def test_distinct_upstreams_are_valid_and_each_duplicate_gives_one_error(names: set[str]) -> None:
    upstreams = [DB | {"DestinationName": name, "LocalBindPort": port} for port, name in enumerate(names, 1)]
    assert errors_of(proxy(Upstreams=upstreams)) == []
    assert kind_errors(proxy(Upstreams=upstreams * 2)).startswith(f"{len(names)} error")
