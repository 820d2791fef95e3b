"""Detects the commands that would enlarge the state, so that the leader can enforce quotas (server/capacity/quota.py).

These checks run before a command is logged, never while it is applied.
"""

from collections.abc import Sequence
from enum import Enum
from typing import Any

from pyconsul.acl.resolver import ANONYMOUS_SECRET
from pyconsul.model.acl import Token
from pyconsul.model.catalog import CONSUL_SERVICE, Service
from pyconsul.model.lock_flags import SEMAPHORE_FLAGS
from pyconsul.state.fsm import commands as c
from pyconsul.state.kv import ENTRY_BYTES, KVTable, entry_size
from pyconsul.state.last_backup import KEY as LAST_BACKUP
from pyconsul.state.store import Store

LOCK_VALUE_BYTES = 16 << 10
"""The largest value with which a lock is exempt from the quota. A larger lock counts like any other key."""

_KEY_VERBS: dict[type, str] = {c.KVSet: "set", c.KVCas: "cas", c.KVLock: "lock", c.KVUnlock: "unlock"}


class DataKind(Enum):
    """The kinds of data that the leader can stop from growing, by refusing writes."""

    KEYS = "keys"
    INSTANCES = "instances"
    TOKENS = "tokens"

    def size(self, store: Store) -> int:
        """Returns the bytes that this kind of data takes in the store.

        Service instances include all nodes and checks, because leaked registrations leave those behind too.
        """
        if self is DataKind.INSTANCES:
            return store.catalog.service_table.size + store.catalog.node_table.size + store.catalog.check_table.size
        return store.kv.size if self is DataKind.KEYS else store.acl.tokens.size

    def disk_size(self, store: Store) -> int:
        """Estimates the bytes that this kind of data takes in a snapshot.

        With their rows in the index table and the status history, small instances take several times their own size.
        """
        return self.size(store) + (store.small_rows_size if self is DataKind.INSTANCES else 0)


def growing_kinds(command: c.Command[Any], store: Store, replicates_tokens: bool) -> list[DataKind]:
    """Returns the kinds of data that a command would enlarge, by adding KV bytes, a service instance or a token.

    With ``replicates_tokens``, global ACL tokens do not count, because they belong to the primary datacenter.
    """
    if isinstance(command, c.AclSet):
        token = command.record
        if not isinstance(token, Token) or token.secret == ANONYMOUS_SECRET or token.secret in store.acl.tokens:
            return []
        return [DataKind.TOKENS] if token.local or not replicates_tokens else []
    if isinstance(command, c.Register):
        is_new = command.service is not None and _is_new(command.node.node, command.service, store)
        return [DataKind.INSTANCES] if is_new else []
    ops = _operations(command)
    services = [op.service for op in ops if isinstance(op, c.ServiceOp) and op.verb in ("set", "cas")]
    kinds = [DataKind.INSTANCES] if any(_is_new(service.node, service, store) for service in services) else []
    return [*kinds, DataKind.KEYS] if _keys_grow([op for op in ops if isinstance(op, c.KVOp)], store.kv) else kinds


def writes_keys_or_sessions(command: c.Command[Any]) -> bool:
    """Returns whether the command creates a session, or writes a key other than by deleting or unlocking it."""
    is_write = (isinstance(op, c.KVOp) and op.verb in ("set", "cas", "lock") for op in _operations(command))
    return isinstance(command, c.SessionCreate) or any(is_write)


def _operations(command: c.Command[Any]) -> Sequence[c.TxnOp]:
    if isinstance(command, c.KVSet | c.KVCas | c.KVLock | c.KVUnlock):
        return [c.KVOp(_KEY_VERBS[type(command)], command.key, command.value, command.flags)]
    return command.ops if isinstance(command, c.Txn) else ()


def _is_new(node: str, service: Service, store: Store) -> bool:
    """Returns whether registering the service would add an instance.

    The ``consul`` service never counts, because the leader registers it for the servers themselves.
    """
    return service.id != CONSUL_SERVICE and store.catalog.service(node, service.id) is None


def _keys_grow(ops: list[c.KVOp], kv: KVTable) -> bool:
    """Returns whether the net effect of the operations would enlarge the KV store."""
    sizes: dict[bytes, int] = {}
    for op in ops:
        is_lock = op.verb in ("lock", "unlock") or op.flags == SEMAPHORE_FLAGS
        if op.verb in ("delete", "delete-cas"):
            sizes[op.key] = 0
        elif op.verb in _KEY_VERBS.values():
            is_free = (is_lock or op.key == LAST_BACKUP) and len(op.value) <= LOCK_VALUE_BYTES
            sizes[op.key] = entry_size(kv.get(op.key)) if is_free else ENTRY_BYTES + len(op.key) + len(op.value)
    growth = sum(size - entry_size(kv.get(key)) for key, size in sizes.items())
    for entry in (entry for op in ops if op.verb == "delete-tree" for entry in kv.under(op.key)):
        if growth <= 0:
            break
        if entry.key not in sizes:
            sizes[entry.key] = 0
            growth -= entry_size(entry)
    return growth > 0
