"""What a token may see: lists leave out the rest.

Reads of the cluster's state get a ``SeenStore``, so their handlers need not think of this.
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
    """Tells that something was left out, but only those who sent a token."""
    return FILTERED_HEAD if left_out and access.accessor_id != ANONYMOUS_ID else b""


class Sight:
    """Made for one answer. ``is_whole``: the token may see everything. ``left_out``: there was something that it may
    not see."""

    __slots__ = ("_decided", "access", "is_whole", "left_out")

    def __init__(self, access: Resolved) -> None:
        self.access = access
        self.is_whole = access.authorizer is MANAGE_ALL
        self.left_out = False
        self._decided: dict[tuple[str, str | bytes], bool] = {}
        """Thousands of records may be on the same nodes."""

    def sees(self, right: str, name: str | bytes) -> bool:
        decided = self._decided.get((right, name))
        if decided is None:
            decided = self._decided[right, name] = self.access.allows(right, name)
            self.left_out |= not decided
        return decided

    def only(self, rows: Iterable[T], right: str, name_of: Callable[[T], str | bytes]) -> list[T]:
        """The rows that the token may see."""
        return [row for row in rows if self.sees(right, name_of(row))]

    def keys(self, prefix: bytes, entries: Slice[T]) -> Slice[T]:
        """As ``only``, for all keys that begin with the prefix. Quick for any number of them."""
        found = entries.within(self.access.authorizer.readable(prefix))
        self.left_out |= len(found) < len(entries)
        return found

    @property
    def head(self) -> bytes:
        return filtered_head(self.access, self.left_out)

    def rows(self, rows: Sequence[T]) -> list[T]:
        """Rows of a table as they are shown, without those that are hidden."""
        shown = map(_OF_TYPE[type(rows[0])], repeat(self), rows) if rows else ()
        return [row for row in shown if row is not None]

    # Rows of tables: as they are shown, None if they are hidden

    def node(self, node: Node) -> Node | None:
        return node if self.sees("node:read", node.node) else None

    def coordinate(self, coordinate: Coordinate) -> Coordinate | None:
        return coordinate if self.sees("node:read", coordinate.node) else None

    def service(self, service: Service) -> Service | None:
        """Whoever lists instances looks up their nodes too, which may be hidden."""
        return service if self.sees("service:read", service.service) else None

    def check(self, check: Check) -> Check | None:
        sees = self.sees("node:read", check.node)
        return check if sees and (not check.service_id or self.sees("service:read", check.service_name)) else None

    def session(self, session: Session) -> Session | None:
        return session if self.sees("session:read", session.node) else None

    def prepared_query(self, query: PreparedQuery) -> PreparedQuery | None:
        """Those without a name, whose ID is a secret, are only listed for administrators."""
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
        """Who may read the intentions of a source, but not of the destination, sees the rules for this source."""
        sources: list[dict[str, Any]] = intentions.fields["Sources"]
        if self.config_entry(intentions) is not None:
            return sources
        return self.only(sources, right_to_read(INTENTIONS), lambda source: source["Name"])


_OF_TYPE: dict[type, Callable[[Sight, Any], Any]] = {
    Node: Sight.node,
    Coordinate: Sight.coordinate,
    Service: Sight.service,
    Check: Sight.check,
    Session: Sight.session,
    PreparedQuery: Sight.prepared_query,
    ConfigEntry: Sight.config_entry,
}


class SeenStore(Store):
    """The store, for reading only, with what a token may see of catalog, sessions and config entries."""

    def __init__(self, store: Store, sight: Sight) -> None:
        self.applied_index = store.applied_index
        self.epoch = store.epoch
        self.viewer = sight.access.authorizer
        self.watches = store.watches
        self.kv = store.kv  # its readers look at each key by themselves, see kv.py
        self.authority = store.authority  # its roots are public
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
        """Whether something was left out so far."""
        return self.sight.left_out

    def services_by_id(self, node: str) -> list[Service]:
        """Those services of a node whose ID, not name, a rule lets the token see."""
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
    """The query as all but administrators see it: the token that it is executed with is a secret."""
    return msgspec.structs.replace(query, token=HIDDEN) if query.token else query


def seen_by(access: Resolved, store: Store) -> Store:
    """The store as this token may see it."""
    return store if access.authorizer is MANAGE_ALL else SeenStore(store, Sight(access))
