"""Records when each health check changed its status, and when each service last lost a passing instance.

Both tables are replicated, compared between servers and saved in Raft's snapshots, but not in archives. For what users
see of them, read api/catalog/health_summary.py. The checks alone cannot tell when an outage began, because the last
passing instance may be gone, and failing ones may have been added since. A check takes about 200 bytes with one change
and 260 with eight, and up to 120 more for copies of its names.

Times are by the leader's clock, and say when the catalog learned of a change: for a dead node, when gossip declared it
failed. No time is known for a change before the cluster reached data format 5 or before a restore, nor for an outage
that began with the deregistration of a node with over 250 instances.

Code that writes to the catalog first reports the rows that it is about to change. After the log entry, ``record``
compares those rows with the catalog, so neither a rollback nor an intermediate state leaves a trace. The time comes
from the entry's audit header. The entries into which the deregistration of a large node is split have no such header.
"""

from collections.abc import Callable, Iterable
from struct import Struct
from typing import Any, NamedTuple

from pyconsul.model.catalog import CRITICAL, PASSING, WARNING, Check, Service
from pyconsul.state.catalog import Catalog

CHANGES_MAX = 8
"""The number of status changes that are kept for each check. This number is part of the data format."""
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
    """One change of a health check's status.

    ``at`` is the leader's time, in milliseconds since 1970. ``registered`` means that the check was registered with
    this status.
    """

    at: int
    status: str
    registered: bool


def changes_in(row: CheckRow | None) -> list[StatusChange]:
    """Unpacks the status changes in a check's row, newest first."""
    packed = row[2] if row else b""
    return [StatusChange(at, _STATUSES[code], registered) for at, code, registered in CHANGE.iter_unpack(packed)]


def key_of(node: str, id_: str) -> Key:
    """Returns the lower-case primary key of a check or instance, reusing lower-case strings to save memory."""
    return node if node.islower() else node.lower(), id_ if id_.islower() else id_.lower()


class KeyedRows[K, V]:
    """A simple table without secondary indexes or rollback. Its rows are in the order in which the log added them."""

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
    """The times at which checks changed their status and services lost a passing instance.

    For a check or service without a row, the time is unknown. Nothing is recorded unless ``on`` is true, which requires
    a data format that can store the rows.
    """

    def __init__(self, catalog: Catalog) -> None:
        self.on = False
        self.checks: KeyedRows[Key, CheckRow] = KeyedRows(CheckRow, lambda row: key_of(row[0], row[1]))
        self.losses: KeyedRows[str, LossRow] = KeyedRows(LossRow, lambda row: row[0].lower())
        self.has_notes = False
        self._catalog = catalog
        self._checks_before: dict[Key, Check | None] = {}
        self._passed_before: dict[Key, str | None] = {}
        """For each reported instance, its service's name if it was passing before the current log entry, else None."""
        self._services_before: dict[str, tuple[str, bool]] = {}
        """For each reported service, by lower-case name: its spelling, and whether it existed before the log entry."""

    def note_check(self, old: Check | None, new: Check | None) -> None:
        """Remembers a check's state for ``record`` to compare. Call it before the check is written or deleted."""
        if not self.on or (old and new and (old.status, old.service_id) == (new.status, new.service_id)):
            return
        self.has_notes = True
        for check in filter(None, (old, new)):
            self._checks_before.setdefault(key_of(check.node, check.check_id), old)
            if check.status == PASSING:  # Adding or removing a passing check changes no instance's health.
                continue
            if not check.service_id:
                self._note_instances(check.node, self._catalog.services_of_node(check.node))
            elif service := self._catalog.service(check.node, check.service_id):
                self.note_instance(service)

    def note_instance(self, service: Service) -> None:
        """Remembers whether a service instance is passing, for ``record`` to compare.

        Call it before the instance is written or deleted, once with the old record and once with the new one.
        """
        if self.on:
            self.has_notes = True
            self._note_instances(service.node, [service])

    def _note_instances(self, node: str, services: list[Service]) -> None:
        node_passes = None  # Only a new note looks at the node's checks, of which one entry may write thousands.
        for service in services:
            key, name = key_of(node, service.id), service.service.lower()
            if key not in self._passed_before:
                if node_passes is None:
                    node_passes = self._checks_pass(key_of(node, ""))
                self._passed_before[key] = self._passing_service(key) if node_passes else None
            if name not in self._services_before:
                self._services_before[name] = service.service, self._catalog.service_table.has("name", name)

    def record(self, at: int) -> None:
        """Records the status changes that the current log entry has made, with the time ``at``.

        If ``at`` is 0, the time is unknown, and the stored times of the changed checks and services are dropped.
        """
        for key, old in self._checks_before.items():
            self._record_check(key, old, at)
        passed = [(key, name) for key, name in self._passed_before.items() if name]
        failing = {node for node in {key[0] for key, _ in passed} if not self._checks_pass((node, ""))}
        lost = {name for key, name in passed if key[0] in failing or self._passing_service(key) != name}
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
        """Returns an instance's lower-case service name if it exists and its own checks pass, and None otherwise."""
        service = self._catalog.service_table.get(key)
        return service.service.lower() if service is not None and self._checks_pass(key) else None

    def _checks_pass(self, key: Key) -> bool:
        """Returns whether all checks of an instance pass, or with an empty ID all checks of the node itself."""
        for check in self._catalog.check_table.find("instance", key):  # noqa: SIM110 - all() with a generator is slower
            if check.status != PASSING:
                return False
        return True


def _identity(check: Check) -> tuple[int, str]:
    """Returns a value that changes if a check is deleted and registered again, or is moved to another instance."""
    return check.create_index, check.service_id.lower()
