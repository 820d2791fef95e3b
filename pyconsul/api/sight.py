"""The ACL filter: removes from results what a token may not read.

Queries get a ``FilteredStore``, so their handlers need not filter.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from copy import copy
from functools import cached_property
from itertools import repeat
from typing import Any, TypeVar

import msgspec

from pyconsul.acl.authorizer import MANAGE_ALL
from pyconsul.acl.config_entries import right_to_read
from pyconsul.acl.resolver import ANONYMOUS_ID, Resolved
from pyconsul.model.catalog import Check, Coordinate, Node, Service
from pyconsul.model.config_entry import INTENTIONS, ConfigEntry
from pyconsul.model.prepared_query import HIDDEN, PreparedQuery
from pyconsul.model.session import Session
from pyconsul.state.catalog import Catalog
from pyconsul.state.config_entries import ConfigEntries
from pyconsul.state.prepared_queries import PreparedQueries
from pyconsul.state.sessions import SessionTable
from pyconsul.state.sorted_map import Slice
from pyconsul.state.store import Store
from pyconsul.state.view import View

T = TypeVar("T")

FILTERED_HEAD = b"X-Consul-Results-Filtered-By-Acls: true\r\n"


def filtered_head(access: Resolved, left_out: bool) -> bytes:
    """The header that reports filtered results. Anonymous requests do not get it."""
    return FILTERED_HEAD if left_out and access.accessor_id != ANONYMOUS_ID else b""


class Sight:
    """The filter for one response.

    ``allows_all``: the token may read everything. ``filtered_by_acls``: something was removed.
    """

    __slots__ = ("_decisions", "access", "is_whole", "left_out")

    def __init__(self, access: Resolved) -> None:
        self.access = access
        self.is_whole = access.authorizer is MANAGE_ALL
        self.left_out = False
        self._decisions: dict[tuple[str, str | bytes], bool] = {}
        """Caches decisions: thousands of records may be on the same nodes."""

    def sees(self, right: str, name: str | bytes) -> bool:
        allowed = self._decisions.get((right, name))
        if allowed is None:
            allowed = self._decisions[right, name] = self.access.allows(right, name)
            self.left_out |= not allowed
        return allowed

    def only(self, rows: Iterable[T], right: str, name_of: Callable[[T], str | bytes]) -> list[T]:
        """The rows that the token may read."""
        return [row for row in rows if self.sees(right, name_of(row))]

    def keys(self, prefix: bytes, entries: Slice[T]) -> Slice[T]:
        """Like ``only``, for all keys with the prefix. Fast for any number of them."""
        found = entries.within(self.access.authorizer.readable(prefix))
        self.left_out |= len(found) < len(entries)
        return found

    @property
    def head(self) -> bytes:
        return filtered_head(self.access, self.left_out)

    def rows(self, rows: Sequence[T]) -> list[T]:
        """The readable rows of a table, redacted where necessary."""
        readable = map(_FILTER_BY_TYPE[type(rows[0])], repeat(self), rows) if rows else ()
        return [row for row in readable if row is not None]

    # Per table: the row, perhaps redacted; None if the token may not read it

    def node(self, node: Node) -> Node | None:
        return node if self.sees("node:read", node.node) else None

    def coordinate(self, coordinate: Coordinate) -> Coordinate | None:
        return coordinate if self.sees("node:read", coordinate.node) else None

    def service(self, service: Service) -> Service | None:
        """Checks only the service. Queries for instances look up the node too, which is filtered then."""
        return service if self.sees("service:read", service.service) else None

    def check(self, check: Check) -> Check | None:
        sees = self.sees("node:read", check.node)
        return check if sees and (not check.service_id or self.sees("service:read", check.service_name)) else None

    def session(self, session: Session) -> Session | None:
        return session if self.sees("session:read", session.node) else None

    def prepared_query(self, query: PreparedQuery) -> PreparedQuery | None:
        """Unnamed queries, whose ID is a secret, are listed only with ``acl:write``."""
        if self.access.allows("acl:write"):
            return query
        if query.resource is None:
            self.left_out = True
            return None
        return without_token(query) if self.sees("query:read", query.resource) else None

    def config_entry(self, entry: ConfigEntry) -> ConfigEntry | None:
        right = right_to_read(entry.kind)
        return entry if not right or self.sees(right, entry.name) else None

    def sources(self, intentions: ConfigEntry) -> list[dict[str, Any]]:
        """The readable sources: all if the token may read the destination's intentions, else those it may read by
        name.
        """
        sources: list[dict[str, Any]] = intentions.fields["Sources"]
        if self.config_entry(intentions) is not None:
            return sources
        return self.only(sources, right_to_read(INTENTIONS), lambda source: source["Name"])


_FILTER_BY_TYPE: dict[type, Callable[[Sight, Any], Any]] = {
    Node: Sight.node,
    Coordinate: Sight.coordinate,
    Service: Sight.service,
    Check: Sight.check,
    Session: Sight.session,
    PreparedQuery: Sight.prepared_query,
    ConfigEntry: Sight.config_entry,
}


class SeenStore(Store):
    """A read-only view of the store, with the ACL filter applied to catalog, sessions, queries and config entries."""

    def __init__(self, store: Store, sight: Sight) -> None:
        self.applied_index = store.applied_index
        self.epoch = store.epoch
        self.viewer = sight.access.authorizer
        self.watches = store.watches
        self.kv = store.kv  # KV reads filter the keys themselves, see kv.py
        self.authority = store.authority  # the CA roots are public
        self.whole = store
        self.sight = sight

    @cached_property
    def catalog(self) -> Catalog:  # type: ignore[override]
        sight, catalog = self.sight, copy(self.whole.catalog)
        catalog.node_table = View(catalog.node_table, sight.node)
        catalog.service_table = View(catalog.service_table, sight.service)
        catalog.check_table = View(catalog.check_table, sight.check)
        catalog.coordinate_table = View(catalog.coordinate_table, sight.coordinate)
        return catalog

    @property
    def has_hidden(self) -> bool:
        """Whether the filter has removed anything so far."""
        return self.sight.left_out

    def services_by_id(self, node: str) -> list[Service]:
        """The services of a node, filtered by their ID instead of their name."""
        return self.sight.only(self.whole.catalog.services_of_node(node), "service:read", lambda service: service.id)

    @cached_property
    def sessions(self) -> SessionTable:  # type: ignore[override]
        sessions = copy(self.whole.sessions)
        sessions.table = View(sessions.table, self.sight.session)
        return sessions

    @cached_property
    def prepared_queries(self) -> PreparedQueries:  # type: ignore[override]
        queries = copy(self.whole.prepared_queries)
        queries.table = View(queries.table, self.sight.prepared_query)
        return queries

    @cached_property
    def config_entries(self) -> ConfigEntries:  # type: ignore[override]
        entries = copy(self.whole.config_entries)
        entries.table = View(entries.table, self.sight.config_entry)
        return entries


def without_token(query: PreparedQuery) -> PreparedQuery:
    """Redacts the token that the query is executed with, for readers without ``acl:write``."""
    return msgspec.structs.replace(query, token=HIDDEN) if query.token else query


def seen_by(access: Resolved, store: Store) -> Store:
    """The store, filtered for this token."""
    return store if access.authorizer is MANAGE_ALL else SeenStore(store, Sight(access))
