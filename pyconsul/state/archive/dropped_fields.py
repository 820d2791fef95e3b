"""Collects the unknown fields in a snapshot archive, and refuses the archive if dropping them could widen access."""

import re
from collections import defaultdict
from collections.abc import Iterable
from typing import Any

from pyconsul.codec.fields import as_json
from pyconsul.errors import DecodeError
from pyconsul.model.config_entry import INTENTIONS
from pyconsul.state import unknown_fields
from pyconsul.state.archive import kinds

FLAG = "-drop-unknown-fields"
REFUSED_NAMES_MAX, WARNED_NAMES_MAX = 1000, 10
"""How many records are named for one field, in a refusal and in a warning. The others are counted."""

_FINDERS = {
    kinds.KEY: (unknown_fields.in_key, "keys", b"Key"),
    kinds.REGISTRATION: (unknown_fields.in_registration, "registrations of nodes", b"Node"),
    kinds.SESSION: (unknown_fields.in_session, "sessions", b"ID"),
    kinds.PREPARED_QUERY: (unknown_fields.in_prepared_query, "prepared queries", b"ID"),
    kinds.AUTOPILOT: (unknown_fields.in_autopilot, "autopilot's settings", b""),
    kinds.TOKEN: (unknown_fields.in_token, "tokens", b"AccessorID"),
    kinds.POLICY: (unknown_fields.in_policy, "policies", b"Name"),
    kinds.ROLE: (unknown_fields.in_role, "roles", b"Name"),
    kinds.BINDING_RULE: (unknown_fields.in_binding_rule, "binding rules", b"ID"),
    kinds.AUTH_METHOD: (unknown_fields.in_auth_method, "auth methods", b"Name"),
}
"""For each type of record: how to find its unknown fields, what to call such records, and the field that names one."""
_DECIDE_ACCESS = ("tokens", "policies", "roles", "binding rules", "auth methods", INTENTIONS, "jwt-provider")
_HARMLESS = ("TokenNameFormat",)
"""The unknown fields of those records that are documented to neither grant nor restrict."""
_index = re.compile(r"\[\d+\]")


class UnknownFieldsError(DecodeError):
    """A snapshot has unknown fields in records that decide access."""


class DroppedFields:
    """The names of the records with unknown fields, by the records' kind and the field's path."""

    def __init__(self) -> None:
        self._names: defaultdict[tuple[str, str], dict[str, None]] = defaultdict(dict)

    def look_in(self, kind: int, record: Any) -> None:
        """Notes the unknown fields of an archive's record, unless it is a config entry."""
        if kind in _FINDERS:
            find, records, key = _FINDERS[kind]
            if paths := find(record):
                self.add(records, as_json(record.get(key, "")), paths)

    def add(self, records: str, name: str, paths: Iterable[str]) -> None:
        for path in paths:
            self._names[records, _index.sub("", path)][name] = None

    def check(self) -> None:
        """Raises UnknownFieldsError, which names the fields and their records, if one may restrict access."""
        lines = [
            f"\n  {path} of {self._describe(records, path, REFUSED_NAMES_MAX)}"
            for records, path in sorted(self._names)
            if records in _DECIDE_ACCESS and path not in _HARMLESS
        ]
        if lines:
            raise UnknownFieldsError(
                f"the snapshot has fields that pyconsul does not know, and that may restrict access:{''.join(lines)}\n"
                f"Remove them in Consul. Or go on without them, by the flag {FLAG} of pyconsul's snapshot restore or "
                "migrate"
            )

    def warnings(self) -> list[str]:
        return [
            unknown_fields.dropped(path, self._describe(records, path, WARNED_NAMES_MAX))
            for records, path in sorted(self._names)
        ]

    def _describe(self, records: str, path: str, names_max: int) -> str:
        names = [repr(name) for name in self._names[records, path] if name]
        more = f" and {len(names) - names_max:,} more" if len(names) > names_max else ""
        return f"{records} {', '.join(names[:names_max])}{more}".rstrip()
