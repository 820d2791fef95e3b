"""Limits the cascading deletes of one transaction or node rename, which is applied in one step on the event loop.

Outside of transactions, a large cascade is split into several Raft entries (server/replication/cascading_deletes.py). A
transaction may still fail, so nothing can be deleted ahead of it.
"""

from collections.abc import Iterator, Sequence

from pyconsul.model.catalog import CRITICAL, Check
from pyconsul.model.session import Session
from pyconsul.model.txn import CheckOp, KVOp, NodeOp, OpError, ServiceOp, TxnOp
from pyconsul.state.store import Store

KEYS_MAX = 12_000
"""The most locked keys that one transaction may release by ending sessions. Each takes about 3 µs."""
KEYS_PER_RECORD = 6
"""Deleting a service, check or session costs as much as releasing this many keys."""

TOO_MUCH = (
    "too much would end at once: {} services and checks, {} sessions with {} locked keys. End them first, "
    "with /v1/catalog/deregister or /v1/session/destroy"
)
DELETES = ("delete", "delete-cas")


def limit_errors(store: Store, ops: Sequence[TxnOp]) -> list[OpError]:
    """Returns errors for the operations that exceed the limits on a session's locks or on cascading deletes."""
    return _lock_errors(store, ops) or _cascade_errors(store, ops)


def _lock_errors(store: Store, ops: Sequence[TxnOp]) -> list[OpError]:
    """Returns an error for each lock operation that would exceed the limits on what its session may hold."""
    locks = [(at, op) for at, op in enumerate(ops) if isinstance(op, KVOp) and op.verb == "lock"]
    return [OpError(at, why) for at, op in locks if (why := store.locks.refusal(op.key, op.session))]


def _cascade_errors(store: Store, ops: Sequence[TxnOp]) -> list[OpError]:
    """Returns an error for the first operation, if any, at which the cascading deletes exceed their limit."""
    records, keys = 0, 0
    invalidated: set[str] = set()
    for at, op in enumerate(ops):
        if isinstance(op, KVOp) or op.verb == "get":
            continue
        for node in _nodes(store, op):
            records += len(store.catalog.services_of_node(node)) + len(store.catalog.checks_of_node(node))
        records += len(_checks_of_service(store, op))
        for session in _sessions(store, op):
            if session.id not in invalidated:
                invalidated.add(session.id)
                keys += store.kv.count_held(session.id)
        if keys + KEYS_PER_RECORD * (records + len(invalidated)) > KEYS_MAX:
            return [OpError(at, TOO_MUCH.format(records, len(invalidated), keys))]
    return []


def _nodes(store: Store, op: TxnOp) -> Iterator[str]:
    """Yields the name of the node that an operation deletes or renames, if any."""
    if isinstance(op, NodeOp):
        renamed = store.catalog.node_by_id(op.node.id) if op.node.id else None
        if op.verb in DELETES:
            yield op.node.node
        elif renamed is not None and renamed.node != op.node.node:
            yield renamed.node


def _checks_of_service(store: Store, op: TxnOp) -> Sequence[Check]:
    """Returns the health checks that would be deleted along with the service that ``op`` deletes, if any."""
    if isinstance(op, ServiceOp) and op.verb in DELETES:
        return store.catalog.check_table.find("instance", (op.service.node.lower(), op.service.id.lower()))
    return ()


def _sessions(store: Store, op: TxnOp) -> Iterator[Session]:
    """Yields the sessions that an operation would invalidate by removing their node, or removing or failing a check."""
    for node in _nodes(store, op):
        yield from store.sessions.of_node(node)
    for check in _checks_of_service(store, op):
        yield from store.sessions.of_check(check.node, check.check_id)
    if isinstance(op, CheckOp) and (op.verb in DELETES or op.check.status in ("", CRITICAL)):
        yield from store.sessions.of_check(op.check.node, op.check.check_id)
