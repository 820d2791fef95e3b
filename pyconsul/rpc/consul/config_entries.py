"""Encodes and decodes config entries in RPC calls and replies.

Consul sends an entry as a byte string of MessagePack values. The kind precedes the entry, because it determines the
fields.
"""

from typing import Any

from pyconsul.codec.later_names import later_note
from pyconsul.codec.quote import quote
from pyconsul.errors import DecodeError
from pyconsul.model.config_fields import check_kind, from_consul, to_record
from pyconsul.rpc.wire.argument import Argument
from pyconsul.rpc.wire.calls import as_wire_string, pack, unpack_all

QueryMeta = dict[str, Any]


def get_reply(entry: Any, meta: QueryMeta) -> bytes:
    """Encodes the reply of ``ConfigEntry.Get``. A missing entry is sent as an empty kind."""
    if entry is None:
        return pack("") + pack(meta)
    return pack(entry["Kind"]) + pack(_record(entry)) + pack(meta)


def list_reply(entries: list[Any], meta: QueryMeta) -> bytes:
    kind = entries[0]["Kind"] if entries else ""
    return pack(len(entries)) + pack(kind) + pack({**meta, "Kind": kind, "Entries": list(map(_record, entries))})


def list_all_reply(entries: list[Any], meta: QueryMeta) -> bytes:
    """Encodes the reply of ``ConfigEntry.ListAll``: the count, each entry after its kind, and the query metadata."""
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
    """Returns the config entry that a call writes or deletes. Raises DecodeError."""
    check_kind(argument.text("Kind"))
    entry = argument.fields.get("Entry")  # A proxy-defaults entry arrives as nested MessagePack bytes.
    return Argument(next(iter(unpack_all(entry)), None) if isinstance(entry, str) else entry)


def body_of(argument: Argument) -> dict[str, Any]:
    """Converts the config entry that a call writes to the JSON body of the equivalent HTTP request.

    Raises DecodeError for a field of a later Consul, as that request would.
    """
    kind, entry = argument.text("Kind"), entry_in(argument)
    fields = {name: item for name, item in entry.fields.items() if name not in ("CreateIndex", "ModifyIndex")}
    known, dropped = from_consul(kind, fields)
    if dropped:
        raise DecodeError(f"invalid config key {quote(dropped[0])}{later_note(dropped[0])}")
    return {**known, "Kind": kind, "Name": entry.text("Name")}


def argument_of(value: Any) -> Argument:
    """Wraps the argument of any RPC call in an ``Argument``. Raises DecodeError.

    Most arguments are maps. A call that writes a config entry sends bytes instead: the packed kind, then the packed
    fields.
    """
    if not isinstance(value, str):
        return Argument(value)
    values = unpack_all(value)
    if len(values) != 2 or not isinstance(values[1], dict):
        raise DecodeError("unreadable call: the argument is no map")
    return Argument({**values[1], "Kind": values[0]})


def packed_argument(fields: dict[str, Any]) -> str:
    """Encodes the argument of a call that writes a config entry. It is the inverse of ``argument_of``."""
    return as_wire_string(
        pack(fields["Kind"]) + pack({name: value for name, value in fields.items() if name != "Kind"})
    )
