"""Hashes the replicated state table by table, so that servers can compare their states.

Hashes are comparable only between servers of the same pyconsul version.
"""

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
"""The name of each table in ``Store.parts``, as it is shown to operators."""

_LATER_INDEXES = ("connect/", "nodes lost")
"""The prefixes of the index table's entries that are left out of the hash.

Snapshots of data format 1 lack these entries, while replaying the same log creates them, so healthy servers may differ.
They only decide when a blocking query wakes.
"""

_encode = msgspec.msgpack.Encoder().encode


class StateDigests:
    """The hashes of the store's tables at the moment this object is created. Exhaust ``steps`` to fill ``tables``.

    Only the settings of the key history are hashed, because each server compresses, purges and may lose the history's
    pages independently.
    """

    def __init__(self, store: Store) -> None:
        self.tables: dict[str, bytes] = {}
        self._hashing = {kind: _hashing(store, kind) for kind in store.parts}

    def steps(self) -> Iterator[None]:
        """Computes the hashes, yielding every few milliseconds. Log entries may be applied between the steps."""
        while self._hashing:
            kind, hashing = self._hashing.popitem()
            self.tables[TABLES[kind]] = yield from hashing


def _hashing(store: Store, kind: int) -> Generator[None, None, bytes]:
    """Captures a table's current rows as cheaply as it can, and returns a generator that hashes them in steps."""
    part = store.parts[kind]
    if kind == parts.KEYS:
        return _in_order(chain([store.kv.stored_index], part.freeze()))
    if kind == parts.HISTORY:
        return _in_order([store.history.on, *sorted(store.history.excluded)])
    if kind == parts.TOMBSTONES:
        return _in_order(store.kv.tombstones.by_name())
    if kind == parts.INDEX_TABLE:
        # Non-ASCII letters are left out of the names, because their lower case can depend on the version of Python.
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
    """Hashes rows regardless of their order, by summing the hashes of the rows. Yields after each batch.

    Each row is first encoded and decoded, as by a snapshot. The leader stores the objects of its own commands, which
    may have an int where the followers have decoded a float.
    """
    total, decode = 0, rows_decoder(row_type).decode
    for batch in row_batches(rows):
        total += sum(int.from_bytes(hashlib.sha256(_encode(row)).digest()) for row in decode(batch))
        yield
    return hashlib.sha256(b"%x" % total).digest()
