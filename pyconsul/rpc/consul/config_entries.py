"""Config entries in RPC: packed as bytes that begin with the kind, because it determines the fields."""

from __future__ import annotations

from typing import Any

from pyconsul.errors import DecodeError
from pyconsul.model.config_fields import check_kind, from_record, to_record
from pyconsul.rpc.wire.argument import Argument
from pyconsul.rpc.wire.calls import as_wire_string, pack, unpack_all

QueryMeta = dict[str, Any]


def get_reply(entry: Any, meta: QueryMeta) -> bytes:
    """An entry, or that there is none."""
    if entry is None:
        return pack("") + pack(meta)
    return pack(entry["Kind"]) + pack(_record(entry)) + pack(meta)


def list_reply(entries: list[Any], meta: QueryMeta) -> bytes:
    kind = entries[0]["Kind"] if entries else ""
    return pack(len(entries)) + pack(kind) + pack({**meta, "Kind": kind, "Entries": list(map(_record, entries))})


def list_all_reply(entries: list[Any], meta: QueryMeta) -> bytes:
    """Their number, for each its kind and itself, and the query meta."""
    packed = b"".join([pack(entry["Kind"]) + pack(_record(entry)) for entry in entries])
    return pack(len(entries)) + packed + pack(meta)


def _record(entry: dict[str, Any]) -> Any:
    kind = entry["Kind"]
    fields = {
        **to_record(kind, entry),
        "Kind": kind,
        "Name": entry.get("Name", ""),
        "CreateIndex": entry["CreateIndex"],
        "ModifyIndex": entry["ModifyIndex"],
    }
    return pack(fields) if kind == "proxy-defaults" else fields


def entry_in(argument: Argument) -> Argument:
    """The entry that a call writes or deletes. Raises DecodeError."""
    check_kind(argument.text("Kind"))
    entry = argument.fields.get("Entry")  # that of proxy-defaults is packed
    return Argument(next(iter(unpack_all(entry)), None) if isinstance(entry, str) else entry)


def body_of(argument: Argument) -> dict[str, Any]:
    """The same as a JSON body."""
    kind, entry = argument.text("Kind"), entry_in(argument)
    fields = {name: item for name, item in entry.fields.items() if name not in ("CreateIndex", "ModifyIndex")}
    return {**from_record(kind, fields), "Kind": kind, "Name": entry.text("Name")}


def argument_of(value: Any) -> Argument:
    """Reads the argument of a call. For a config entry's write it is bytes: kind, then fields. Raises DecodeError."""
    if not isinstance(value, str):
        return Argument(value)
    values = unpack_all(value)
    if len(values) != 2 or not isinstance(values[1], dict):
        raise DecodeError("unreadable call: the argument is no map")
    return Argument({**values[1], "Kind": values[0]})


def packed_argument(fields: dict[str, Any]) -> str:
    """The argument of such a write, as ``argument_of`` reads it."""
    return as_wire_string(
        pack(fields["Kind"]) + pack({name: value for name, value in fields.items() if name != "Kind"})
    )
