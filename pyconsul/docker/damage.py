"""An inconsistency in Docker's keys: a description for users, and the changes that repair it."""

from typing import Any

import msgspec

from pyconsul.codec.utf8 import to_text
from pyconsul.model.kv import KVEntry


class RepairWrite(msgspec.Struct, frozen=True, rename="pascal"):
    """A check-and-set operation that changes one KV key's value from ``before`` to ``after``.

    If ``after`` is None, the key is deleted. If ``index`` is 0 and ``before`` is None, the key must not exist yet.
    """

    key: str
    flags: int
    index: int
    before: bytes | None
    after: bytes | None

    def operation(self) -> dict[str, Any]:
        """Returns this write as an operation for the request body of ``/v1/txn``."""
        if self.after is None:
            return {"KV": {"Verb": "delete-cas", "Key": self.key, "Index": self.index}}
        fields = {"Verb": "cas", "Key": self.key, "Value": self.after, "Flags": self.flags, "Index": self.index}
        return {"KV": fields}


class Damage(msgspec.Struct, frozen=True, rename="pascal"):
    """One inconsistency in Docker's network keys, with the transaction that repairs it.

    ``what`` briefly describes the problem, and ``harm`` its consequences. ``network`` is the affected network's ID, or
    "". ``absent`` has the keys of deleted networks, whose return would make the ``changes`` harmful.
    """

    what: str
    harm: str
    network: str
    changes: list[RepairWrite]
    absent: list[str] = []

    def operations(self) -> list[dict[str, Any]]:
        """Returns the repair as the request body of ``/v1/txn``."""
        guards = [{"KV": {"Verb": "check-not-exists", "Key": key}} for key in self.absent]
        return guards + [change.operation() for change in self.changes]


def deletion(entry: KVEntry) -> RepairWrite:
    return RepairWrite(to_text(entry.key), entry.flags, entry.modify_index, entry.value, None)


def new_value(entry: KVEntry, value: bytes) -> RepairWrite:
    return RepairWrite(to_text(entry.key), entry.flags, entry.modify_index, entry.value, value)
