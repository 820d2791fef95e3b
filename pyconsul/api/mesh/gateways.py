"""The services that config entries link to gateways, for ``/v1/catalog/gateway-services`` and ``health/ingress``."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from pyconsul.api.acl_filter import FilteredStore
from pyconsul.api.call import Call
from pyconsul.api.catalog.queries import CatalogQuery, watch_tables
from pyconsul.api.endpoint import BlockingRead, Route, require_argument
from pyconsul.api.guards import argument
from pyconsul.api.schemas import ANY_OBJECT, list_of
from pyconsul.codec import json
from pyconsul.model.catalog import CONSUL_SERVICE
from pyconsul.model.config_entry import INGRESS, TERMINATING, ConfigEntry
from pyconsul.state.store import Store


def gateway_services(call: Call) -> CatalogQuery:
    name = call.argument_text

    def body(store: Store) -> bytes:
        return json.encode(links_of(store, name))

    def index(store: Store) -> int:
        return max(store.config_entries.index, store.catalog.services_index)

    return CatalogQuery(call.options.mode, index=index, watch=watch_tables("config", "services"), body=body)


def links_of(store: Store, gateway: str) -> list[dict[str, Any]]:
    """The services of a gateway, whatever its kind, that the token may read."""
    entries = (store.config_entries.get(kind, gateway) for kind in (INGRESS, TERMINATING))
    found = [link for entry in entries if entry is not None for link in links(store, entry)]
    if isinstance(store, FilteredStore):
        return store.acl_filter.only(found, "service:read", lambda link: link["Service"]["Name"])
    return found


def links(store: Store, entry: ConfigEntry) -> list[dict[str, Any]]:
    """The services of a gateway, sorted by name. ``*`` stands for all that the entry does not name."""
    given = list(_ingress(entry) if entry.kind == INGRESS else _terminating(entry))
    named = {name for name, _ in given}
    found = []
    for name, fields in given:
        wildcard = {"FromWildcard": True} if name == "*" else {}
        for service in sorted(_plain_services(store) - named) if name == "*" else [name]:
            serialized = {name: value for name, value in fields.items() if value}
            gateway = {"Gateway": {"Name": entry.name}, "Service": {"Name": service}, "GatewayKind": entry.kind}
            found.append(gateway | serialized | wildcard)
    return sorted(found, key=lambda link: (link["Service"]["Name"], link.get("Port", 0)))


def _ingress(entry: ConfigEntry) -> Iterator[tuple[str, dict[str, Any]]]:
    for listener in entry.fields.get("Listeners") or []:
        fields = {"Port": listener.get("Port"), "Protocol": listener.get("Protocol") or "tcp"}
        for service in listener.get("Services") or []:
            yield service["Name"], fields | {"Hosts": service.get("Hosts")}


def _terminating(entry: ConfigEntry) -> Iterator[tuple[str, dict[str, Any]]]:
    for service in entry.fields.get("Services") or []:
        yield service["Name"], {name: service.get(name) for name in ("CAFile", "CertFile", "KeyFile", "SNI")}


def _plain_services(store: Store) -> set[str]:
    """Neither proxies nor gateways, nor the servers themselves."""
    return {each.service for each in store.catalog.services() if not each.kind and each.service != CONSUL_SERVICE}


ROUTES = (
    Route(
        "/v1/catalog/gateway-services/{gateway}",
        GET=BlockingRead(
            gateway_services,
            "The services that a gateway is connected with",
            "service:read",
            "",
            list_of(ANY_OBJECT),
            resource=argument,
            check=require_argument("Missing gateway name"),
        ),
    ),
)
