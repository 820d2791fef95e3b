"""The catalog's tables of nodes, services, checks and coordinates, with lookups and indexes for blocking queries.

Names and IDs are case-insensitive and keep the spelling with which their row was last written. Which change affects
which index: docs/reference/http/catalog.md. Writes are in registration.py.
"""

import re
from collections.abc import Hashable, Iterable, Iterator, Mapping
from functools import partial
from itertools import groupby

import msgspec

from pyconsul.codec.ip import parse_ip
from pyconsul.model.catalog import Check, Coordinate, Health, Node, Service
from pyconsul.model.config_entry import TERMINATING
from pyconsul.state.changes.changed_rows import ChangedNames, ChangedRows
from pyconsul.state.changes.feed import CONNECT, ITEM_BYTES, SERVICE
from pyconsul.state.changes.recent_changes import NotedInstances, Record
from pyconsul.state.config_entries import ConfigEntries
from pyconsul.state.gateways import Gateways
from pyconsul.state.journal import Journal
from pyconsul.state.table import IndexTable, Table
from pyconsul.state.watch import Watches

NODES, SERVICES, CHECKS, COORDINATES = "nodes", "services", "checks", "coordinates"
_EXTINCTION, _NODE_EXTINCTION = "services lost", "nodes lost"
_SERVICE, _CONNECT = "service/", "connect/"
_ID_PREFIX = re.compile(r"[0-9a-f-]+")
CONNECT_PROXY = "connect-proxy"


def connect_name(service: Service) -> str | None:
    """Returns the service that this instance provides over Connect, in lower case; None if it provides none."""
    if service.kind == CONNECT_PROXY:
        return str((service.proxy or {}).get("DestinationServiceName", "")).lower()
    if service.connect and service.connect.get("Native") is True:
        return service.service.lower()
    return None


def _connect_values(service: Service) -> Iterable[Hashable]:
    name = connect_name(service)
    return () if name is None else (name,)


def may_be_node_id(text: str) -> bool:
    """Returns whether the text can be the ID of a node, or a prefix of one."""
    return _ID_PREFIX.fullmatch(text.lower()) is not None


def _id_digits(node_id: str) -> str:
    return node_id.lower().replace("-", "")


def _keys_on(node: str) -> tuple[tuple[str, str], tuple[str, str]]:
    """Returns the bounds of the primary keys of a node's services or checks."""
    lower = node.lower()
    return (lower, ""), (lower + "\0", "")


def _canonical_address(host: str) -> str:
    """Returns the address in lower case; an IPv6 address in its canonical, shortest form."""
    if ":" in host:
        try:
            return str(parse_ip(host))
        except ValueError:
            pass  # not an IP address
    return host.lower()


def _find[Row: (Node, Service, Check)](
    table: Table[tuple[str, str], Row], index: str, name: str, node: str | None
) -> list[Row]:
    """Returns the services or checks that have this name in a secondary index, on one node or with None on all."""
    lower = name.lower()
    return table.find(index, lower) if node is None else table.find_between(index, lower, *_keys_on(node))


def is_same[Row: (Node, Service, Check)](old: Row, new: Row) -> bool:
    """Returns whether two records are equal except for their indexes, and for the case of the node's name."""
    return old.node.lower() == new.node.lower() and old == msgspec.structs.replace(
        new, node=old.node, create_index=old.create_index, modify_index=old.modify_index
    )


def size_of(instance: Health) -> int:
    """Estimates the bytes that a service instance, with its node and checks, takes in the change feed."""
    node, service, checks = instance
    return ITEM_BYTES + _size_of_part(None, node.meta, ()) + _size_of_part(service.tags, service.meta, checks)


def _size_of_part(tags: Iterable[str] | None, meta: Mapping[str, str] | None, checks: Iterable[Check]) -> int:
    """Estimates the bytes that a node or a service, with these tags, metadata and checks, adds to ``size_of``."""
    size = 0
    for text in tags or ():
        size += len(text)
    for text in meta.values() if meta else ():
        size += len(text)
    for check in checks:
        size += ITEM_BYTES // 2 + len(check.output) + len(check.notes)
    return size


def spelling_of(instance: Health) -> tuple[str, str, str]:
    """Returns an instance's node name, service ID and service name, in the letter case of their registration."""
    return instance.node.node, instance.service.id, instance.service.service


class Catalog:
    """The tables of nodes, services, checks and coordinates, with their lookups and indexes for blocking queries.

    Primary keys are in lower case: node, (node, service ID), and (node, check ID).

    The index table has ``service/<name>`` exactly while the service has instances, and ``connect/<name>`` while it has
    Connect instances (a snapshot of data format 1 lacks the latter). Services without instances share
    ``extinction_index``, so their blocking queries wake together.
    """

    def __init__(self, journal: Journal, watches: Watches, index_table: IndexTable, entries: ConfigEntries) -> None:
        self._entries = entries
        self._watches = watches
        self._index_table = index_table
        self.changed_rows = ChangedRows()
        self.changed_nodes = ChangedNames()
        """The nodes whose own row, services or checks have changed, in lower case."""
        self.changed_services = ChangedNames()
        """The services whose instances or Connect instances have changed, with their nodes or checks, in lower case."""
        self.node_table: Table[str, Node] = Table(
            journal,
            Node,
            lambda node: node.node.lower(),
            id=lambda node: (node.id.lower(),) if node.id else (),
            address=lambda node: (_canonical_address(node.address),),
        )
        self.service_table: Table[tuple[str, str], Service] = Table(
            journal,
            Service,
            lambda service: (service.node.lower(), service.id.lower()),
            name=lambda service: (service.service.lower(),),
            connect=_connect_values,
            address=lambda service: (_canonical_address(service.address),) if service.address else (),
        )
        self.check_table: Table[tuple[str, str], Check] = Table(
            journal,
            Check,
            lambda check: (check.node.lower(), check.check_id.lower()),
            service=lambda check: (check.service_name.lower(),) if check.service_id else (),
            instance=lambda check: ((check.node.lower(), check.service_id.lower()),),
            status=lambda check: (check.status.lower(),),
        )
        self.coordinate_table: Table[str, Coordinate] = Table(journal, Coordinate, lambda row: row.node.lower())
        self.gateways = Gateways(self.service_table, entries, watches)

    # Nodes

    def nodes(self) -> list[Node]:
        """Returns all nodes, sorted by name."""
        return self.node_table.values()

    def nodes_named(self, name: str) -> list[Node]:
        """Returns the node with this name in a list, which is empty if there is no such node."""
        node = self.node(name)
        return [] if node is None else [node]

    def node(self, name: str) -> Node | None:
        return self.node_table.get(name.lower())

    def node_by_id(self, node_id: str) -> Node | None:
        found = self.node_table.find("id", node_id.lower())
        return found[0] if found else None

    def node_by_name_or_id(self, text: str) -> Node | None:
        """Finds a node by its name, its ID, or a unique prefix of its ID.

        If the prefix has an odd number of digits, the last one is ignored.
        """
        node = self.node(text) or self.node_by_id(text)
        if node is not None:
            return node
        digits = _id_digits(text)
        digits = digits[: len(digits) & ~1]
        if not digits or not may_be_node_id(text):
            return None
        found = [node for node in self.node_table.values() if node.id and _id_digits(node.id).startswith(digits)]
        return found[0] if len(found) == 1 else None

    def nodes_at(self, address: str) -> list[Node]:
        return self.node_table.find("address", _canonical_address(address))

    # Services

    def services(self) -> list[Service]:
        """Returns all instances, sorted by node and service ID."""
        return self.service_table.values()

    def service_names(self) -> list[str]:
        """Returns the names of all services, in lower case, sorted."""
        return sorted(self.service_table.values_in("name"))

    def provided_names(self) -> list[str]:
        """Returns the names of all services and of the destinations of all proxies, in lower case, sorted."""
        return sorted({*self.service_table.values_in("name"), *self.service_table.values_in("connect")})

    def service(self, node: str, service_id: str) -> Service | None:
        return self.service_table.get((node.lower(), service_id.lower()))

    def services_of_node(self, node: str) -> list[Service]:
        """Returns the instances on a node, sorted by service ID."""
        return list(self.service_table.range(*_keys_on(node)))

    def has_services(self, node: str) -> bool:
        return any(True for _ in self.service_table.range(*_keys_on(node)))

    def instances(self, name: str, node: str | None = None) -> list[Service]:
        """Returns the instances of a service, or only those on ``node``, sorted by node and ID."""
        return _find(self.service_table, "name", name, node)

    def proxies(self, name: str) -> list[Service]:
        """Returns the proxies whose destination is this service, sorted by node and ID."""
        return [each for each in self.service_table.find("connect", name.lower()) if each.kind == CONNECT_PROXY]

    def connect_instances(self, name: str) -> list[Service]:
        """Returns a service's proxies and Connect-native instances, followed by its terminating gateways."""
        return self.service_table.find("connect", name.lower()) + self.gateway_instances(TERMINATING, name)

    def gateway_instances(self, kind: str, name: str) -> list[Service]:
        """Returns the instances of the gateways of this kind that route to a service."""
        gateways = self.gateways.of_service(kind, name)
        return [each for gateway in gateways for each in self.instances(gateway) if each.kind == kind]

    def services_at(self, address: str) -> list[Service]:
        """Returns the service instances that are registered with this service address."""
        return self.service_table.find("address", _canonical_address(address))

    def health(self, key: tuple[str, str], name: str, *, connect: bool = False) -> Health | None:
        """Returns the instance ``key`` with its node and checks, or None unless it provides the service ``name``.

        Both ``key`` and ``name`` must be in lower case.
        """
        service, node = self.service_table.get(key), self.node_table.get(key[0])
        if service is None or node is None:
            return None
        provides = self._connects_to(service, name) if connect else name == service.service.lower()
        return Health(node, service, self.checks_of_instance(*key)) if provides else None

    def _connects_to(self, service: Service, name: str) -> bool:
        gateways = self.gateways.of_service(TERMINATING, name) if service.kind == TERMINATING else ()
        return name == connect_name(service) or service.service.lower() in map(str.lower, gateways)

    # Checks

    def checks(self) -> list[Check]:
        """Returns all checks, sorted by node and check ID."""
        return self.check_table.values()

    def check(self, node: str, check_id: str) -> Check | None:
        return self.check_table.get((node.lower(), check_id.lower()))

    def checks_of_node(self, node: str) -> list[Check]:
        """Returns the checks of a node and of all services on it, sorted by check ID."""
        return list(self.check_table.range(*_keys_on(node)))

    def checks_of_service(self, name: str, node: str | None = None) -> list[Check]:
        """Returns the checks of a service's instances, or only those on ``node``, sorted by node and check ID."""
        return _find(self.check_table, "service", name, node)

    def checks_of_instance(self, node: str, service_id: str) -> list[Check]:
        """Returns the checks of the node itself, then those of the instance, each sorted by check ID."""
        lower = node.lower()
        checks = self.check_table.find("instance", (lower, ""))
        return checks + self.check_table.find("instance", (lower, service_id.lower())) if service_id else checks

    def checks_in_state(self, status: str, node: str | None = None) -> list[Check]:
        """Returns the checks with this status (``any``: all), or only those on ``node``, sorted by node and ID."""
        if status.lower() != "any":
            return _find(self.check_table, "status", status, node)
        return self.checks() if node is None else self.checks_of_node(node)

    # Coordinates

    def coordinates(self) -> list[Coordinate]:
        """Returns all coordinates, sorted by node."""
        return self.coordinate_table.values()

    def coordinate(self, node: str) -> Coordinate | None:
        return self.coordinate_table.get(node.lower())

    # Raft indexes for blocking queries. Each is at least 1.

    @property
    def nodes_index(self) -> int:
        return self._index_table.get(NODES) or 1

    @property
    def services_index(self) -> int:
        return self._index_table.get(SERVICES) or 1

    @property
    def checks_index(self) -> int:
        return self._index_table.get(CHECKS) or 1

    @property
    def coordinates_index(self) -> int:
        return self._index_table.get(COORDINATES) or 1

    @property
    def node_services_index(self) -> int:
        """The index of reads about one existing node."""
        return max(self.nodes_index, self.services_index)

    @property
    def version(self) -> tuple[int, ...]:
        """A value that changes with any node, service, check or config entry, and so with every link of a gateway."""
        return self.nodes_index, self.services_index, self.checks_index, self._entries.index

    @property
    def missing_node_index(self) -> int:
        """The index of reads about a missing node: that of the last node deregistration."""
        return self._index_table.get(_NODE_EXTINCTION) or 1

    def service_index(self, name: str) -> int:
        """Returns the index for reads of a service, its checks and its nodes.

        A service without instances has ``extinction_index``.
        """
        return self._index_table.get(_SERVICE + name.lower()) or self.extinction_index

    def connect_index(self, name: str) -> int:
        """Returns the index for reads of a service's Connect instances.

        The index covers every change that can unlink the service from a terminating gateway. Otherwise it would
        decrease when such a link is removed.
        """
        own = self._index_table.get(_CONNECT + name.lower()) or self.extinction_index
        return max(own, self._entries.index, *map(self.service_index, self.gateways.connect_dependencies(name)))

    @property
    def extinction_index(self) -> int:
        """The index at which any service last lost its last instance; if that never happened, the catalog's last
        change.
        """
        return self._index_table.get(_EXTINCTION) or max(self.nodes_index, self.services_index, self.checks_index)

    # Methods that registration.py calls on a write, to bump indexes and trigger watches

    def row_changed(self, table: str, index: int, node: str) -> None:
        """Bumps a table's index after a row changed, and triggers the watches on the table and the row's node."""
        lower = node.lower()
        self._index_table.set(table, index)
        self.changed_nodes.add(lower)
        self._watches.touch("table", table)
        self._watches.touch("node", lower)

    def node_changed(self, node: str, index: int) -> None:
        self.changed_rows.add(index, (NODES, node, "", ""))
        self.row_changed(NODES, index, node)
        for check in self.checks_of_node(node):
            self._watches.touch("nodes_of_checks", check.service_name.lower())

    def node_case_changes(self, node: str, index: int) -> None:
        """Reports all of a node's rows as changed, because the letter case of its name is about to change.

        Call it before the node is written. ACL rules are case-sensitive, so other tokens may be able to read the rows
        afterwards.
        """
        self.node_changed(node, index)
        for service in self.services_of_node(node):
            self._remember_instance(service, index)
            self.note_instance(service, index)
        for check in self.checks_of_node(node):
            self._remember_check(check, index)

    def node_removed(self, node: str, index: int) -> None:
        self._index_table.set(_NODE_EXTINCTION, index)
        self.node_changed(node, index)

    def instance_changed(self, service: Service, index: int) -> None:
        """Updates indexes and watches after a row of the service table was written or removed."""
        self._remember_instance(service, index)
        self.row_changed(SERVICES, index, service.node)
        self.gateways.instances_changed(service.service.lower())

    def check_changed(self, check: Check, index: int) -> None:
        self._remember_check(check, index)
        self.row_changed(CHECKS, index, check.node)
        self._watches.touch("checks", check.service_name.lower())

    def note_instance(self, service: Service, index: int) -> None:
        """Reports a changed service instance to ``RecentChanges``, which reads it after the current log entry.

        Also call it before a write that may change the spelling of the instance's names, to capture the old spelling.
        """
        name, key = service.service.lower(), self.service_table.key_of(service)
        self._watches.touch_instances(self._changes_of).setdefault(
            (index, name, key), (self.node_table.get(key[0]), service)
        )

    def _changes_of(self, instances: NotedInstances) -> Iterator[Record]:
        """Builds the ``RecentChanges`` records of the service instances that a log entry has reported."""
        for node_name, on_node in groupby(instances.items(), lambda item: item[0][2][0]):
            node, node_checks = self.node_table.get(node_name), self.checks_of_instance(node_name, "")
            node_size = ITEM_BYTES + _size_of_part(None, node.meta if node else None, node_checks)
            for (index, name, key), (old_node, old) in on_node:
                if node is not None and node is old_node and self.service_table.get(key) is old:
                    # Only checks have changed. A check of the node does that to every instance on the node.
                    checks = self.check_table.find("instance", key) if old.id else []
                    size = node_size + _size_of_part(old.tags, old.meta, checks)
                    yield index, name, None, Health(node, old, node_checks + checks), size
                else:
                    now, before = self.health(key, name), Health(old_node or Node("", old.node, "", ""), old, [])
                    is_gone = now is None or spelling_of(now) != spelling_of(before)
                    yield index, name, before if is_gone else None, now, size_of(now or before)

    def _remember_instance(self, service: Service, index: int) -> None:
        node = self.node(service.node) or service
        self.changed_rows.add(index, (SERVICES, node.node, service.id, service.service))

    def _remember_check(self, check: Check, index: int) -> None:
        service = check.service_name if check.service_id else ""
        self.changed_rows.add(index, (CHECKS, check.node, check.check_id, service))

    def coordinates_changed(self, index: int) -> None:
        self._index_table.set(COORDINATES, index)
        self._watches.touch("table", COORDINATES)

    def service_changed(self, service: Service, index: int) -> None:
        """Bumps the index of all reads that return this changed instance, and triggers their watches."""
        self._services_changed(service.node.lower(), (service,), index)

    def node_services_changed(self, node: str, index: int) -> None:
        """Bumps the index of all reads that return any instance on the node, after a change that affects them all."""
        self._services_changed(node.lower(), self.services_of_node(node), index)

    def _services_changed(self, node: str, services: Iterable[Service], index: int) -> None:
        """Does the work of ``service_changed`` for instances on one node, whose name is in lower case."""
        watches, row = self._watches, self.node_table.get(node)
        noted = watches.touch_instances(self._changes_of)
        is_followed: dict[str, bool] = {}  # By service: whether it has subscribers or is a terminating gateway.
        for service in services:
            name, key = service.service.lower(), (node, service.id.lower())
            if name not in is_followed:
                is_followed[name] = (SERVICE, name) in watches.feed.topics or self.gateways.is_terminating(name)
                self._index_table.set(_SERVICE + name, index)
                self.changed_services.add(name)
                watches.touch("service", name)
            if is_followed[name]:
                watches.touch_item(SERVICE, name, key)
                self.gateways.health_changed(name, key)
            noted.setdefault((index, name, key), (row, service))
            connect = connect_name(service)
            if connect is not None:
                self._index_table.set(_CONNECT + connect, index)
                self.changed_services.add(connect)
                watches.touch("connect", connect)
                watches.touch_item(CONNECT, connect, key)

    def service_removed(self, service: Service, index: int) -> None:
        """Bumps the index of all reads that returned an instance that was removed or renamed.

        If it was the last instance of its service, ``extinction_index`` changes too.
        """
        self.instance_changed(service, index)
        self.service_changed(service, index)
        name = service.service.lower()
        connect = connect_name(service)
        extinct = not self.service_table.has("name", name)
        if extinct:
            self._index_table.drop(_SERVICE + name)
        if connect is not None and not self.service_table.has("connect", connect):
            self._index_table.drop(_CONNECT + connect)
            extinct = True
        if extinct:
            self._index_table.set(_EXTINCTION, index)
            for kind, column in (("service", "name"), ("connect", "connect")):
                self._watches.touch_absent(kind, partial(self.service_table.has, column))
