"""The effect of the failing checks on services, and the checks that flap (docs/reference/http/ui.md).

The web UI's overview and ``pyconsul health`` both show this summary, in its order. It is computed for each request,
from one state, in time slices.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pyconsul.api.acl_filter import AclFilter
from pyconsul.model.catalog import NODE_MAINTENANCE, PASSING, SERVICE_MAINTENANCE, WARNING, Check, Service
from pyconsul.state.status_history import CHANGE, Key, StatusChange, changes_in, key_of
from pyconsul.state.store import Store
from pyconsul.system.time_slices import in_batches

FLAPPING_CHANGES, FLAPPING_WINDOW_MS = 4, 15 * 60_000
"""A check flaps if its status has changed so often within this time."""

STATES = ("Passing", "Maintenance", "Warning", "Critical")
"""The states of an instance. It has the last one that any of its own checks, or of its node's, has."""
_PASSING, _MAINTENANCE, _WARNING, _CRITICAL = range(len(STATES))


class ServiceEffect:
    """``counts``: its instances, by ``STATES``. ``since``: when it lost its last passing instance, or 0."""

    __slots__ = ("counts", "is_selected", "name", "since")

    def __init__(self, name: str) -> None:
        self.name = name
        self.counts = [0] * len(STATES)
        self.since = 0
        self.is_selected = False


class CheckTimes(NamedTuple):
    """``changes``: the newest first. ``flaps``: the number of recent changes if the check flaps, else 0."""

    check: Check
    changes: list[StatusChange]
    flaps: int


def check_times(check: Check, changes: list[StatusChange], now_ms: int) -> CheckTimes:
    """A change may lie in the future, because it has the time of the leader's clock."""
    recent = sum(not each.registered and abs(now_ms - each.at) < FLAPPING_WINDOW_MS for each in changes)
    return CheckTimes(check, changes, recent if recent >= FLAPPING_CHANGES else 0)


class HealthSummary:
    """Of the state at its creation. ``service``, ``node``: if not empty, only what concerns these.

    When ``steps`` has ended, ``services`` has the affected services and ``checks`` those that fail or flap.
    """

    def __init__(self, store: Store, acl_filter: AclFilter, now_ms: int, service: str, node: str) -> None:
        self.services: list[ServiceEffect] = []
        self.checks: list[CheckTimes] = []
        self._catalog = store.catalog
        self._all_checks = store.catalog.check_table.unsorted_values()
        self._instances = store.catalog.service_table.unsorted_values()
        self._changes = store.status_history.checks.rows.copy()
        self._losses = store.status_history.losses.rows.copy()
        self._acl_filter = None if acl_filter.access.authorizer.reads_catalog else acl_filter
        self._now_ms = now_ms
        self._service, self._node = service.lower(), node.lower()
        self._noted: list[CheckTimes] = []
        self._states: dict[Key, int] = {}
        """By instance, the worst state of its own checks if one fails. A node's checks have an empty instance ID."""
        self._of_service: set[Key] = set()
        """The keys of the instances of ``service``, and of their nodes."""
        self._effects: dict[str, ServiceEffect] = {}
        self._ranked: list[tuple[bool, bool, float, str]] = []

    def steps(self) -> Iterator[bytes]:
        """Each step takes a few milliseconds at most. Entries may be applied between them."""
        yield from in_batches(self._all_checks, self._note_checks)
        if self._noted:
            yield from in_batches(self._instances, self._count_instances)
            yield from in_batches(self._noted, lambda some: self.checks.extend(filter(self._is_listed, some)))
            yield from in_batches(list(self._effects), self._rank_services)
            self.services = [self._effects[rank[-1]] for rank in sorted(self._ranked)]

    def _note_checks(self, checks: Sequence[Check]) -> None:
        for check in checks:
            row, fails = self._changes.get((check.node.lower(), check.check_id.lower())), check.status != PASSING
            if fails:
                key = key_of(check.node, check.service_id)
                self._states[key] = max(self._states.get(key, _PASSING), _state_of_failing(check))
            elif row is None or not self._may_flap(row[2]):
                continue
            times = check_times(check, changes_in(row), self._now_ms)
            if fails or times.flaps:
                self._noted.append(times)

    def _may_flap(self, packed: bytes) -> bool:
        """A shortcut that spares most passing checks the decoding of their changes."""
        is_long = len(packed) >= FLAPPING_CHANGES * CHANGE.size
        return is_long and self._now_ms - CHANGE.unpack_from(packed)[0] < FLAPPING_WINDOW_MS

    def _count_instances(self, instances: Sequence[Service]) -> None:
        for instance in instances:
            name, node = instance.service.lower(), instance.node.lower()
            if self._service not in ("", name):
                continue
            if not self._is_readable(instance):
                self._losses.pop(name, None)  # that time may be of an instance that the token does not see
                continue
            own, of_node = (node, instance.id.lower()), (node, "")
            effect = self._effects.get(name) or self._effects.setdefault(name, ServiceEffect(instance.service))
            effect.counts[max(self._states.get(own, _PASSING), self._states.get(of_node, _PASSING))] += 1
            effect.is_selected |= self._node in ("", node)
            if self._service:
                self._of_service.update((own, of_node))

    def _is_readable(self, instance: Service) -> bool:
        if self._acl_filter is None:
            return True
        node = (self._catalog.node(instance.node) or instance).node  # the node's own row may have another case
        return self._acl_filter.allows("node:read", node) and self._acl_filter.service(instance) is not None

    def _is_listed(self, times: CheckTimes) -> bool:
        key = key_of(times.check.node, times.check.service_id)
        return (
            self._node in ("", key[0])
            and (not self._service or key in self._of_service)
            and (self._acl_filter is None or self._acl_filter.check(times.check) is not None)
        )

    def _rank_services(self, names: Sequence[str]) -> None:
        """Outages come first, the newest one first. Degraded services follow, by the share of passing instances."""
        for name in names:
            effect = self._effects[name]
            passing, _, warning, critical = effect.counts
            if effect.is_selected and not passing:
                effect.since = self._losses.get(name, ("", 0))[1]
                self._ranked.append((False, not critical, -effect.since if warning or critical else 1, name))
            elif effect.is_selected and (warning or critical):
                self._ranked.append((True, not critical, passing / sum(effect.counts), name))


def _state_of_failing(check: Check) -> int:
    """A status that Consul does not define counts as critical."""
    if check.check_id == NODE_MAINTENANCE or check.check_id.startswith(SERVICE_MAINTENANCE):
        return _MAINTENANCE
    return _WARNING if check.status == WARNING else _CRITICAL
