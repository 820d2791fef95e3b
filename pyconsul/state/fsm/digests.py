"""Hashes the replicated state by table, so that servers can compare it. Only hashes of one version are comparable."""

from __future__ import annotations

import hashlib
from collections.abc import Generator, Iterable, Iterator
from itertools import chain
from typing import Any

import msgspec

from pyconsul.state import store as parts
from pyconsul.state.fsm.state_stream import row_batches, rows_decoder
from pyconsul.state.store import Store
from pyconsul.state.table import Table

TABLES = {
    parts.KEYS: "keys",
    parts.TOMBSTONES: "tombstones",
    parts.SESSIONS: "sessions",
    parts.NODES: "nodes",
    parts.SERVICES: "services",
    parts.CHECKS: "checks",
    parts.COORDINATES: "coordinates",
    parts.INDEX_TABLE: "indexes",
    parts.AUTOPILOT: "autopilot",
    parts.CA: "connect-ca",
    parts.CONFIG_ENTRIES: "config-entries",
    parts.POLICIES: "acl-policies",
    parts.ROLES: "acl-roles",
    parts.TOKENS: "acl-tokens",
    parts.AUTH_METHODS: "acl-auth-methods",
    parts.BINDING_RULES: "acl-binding-rules",
    parts.FOREIGN: "foreign-records",
    parts.PREPARED_QUERIES: "prepared-queries",
    parts.HISTORY: "history-settings",
    parts.TIMELINE: "timeline",
    parts.CHECK_CHANGES: "check-changes",
    parts.SERVICE_LOSSES: "service-losses",
}
"""The names by which operators know the parts of the state."""

_LATER_INDEXES = ("connect/", "nodes lost")
"""Names in the index table that snapshots of format 1 lack, while a replay of the same entries makes them. They only
decide when a blocking query wakes."""

_encode = msgspec.msgpack.Encoder().encode


class StateDigests:
    """The hashes of the state as it is now. ``tables`` is complete when ``steps`` has ended.

    Of the key history, only the settings count: its pages are packed, purged and lost by each server on its own.
    """

    def __init__(self, store: Store) -> None:
        self.tables: dict[str, bytes] = {}
        self._hashing = {kind: _hashing(store, kind) for kind in store.parts}

    def steps(self) -> Iterator[None]:
        """Each step takes a few milliseconds at most. Entries may be applied between them."""
        while self._hashing:
            kind, hashing = self._hashing.popitem()
            self.tables[TABLES[kind]] = yield from hashing


def _hashing(store: Store, kind: int) -> Generator[None, None, bytes]:
    """Freezes the part's rows now, in the cheapest way that it has. The generator hashes them."""
    part = store.parts[kind]
    if kind == parts.KEYS:
        return _in_order(chain([store.kv.stored_index], part.freeze()))
    if kind == parts.HISTORY:
        return _in_order([store.history.on, *sorted(store.history.excluded)])
    if kind == parts.TOMBSTONES:
        return _in_order(store.kv.tombstones.by_name())
    if kind == parts.INDEX_TABLE:
        # Its names are in lower case, which for some letters outside ASCII depends on the version of Python.
        rows = (row for row in part.freeze() if not row[0].startswith(_LATER_INDEXES))
        return _in_any_order(((name.encode("ascii", "ignore"), index) for name, index in rows), tuple[bytes, int])
    return _in_any_order(part.unsorted_values() if isinstance(part, Table) else part.freeze(), part.row_type)


def _in_order(rows: Iterable[Any]) -> Generator[None, None, bytes]:
    digest = hashlib.sha256()
    for batch in row_batches(rows):
        digest.update(batch)
        yield
    return digest.digest()


def _in_any_order(rows: Iterable[Any], row_type: Any) -> Generator[None, None, bytes]:
    """The sum of the rows' hashes.

    Rows are hashed as a snapshot would restore them: the leader stores the objects of its own commands, in which an int
    may stand for the float that its followers have decoded.
    """
    total, decode = 0, rows_decoder(row_type).decode
    for batch in row_batches(rows):
        total += sum(int.from_bytes(hashlib.sha256(_encode(row)).digest()) for row in decode(batch))
        yield
    return hashlib.sha256(b"%x" % total).digest()
