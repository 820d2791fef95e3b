"""Lets the leader check a write that a follower has authorized from possibly stale state (an optimistic write).

The follower has already run the endpoint's guard and handler. Their decision stands if the token's permissions are
unchanged, and if the rest of the state that they read still allows the write. See docs/design/clients.md, "Writes at a
follower".
"""

from typing import Any

from pyconsul.acl.resolver import ResolvedToken, Resolver
from pyconsul.api.catalog.permissions import may_deregister, may_register
from pyconsul.api.keys.txn_limits import limit_errors
from pyconsul.api.keys.txn_permissions import acl_errors
from pyconsul.errors import PyconsulError
from pyconsul.model.txn import NodeOp
from pyconsul.server.backend import DECIDED_BY_TOKEN, ConsensusApi
from pyconsul.state.fsm import commands as c
from pyconsul.state.store import Store
from pyconsul.state.txn import is_plain


def precondition_holds(
    consensus: ConsensusApi, resolver: Resolver, secret: str, index: int, command: c.Command[Any]
) -> bool:
    """Returns whether a command that a follower has authorized by its state at ``index`` is still allowed.

    This server's state must have all acknowledged writes.
    """
    store = consensus.store
    try:
        access = resolver.resolve(secret)
        if access.index is None or access.index > index or store.first_index > index:
            return False
        return type(command) in DECIDED_BY_TOKEN or _state_allows(store, access, command)
    except PyconsulError:  # The follower gets the same error after catching up, and reports it to the client.
        return False


def _state_allows(store: Store, access: ResolvedToken, command: c.Command[Any]) -> bool:
    """Repeats those checks of a command's guard and handler that depend on the state store.

    Returns whether they pass, or raises the error of a failed check. A command type that is not listed here never
    passes, so the follower catches up with the leader and then writes it again.
    """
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
