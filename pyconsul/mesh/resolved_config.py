"""Resolves the central config of a service and its upstreams, for its proxy.

For the service, ``service-defaults`` take precedence over ``proxy-defaults``. For an upstream, the order is: the
downstream service's override for it, that service's upstream defaults, the upstream's own protocol, then the protocol
in ``proxy-defaults``.
"""

from collections.abc import Sequence
from typing import NamedTuple

from pyconsul.mesh.lookup import Fields, Find

TRANSPARENT = "transparent"
ANY = "*"

_FROM_PROXY_DEFAULTS = (
    "Mode",
    "TransparentProxy",
    "MutualTLSMode",
    "MeshGateway",
    "Expose",
    "EnvoyExtensions",
    "AccessLogs",
)
_FROM_SERVICE_DEFAULTS = ("Mode", "MutualTLSMode", "Destination", "Meta")
_PARTS = ("TransparentProxy", "Expose", "MeshGateway")
_CONFIG = {
    "protocol": "Protocol",
    "balance_inbound_connections": "BalanceInboundConnections",
    "max_inbound_connections": "MaxInboundConnections",
    "local_connect_timeout_ms": "LocalConnectTimeoutMs",
    "local_request_timeout_ms": "LocalRequestTimeoutMs",
}
_UPSTREAM_CONFIG = {
    "envoy_listener_json": "EnvoyListenerJSON",
    "envoy_cluster_json": "EnvoyClusterJSON",
    "protocol": "Protocol",
    "connect_timeout_ms": "ConnectTimeoutMs",
    "balance_outbound_connections": "BalanceOutboundConnections",
    "mesh_gateway": "MeshGateway",
}
_EVEN_EMPTY = {"limits": "Limits", "passive_health_check": "PassiveHealthCheck"}


class Upstream(NamedTuple):
    """An upstream service of a proxy. ``peer`` is the cluster peer that exports it, or empty for a local service."""

    name: str
    peer: str = ""


class ProxyRequest(NamedTuple):
    """A proxy whose central config is to be resolved, with the settings from its registration.

    ``is_legacy`` says that the proxy's agent is Consul 1.12 or earlier. Such an agent applies the proxy's central mesh
    gateway mode to the upstreams by itself, and expects a config for ``*`` only if there are upstream defaults.
    """

    service: str
    mode: str = ""
    gateway: Fields | None = None
    upstreams: Sequence[Upstream] = ()
    is_legacy: bool = False


class ResolvedConfig(NamedTuple):
    """The central config that applies to one proxy.

    ``fields`` holds the settings by name, and ``config`` the opaque proxy config. ``upstreams`` holds the opaque config
    of each upstream, where ``*`` stands for all upstreams that are not listed. ``upstreams`` is empty if the proxy
    neither registers upstreams nor is transparent.
    """

    fields: Fields
    config: Fields
    upstreams: dict[Upstream, Fields]


def resolve_config(find: Find, request: ProxyRequest) -> ResolvedConfig:
    proxy_defaults, own = find("proxy-defaults", "global") or {}, find("service-defaults", request.service) or {}
    fields = {name: proxy_defaults[name] for name in _FROM_PROXY_DEFAULTS if proxy_defaults.get(name)}
    fields |= {name: own[name] for name in _FROM_SERVICE_DEFAULTS if own.get(name)}
    for name in _PARTS:
        part = {**fields.get(name, {}), **{key: value for key, value in own.get(name, {}).items() if value}}
        if part:
            fields[name] = part
    if own.get("EnvoyExtensions"):
        fields["EnvoyExtensions"] = [*fields.get("EnvoyExtensions", ()), *own["EnvoyExtensions"]]
    config = {**(proxy_defaults.get("Config") or {}), **_renamed(_CONFIG, own)}
    if not request.upstreams and TRANSPARENT not in (request.mode, fields.get("Mode")):
        return ResolvedConfig(fields, config, {})
    gateway = {} if request.is_legacy else fields.get("MeshGateway", {})
    return ResolvedConfig(fields, config, _upstreams(find, request, gateway))


def _upstreams(find: Find, request: ProxyRequest, gateway: Fields) -> dict[Upstream, Fields]:
    proxy_defaults, own = find("proxy-defaults", "global") or {}, find("service-defaults", request.service) or {}
    protocol = str((proxy_defaults.get("Config") or {}).get("protocol") or "").lower()
    own_gateway = {"mesh_gateway": request.gateway} if (request.gateway or {}).get("Mode") else {}
    configured = own.get("UpstreamConfig", {})
    exact = {Upstream(each["Name"], each.get("Peer", "")): each for each in configured.get("Overrides", ())}
    by_default = _of_upstream(configured.get("Defaults", {}))
    if gateway and "Defaults" in configured:
        by_default.setdefault("mesh_gateway", gateway)
    wildcard = {name: value for name, value in (proxy_defaults.get("Config") or {}).items() if name == "mesh_gateway"}
    wildcard |= ({"mesh_gateway": gateway} if gateway else {}) | by_default | own_gateway
    if request.is_legacy:
        wildcard = by_default
    found = {Upstream(ANY): wildcard}
    for upstream in dict.fromkeys((*request.upstreams, *exact)):
        upstream_protocol = (find("service-defaults", upstream.name) or {}).get("Protocol") if not upstream.peer else ""
        found[upstream] = {
            **({"protocol": protocol} if protocol else {}),
            **wildcard,
            **({"protocol": upstream_protocol} if upstream_protocol else {}),
            **({"mesh_gateway": gateway} if gateway else {}),
            **by_default,
            **own_gateway,
            **_of_upstream(exact.get(upstream, {})),
        }
    return {upstream: config for upstream, config in found.items() if config}


def _of_upstream(given: Fields) -> Fields:
    return _renamed(_UPSTREAM_CONFIG, given) | {
        name: given[field] for name, field in _EVEN_EMPTY.items() if field in given
    }


def _renamed(names: dict[str, str], given: Fields) -> Fields:
    return {name: given[field] for name, field in names.items() if given.get(field)}
