"""Refuses definitions that would make one of the agent's service instances too large (model/instance_size.py).

The leader would refuse them too, but only after the agent has accepted and stored them.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence, Set

from pyconsul.errors import CallerError
from pyconsul.local.definitions import CheckDefinition
from pyconsul.local.state import LocalState
from pyconsul.model.catalog import Service
from pyconsul.model.instance_size import ABSENT, InstanceSize, bytes_per_check, count_checks, size_refusal


def limit_registration(
    state: LocalState, service: Service, checks: Iterable[CheckDefinition], replace_checks: bool = False
) -> None:
    """Verifies that the agent may take this service with these checks, and raises CallerError (400) otherwise."""
    existing = {check.record.check_id for check in state.checks_of(service.id)}
    wanted = {check.check_id for check in checks}.union(() if replace_checks else existing)
    old = state.services.get(service.id)
    _limit(service, wanted, ABSENT if old is None else _size(old, existing))


def limit_configured(
    services: Sequence[tuple[Service, Sequence[CheckDefinition]]], checks: Iterable[CheckDefinition]
) -> None:
    """Verifies that no service of the configuration files is too large, and raises CallerError otherwise.

    ``checks`` are those that the files define outside of a service.
    """
    further: defaultdict[str, set[str]] = defaultdict(set)
    for check in checks:
        further[check.service_id].add(check.check_id)
    for service, own in services:
        _limit(service, further[service.id].union(check.check_id for check in own), ABSENT)


def _size(service: Service, check_ids: Set[str]) -> InstanceSize:
    return InstanceSize(count_checks(service.id, check_ids), bytes_per_check(service))


def _limit(service: Service, check_ids: Set[str], before: InstanceSize) -> None:
    if text := size_refusal(service.id, _size(service, check_ids), before):
        raise CallerError(text)
