"""The converters for the snapshot record types in which one record corresponds to exactly one row of the store."""

from collections.abc import Callable
from typing import Any, NamedTuple

import msgspec

from pyconsul.acl.rules import policy_from_msgpack
from pyconsul.codec.field_table import json_to_msgpack, msgpack_to_json
from pyconsul.codec.fields import as_json
from pyconsul.model.acl import AUTH_METHOD, BINDING_RULE, POLICY, ROLE, TOKEN
from pyconsul.model.autopilot import AUTOPILOT, DEFAULTS, AutopilotConfig
from pyconsul.model.prepared_query import PreparedQuery
from pyconsul.model.session import SESSION
from pyconsul.state import store as parts
from pyconsul.state.acl import AUTH_METHODS, BINDING_RULES, POLICIES, ROLES, TOKENS
from pyconsul.state.archive import kinds
from pyconsul.state.archive.legacy_tokens import token_to_msgpack
from pyconsul.state.prepared_queries import PREPARED_QUERIES

_autopilot_to_msgpack, _autopilot_to_json = json_to_msgpack(AUTOPILOT), msgpack_to_json(AUTOPILOT)


class RecordType(NamedTuple):
    """The mapping between one type of archive record and a table of the store.

    ``part`` is the table's key in ``Store.parts``. ``mark`` is its name in the index table, or empty if it has none.
    """

    part: int
    mark: str
    to_msgpack: Callable[[Any], Any]
    from_msgpack: Callable[[Any], Any]


def _autopilot(value: Any) -> AutopilotConfig:
    found = _autopilot_to_json(value)
    config = {name: found.get(name, default) for name, default in DEFAULTS.items()}
    return AutopilotConfig(config, found.get("CreateIndex") or 0, found.get("ModifyIndex") or 0)


def _prepared_query(value: Any) -> PreparedQuery:
    return msgspec.convert(as_json(value), PreparedQuery)


RECORD_TYPES = {
    kinds.SESSION: RecordType(parts.SESSIONS, "sessions", SESSION.to_msgpack, SESSION.from_msgpack),
    kinds.TOKEN: RecordType(parts.TOKENS, TOKENS, token_to_msgpack, TOKEN.from_msgpack),
    kinds.POLICY: RecordType(parts.POLICIES, POLICIES, POLICY.to_msgpack, policy_from_msgpack),
    kinds.ROLE: RecordType(parts.ROLES, ROLES, ROLE.to_msgpack, ROLE.from_msgpack),
    kinds.BINDING_RULE: RecordType(
        parts.BINDING_RULES, BINDING_RULES, BINDING_RULE.to_msgpack, BINDING_RULE.from_msgpack
    ),
    kinds.AUTH_METHOD: RecordType(parts.AUTH_METHODS, AUTH_METHODS, AUTH_METHOD.to_msgpack, AUTH_METHOD.from_msgpack),
    kinds.PREPARED_QUERY: RecordType(parts.PREPARED_QUERIES, PREPARED_QUERIES, msgspec.to_builtins, _prepared_query),
    kinds.AUTOPILOT: RecordType(parts.AUTOPILOT, "", lambda row: _autopilot_to_msgpack(row.serialize()), _autopilot),
}
"""The converters by Consul's record type, in the order in which the records are written to an archive."""
