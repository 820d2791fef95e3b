"""Hashes the replicated state by table, so that servers can compare it. Only hashes of one version are comparable."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator
from typing import Any

import msgspec

from pyconsul.state import store as parts
from pyconsul.state.fsm.state_stream import row_batches, rows_decoder
from pyconsul.state.store import Store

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
}
"""The names by which operators know the parts of the state."""

_PLAIN = (parts.KEYS, parts.TOMBSTONES, parts.HISTORY)
"""Parts whose rows have only one encoding: they have no floats."""

_encode = msgspec.msgpack.Encoder().encode


class StateDigests:
    """The hashes of the state as it is now. ``tables`` is complete when ``steps`` has ended.

    Of the key history, only the settings count: its pages are packed, purged and lost by each server on its own.
    """

    def __init__(self, store: Store) -> None:
        self.tables: dict[str, bytes] = {}
        self._types = {kind: part.row_type for kind, part in store.parts.items()}
        self._rows: dict[int, Iterable[Any]] = {
            kind: part.freeze() for kind, part in store.parts.items() if kind != parts.HISTORY
        }
        self._rows[parts.HISTORY] = [store.history.on, *sorted(store.history.excluded)]
        self._kv_index = store.kv.stored_index

    def steps(self) -> Iterator[None]:
        """Each step takes about a millisecond. Entries may be applied between them."""
        while self._rows:
            kind, rows = self._rows.popitem()
            digest = hashlib.sha256(_encode(self._kv_index) if kind == parts.KEYS else b"")
            decode = rows_decoder(self._types[kind]).decode
            for batch in row_batches(rows):
                if kind in _PLAIN:
                    digest.update(batch)
                else:  # the leader stores a command's own objects, in which an int may stand for an equal float
                    digest.update(b"".join(map(_encode, decode(batch))))
                yield
            self.tables[TABLES[kind]] = digest.digest()
