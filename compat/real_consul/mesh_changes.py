"""Random sequences of registrations and config entries for a small mesh.

They have no destinations, Connect-native services or wildcards of ingress gateways: Consul 1.12 lacks the first, and
has other rules for the rest.
"""

import random
from collections.abc import Iterator
from typing import Any

SERVICES = ("web", "api", "db")
INGRESS_GATEWAYS, TERMINATING_GATEWAYS = ("in1", "in2"), ("out1", "out2")
NODES = ("n1", "n2")

MeshWrite = tuple[str, str, Any]
"""Method, path and body."""


def mesh_changes(seed: int, count: int) -> Iterator[list[MeshWrite]]:
    """The writes of each change. Servers refuse some of them."""
    draw = random.Random(seed)
    weights = {
        _instance: 7,
        _gateway: 5,
        _removal: 2,
        _ingress: 3,
        _terminating: 3,
        _protocol: 3,
        _rule: 3,
        _deletion: 2,
    }
    if seed % 2:  # otherwise few services would match a listener
        yield _entry("proxy-defaults", "global", Config={"protocol": "http"})
    for change in draw.choices(list(weights), list(weights.values()), k=count):
        yield change(draw)


def _register(draw: random.Random, node: str, name: str, **fields: Any) -> MeshWrite:
    check = {"CheckID": name, "Name": name, "ServiceID": name, "Status": draw.choice(("passing", "critical"))}
    service = {"ID": name, "Service": name, "Port": 80, **fields}
    return "PUT", "/v1/catalog/register", {"Node": node, "Address": "127.0.0.1", "Service": service, "Check": check}


def _entry(kind: str, name: str, **fields: Any) -> list[MeshWrite]:
    return [("PUT", "/v1/config", {"Kind": kind, "Name": name, **fields})]


def _instance(draw: random.Random) -> list[MeshWrite]:
    """As with agents, a sidecar never exists without its service."""
    node, name, chance = draw.choice(NODES), draw.choice(SERVICES), draw.random()
    writes = [_register(draw, node, name)]
    if chance > 0.5:
        others = enumerate(draw.sample(SERVICES, draw.randint(0, 2)), 1)
        upstreams = [{"DestinationName": other, "LocalBindPort": port} for port, other in others]
        proxy = {
            "DestinationServiceName": name,
            "Upstreams": upstreams,
            "Mode": draw.choice(("", "direct", "transparent")),
        }
        writes.append(_register(draw, node, f"{name}-proxy", Kind="connect-proxy", Proxy=proxy))
    return writes


def _gateway(draw: random.Random) -> list[MeshWrite]:
    name = draw.choice(INGRESS_GATEWAYS + TERMINATING_GATEWAYS)
    kind = "ingress-gateway" if name in INGRESS_GATEWAYS else "terminating-gateway"
    return [_register(draw, draw.choice(NODES), name, Kind=kind)]


def _removal(draw: random.Random) -> list[MeshWrite]:
    node, name = draw.choice(NODES), draw.choice(SERVICES)
    gateway, whole_node = draw.choice(INGRESS_GATEWAYS + TERMINATING_GATEWAYS), ""
    ids = draw.choice(([f"{name}-proxy", name], [f"{name}-proxy"], [gateway], [whole_node]))
    return [("PUT", "/v1/catalog/deregister", {"Node": node, "ServiceID": each}) for each in ids]


def _ingress(draw: random.Random) -> list[MeshWrite]:
    listeners = []
    for port in draw.sample((81, 82, 83), draw.randint(1, 2)):
        protocol, name = draw.choice(("http", "http", "http", "grpc", "tcp")), draw.choice(SERVICES)
        service = {"Name": name} if protocol == "tcp" else {"Name": name, "Hosts": [f"{name}.example"]}
        listeners.append({"Port": port, "Protocol": protocol, "Services": [service]})
    return _entry("ingress-gateway", draw.choice(INGRESS_GATEWAYS), Listeners=listeners)


def _terminating(draw: random.Random) -> list[MeshWrite]:
    names = draw.sample((*SERVICES, "*"), draw.randint(0, 3))
    services = [{"Name": name, "CAFile": "ca.pem", "SNI": f"host{at}"} for at, name in enumerate(names)]
    return _entry("terminating-gateway", draw.choice(TERMINATING_GATEWAYS), Services=services)


def _protocol(draw: random.Random) -> list[MeshWrite]:
    name, protocol = draw.choice((*SERVICES, "global")), draw.choice(("http", "http", "grpc", "tcp", ""))
    if name == "global":
        return _entry("proxy-defaults", name, Config={"protocol": protocol})
    return _entry("service-defaults", name, Protocol=protocol)


def _rule(draw: random.Random) -> list[MeshWrite]:
    name, other = draw.sample(SERVICES, 2)
    source = {"Name": draw.choice((other, "*", "in1")), "Action": draw.choice(("allow", "deny"))}
    return draw.choice(
        (
            _entry("service-resolver", name, Redirect={"Service": other}),
            _entry("service-resolver", name, Failover={"*": {"Service": other}}),
            _entry("service-splitter", name, Splits=[{"Weight": 50}, {"Weight": 50, "Service": other}]),
            _entry("service-intentions", name, Sources=[source]),
            _entry("service-intentions", "*", Sources=[source]),
        )
    )


def _deletion(draw: random.Random) -> list[MeshWrite]:
    names = {
        "ingress-gateway": INGRESS_GATEWAYS,
        "terminating-gateway": TERMINATING_GATEWAYS,
        "proxy-defaults": ("global",),
        "service-defaults": SERVICES,
        "service-resolver": SERVICES,
    }
    kind = draw.choice(list(names))
    return [("DELETE", f"/v1/config/{kind}/{draw.choice(names[kind])}", None)]
