"""Writes the state as Consul's records: a header, then for each record a byte with its type and a msgpack value.

Consul reads the older msgpack, in which texts and bytes are the same.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import chain, groupby
from typing import Any

import msgpack
import msgspec

from pyconsul.codec.duration import parse_duration
from pyconsul.model.autopilot import AutopilotConfig
from pyconsul.model.config_entry import ConfigEntry
from pyconsul.model.kv import KVEntry
from pyconsul.state import store as parts
from pyconsul.state.archive import acl_records as acl
from pyconsul.state.archive import catalog_records as catalog
from pyconsul.state.archive import kinds
from pyconsul.state.archive.authority_records import authority_to
from pyconsul.state.archive.config_entry_records import config_entry_to
from pyconsul.state.store import Contents

PIECE_BYTES = 65_536
_DURATIONS = ("LastContactThreshold", "ServerStabilizationTime")

Record = tuple[int, Any]


def write_state(contents: Contents, index: int) -> Iterator[bytes]:
    """The file ``state.bin`` in pieces. ``index``: the largest one in the state. Each step is a small piece of work."""
    pack = msgpack.Packer(use_bin_type=False).pack
    gathered, size = [pack({"LastIndex": index})], 0
    encoded = chain(
        (bytes((kind,)) + pack(value) for kind, value in _records(contents)),
        (bytes((kind,)) + data for kind, data in _foreign(contents.rows)),
        (bytes((kinds.INDEX,)) + pack(value) for value in _indexes(contents)),
    )
    for record in encoded:
        gathered.append(record)
        size += len(record)
        if size >= PIECE_BYTES:
            yield b"".join(gathered)
            gathered, size = [], 0
    yield b"".join(gathered)


def _records(contents: Contents) -> Iterator[Record]:
    rows = contents.rows
    yield from _catalog(rows)
    for coordinate in rows[parts.COORDINATES]:
        yield kinds.COORDINATES, [catalog.coordinate_to(coordinate)]
    for session in rows[parts.SESSIONS]:
        yield kinds.SESSION, catalog.session_to(session)
    yield from ((kinds.TOKEN, acl.token_to(row)) for row in rows[parts.TOKENS])
    yield from ((kinds.POLICY, acl.policy_to(row)) for row in rows[parts.POLICIES])
    yield from ((kinds.ROLE, acl.role_to(row)) for row in rows[parts.ROLES])
    yield from ((kinds.BINDING_RULE, acl.binding_rule_to(row)) for row in rows[parts.BINDING_RULES])
    yield from ((kinds.AUTH_METHOD, acl.auth_method_to(row)) for row in rows[parts.AUTH_METHODS])
    yield from ((kinds.KEY, _key(entry)) for entry in rows[parts.KEYS])
    yield from ((kinds.TOMBSTONE, {"Key": name, "ModifyIndex": at}) for name, at in rows[parts.TOMBSTONES])
    yield from ((kinds.PREPARED_QUERY, msgspec.to_builtins(row)) for row in rows[parts.PREPARED_QUERIES])
    yield from ((kinds.AUTOPILOT, _autopilot(row)) for row in rows[parts.AUTOPILOT])
    yield from ((kinds.CONFIG_ENTRY, _config_entry(row)) for row in rows[parts.CONFIG_ENTRIES])
    for row in rows[parts.AUTHORITY]:
        yield from authority_to(row)


def _foreign(rows: Mapping[int, Any]) -> Iterator[tuple[int, bytes]]:
    """What came with an archive and is not served here, but for an authority that ours has replaced."""
    replaced = kinds.AUTHORITY if rows[parts.AUTHORITY] else ()
    return ((kind, data) for kind, data in rows[parts.FOREIGN] if kind not in replaced)


def _catalog(rows: Mapping[int, Any]) -> Iterator[Record]:
    """Each node, then its services, then its checks. Every record repeats the node's fields."""
    services, checks = _by_node(rows[parts.SERVICES]), _by_node(rows[parts.CHECKS])
    for row in rows[parts.NODES]:
        node, name = catalog.node_to(row), row.node.lower()
        yield kinds.REGISTRATION, node
        for service in services.get(name, ()):
            yield kinds.REGISTRATION, {**node, "Service": catalog.service_to(service)}
        for check in checks.get(name, ()):
            yield kinds.REGISTRATION, {**node, "Check": catalog.check_to(check)}


def _by_node(rows: Iterable[Any]) -> dict[str, list[Any]]:
    return {name: list(group) for name, group in groupby(rows, key=lambda row: row.node.lower())}


def _key(entry: KVEntry) -> dict[str, Any]:
    return {
        "Key": entry.key,
        "Value": entry.value or None,
        "Flags": entry.flags,
        "Session": entry.session,
        "LockIndex": entry.lock_index,
        "CreateIndex": entry.create_index,
        "ModifyIndex": entry.modify_index,
    }


def _autopilot(row: AutopilotConfig) -> dict[str, Any]:
    durations = {name: parse_duration(str(row.config[name])) for name in _DURATIONS if name in row.config}
    return {**row.config, **durations, "CreateIndex": row.create_index, "ModifyIndex": row.modify_index}


def _config_entry(entry: ConfigEntry) -> bytes:
    """One byte string with two values: the kind, and the entry."""
    pack = msgpack.Packer(use_bin_type=False).pack
    kind: bytes = pack(entry.kind)
    return kind + bytes(pack({"Datacenter": "", "Entry": config_entry_to(entry), "Op": "", "Token": ""}))


def _indexes(contents: Contents) -> Iterator[dict[str, Any]]:
    indexes = dict(contents.rows[parts.MARKS])
    indexes.pop(parts.SHIFT, None)
    if contents.kv_index:
        indexes.update(dict.fromkeys(kinds.KEY_INDEXES, contents.kv_index))
    for name, index in sorted(indexes.items()):
        if not name.startswith(kinds.CONNECT):
            yield {"Key": kinds.index_name(name), "Value": index}
