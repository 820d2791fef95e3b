"""A KV entry, and its table of fields."""

from collections.abc import Iterable
from operator import attrgetter

import msgspec

from pyconsul.codec.field_table import table_of
from pyconsul.codec.fields import BYTES, TEXT, UNSIGNED, Field, binary
from pyconsul.codec.json import encode
from pyconsul.codec.utf8 import to_text
from pyconsul.model.common import INDEXES


class KVEntry(msgspec.Struct, gc=False, array_like=True, frozen=True):
    """A stored key. Replaced as a whole, never changed in place (readers may hold it).

    ``key`` and ``value`` are bytes (a key need not be UTF-8); ``session`` is the holder's id as it was given, or "".
    Indexes are Raft log indexes. Rules: docs/reference/http/keys.md and docs/reference/http/sessions.md, "Locks".
    """

    key: bytes
    value: bytes
    flags: int
    create_index: int
    modify_index: int
    lock_index: int = 0
    session: str = ""


KV_ENTRY = table_of(
    KVEntry,
    Field("LockIndex", "lock_index", UNSIGNED),
    Field("Key", "key", TEXT._replace(serialize=to_text, from_msgpack=binary)),
    Field("Flags", "flags", UNSIGNED),
    Field("Value", "value", BYTES, null=True),
    Field("Session", "session", TEXT, omit=True),
    *INDEXES,
)
serialize_entry = KV_ENTRY.serialize


def value_bytes(entries: Iterable[KVEntry]) -> int:
    """Returns the total size of the entries' values."""
    return sum(map(len, map(attrgetter("value"), entries)))


def encode_entries(entries: Iterable[KVEntry]) -> bytes:
    """Encodes KV entries as a JSON array."""
    return encode(list(map(serialize_entry, entries)))
