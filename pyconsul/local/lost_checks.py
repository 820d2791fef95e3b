"""Creates the critical checks that stand in for checks whose files are damaged. It does no IO.

Without a stand-in, a service would count as healthy because its check or its maintenance mode is gone. A stand-in is
stored like any other check. Its ID contains the beginning of the damaged file's name, which is the hash of the lost
check's ID.

Maintenance mode needs no stand-in, because everything but its reason can be restored from the file's name. So on a full
disk, an empty file is enough to preserve it.
"""

from collections.abc import Collection, Iterable, Sequence
from pathlib import Path

from pyconsul.local.definitions import CheckDefinition, LocalCheck
from pyconsul.local.persistence import hashes_of
from pyconsul.local.state import maintenance_id

STAND_IN_PREFIX = "_lost_check:"
HASH_LENGTH = 16
UNKNOWN = "unknown"
"""Replaces the hash in a stand-in's ID if the lost checks may have belonged to any service."""
NUMBERED_MAX = 8
"""How many default check IDs ``service:ID:N`` of each service are compared with the name of a damaged file."""
LOST_REASON = "The reason was lost: the agent's disk was full, or its file was damaged."


def stand_ins(damaged: Sequence[tuple[Path, str | None]], service_ids: Collection[str]) -> list[CheckDefinition]:
    """Returns the definitions of the critical checks that replace checks whose files are damaged.

    ``damaged`` has the files, each with the hash of its service's ID if that is known. If a file's service cannot be
    determined, every service gets a stand-in.
    """
    by_hash = {hashes_of(each)[0]: each for each in ("", *service_ids)}
    by_default_id = _default_ids(service_ids) if any(owner is None for _, owner in damaged) else {}
    found, unknown = [], []
    for path, owner in damaged:
        service_id = by_default_id.get(path.stem) if owner is None else by_hash.get(owner)
        if service_id is not None and path.stem in hashes_of(maintenance_id(service_id)):
            found.append(_maintenance(service_id))
        elif service_id is not None:
            found.append(_stand_in(path.stem[:HASH_LENGTH], service_id, path))
        elif owner is None:
            unknown.append(path)
    return found + [_stand_in(UNKNOWN, each, path) for path in unknown[:1] for each in service_ids]


def kind_of(definition: CheckDefinition) -> str:
    """Returns the check type for a definition from ``stand_ins``: "maintenance" for maintenance mode, otherwise ""."""
    return "" if definition.check_id.startswith(STAND_IN_PREFIX) else "maintenance"


def are_stand_ins(checks: Iterable[LocalCheck]) -> list[str]:
    """Returns the IDs of those of the given checks that stand in for a check whose file was damaged."""
    return [check.record.check_id for check in checks if check.record.check_id.startswith(STAND_IN_PREFIX)]


def stand_ins_for(check_id: str, service_id: str) -> list[str]:
    """Returns the possible IDs of the critical check that stands in for this check if its file was damaged."""
    return [f"{STAND_IN_PREFIX}{each[:HASH_LENGTH]}:{service_id}" for each in hashes_of(check_id)]


def _default_ids(service_ids: Iterable[str]) -> dict[str, str]:
    """Maps the hashes of the services' default check IDs, which are used as file names, to the service IDs."""
    found = dict.fromkeys(hashes_of(maintenance_id("")), "")
    for each in service_ids:
        numbered = (f"service:{each}:{number + 1}" for number in range(NUMBERED_MAX))
        for check_id in (maintenance_id(each), f"service:{each}", *numbered):
            found.update(dict.fromkeys(hashes_of(check_id), each))
    return found


def _maintenance(service_id: str) -> CheckDefinition:
    name = f"{'Service' if service_id else 'Node'} Maintenance Mode"
    return CheckDefinition(check_id=maintenance_id(service_id), name=name, service_id=service_id, notes=LOST_REASON)


def _stand_in(key: str, service_id: str, path: Path) -> CheckDefinition:
    what, again = ("service", "the service") if service_id else ("node", "the lost check")
    lost = "may have lost" if key == UNKNOWN else "has lost"
    return CheckDefinition(
        check_id=f"{STAND_IN_PREFIX}{key}:{service_id}",
        name="Lost check",
        service_id=service_id,
        notes=f"This {what} {lost} a check or its maintenance mode: the agent's file checks/{path.name} was damaged. "
        f"Register {again} again, set the maintenance mode, or deregister this check.",
    )
