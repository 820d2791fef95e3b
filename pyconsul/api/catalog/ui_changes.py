"""``/v1/internal/ui/catalog-changes``: the catalog once, then only the rows that change (docs/design/ui.md).

Consul has no such endpoint. The web UI keeps a copy of the catalog with it, so that a change costs the server the same
in a catalog of any size.
"""

from __future__ import annotations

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
"""The characters of a check's output and notes. The endpoints for a node have the whole texts."""

WHOLE_CATALOG = "all"
"""The scope of a token that may read all nodes and services."""

_CURSOR = re.compile(r"([0-9]{1,20})-([0-9a-z]{1,32})")

Row = Node | Service | Check | RowName
"""A name stands for a row that was removed."""


class ChangesQuery:
    """The rows that changed since a cursor, or all rows. A cursor names an index, a timeline and a token's scope."""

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
        """All rows are taken in this one step, so they are those of one index, however long the encoding takes."""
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
    """Differs if other nodes or services may be read: the reader's copy is then incomplete, or has too much."""
    if authorizer.reads_catalog:
        return WHOLE_CATALOG
    rules = sorted(repr(rule) for rule in authorizer.rules if rule.kind in ("node", "service"))
    return hashlib.sha256(repr((authorizer.allows_by_default, rules)).encode()).hexdigest()[:16]


def _view(timeline: str, scope: str) -> str:
    """The part of a cursor that must be the same for its index to count."""
    return scope if timeline == NO_TIMELINE else hashlib.sha256(f"{timeline} {scope}".encode()).hexdigest()[:16]


def _all_rows(catalog: Catalog) -> list[Row]:
    nodes, services, checks = catalog.node_table, catalog.service_table, catalog.check_table
    return [*nodes.unsorted_values(), *services.unsorted_values(), *checks.unsorted_values()]


def _current(catalog: Catalog, acl_filter: AclFilter | None, name: RowName) -> Row:
    """The row as it is now. It counts as removed if it now belongs to a service that the token may not read."""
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
        node, service = (catalog.node(row.node) or row).node, row.service  # the node's own row may have another case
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
    """Serializes the rows of one response. Many instances have the same long tags, so those are sent once."""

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
