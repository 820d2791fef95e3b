"""The leader's half of an optimistic write: would the follower have decided alike, had it caught up first?

The follower has run guard and handler. Their verdict stands if the token's permissions are unchanged, and if whatever
else they have read of the state still allows the write. docs/design/clients.md, "Writes at a follower".
"""

from __future__ import annotations

from typing import Any

from pyconsul.acl.resolver import ResolvedToken, Resolver
from pyconsul.api.catalog.permissions import may_deregister, may_register
from pyconsul.api.keys.txn_limits import limit_errors
from pyconsul.api.keys.txn_permissions import acl_errors
from pyconsul.errors import PyconsulError
from pyconsul.model.txn import NodeOp
from pyconsul.server.backend import ConsensusApi
from pyconsul.state.fsm import commands as c
from pyconsul.state.store import Store
from pyconsul.state.txn import is_plain

_BY_TOKEN_ALONE = frozenset({c.KVSet, c.KVCas, c.KVUnlock, c.KVDelete, c.KVDeleteCas, c.KVDeleteTree, c.SessionCreate})


def precondition_holds(
    consensus: ConsensusApi, resolver: Resolver, secret: str, index: int, command: c.Command[Any]
) -> bool:
    """``index``: of the follower's state. This server's must have all acknowledged writes."""
    store = consensus.store
    try:
        access = resolver.resolve(secret)
        if access.index is None or access.index > index or store.first_index > index:
            return False
        return type(command) in _BY_TOKEN_ALONE or _state_allows(store, access, command)
    except PyconsulError:  # the follower finds it too, and reports it
        return False


def _state_allows(store: Store, access: ResolvedToken, command: c.Command[Any]) -> bool:
    """May raise the refusal instead."""
    match command:
        case c.KVLock():
            return not store.locks.refusal(command.key, command.session)
        case c.SessionDestroy():
            session = store.sessions.get(command.id)
            return session is None or access.allows("session:write", session.node)
        case c.Register():
            may_register(access, store.catalog, command)
            return not limit_errors(store, [NodeOp("set", command.node)])
        case c.Deregister():
            may_deregister(access, store.catalog, command)
            return True
        case c.Txn(ops=ops):
            return is_plain(ops) or not (acl_errors(access, store.catalog, ops) or limit_errors(store, ops))
    return False
