"""Warns of checks that share an ID. A node keeps only one of them, so that a dead service may pass."""

from collections.abc import Callable, Iterable, Sequence

from pyconsul.codec.quote import quote, shortened
from pyconsul.local.definitions import CheckDefinition
from pyconsul.model.catalog import Check, Service

OWNERS_SHOWN_MAX = 3

AnyCheck = Check | CheckDefinition


def shared_id_warnings(
    checks: Iterable[AnyCheck], existing: Callable[[str], Iterable[AnyCheck | None]] = lambda check_id: ()
) -> list[str]:
    """Returns a warning for each check ID that is used twice, ignoring case as the catalog does.

    An ID is used twice if different ``checks`` have it, or if one of them takes it from an existing check of another
    service or of the node. ``existing(check_id)`` returns the checks that the node already has with this ID.
    """
    by_id: dict[str, list[AnyCheck]] = {}
    for check in checks:
        given = by_id.setdefault(check.check_id.lower(), [])
        if not given or check != given[-1]:
            given.append(check)
    warnings = []
    for given in by_id.values():
        check_id, owners = given[0].check_id, [check.service_id for check in given]
        same = {owner.lower() for owner in owners}  # The catalog ignores the case of service IDs, too.
        owners[:0] = [old.service_id for old in existing(check_id) if old and old.service_id.lower() not in same]
        if len(owners) > 1:
            warnings.append(_warning(check_id, owners))
    return warnings


def checks_in_files(
    services: Iterable[tuple[Service, Sequence[CheckDefinition]]], checks: Iterable[CheckDefinition]
) -> list[CheckDefinition]:
    """Returns all checks of a configuration. If a service is defined twice, only its later definition counts."""
    latest = {service.id: own for service, own in services}
    return [*(check for own in latest.values() for check in own), *checks]


def _warning(check_id: str, service_ids: Sequence[str]) -> str:
    distinct = list(dict.fromkeys(service_ids))
    owners = [f"service {quote(shortened(each))}" if each else "the node" for each in distinct[:OWNERS_SHOWN_MAX]]
    if len(distinct) > OWNERS_SHOWN_MAX:
        owners.append(f"{len(distinct) - OWNERS_SHOWN_MAX} more")
    return (
        f"Check ID {quote(shortened(check_id))} is given to {len(service_ids)} checks, of {' and '.join(owners)}. A "
        "node keeps only one check for an ID, whatever its case, and a service without a check counts as healthy. "
        "Give each check its own ID"
    )
