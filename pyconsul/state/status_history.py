"""When each check changed its status, and when each service last lost a passing instance.

Both tables are replicated, verified and in Raft's snapshots, but not in archives. What users see of them:
docs/reference/http/ui.md, "Status history". The checks alone cannot date an outage, because the last passing instance
may be gone, and failing ones may have come since. A check takes about 200 bytes with one change and 260 with eight, and
up to 120 more for copies of its names.

Writers note what they are about to change. After the log entry, ``record`` compares that with the catalog, so neither a
rollback nor a state in the middle of an entry leaves a trace. The time is from the entry's audit header; the entries
into which the deregistration of a large node is split have none.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from struct import Struct
from typing import Any, Generic, NamedTuple, TypeVar

from pyconsul.model.catalog import CRITICAL, PASSING, WARNING, Check, Service
from pyconsul.state.catalog import Catalog

K = TypeVar("K")
V = TypeVar("V")

CHANGES_MAX = 8
"""The changes that are kept for each check. This is part of the data format."""
CHANGE = Struct(">QB?")
"""A ``StatusChange`` as it is stored, with the position of its status in ``_STATUSES``."""
_UNKNOWN = "unknown"
_STATUSES = (PASSING, WARNING, CRITICAL, _UNKNOWN)

Key = tuple[str, str]
CheckRow = tuple[str, str, bytes]
"""The node, the check's ID, and its packed changes, the newest first."""
LossRow = tuple[str, int]
"""The name of a service, and when it last lost a passing instance; or when it was registered, if it has lost none."""


class StatusChange(NamedTuple):
    """``at``: the leader's time, in milliseconds since 1970. ``registered``: the check began with this status."""

    at: int
    status: str
    registered: bool


def changes_in(row: CheckRow | None) -> list[StatusChange]:
    """The changes of a check, the newest first."""
    packed = row[2] if row else b""
    return [StatusChange(at, _STATUSES[code], registered) for at, code, registered in CHANGE.iter_unpack(packed)]


def key_of(node: str, id_: str) -> Key:
    """The catalog's key of a check or an instance. To save memory, names in lower case are not copied."""
    return node if node.islower() else node.lower(), id_ if id_.islower() else id_.lower()


class KeyedRows(Generic[K, V]):
    """A part of the state without indexes or a journal. Its rows are in the order in which the log has added them."""

    def __init__(self, row_type: Any, key_of_row: Callable[[V], K]) -> None:
        self.row_type = row_type
        self.rows: dict[K, V] = {}
        self._key_of = key_of_row

    def freeze(self) -> list[V]:
        return list(self.rows.values())

    def load(self, rows: Iterable[V]) -> None:
        self.rows = {}
        self.extend(rows)

    def extend(self, rows: Iterable[V]) -> None:
        self.rows.update((self._key_of(row), row) for row in rows)


class StatusHistory:
    """A check or service without a row has no known time. ``on``: the data format has a place for the rows."""

    def __init__(self, catalog: Catalog) -> None:
        self.on = False
        self.checks: KeyedRows[Key, CheckRow] = KeyedRows(CheckRow, lambda row: key_of(row[0], row[1]))
        self.losses: KeyedRows[str, LossRow] = KeyedRows(LossRow, lambda row: row[0].lower())
        self.has_notes = False
        self._catalog = catalog
        self._checks_before: dict[Key, Check | None] = {}
        self._passed_before: dict[Key, str | None] = {}
        """By instance, the result of ``_passing_service`` before the current log entry."""
        self._services_before: dict[str, tuple[str, bool]] = {}
        """By name in lower case: the name as it is spelled, and whether the service existed."""

    def note_check(self, old: Check | None, new: Check | None) -> None:
        """Call it before a check is written or deleted."""
        if not self.on or (old and new and (old.status, old.service_id) == (new.status, new.service_id)):
            return
        self.has_notes = True
        for check in filter(None, (old, new)):
            self._checks_before.setdefault(key_of(check.node, check.check_id), old)
            if check.status == PASSING:  # adding or removing it changes no instance's health
                continue
            if not check.service_id:
                for each in self._catalog.services_of_node(check.node):
                    self.note_instance(each)
            elif service := self._catalog.service(check.node, check.service_id):
                self.note_instance(service)

    def note_instance(self, service: Service) -> None:
        """Call it before an instance is written or deleted, with its old record and with its new one."""
        if not self.on:
            return
        self.has_notes = True
        key, name = key_of(service.node, service.id), service.service.lower()
        if key not in self._passed_before:
            self._passed_before[key] = self._passing_service(key)
        if name not in self._services_before:
            self._services_before[name] = service.service, self._catalog.service_table.has("name", name)

    def record(self, at: int) -> None:
        """Records what a log entry has changed. If its time is unknown (0), the times that it outdates are dropped."""
        for key, old in self._checks_before.items():
            self._record_check(key, old, at)
        lost = {name for key, name in self._passed_before.items() if name and self._passing_service(key) != name}
        for name, (spelling, existed) in self._services_before.items():
            is_changed = name in lost or not existed
            if not self._catalog.service_table.has("name", name) or (is_changed and not at):
                self.losses.rows.pop(name, None)
            elif is_changed:
                self.losses.rows[name] = spelling, at
        self._checks_before, self._passed_before, self._services_before = {}, {}, {}
        self.has_notes = False

    def _record_check(self, key: Key, old: Check | None, at: int) -> None:
        rows, new = self.checks.rows, self._catalog.check_table.get(key)
        is_new = old is None or new is None or _identity(old) != _identity(new)
        if old and new and not is_new and old.status == new.status:
            return
        earlier = rows.pop(key, None)
        if new and at:
            change = CHANGE.pack(at, _STATUSES.index(new.status if new.status in _STATUSES else _UNKNOWN), is_new)
            kept = earlier[2][: CHANGE.size * (CHANGES_MAX - 1)] if earlier and not is_new else b""
            rows[key_of(new.node, new.check_id)] = new.node, new.check_id, change + kept

    def _passing_service(self, key: Key) -> str | None:
        """The instance's service in lower case, if the instance exists, and its checks and its node's all pass."""
        service = self._catalog.service_table.get(key)
        if service is None or any(check.status != PASSING for check in self._catalog.checks_of_instance(*key)):
            return None
        return service.service.lower()


def _identity(check: Check) -> tuple[int, str]:
    """Differs if a check was registered anew, or for another instance."""
    return check.create_index, check.service_id.lower()
