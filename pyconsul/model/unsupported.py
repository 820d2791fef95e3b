"""The features of Consul's service mesh that pyconsul's servers lack, and the records that need them.

Such config entries and services are accepted, except for writes of intentions whose source is a peer. This table gives
the warnings of writes, restores and ``migrate``, and a list on the compatibility page.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

from pyconsul.model.catalog import Service
from pyconsul.model.config_entry import ConfigEntry

REGISTRATION = "service"


class FeatureUse(NamedTuple):
    """A pattern for the config entries or service registrations that need an unsupported feature.

    - ``kind`` is the kind of a config entry, or REGISTRATION.
    - ``field`` is a dotted path, in which ``*`` matches any key and lists are searched item by item. If it is empty,
      every record of the kind matches.
    - ``value`` is the value that the field must have. If it is empty, the field only has to be set.
    """

    kind: str
    field: str = ""
    value: str = ""


class MissingFeature(NamedTuple):
    effect: str
    remedy: str
    uses: tuple[FeatureUse, ...]


MISSING_FEATURES = (
    MissingFeature(
        "API gateways get no routes",
        "use an ingress gateway",
        (
            FeatureUse("api-gateway"),
            FeatureUse("http-route"),
            FeatureUse("tcp-route"),
            FeatureUse("inline-certificate"),
            FeatureUse(REGISTRATION, "Kind", "api-gateway"),
        ),
    ),
    MissingFeature(
        "transparent proxies do not work",
        "services get no virtual IPs, so list each proxy's upstreams",
        (
            FeatureUse("proxy-defaults", "Mode", "transparent"),
            FeatureUse("service-defaults", "Mode", "transparent"),
            FeatureUse(REGISTRATION, "Proxy.Mode", "transparent"),
        ),
    ),
    MissingFeature(
        "permissive mTLS does not work",
        "it needs a transparent proxy, so give the callers sidecars",
        (
            FeatureUse("proxy-defaults", "MutualTLSMode", "permissive"),
            FeatureUse("service-defaults", "MutualTLSMode", "permissive"),
            FeatureUse(REGISTRATION, "Proxy.MutualTLSMode", "permissive"),
        ),
    ),
    MissingFeature(
        "destinations cannot be dialed",
        "they need a transparent proxy, so register the addresses as a service behind a terminating gateway",
        (FeatureUse("service-defaults", "Destination"),),
    ),
    MissingFeature(
        "cluster peering does not work",
        "federate the datacenters, and name a Datacenter in place of a peer",
        (
            FeatureUse("exported-services"),
            FeatureUse("mesh", "Peering.PeerThroughMeshGateways"),
            FeatureUse("service-defaults", "UpstreamConfig.Overrides.Peer"),
            FeatureUse("service-intentions", "Sources.Peer"),
            FeatureUse("service-resolver", "Redirect.Peer"),
            FeatureUse("service-resolver", "Failover.*.Targets.Peer"),
            FeatureUse(REGISTRATION, "Proxy.Upstreams.DestinationPeer"),
        ),
    ),
    MissingFeature(
        "WAN federation through mesh gateways does not work",
        "let the servers of all datacenters reach each other",
        (FeatureUse(REGISTRATION, "Meta.consul-wan-federation", "1"),),
    ),
)


def entry_warnings(entry: ConfigEntry) -> list[str]:
    """Returns a warning for each unsupported feature that the config entry needs."""
    return _warnings(entry.kind, entry.name, entry.fields)


def service_warnings(service: Service | None) -> list[str]:
    """Returns a warning for each unsupported feature that the registration of a proxy or gateway needs."""
    if service is None or not service.kind:
        return []
    return _warnings(
        REGISTRATION, service.service, {"Kind": service.kind, "Proxy": service.proxy, "Meta": service.meta}
    )


def _warnings(kind: str, name: str, fields: dict[str, Any]) -> list[str]:
    return [
        f"{kind} {name!r}: {effect} with pyconsul's servers; {remedy}"
        for effect, remedy, uses in MISSING_FEATURES
        if any(not use.field or _is_set(fields, use.field.split("."), use.value) for use in uses if use.kind == kind)
    ]


def _is_set(given: object, path: Sequence[str], value: str) -> bool:
    if not path:
        return given == value if value else bool(given)
    if isinstance(given, list):
        return any(_is_set(item, path, value) for item in given)
    if not isinstance(given, dict):
        return False
    return _is_set(list(given.values()) if path[0] == "*" else given.get(path[0]), path[1:], value)
