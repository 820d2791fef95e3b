"""Keeps a write out of the Raft log if it would make a service instance too large (model/instance_size.py).

The leader checks this, because the writes of all routes pass through it, and only it knows the pending ones. They
count too: otherwise many concurrent writes could each add a check to what still looks like a small instance.
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, NamedTuple

from pyconsul.errors import ApplyError
from pyconsul.model.catalog import Check, Service
from pyconsul.model.instance_size import InstanceSize, bytes_per_check, count_checks, size_refusal
from pyconsul.model.txn import CheckOp, ServiceOp
from pyconsul.state.catalog import Catalog
from pyconsul.state.fsm.commands import Register, Txn

Done = Callable[[Any], None]
InstanceKey = tuple[str, str]
"""An instance's node name and service ID, in lower case."""


class _Change(NamedTuple):
    """What a write sets in one instance. ``bytes_per_check`` is 0 if it writes only checks."""

    bytes_per_check: int
    check_ids: frozenset[str]


class InstanceGate:
    """The leader's check of registrations and transactions against the size limit of a service instance."""

    def __init__(self) -> None:
        self._pending: dict[InstanceKey, dict[_Change, int]] = {}
        """The admitted changes that have no result yet, with the number of writes that make each."""

    def admit(self, command: Register | Txn, catalog: Catalog, done: Done) -> Done | ApplyError:
        """Returns the error that refuses the command, or else the callback that must get its result for ``done``.

        The error is an ApplyError because only then does anti-entropy go on with other writes.
        """
        changes = _changes_of(command, catalog)
        for key, change in changes.items():
            if text := self._refusal(catalog, key, change):
                return ApplyError(text)
        for key, change in changes.items():
            pending = self._pending.setdefault(key, {})
            pending[change] = pending.get(change, 0) + 1
        return partial(self._finished, changes, done) if changes else done

    def _refusal(self, catalog: Catalog, key: InstanceKey, change: _Change) -> str:
        """Judges the largest size that the instance can reach, whichever of the pending writes succeed."""
        service_id = key[1]
        check_ids = {check_id for _, check_id in catalog.check_table.keys_with("instance", key)}
        before = InstanceSize(count_checks(service_id, check_ids), bytes_per_check(catalog.service_table.get(key)))
        largest = change.bytes_per_check or before.bytes_per_check
        check_ids |= change.check_ids
        for pending in self._pending.get(key, ()):
            largest = max(largest, pending.bytes_per_check)
            check_ids |= pending.check_ids
        return size_refusal(service_id, InstanceSize(count_checks(service_id, check_ids), largest), before)

    def _finished(self, changes: dict[InstanceKey, _Change], done: Done, result: object) -> None:
        for key, change in changes.items():
            pending = self._pending[key]
            pending[change] -= 1
            if not pending[change]:
                del pending[change]
            if not pending:
                del self._pending[key]
        done(result)


def _changes_of(command: Register | Txn, catalog: Catalog) -> dict[InstanceKey, _Change]:
    sizes: dict[InstanceKey, int] = {}
    check_ids: dict[InstanceKey, set[str]] = {}
    for node, row in _written_rows(command):
        if isinstance(row, Service):
            key = node.lower(), row.id.lower()
            # The checks that a transaction has written before the service get the stored name and tags.
            earlier = sizes.get(key) or (bytes_per_check(catalog.service_table.get(key)) if key in check_ids else 0)
            sizes[key] = max(earlier, bytes_per_check(row))
        elif row.service_id:
            check_ids.setdefault((node.lower(), row.service_id.lower()), set()).add(row.check_id.lower())
    return {key: _Change(sizes.get(key, 0), frozenset(check_ids.get(key, ()))) for key in sizes | check_ids}


def _written_rows(command: Register | Txn) -> Iterator[tuple[str, Service | Check]]:
    """Yields the services and checks that the command writes, in their order, each with the name of its node."""
    if isinstance(command, Register):
        if command.service is not None:
            yield command.node.node, command.service
        for check in command.checks:
            yield command.node.node, check
        return
    for op in command.ops:
        if type(op) is ServiceOp and op.verb in ("set", "cas"):
            yield op.service.node, op.service
        elif type(op) is CheckOp and op.verb in ("set", "cas"):
            yield op.check.node, op.check
