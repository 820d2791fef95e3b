"""Serves ``/v1/internal/ui/catalog-changes``, which returns the whole catalog once, and then only the changed rows.

The web UI uses it to keep a copy of the catalog, so the cost of a change to the server does not depend on the catalog's
size (docs/design/ui.md). Consul has no such endpoint.

A response has the ``Cursor`` for the next request, which any server of the datacenter accepts, and the changed ``Rows``
in no order. ``Reset`` means that they are the whole catalog, and ``Partial`` that the token may not read all of it. A
repeated list of ``Tags`` is replaced by its number, counted from 0. A passing check has no ``Name`` and ``Output``.
"""

import hashlib
import re
from collections.abc import Sequence
from functools import partial
from typing import Any

from pyconsul.acl.authorizer import Authorizer
from pyconsul.api.acl_filter import AclFilter, FilteredStore
from pyconsul.api.blocking import Wake, WatchHandle
from pyconsul.api.call import Call
from pyconsul.api.catalog.queries import watch_tables
from pyconsul.api.chunked_json import Chunks, chunked_object_response, encode_rows
from pyconsul.api.endpoint import BlockingRead, Route
from pyconsul.api.schemas import ANY_OBJECT
from pyconsul.api.state_query import read_info
from pyconsul.codec import json
from pyconsul.codec.quote import quote
from pyconsul.codec.timeline import NO_TIMELINE
from pyconsul.errors import CallerError
from pyconsul.model.catalog import PASSING, Check, Node, Service
from pyconsul.net.http.response import Response
from pyconsul.server.backend import ReadMeta
from pyconsul.state.catalog import CONNECT_PROXY, NODES, SERVICES, Catalog
from pyconsul.state.changes.changed_rows import RowName
from pyconsul.state.store import Store
from pyconsul.system.time_slices import in_batches

TEXT_MAX = 512
"""The number of characters at which a check's output and notes are cut. The per-node endpoints have the full texts."""

WHOLE_CATALOG = "all"
"""The result of ``_scope`` for a token that may read all nodes and services."""

_CURSOR = re.compile(r"([0-9]{1,20})-([0-9a-z]{1,32})")

Row = Node | Service | Check | RowName
"""A catalog row in a response. A ``RowName`` stands for a row that was removed."""


class ChangesQuery:
    """A query for the catalog rows that changed since a cursor, or for all rows if there is no usable cursor.

    A cursor holds an index, and identifies the timeline (which changes with a restore) and the token's read
    permissions.
    """

    __slots__ = ("_call", "_since", "_view")

    def __init__(self, call: Call) -> None:
        cursor = call.query.get("cursor")
        parts = _CURSOR.fullmatch(cursor)
        if cursor and parts is None:
            raise CallerError(f"Invalid cursor {quote(cursor)}: give the Cursor of the last response, or none")
        self._call = call
        self._since, self._view = (int(parts[1]), parts[2]) if parts else (0, "")

    def index(self, store: Store) -> int:
        catalog = store.catalog
        return max(catalog.node_services_index, catalog.checks_index, self._call.api.consensus.store.first_index)

    def watch(self, store: Store, wake: Wake) -> WatchHandle:
        return watch_tables("nodes", "services", "checks")(store, wake)

    def respond(self, store: Store, meta: ReadMeta) -> Response:
        """Responds with the changed rows, or with all rows, and with the next cursor.

        The rows are collected without yielding to the event loop, so they all belong to one index, however long the
        encoding takes.
        """
        whole = self._call.api.consensus.store
        catalog, index, scope = whole.catalog, self.index(whole), _scope(self._call.access.authorizer)
        acl_filter = store.acl_filter if isinstance(store, FilteredStore) and scope != WHOLE_CATALOG else None
        view = _view(whole.timeline.id, scope)
        continues = view == self._view and whole.first_index <= self._since <= index
        changed = catalog.changed_rows.since(self._since) if continues else None
        rows = _all_rows(catalog) if changed is None else [_current(catalog, acl_filter, name) for name in changed]
        frame = {"Cursor": f"{index}-{view}", "Reset": changed is None, "Partial": scope != WHOLE_CATALOG, "Rows": []}
        chunks = _encode(rows, catalog, acl_filter)
        return chunked_object_response(json.encode(frame), b"Rows", chunks, read_info(index, meta))


def _scope(authorizer: Authorizer) -> str:
    """Returns a fingerprint of the nodes and services that a token may read.

    When the fingerprint changes, the client's copy of the catalog may lack rows, or have rows that are no longer
    readable.
    """
    if authorizer.reads_catalog:
        return WHOLE_CATALOG
    rules = sorted(repr(rule) for rule in authorizer.rules if rule.kind in ("node", "service"))
    return hashlib.sha256(repr((authorizer.allows_by_default, rules)).encode()).hexdigest()[:16]


def _view(timeline: str, scope: str) -> str:
    """Returns the second part of a cursor, a fingerprint of the state's timeline and the token's permissions.

    A client can continue from the cursor's index only while this part stays the same.
    """
    return scope if timeline == NO_TIMELINE else hashlib.sha256(f"{timeline} {scope}".encode()).hexdigest()[:16]


def _all_rows(catalog: Catalog) -> list[Row]:
    nodes, services, checks = catalog.node_table, catalog.service_table, catalog.check_table
    return [*nodes.unsorted_values(), *services.unsorted_values(), *checks.unsorted_values()]


def _current(catalog: Catalog, acl_filter: AclFilter | None, name: RowName) -> Row:
    """Looks up the current version of a changed row, or returns ``name`` if the row was removed.

    A row also counts as removed if it has moved to a service that the token may not read.
    """
    table, node, row_id, _ = name
    row: Node | Service | Check | None
    if table == NODES:
        row = catalog.node(node)
    else:
        row = catalog.service(node, row_id) if table == SERVICES else catalog.check(node, row_id)
    return row if row is not None and (acl_filter is None or _is_readable(catalog, acl_filter, row)) else name


def _is_readable(catalog: Catalog, acl_filter: AclFilter, row: Row) -> bool:
    if isinstance(row, tuple):
        _, node, _, service = row
    elif isinstance(row, Check):
        return acl_filter.check(row) is not None
    elif isinstance(row, Service):
        # The node's own record may spell the node name in a different letter case.
        node, service = (catalog.node(row.node) or row).node, row.service
    else:
        node, service = row.node, ""
    return acl_filter.allows("node:read", node) and (not service or acl_filter.allows("service:read", service))


def _encode(rows: Sequence[Row], catalog: Catalog, acl_filter: AclFilter | None) -> Chunks:
    if acl_filter is not None:
        readable: list[Row] = []
        is_readable = partial(_is_readable, catalog, acl_filter)
        yield from in_batches(rows, lambda part: readable.extend(filter(is_readable, part)))
        rows = readable
    yield from encode_rows(rows, RowSerializer())


class RowSerializer:
    """A serializer for the catalog rows of one response.

    Many instances have the same long list of tags, so each list is sent once, and later rows refer to it by number.
    """

    def __init__(self) -> None:
        self._tag_lists: dict[tuple[str, ...], int] = {}

    def __call__(self, row: Row) -> dict[str, Any]:
        if isinstance(row, Check):
            return {"Check": _serialize_check(row)}
        if isinstance(row, Service):
            return {"Service": self._serialize_service(row)}
        if isinstance(row, Node):
            return {"Node": {"Node": row.node, "ID": row.id, "Address": row.address, "Meta": row.meta}}
        table, node, row_id, _ = row
        return {"Removed": {"Table": table, "Node": node, "ID": row_id}}

    def _serialize_service(self, service: Service) -> dict[str, Any]:
        known = len(self._tag_lists)
        number = self._tag_lists.setdefault(tuple(service.tags or ()), known)
        fields: dict[str, Any] = {
            "Node": service.node,
            "ID": service.id,
            "Service": service.service,
            "Address": service.address,
            "Port": service.port,
            "Tags": number if number < known else service.tags or [],
        }
        if service.meta:
            fields["Meta"] = service.meta
        if service.kind:
            fields["Kind"] = service.kind
        if service.kind == CONNECT_PROXY:
            fields["Proxy"] = {"DestinationServiceName": (service.proxy or {}).get("DestinationServiceName", "")}
        return fields


def _serialize_check(check: Check) -> dict[str, str]:
    fields = {"Node": check.node, "CheckID": check.check_id, "ServiceID": check.service_id, "Status": check.status}
    if check.notes:
        fields["Notes"] = check.notes[:TEXT_MAX]
    if check.status != PASSING:
        fields["Name"], fields["Output"] = check.name, check.output[:TEXT_MAX]
    return fields


ROUTES = (
    Route(
        "/v1/internal/ui/catalog-changes",
        GET=BlockingRead(
            ChangesQuery,
            "The nodes, instances and checks that changed since a cursor, for the web UI",
            "node:read service:read",
            "cursor",
            ANY_OBJECT,
        ),
    ),
)
