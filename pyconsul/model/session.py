"""A session, and its table of fields."""

from typing import Any

import msgspec

from pyconsul.codec.duration import SECOND, parse_duration
from pyconsul.codec.field_table import (
    records_of,
    table_of,
)
from pyconsul.codec.fields import (
    INTEGER,
    TEXT,
    TEXTS,
    Field,
    Kind,
    as_json,
    or_null,
)
from pyconsul.model.common import INDEXES


class ServiceCheckRef(msgspec.Struct, array_like=True, frozen=True):
    """A session's reference to a service check, by check ID. The namespace is stored as given, but has no effect."""

    id: str
    namespace: str = ""


class Session(msgspec.Struct, array_like=True, frozen=True):
    """A stored session.

    ``ttl`` is the duration string as the client wrote it. ``node_checks`` and ``service_checks`` keep None and []
    apart, because JSON responses show the difference.
    """

    id: str
    name: str
    node: str
    lock_delay_ns: int
    behavior: str
    ttl: str
    node_checks: list[str] | None
    service_checks: list[ServiceCheckRef] | None
    checks: list[str]
    create_index: int = 0
    modify_index: int = 0


_SECONDS_BELOW = 1000
"""A ``LockDelay`` below this number is interpreted as seconds instead of nanoseconds."""


def _lock_delay(value: Any) -> int:
    """Parses a ``LockDelay``, given as a duration string or a number, into nanoseconds. Other types count as 0."""
    if isinstance(value, str):
        delay_ns = parse_duration(value)
    elif isinstance(value, (int, float)) and not isinstance(value, bool):
        delay_ns = max(-(2**63), min(2**63 - 1, int(value)))
    else:
        return 0
    return delay_ns * SECOND if 0 <= delay_ns < _SECONDS_BELOW else delay_ns


_LOCK_DELAY = Kind(_lock_delay, {"type": ["string", "integer"]}, from_msgpack=INTEGER.read)
_BEHAVIOR = TEXT._replace(from_msgpack=lambda value: TEXT.read(as_json(value)) or "release")

SERVICE_CHECK = table_of(ServiceCheckRef, Field("ID", "id", TEXT), Field("Namespace", "namespace", TEXT))
_GIVEN_CHECKS = records_of(SERVICE_CHECK, strict=False, go="ServiceCheck")
_SERVICE_CHECKS = _GIVEN_CHECKS._replace(
    read=lambda value: [ServiceCheckRef(**{"id": ""} | given) for given in _GIVEN_CHECKS.read(value)]
)

SESSION = table_of(
    Session,
    Field("ID", "id", TEXT),
    Field("Name", "name", TEXT),
    Field("Node", "node", TEXT),
    Field("LockDelay", "lock_delay_ns", _LOCK_DELAY),
    Field("Behavior", "behavior", _BEHAVIOR),
    Field("TTL", "ttl", TEXT),
    Field("NodeChecks", "node_checks", or_null(TEXTS)),
    Field("ServiceChecks", "service_checks", or_null(_SERVICE_CHECKS)),
    Field("Checks", "checks", or_null(TEXTS), omit=True, null=True),
    *INDEXES,
)
