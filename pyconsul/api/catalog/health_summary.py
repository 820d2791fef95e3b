"""Summarizes how failing checks affect services, and which checks flap.

An instance passes if all its checks and those of its node pass. A service without a passing instance has an outage,
also if all its instances are in maintenance. A service is degraded if it has a passing instance, and another that is
critical or has a warning. A sidecar proxy counts as a service of its own. The start of an outage is withheld from a
token that may not read all instances of the service, because it may stem from a hidden instance.

The web UI's overview and ``pyconsul health`` both show this summary, in the order chosen here. It is computed for each
request, from the state at one index, in short steps that do not block the event loop.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pyconsul.api.acl_filter import AclFilter
from pyconsul.model.catalog import NODE_MAINTENANCE, PASSING, SERVICE_MAINTENANCE, Check, Service
from pyconsul.model.healthy import is_healthy
from pyconsul.state.status_history import CHANGE, Key, StatusChange, changes_in, key_of
from pyconsul.state.store import Store
from pyconsul.system.time_slices import in_batches

FLAPPING_CHANGES, FLAPPING_WINDOW_MS = 4, 15 * 60_000
"""The threshold for flapping: a check's status has changed at least this many times within this window."""

STATES = ("Passing", "Maintenance", "Warning", "Critical")
"""The states of a service instance, from best to worst. It has the worst state among its own and its node's checks."""
_PASSING, _MAINTENANCE, _WARNING, _CRITICAL = range(len(STATES))


class ServiceEffect:
    """The effect of failing checks on one service.

    ``counts`` holds the number of instances in each of ``STATES``. ``since`` is the time at which the service lost its
    last passing instance, or 0.
    """

    __slots__ = ("counts", "is_selected", "name", "since")

    def __init__(self, name: str) -> None:
        self.name = name
        self.counts = [0] * len(STATES)
        self.since = 0
        self.is_selected = False


class CheckTimes(NamedTuple):
    """A health check with the history of its status.

    ``changes`` is ordered newest first. ``flaps`` is the number of recent changes if the check flaps, or else 0.
    """

    check: Check
    changes: list[StatusChange]
    flaps: int


def check_times(check: Check, changes: list[StatusChange], now_ms: int) -> CheckTimes:
    """Combines a check with its status changes, and determines whether it flaps.

    A change may seem to lie in the future, because its timestamp comes from the leader's clock.
    """
    recent = sum(not each.registered and abs(now_ms - each.at) < FLAPPING_WINDOW_MS for each in changes)
    return CheckTimes(check, changes, recent if recent >= FLAPPING_CHANGES else 0)


class HealthSummary:
    """A summary of the unhealthy services and checks, as of the moment at which this object is created.

    If ``service`` or ``node`` is not empty, the summary is limited to that service or node. Once ``steps`` is
    exhausted, ``services`` holds the affected services, and ``checks`` the checks that fail or flap.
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
        """The worst state among the failing checks, by node and service ID. Node checks have an empty service ID."""
        self._of_service: set[Key] = set()
        """The keys of the instances of ``service``, and of their nodes."""
        self._effects: dict[str, ServiceEffect] = {}
        self._ranked: list[tuple[bool, bool, float, str]] = []

    def steps(self) -> Iterator[bytes]:
        """Computes the summary, yielding after every few milliseconds of work.

        Raft log entries may be applied between the steps.
        """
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
        """Returns whether a check's packed status history is long and recent enough that the check might flap.

        This cheap test avoids decoding the history of most passing checks.
        """
        is_long = len(packed) >= FLAPPING_CHANGES * CHANGE.size
        return is_long and self._now_ms - CHANGE.unpack_from(packed)[0] < FLAPPING_WINDOW_MS

    def _count_instances(self, instances: Sequence[Service]) -> None:
        for instance in instances:
            name, node = instance.service.lower(), instance.node.lower()
            if self._service not in ("", name):
                continue
            if not self._is_readable(instance):
                # Hide the start of the service's outage: it may stem from an instance that the token may not read.
                self._losses.pop(name, None)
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
        # The node's own record may spell the node name in a different letter case.
        node = (self._catalog.node(instance.node) or instance).node
        return self._acl_filter.allows("node:read", node) and self._acl_filter.service(instance) is not None

    def _is_listed(self, times: CheckTimes) -> bool:
        key = key_of(times.check.node, times.check.service_id)
        return (
            self._node in ("", key[0])
            and (not self._service or key in self._of_service)
            and (self._acl_filter is None or self._acl_filter.check(times.check) is not None)
        )

    def _rank_services(self, names: Sequence[str]) -> None:
        """Computes the sort keys of the services that are down or degraded.

        Services without a passing instance come first, starting with the newest outage. Degraded services follow, by
        their share of passing instances.
        """
        for name in names:
            effect = self._effects[name]
            passing, _, warning, critical = effect.counts
            if effect.is_selected and not passing:
                effect.since = self._losses.get(name, ("", 0))[1]
                self._ranked.append((False, not critical, -effect.since if warning or critical else 1, name))
            elif effect.is_selected and (warning or critical):
                self._ranked.append((True, not critical, passing / sum(effect.counts), name))


def _state_of_failing(check: Check) -> int:
    """Classifies a failing check as maintenance, warning or critical. An unknown status counts as a warning."""
    if check.check_id == NODE_MAINTENANCE or check.check_id.startswith(SERVICE_MAINTENANCE):
        return _MAINTENANCE
    return _WARNING if is_healthy([check.status], only_passing=False) else _CRITICAL
