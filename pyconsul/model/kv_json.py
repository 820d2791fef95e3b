"""KV entries as JSON."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from pyconsul.codec.json import encode
from pyconsul.codec.utf8 import to_text
from pyconsul.model.kv import KVEntry


class ShownEntry(msgspec.Struct, gc=False, omit_defaults=False):
    """A KV entry as JSON. HTTP reference, "Entry"."""

    LockIndex: int
    Key: str
    Flags: int
    Value: bytes | None
    Session: str | msgspec.UnsetType
    CreateIndex: int
    ModifyIndex: int


def shown_kv(entry: KVEntry) -> ShownEntry:
    """What ``encode`` makes the JSON of a KV entry of. An empty value is null."""
    return ShownEntry(
        entry.lock_index,
        to_text(entry.key),
        entry.flags,
        entry.value or None,
        entry.session or msgspec.UNSET,
        entry.create_index,
        entry.modify_index,
    )


def encode_entries(entries: Iterable[KVEntry]) -> bytes:
    """A list of KV entries."""
    return encode(list(map(shown_kv, entries)))
