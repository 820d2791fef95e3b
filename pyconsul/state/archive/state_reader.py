"""Reads the state from Consul's records (see ``state_writer``), wherever the stream is cut."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import msgpack
import msgspec

from pyconsul.acl.rules import why_unreadable
from pyconsul.codec.fields import TEXT, UNSIGNED, as_json
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import DecodeError, PyconsulError
from pyconsul.model.catalog import CHECK, COORDINATE, REGISTERED_NODE, SERVICE, Node, Service
from pyconsul.model.config_entry import ConfigEntry
from pyconsul.model.kv import KV_ENTRY
from pyconsul.state import store as parts
from pyconsul.state.archive import kinds
from pyconsul.state.archive.ca_records import ca_from_records
from pyconsul.state.archive.config_entry_records import config_entry_from_msgpack
from pyconsul.state.archive.record_types import RECORD_TYPES
from pyconsul.state.catalog import CHECKS, NODES, SERVICES, connect_name
from pyconsul.state.config_entries import CONFIG

VALUE_BYTES_MAX = 256 << 20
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
        self._fed = self._consumed = 0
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
                    at, self._consumed = self._consumed, unpacker.tell()
                    yield kind, value, self._consumed - at
        except _UNREADABLE as error:
            raise DecodeError(
                f"the state in the snapshot is unreadable after {self._consumed} bytes: {error!r}"
            ) from error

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
        self._ca_records: list[tuple[int, Any]] = []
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
        ca = ca_from_records(self._ca_records)
        if ca is not None:
            yield parts.CA, ca
        else:
            yield from ((parts.FOREIGN, (kind, self._pack(value))) for kind, value in self._ca_records)
        yield from ((parts.INDEX_TABLE, (name, at)) for name, at in self._largest.items() if name not in self._given)
        yield from ((parts.TOMBSTONES, (name, index)) for index, name in sorted(self._tombstones))

    def _rows(self, kind: int, value: Any) -> Iterator[Row]:
        if kind == kinds.KEY:
            entry = KV_ENTRY.from_msgpack(value)
            if entry.modify_index > self.key_index:
                self.key_index = entry.modify_index
            yield parts.KEYS, entry
        elif kind == kinds.TOMBSTONE:
            self._tombstones.append((value[b"ModifyIndex"], value[b"Key"]))
        elif kind == kinds.REGISTRATION:
            yield from self._registration(value)
        elif kind == kinds.COORDINATES:
            yield from ((parts.COORDINATES, COORDINATE.from_msgpack(each)) for each in value)
        elif kind == kinds.INDEX:
            yield from self._index(TEXT.read(as_json(value[b"Key"])), UNSIGNED.read(value[b"Value"]))
        elif kind == kinds.CONFIG_ENTRY:
            config = _config_entry(value)
            self._note(CONFIG, config)
            yield parts.CONFIG_ENTRIES, config
        elif kind in kinds.CA_TYPES:
            self._ca_records.append((kind, value))
        elif kind in RECORD_TYPES:
            part, mark, _, from_msgpack = RECORD_TYPES[kind]
            row = from_msgpack(value)
            if mark:
                self._note(mark, row)
            if part == parts.POLICIES and (why := why_unreadable(row)):
                self.warnings.append(why)
            yield part, row
        elif kind != kinds.CHUNKS:
            yield parts.FOREIGN, (kind, self._pack(value))

    def _registration(self, record: dict[bytes, Any]) -> Iterator[Row]:
        node = REGISTERED_NODE.from_msgpack(record)
        if node != self._node:
            self._node = node
            self._services.clear()
            self._note(NODES, node)
            yield parts.NODES, node
        if record.get(b"Service"):
            service = SERVICE.from_msgpack(record[b"Service"], node=node.node)
            self._note(SERVICES, service)
            # As Consul has it: reads of one service, and of checks, have the index of the whole state.
            self._largest[kinds.mark_name(f"service.{service.service.lower()}")] = self.index
            connect = connect_name(service)
            if connect is not None:
                self._largest[kinds.CONNECT + connect] = self.index
            self._services[service.id] = service
            yield parts.SERVICES, service
        if record.get(b"Check"):
            check = CHECK.from_msgpack(record[b"Check"])
            self._largest[CHECKS] = self.index
            checked = self._services.get(check.service_id)
            if checked is not None:
                check = msgspec.structs.replace(check, service_name=checked.service, service_tags=checked.tags)
            yield parts.CHECKS, check

    def _note(self, mark: str, row: Any) -> None:
        self._largest[mark] = max(self._largest.get(mark, 0), row.modify_index)

    def _index(self, key: str, index: int) -> Iterator[Row]:
        if key in kinds.KEY_INDEXES:
            self.key_index = max(self.key_index, index)
        else:
            name = kinds.mark_name(key)
            self._given.add(name)
            if name:
                yield parts.INDEX_TABLE, (name, index)


def _type(value: Any) -> int:
    if type(value) is not int or not 0 <= value < 128:
        raise DecodeError(f"no type of a record: {value!r}")
    return value


def _config_entry(value: bytes) -> ConfigEntry:
    unpacker = msgpack.Unpacker(raw=True, strict_map_key=False)
    unpacker.feed(value)
    kind, wrapped = unpacker
    return config_entry_from_msgpack(to_text(kind), wrapped[b"Entry"])
