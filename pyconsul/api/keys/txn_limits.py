"""What one transaction, or a new name for a node, may end at most. It is applied in one step, and everybody waits.

Outside of transactions, much that ends together ends in steps (server/replication/parts_first.py). A transaction may
still fail, so nothing can end before it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pyconsul.model.catalog import CRITICAL, Check
from pyconsul.model.session import Session
from pyconsul.model.txn import CheckOp, KVOp, NodeOp, OpError, ServiceOp, TxnOp
from pyconsul.state.store import Store

KEYS_MAX = 12_000
"""Locked keys that may be released together, 3 µs each."""
KEYS_PER_RECORD = 6
"""A service, check or session takes as long as so many keys."""

TOO_MUCH = (
    "too much would end at once: {} services and checks, {} sessions with {} locked keys. End them first, "
    "with /v1/catalog/deregister or /v1/session/destroy"
)
DELETES = ("delete", "delete-cas")


def excess(store: Store, ops: Sequence[TxnOp]) -> list[OpError]:
    """Errors of operations that go too far; most often none."""
    return _excess_locks(store, ops) or _excess_ends(store, ops)


def _excess_locks(store: Store, ops: Sequence[TxnOp]) -> list[OpError]:
    """One for each lock that its session may not have any more."""
    locks = [(at, op) for at, op in enumerate(ops) if isinstance(op, KVOp) and op.verb == "lock"]
    return [OpError(at, why) for at, op in locks if (why := store.locks.refusal(op.key, op.session))]


def _excess_ends(store: Store, ops: Sequence[TxnOp]) -> list[OpError]:
    """One for the operation with which it is too much."""
    records, keys = 0, 0
    ended: set[str] = set()
    for at, op in enumerate(ops):
        if isinstance(op, KVOp) or op.verb == "get":
            continue
        for node in _nodes(store, op):
            records += len(store.catalog.services_of_node(node)) + len(store.catalog.checks_of_node(node))
        records += len(_checks_of_service(store, op))
        for session in _sessions(store, op):
            if session.id not in ended:
                ended.add(session.id)
                keys += store.kv.count_held(session.id)
        if keys + KEYS_PER_RECORD * (records + len(ended)) > KEYS_MAX:
            return [OpError(at, TOO_MUCH.format(records, len(ended), keys))]
    return []


def _nodes(store: Store, op: TxnOp) -> Iterator[str]:
    """The node that an operation ends."""
    if isinstance(op, NodeOp):
        renamed = store.catalog.node_by_id(op.node.id) if op.node.id else None
        if op.verb in DELETES:
            yield op.node.node
        elif renamed is not None and renamed.node != op.node.node:
            yield renamed.node


def _checks_of_service(store: Store, op: TxnOp) -> Sequence[Check]:
    """Those that end with a service."""
    if isinstance(op, ServiceOp) and op.verb in DELETES:
        return store.catalog.check_table.find("instance", (op.service.node.lower(), op.service.id.lower()))
    return ()


def _sessions(store: Store, op: TxnOp) -> Iterator[Session]:
    """Those that end with a node or a check."""
    for node in _nodes(store, op):
        yield from store.sessions.of_node(node)
    for check in _checks_of_service(store, op):
        yield from store.sessions.of_check(check.node, check.check_id)
    if isinstance(op, CheckOp) and (op.verb in DELETES or op.check.status in ("", CRITICAL)):
        yield from store.sessions.of_check(op.check.node, op.check.check_id)
