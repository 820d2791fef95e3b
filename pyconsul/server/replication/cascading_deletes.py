"""Splits a large cascading delete: the dependent records are deleted first, in log entries of their own.

One entry must not block the event loop for long, and applying it cannot be interrupted. No IO.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any

from pyconsul.model.catalog import CRITICAL
from pyconsul.model.txn import CheckOp, ServiceOp, TxnOp
from pyconsul.state.acl import AUTH_METHODS, TOKENS
from pyconsul.state.fsm.commands import AclDelete, Command, Deregister, Register, SessionDestroy, Txn
from pyconsul.state.store import Store

CASCADING = frozenset({AclDelete, Deregister, Register})
"""The commands that can delete dependent records. Registering a failed check destroys the check's sessions."""
KEYS_AT_ONCE = 4000
"""How many sessions and locked keys one log entry may release. Each key takes up to 5 µs.

A single session with more keys still ends in one entry.
"""
ROWS_AT_ONCE = 250
"""How many services or checks one log entry may delete. A service with its checks takes 30 µs."""
TOKENS_AT_ONCE = 2000
"""How many tokens of an auth method one log entry may delete. Each takes 4 µs."""


def split_cascade(command: Command[Any], store: Store) -> Iterator[Command[Any]]:
    """Yields the commands that delete the dependent records of ``command`` ahead of it; none unless there are many."""
    if isinstance(command, Register):
        failing = [check.check_id for check in command.checks if check.status in ("", CRITICAL)]
        yield from _sessions(store, _of_checks(store, command.node.node, failing))
    elif isinstance(command, Deregister) and command.service_id:
        checks = store.catalog.check_table.find("instance", (command.node.lower(), command.service_id.lower()))
        yield from _sessions(store, _of_checks(store, command.node, [check.check_id for check in checks]))
    elif isinstance(command, Deregister) and command.check_id:
        yield from _sessions(store, _of_checks(store, command.node, [command.check_id]))
    elif isinstance(command, AclDelete) and command.table == AUTH_METHODS:
        secrets = [token.secret for name in command.keys for token in store.acl.tokens.find("authmethod", name)]
        for at in range(0, len(secrets) - TOKENS_AT_ONCE, TOKENS_AT_ONCE):
            yield AclDelete(TOKENS, secrets[at : at + TOKENS_AT_ONCE])
    elif isinstance(command, Deregister):
        yield from _sessions(store, store.sessions.table.keys_with("node", command.node.lower()))
        checks = store.catalog.checks_of_node(command.node)
        yield from _deletes([ServiceOp("delete", each) for each in store.catalog.services_of_node(command.node)])
        yield from _deletes([CheckOp("delete", each) for each in checks if not each.service_id])


def _of_checks(store: Store, node: str, check_ids: Iterable[str]) -> Collection[str]:
    """Returns the IDs of the sessions that are tied to these checks of a node.

    The IDs are in no order, because sorting or looking up very many sessions would block the event loop.
    """
    found = [store.sessions.table.keys_with("check", (node.lower(), each.lower())) for each in check_ids]
    return found[0] if len(found) == 1 else set[str]().union(*found)


def _sessions(store: Store, ids: Collection[str]) -> Iterator[Command[Any]]:
    if len(ids) > KEYS_AT_ONCE or len(ids) + sum(map(store.kv.count_held, ids)) > KEYS_AT_ONCE:
        yield from map(SessionDestroy, ids)


def _deletes(operations: Sequence[TxnOp]) -> Iterator[Command[Any]]:
    if len(operations) > ROWS_AT_ONCE:
        for at in range(0, len(operations), ROWS_AT_ONCE):
            yield Txn(list(operations[at : at + ROWS_AT_ONCE]))
