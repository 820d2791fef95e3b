"""The first release's semantics of commands that later releases apply differently.

Its log entries keep their original meaning, so that a replay yields the state that clients saw acknowledged.
"""

from collections.abc import Sequence

from pyconsul.codec.quote import quote
from pyconsul.errors import ApplyError
from pyconsul.model.catalog import Check, Node, Service
from pyconsul.model.txn import CheckOp, KVOp, KVResult, OpError, OpResult, TxnOp
from pyconsul.state import txn
from pyconsul.state.registration import Registration


class FirstReleaseRegistration(Registration):
    """Catalog writes as pyconsul's first release applied them, for its log entries.

    Node names were case-sensitive: registering in another case renamed the node, which lost its services.
    """

    @staticmethod
    def _is_renamed(old: Node, new: Node) -> bool:
        return old.node != new.node

    @staticmethod
    def _is_same[Row: (Node, Service, Check)](old: Row, new: Row) -> bool:
        return old.node == new.node and Registration._is_same(old, new)


class FirstReleaseRunner(txn.Runner):
    """Transactions as pyconsul's first release ran them, for its log entries.

    Transactions had no ``get-or-empty`` and no limit on ``get-tree``. Deleting a check without an ID was a no-op.
    """

    def precheck(self, ops: Sequence[TxnOp]) -> list[OpError]:
        return [error for error in super().precheck(ops) if not isinstance(ops[error.op_index], CheckOp)]

    def _kv_read(self, op: KVOp, results: list[OpResult]) -> None:
        if op.verb == "get-or-empty":
            raise ApplyError(f"unknown KV verb {quote(op.verb)}")
        super()._kv_read(op, results)

    def _read_tree(self, prefix: bytes, results: list[OpResult]) -> None:
        results.extend(KVResult(entry, True) for entry in self._kv.list(prefix))
