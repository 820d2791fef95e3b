"""Keeps a service's check running under another ID when a check of another service takes its own. It does no IO.

A node has one check for each ID, whatever its case. Without its check, a dead service would count as healthy.

TTL checks are not kept. A report names only the check's ID, so nothing tells which service has sent it. Under a new ID
a live service would get no reports and fail, and with both services' reports a dead one would still pass.
"""

from collections.abc import Callable, Iterable, Sequence

from msgspec.structs import replace

from pyconsul.local.definitions import CheckDefinition, LocalCheck
from pyconsul.local.state import LocalState

DISPLACED_PREFIX = "_displaced:"


def displaced_id(check: CheckDefinition) -> str:
    """Returns the ID under which a check runs on after it has lost its own."""
    return f"{DISPLACED_PREFIX}{check.service_id}:{check.check_id}"


def are_displaced(checks: Iterable[LocalCheck]) -> list[str]:
    """Returns the IDs of those of the given checks that have lost their own."""
    return [check.record.check_id for check in checks if check.record.check_id.startswith(DISPLACED_PREFIX)]


def with_own_ids(checks: Sequence[CheckDefinition]) -> list[CheckDefinition]:
    """Returns a configuration's checks, with another ID for each that a later one displaces."""
    last = {check.check_id.lower(): check for check in checks}
    return [_displaced(check) if _displaces(last[check.check_id.lower()], check) else check for check in checks]


def make_room(
    state: LocalState, check: CheckDefinition, now: float, is_kept: Callable[[CheckDefinition], bool] = lambda old: True
) -> dict[str, str]:
    """Prepares the state for a check that is about to be added. Returns the new IDs of checks, by their former IDs.

    Other services' checks with its ID are displaced, if ``is_kept`` says so. If the check itself was displaced, it gets
    its ID back. Each keeps its own status.
    """
    renamed = {}
    for check_id in state.check_spellings.of(check.check_id):
        old = state.checks[check_id]
        if _displaces(check, old.definition) and is_kept(old.definition):
            renamed[check_id] = _rename(state, old, _displaced(old.definition), now)
    if (own := state.checks.get(own_id := displaced_id(check))) is not None:
        renamed[own_id] = _rename(state, own, check, now)
    return renamed


def _displaces(new: CheckDefinition, old: CheckDefinition) -> bool:
    """Returns whether ``old`` is a probe of a service, and ``new``, which has the same ID, is not of that service."""
    return old.kind not in ("", "ttl") and old.service_id.lower() not in ("", new.service_id.lower())


def _displaced(check: CheckDefinition) -> CheckDefinition:
    return replace(check, check_id=displaced_id(check))


def _rename(state: LocalState, old: LocalCheck, new: CheckDefinition, now: float) -> str:
    state.remove_check(old.record.check_id)
    state.restore_status(state.add_check(new, now), old.record.status, old.record.output)
    return new.check_id
