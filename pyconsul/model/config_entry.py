"""Configuration of the service mesh, as operators write it."""

from collections.abc import Callable, Iterator
from typing import Any

import msgspec

INTENTIONS = "service-intentions"
INGRESS = "ingress-gateway"
TERMINATING = "terminating-gateway"
SERVICE_DEFAULTS = "service-defaults"
WILDCARD = "*"


class ConfigEntry(msgspec.Struct, array_like=True, frozen=True):
    """``fields``: the other fields of the JSON object, by their names."""

    kind: str
    name: str
    fields: dict[str, Any]
    create_index: int = 0
    modify_index: int = 0


def protocol_of(find: Callable[[str, str], dict[str, Any] | None], service: str) -> str:
    """The protocol of a service, from service-defaults or proxy-defaults. ``find``: fields by kind and name."""
    own = find(SERVICE_DEFAULTS, service)
    if own is None:
        own = {"Protocol": ((find("proxy-defaults", "global") or {}).get("Config") or {}).get("protocol")}
    return str(own.get("Protocol") or "tcp").lower()


def is_destination(entry: ConfigEntry | None) -> bool:
    """Whether the entry describes a service by addresses outside the catalog."""
    return entry is not None and entry.kind == SERVICE_DEFAULTS and bool(entry.fields.get("Destination"))


def listed_services(entry: ConfigEntry) -> Iterator[tuple[str, dict[str, Any]]]:
    """The services that a gateway's entry lists, wildcards included, each with the settings of its link.

    The state machine calls it, so it must not raise, also not for the unvalidated entries of early versions.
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
    """Exact names win over wildcards; the destination weighs more than the source."""
    return (6 if destination == "*" else 9) - (source == "*")
