"""What the first release did with commands that later ones understand in another way.

Its entries in a log mean what they meant then. So a log leads to the state whose reads and writes were acknowledged.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyconsul.codec.quote import quote
from pyconsul.errors import ApplyError
from pyconsul.model.catalog import Node
from pyconsul.model.txn import CheckOp, KVOp, KVResult, OpError, OpResult, TxnOp
from pyconsul.state import txn
from pyconsul.state.catalog import Row
from pyconsul.state.registration import Registration


class FirstRegistration(Registration):
    """A node's name in other capitals was another name: a node that was registered so lost what it had."""

    @staticmethod
    def _is_renamed(old: Node, new: Node) -> bool:
        return old.node != new.node

    @staticmethod
    def _is_same(old: Row, new: Row) -> bool:
        return old.node == new.node and Registration._is_same(old, new)


class FirstRunner(txn.Runner):
    """Transactions had no ``get-or-empty`` and no limit of what ``get-tree`` reads. A check without an ID could be
    deleted: nothing was."""

    def precheck(self, ops: Sequence[TxnOp]) -> list[OpError]:
        return [error for error in super().precheck(ops) if not isinstance(ops[error.op_index], CheckOp)]

    def _kv_read(self, op: KVOp, results: list[OpResult]) -> None:
        if op.verb == "get-or-empty":
            raise ApplyError(f"unknown KV verb {quote(op.verb)}")
        super()._kv_read(op, results)

    def _read_tree(self, prefix: bytes, results: list[OpResult]) -> None:
        results.extend(KVResult(entry, True) for entry in self._kv.list(prefix))
