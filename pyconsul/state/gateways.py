"""The links between gateways and services, derived from config entries and the catalog (docs/design/gateways.md)."""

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
    """A route from a gateway to a service. ``settings`` has the listener's or the TLS settings, by their JSON names."""

    gateway: ConfigEntry
    service: str
    settings: dict[str, Any]
    from_wildcard: bool = False


class Gateways:
    """The lookup of which gateways route to which services, computed from config entries and the catalog.

    The links are the same for every ACL token. Callers filter the resulting links or instances, never the data from
    which the links are computed.
    """

    def __init__(self, services: Table[tuple[str, str], Service], entries: ConfigEntries, watches: Watches) -> None:
        self._services = services
        self._entries = entries
        self._watches = watches

    # Lookups by service

    def of_service(self, kind: str, service: str) -> list[str]:
        """Returns the sorted names of the gateways of this kind that route to the service."""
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
        """Returns the services whose changes can affect the terminating gateway instances that serve ``service``."""
        if self.has_wildcard(TERMINATING):
            entries = (
                each for name in (service, WILDCARD) for each in self._entries.gateways_listing(TERMINATING, name)
            )
            return [service, *(entry.name for entry in entries)]
        return [entry.name for entry in self._entries.gateways_listing(TERMINATING, service)]

    def has_wildcard(self, kind: str) -> bool:
        return self._entries.table.has("listed", (kind, WILDCARD))

    def service_kind(self, service: str) -> str:
        """Returns where a terminating gateway finds the addresses of a service.

        The result is "service" for the catalog, "destination" for its ``service-defaults``, and "" if there are none.
        """
        if self._services.has("name", service.lower()):
            return "service"
        return "destination" if is_destination(self._entries.get(SERVICE_DEFAULTS, service)) else ""

    # Lookups by gateway

    def candidate_names(self, gateway: ConfigEntry) -> list[str]:
        """Returns the names of the services that the gateway may route to, in lower case and sorted."""
        names = {name.lower() for name, _ in listed_services(gateway)}
        if WILDCARD in names and gateway.kind == INGRESS:
            names.update(self._services.values_in("connect"))
        elif WILDCARD in names:
            names.update(self._services.values_in("name"))
            names.update(each.name.lower() for each in self._entries.of_kind(SERVICE_DEFAULTS) if is_destination(each))
        return sorted(names - {WILDCARD})

    def candidates(self, gateway: ConfigEntry, services: Iterable[str]) -> Iterator[GatewayLink]:
        """Yields the gateway's possible links to these services, including those that ``is_active`` rejects.

        An explicitly listed service overrides a wildcard on the same port.
        """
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
        """Returns whether the gateway really routes to the link's service.

        The wildcard of an ingress listener stands only for services with the listener's protocol.
        """
        if link.gateway.kind != INGRESS or not link.from_wildcard:
            return True
        return bool(link.settings["Protocol"] == protocol_of(self._entries.fields, link.service))

    def _wildcard_match(self, kind: str, name: str) -> str:
        """Returns a service's name as registered if a wildcard of this kind of gateway can match it, or else ""."""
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

    # The catalog calls these methods, with names in lower case, to notify the watchers of Connect instances about
    # changes of terminating gateways.

    def is_terminating(self, name: str) -> bool:
        """Returns whether a terminating gateway has this name. If not, ``health_changed`` has no effect."""
        return (TERMINATING, name) in self._entries.table

    def health_changed(self, name: str, key: tuple[str, str]) -> None:
        """Notifies the Connect watchers of a terminating gateway's services that one of its instances changed.

        The catalog calls this for a change of any instance, its node or its checks, since the instance may be a gateway
        or have been one.
        """
        entry = self._entries.table.get((TERMINATING, name))
        if entry is not None:
            self._entries.touch_connect_topics(entry, lambda service: self._touch(service, key))

    def instances_changed(self, name: str) -> None:
        """Notifies a service's Connect watchers that terminating gateways with a wildcard may have gained or lost it.

        The catalog calls this when an instance of the service was written or removed.
        """
        if self.has_wildcard(TERMINATING):
            for entry in self._entries.gateways_listing(TERMINATING, WILDCARD):
                for key in sorted(self._services.keys_with("name", entry.name.lower())):
                    self._touch(name, key)

    def _touch(self, service: str, key: tuple[str, str]) -> None:
        self._watches.touch(CONNECT, service)
        self._watches.touch_item(CONNECT, service, key)
