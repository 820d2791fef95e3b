"""An inconsistency in Docker's keys: a description for users, and the changes that repair it."""

from __future__ import annotations

from typing import Any

import msgspec

from pyconsul.codec.utf8 import to_text
from pyconsul.model.kv import KVEntry


class RepairWrite(msgspec.Struct, frozen=True, rename="pascal"):
    """A check-and-set write of one key, or its delete (``after`` is None).

    ``index`` 0 and ``before`` None: the key must not exist.
    """

    key: str
    flags: int
    index: int
    before: bytes | None
    after: bytes | None

    def operation(self) -> dict[str, Any]:
        """The operation as ``/v1/txn`` takes it."""
        if self.after is None:
            return {"KV": {"Verb": "delete-cas", "Key": self.key, "Index": self.index}}
        fields = {"Verb": "cas", "Key": self.key, "Value": self.after, "Flags": self.flags, "Index": self.index}
        return {"KV": fields}


class Damage(msgspec.Struct, frozen=True, rename="pascal"):
    """``what`` is wrong, in a few words, and what ``harm`` it does. ``network``: the affected network's ID, or "".

    The changes are one transaction.
    """

    what: str
    harm: str
    network: str
    changes: list[RepairWrite]


def deletion(entry: KVEntry) -> RepairWrite:
    return RepairWrite(to_text(entry.key), entry.flags, entry.modify_index, entry.value, None)


def new_value(entry: KVEntry, value: bytes) -> RepairWrite:
    return RepairWrite(to_text(entry.key), entry.flags, entry.modify_index, entry.value, value)
