"""The links between gateways and services, derived from config entries and the catalog (docs/design/gateways.md)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from pyconsul.model.catalog import CONSUL_SERVICE, Service
from pyconsul.model.config_entry import (
    INGRESS,
    SERVICE_DEFAULTS,
    TERMINATING,
    WILDCARD,
    ConfigEntry,
    is_destination,
    listed_services,
    protocol_of,
)
from pyconsul.state.changes.feed import CONNECT
from pyconsul.state.config_entries import ConfigEntries
from pyconsul.state.table import Table
from pyconsul.state.watch import Watches


class GatewayLink(NamedTuple):
    """A gateway routes to a service. ``settings``: of the listener, or for TLS, by their names in JSON."""

    gateway: ConfigEntry
    service: str
    settings: dict[str, Any]
    from_wildcard: bool = False


class Gateways:
    """Links are the same for every token: readers filter the links or the instances, never what they derive from."""

    def __init__(self, services: Table[tuple[str, str], Service], entries: ConfigEntries, watches: Watches) -> None:
        self._services = services
        self._entries = entries
        self._watches = watches

    # By service

    def of_service(self, kind: str, service: str) -> list[str]:
        """The sorted names of the gateways of this kind that route to the service."""
        found = self._entries.gateways_listing(kind, service)
        wildcards = self._entries.gateways_listing(kind, WILDCARD)
        if wildcards and (name := self._wildcard_match(kind, service.lower())):
            found += (
                entry
                for entry in wildcards
                if kind == TERMINATING or any(map(self.is_active, self.candidates(entry, [name])))
            )
        return sorted({entry.name for entry in found}, key=str.lower) if found else []

    def connect_dependencies(self, service: str) -> list[str]:
        """The services whose changes can alter the terminating gateways among this one's Connect instances."""
        if self.has_wildcard(TERMINATING):
            entries = (
                each for name in (service, WILDCARD) for each in self._entries.gateways_listing(TERMINATING, name)
            )
            return [service, *(entry.name for entry in entries)]
        return [entry.name for entry in self._entries.gateways_listing(TERMINATING, service)]

    def has_wildcard(self, kind: str) -> bool:
        return self._entries.table.has("listed", (kind, WILDCARD))

    def service_kind(self, service: str) -> str:
        """Tells a terminating gateway where to find the addresses; empty if there are none."""
        if self._services.has("name", service.lower()):
            return "service"
        return "destination" if is_destination(self._entries.get(SERVICE_DEFAULTS, service)) else ""

    # By gateway

    def candidate_names(self, gateway: ConfigEntry) -> list[str]:
        """The names for which ``candidates`` may find something, in lower case, sorted."""
        names = {name.lower() for name, _ in listed_services(gateway)}
        if WILDCARD in names and gateway.kind == INGRESS:
            names.update(self._services.values_in("connect"))
        elif WILDCARD in names:
            names.update(self._services.values_in("name"))
            names.update(each.name.lower() for each in self._entries.of_kind(SERVICE_DEFAULTS) if is_destination(each))
        return sorted(names - {WILDCARD})

    def candidates(self, gateway: ConfigEntry, services: Iterable[str]) -> Iterator[GatewayLink]:
        """The links to these services, active or not. A listed service replaces the wildcard of its own port."""
        listed: dict[str, dict[int, GatewayLink]] = {}
        for name, settings in listed_services(gateway):
            listed.setdefault(name.lower(), {})[settings.get("Port") or 0] = GatewayLink(gateway, name, settings)
        wildcards = listed.get(WILDCARD)
        for service in map(str.lower, services):
            links = listed.get(service, {})
            if wildcards and (name := self._wildcard_match(gateway.kind, service)):
                links = {
                    port: GatewayLink(gateway, name, each.settings, True) for port, each in wildcards.items()
                } | links
            yield from (links[port] for port in sorted(links))

    def is_active(self, link: GatewayLink) -> bool:
        """The wildcard of an ingress listener stands only for services with the listener's protocol."""
        if link.gateway.kind != INGRESS or not link.from_wildcard:
            return True
        return bool(link.settings["Protocol"] == protocol_of(self._entries.fields, link.service))

    def _wildcard_match(self, kind: str, name: str) -> str:
        """The name as it was registered, if a wildcard of this kind of gateway can stand for it; otherwise empty."""
        if name == CONSUL_SERVICE:
            return ""
        if kind == INGRESS:
            found = self._services.first("connect", name, lambda each: True)
            if found is None:
                return ""
            return str((found.proxy or {}).get("DestinationServiceName", name)) if found.kind else found.service
        found = self._services.first("name", name, lambda each: not (each.kind or (each.connect or {}).get("Native")))
        if found is not None:
            return found.service
        defaults = self._entries.get(SERVICE_DEFAULTS, name)
        return defaults.name if defaults and is_destination(defaults) else ""

    # For the catalog: touching the Connect topics that terminating gateways are part of. Names are in lower case.

    def health_changed(self, name: str, key: tuple[str, str]) -> None:
        """An instance, its node or one of its checks changed. It may be a gateway, or have been one."""
        entry = self._entries.table.get((TERMINATING, name))
        if entry is not None:
            self._entries.touch_connect_topics(entry, lambda service: self._touch(service, key))

    def instances_changed(self, name: str) -> None:
        """An instance was written or removed, so wildcards may have gained or lost its service."""
        if self.has_wildcard(TERMINATING):
            for entry in self._entries.gateways_listing(TERMINATING, WILDCARD):
                for key in sorted(self._services.keys_with("name", entry.name.lower())):
                    self._touch(name, key)

    def _touch(self, service: str, key: tuple[str, str]) -> None:
        self._watches.touch(CONNECT, service)
        self._watches.touch_item(CONNECT, service, key)
