"""The stored form of config entries, which configure the service mesh, and functions that interpret their fields."""

from collections.abc import Callable, Iterator
from typing import Any

import msgspec

INTENTIONS = "service-intentions"
INGRESS = "ingress-gateway"
TERMINATING = "terminating-gateway"
SERVICE_DEFAULTS = "service-defaults"
WILDCARD = "*"


class ConfigEntry(msgspec.Struct, array_like=True, frozen=True):
    """A stored config entry. ``fields`` is its JSON object without the kind, the name and the indexes."""

    kind: str
    name: str
    fields: dict[str, Any]
    create_index: int = 0
    modify_index: int = 0


def protocol_of(find: Callable[[str, str], dict[str, Any] | None], service: str) -> str:
    """Returns the protocol of a service, from its service-defaults entry or, if it has none, from proxy-defaults.

    ``find`` returns the fields of a config entry, given its kind and name.
    """
    own = find(SERVICE_DEFAULTS, service)
    if own is None:
        own = {"Protocol": ((find("proxy-defaults", "global") or {}).get("Config") or {}).get("protocol")}
    return str(own.get("Protocol") or "tcp").lower()


def is_destination(entry: ConfigEntry | None) -> bool:
    """Returns whether the entry defines a destination: a service with addresses outside the catalog."""
    return entry is not None and entry.kind == SERVICE_DEFAULTS and bool(entry.fields.get("Destination"))


def listed_services(entry: ConfigEntry) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yields the services that a gateway's config entry lists, wildcards included, with the settings for each.

    The state machine calls this function, so it must never raise, even for the unvalidated entries that early versions
    stored.
    """
    if entry.kind == TERMINATING:
        for service in _objects(entry.fields.get("Services")):
            tls = {name: service.get(name) for name in ("CAFile", "CertFile", "KeyFile", "SNI")}
            yield str(service.get("Name", "")), tls
    elif entry.kind == INGRESS:
        for listener in _objects(entry.fields.get("Listeners")):
            settings = {"Port": listener.get("Port"), "Protocol": str(listener.get("Protocol") or "tcp").lower()}
            for service in _objects(listener.get("Services")):
                yield str(service.get("Name", "")), settings | {"Hosts": service.get("Hosts")}


def _objects(value: object) -> list[dict[str, Any]]:
    return [item for item in value if isinstance(item, dict)] if isinstance(value, list) else []


def intention_precedence(source: str, destination: str) -> int:
    """Returns the precedence of an intention. Of the intentions that match, the one with the highest number applies.

    Exact names win over wildcards; the destination weighs more than the source.
    """
    return (6 if destination == "*" else 9) - (source == "*")
