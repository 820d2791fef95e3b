"""Computes the results of alias checks, which mirror the worst check of a service or node. It does no IO."""

from collections.abc import Iterable

from pyconsul.local.definitions import CheckDefinition, StatusAndOutput
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING, Check


def alias_result(alias: CheckDefinition, found: bool, checks: Iterable[Check]) -> StatusAndOutput:
    """Returns the status and output of an alias check, from the worst check of its target.

    ``found`` says whether the target service exists. ``checks`` are all checks on the target node. The node's own
    checks count for every service.
    """
    service_id = alias.alias_service
    if service_id and not found:
        return CRITICAL, f"Service {service_id} could not be found on node {alias.alias_node}"
    counting = [
        check
        for check in checks
        if check.check_id != alias.check_id and check.service_id in ("", service_id)
    ]  # fmt: skip
    for status in (CRITICAL, WARNING):
        for check in counting:
            if check.status == status:
                return status, f'Aliased check "{check.name}" failing: {check.output}'
    return PASSING, "All checks passing." if counting else "No checks found."
