"""Reads the state from Consul's records (see ``state_writer``), wherever the stream is cut."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import msgpack
import msgspec

from pyconsul.acl.rules import why_unreadable
from pyconsul.codec.duration import format_duration
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import DecodeError, PyconsulError
from pyconsul.model.autopilot import DEFAULTS, AutopilotConfig
from pyconsul.model.catalog import Node, Service
from pyconsul.model.config_entry import ConfigEntry
from pyconsul.model.kv import KVEntry
from pyconsul.model.prepared_query import PreparedQuery
from pyconsul.state import store as parts
from pyconsul.state.acl import AUTH_METHODS, BINDING_RULES, POLICIES, ROLES, TOKENS
from pyconsul.state.archive import acl_records as acl
from pyconsul.state.archive import catalog_records as catalog
from pyconsul.state.archive import kinds
from pyconsul.state.archive.authority_records import authority_from
from pyconsul.state.archive.config_entry_records import config_entry_from
from pyconsul.state.catalog import CHECKS, NODES, SERVICES, connect_name
from pyconsul.state.config_entries import CONFIG
from pyconsul.state.prepared_queries import PREPARED_QUERIES

VALUE_BYTES_MAX = 256 << 20
_DURATIONS = ("LastContactThreshold", "ServerStabilizationTime")
_TIMES = frozenset((b"CreateTime", b"ExpirationTime", b"NotBefore", b"NotAfter", b"RotatedOutAt"))

_UNREADABLE = (ValueError, LookupError, TypeError, msgpack.UnpackException)

Row = tuple[int, Any]
"""The part of the state, and a row for it."""


class RecordReader:
    """``feed`` the pieces of ``state.bin``, which returns the type, value and size of each record, then call ``end``.

    Both raise DecodeError. ``index``: the largest index in the state. The header counts as a part of the first record.
    """

    def __init__(self) -> None:
        self.index = 0
        self._unpacker = msgpack.Unpacker(raw=True, strict_map_key=False, max_buffer_size=VALUE_BYTES_MAX)
        self._fed = self._told = 0
        self._has_header = False
        self._kind: int | None = None

    def feed(self, data: bytes) -> Iterator[tuple[int, Any, int]]:
        self._fed += len(data)
        unpacker = self._unpacker
        try:
            unpacker.feed(data)
            for value in unpacker:
                if not self._has_header:
                    self._has_header, self.index = True, value[b"LastIndex"]
                elif self._kind is None:
                    self._kind = _type(value)
                else:
                    kind, self._kind = self._kind, None
                    at, self._told = self._told, unpacker.tell()
                    yield kind, value, self._told - at
        except _UNREADABLE as error:
            raise DecodeError(f"the state in the snapshot is unreadable after {self._told} bytes: {error!r}") from error

    def end(self) -> None:
        if not self._has_header or self._kind is not None or self._unpacker.tell() != self._fed:
            raise DecodeError("the state in the snapshot ends in the middle of a record")


class StateReader:
    """``feed`` the pieces of ``state.bin``, which returns rows, then call ``end`` for the last ones. Both raise
    DecodeError.

    ``key_index``: that of the last change of any key. ``warnings``: what an operator should know of the state.
    """

    def __init__(self) -> None:
        self.key_index = 0
        self.warnings: list[str] = []
        self._records = RecordReader()
        self._pack = msgpack.Packer(use_bin_type=False).pack
        self._node: Node | None = None
        self._services: dict[str, Service] = {}
        """Those of the node."""
        self._authority: list[tuple[int, Any]] = []
        self._tombstones: list[tuple[int, bytes]] = []
        self._given: set[str] = set()
        self._largest: dict[str, int] = {}
        """The marks that the archive has, and the largest index of the records of each, for those that it has not."""

    @property
    def index(self) -> int:
        """The largest one in the state."""
        return self._records.index

    def feed(self, data: bytes) -> Iterator[Row]:
        for kind, value, _ in self._records.feed(data):
            try:
                rows = list(self._rows(kind, value))
            except (
                ValueError,
                LookupError,
                TypeError,
                AttributeError,
                msgpack.UnpackException,
                PyconsulError,
            ) as error:
                raise DecodeError(
                    f"the state in the snapshot has an unreadable {kinds.name_of(kind)} record: {error!r}"
                ) from error
            yield from rows

    def end(self) -> Iterator[Row]:
        self._records.end()
        authority = authority_from((kind, _record(value)) for kind, value in self._authority)
        if authority is not None:
            yield parts.AUTHORITY, authority
        else:
            yield from ((parts.FOREIGN, (kind, self._pack(value))) for kind, value in self._authority)
        yield from ((parts.MARKS, (name, at)) for name, at in self._largest.items() if name not in self._given)
        yield from ((parts.TOMBSTONES, (name, index)) for index, name in sorted(self._tombstones))

    def _rows(self, kind: int, value: Any) -> Iterator[Row]:
        if kind == kinds.KEY:
            entry = _key(value)
            if entry.modify_index > self.key_index:
                self.key_index = entry.modify_index
            yield parts.KEYS, entry
        elif kind == kinds.TOMBSTONE:
            self._tombstones.append((value[b"ModifyIndex"], value[b"Key"]))
        elif kind == kinds.REGISTRATION:
            yield from self._registration(_text(value))
        elif kind == kinds.COORDINATES:
            yield from ((parts.COORDINATES, catalog.coordinate_from(each)) for each in _text(value))
        elif kind == kinds.INDEX:
            yield from self._index(_text(value))
        elif kind == kinds.CONFIG_ENTRY:
            config = _config_entry(value)
            self._note(CONFIG, config)
            yield parts.CONFIG_ENTRIES, config
        elif kind in kinds.AUTHORITY:
            self._authority.append((kind, value))
        elif kind in _READERS:
            part, read = _READERS[kind]
            row = read(_record(value))
            if part in _MARKS:
                self._note(_MARKS[part], row)
            if part == parts.POLICIES and (why := why_unreadable(row)):
                self.warnings.append(why)
            yield part, row
        elif kind != kinds.CHUNKS:
            yield parts.FOREIGN, (kind, self._pack(value))

    def _registration(self, record: dict[str, Any]) -> Iterator[Row]:
        node = catalog.node_from(record)
        if node != self._node:
            self._node = node
            self._services.clear()
            self._note(NODES, node)
            yield parts.NODES, node
        if record.get("Service"):
            service = catalog.service_from(record["Service"], node.node)
            self._note(SERVICES, service)
            # As Consul has it: reads of one service, and of checks, have the index of the whole state.
            self._largest[kinds.mark_name(f"service.{service.service.lower()}")] = self.index
            connect = connect_name(service)
            if connect is not None:
                self._largest[kinds.CONNECT + connect] = self.index
            self._services[service.id] = service
            yield parts.SERVICES, service
        if record.get("Check"):
            check = catalog.check_from(record["Check"])
            self._largest[CHECKS] = self.index
            checked = self._services.get(check.service_id)
            if checked is not None:
                check = msgspec.structs.replace(check, service_name=checked.service, service_tags=checked.tags)
            yield parts.CHECKS, check

    def _note(self, mark: str, row: Any) -> None:
        self._largest[mark] = max(self._largest.get(mark, 0), row.modify_index)

    def _index(self, record: dict[str, Any]) -> Iterator[Row]:
        if record["Key"] in kinds.KEY_INDEXES:
            self.key_index = max(self.key_index, record["Value"])
        else:
            name = kinds.mark_name(record["Key"])
            self._given.add(name)
            if name:
                yield parts.MARKS, (name, record["Value"])


class Fields(dict[Any, Any]):
    """The fields of a record. What is missing is empty, as for Consul."""

    def __missing__(self, name: Any) -> None:
        return None


def _type(value: Any) -> int:
    if type(value) is not int or not 0 <= value < 128:
        raise DecodeError(f"no type of a record: {value!r}")
    return value


def _record(value: dict[bytes, Any]) -> Fields:
    """A record with texts in place of bytes, but for its own times."""
    return Fields((_text(name), item if name in _TIMES else _text(item)) for name, item in value.items())


def _text(value: Any) -> Any:
    """The value with texts in place of bytes. What is no UTF-8, as outputs of checks can be, is replaced as in JSON."""
    if isinstance(value, bytes):
        return to_text(value)
    if isinstance(value, list):
        return [_text(item) for item in value]
    if isinstance(value, dict):
        return Fields((_text(name), _text(item)) for name, item in value.items())
    return value


def _key(value: Any) -> KVEntry:
    get = value.get
    key, data, session = value[b"Key"], get(b"Value") or b"", get(b"Session") or b""
    if not isinstance(key, bytes) or not isinstance(data, bytes):
        raise DecodeError("a key or value that is not text")
    flags, created, modified, locked = (
        get(name) or 0 for name in (b"Flags", b"CreateIndex", b"ModifyIndex", b"LockIndex")
    )
    return KVEntry(key, data, int(flags), int(created), int(modified), int(locked), session.decode())


def _autopilot(record: dict[str, Any]) -> AutopilotConfig:
    config = {name: record.get(name, default) for name, default in DEFAULTS.items()}
    for name in _DURATIONS:
        if isinstance(config[name], int):
            config[name] = format_duration(config[name])
    return AutopilotConfig(config, record["CreateIndex"] or 0, record["ModifyIndex"] or 0)


def _config_entry(value: bytes) -> ConfigEntry:
    unpacker = msgpack.Unpacker(raw=True, strict_map_key=False)
    unpacker.feed(value)
    kind, wrapped = unpacker
    return config_entry_from(to_text(kind), wrapped[b"Entry"])


_READERS: dict[int, tuple[int, Callable[[dict[str, Any]], Any]]] = {
    kinds.SESSION: (parts.SESSIONS, catalog.session_from),
    kinds.PREPARED_QUERY: (parts.PREPARED_QUERIES, lambda record: msgspec.convert(record, PreparedQuery)),
    kinds.AUTOPILOT: (parts.AUTOPILOT, _autopilot),
    kinds.TOKEN: (parts.TOKENS, acl.token_from),
    kinds.POLICY: (parts.POLICIES, acl.policy_from),
    kinds.ROLE: (parts.ROLES, acl.role_from),
    kinds.AUTH_METHOD: (parts.AUTH_METHODS, acl.auth_method_from),
    kinds.BINDING_RULE: (parts.BINDING_RULES, acl.binding_rule_from),
}

_MARKS = {
    parts.SESSIONS: "sessions",
    parts.PREPARED_QUERIES: PREPARED_QUERIES,
    parts.TOKENS: TOKENS,
    parts.POLICIES: POLICIES,
    parts.ROLES: ROLES,
    parts.AUTH_METHODS: AUTH_METHODS,
    parts.BINDING_RULES: BINDING_RULES,
}
