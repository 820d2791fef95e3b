"""Lets the leader check a write that a follower has authorized from possibly stale state (an optimistic write).

The follower has already run the endpoint's guard and handler. Their decision stands if the token's permissions are
unchanged, and if the rest of the state that they read still allows the write. See docs/design/clients.md, "Writes at a
follower".
"""

from collections.abc import Callable
from functools import partial
from typing import Any

from pyconsul.acl.resolver import ResolvedToken, Resolver
from pyconsul.api.catalog.permissions import may_deregister, may_register
from pyconsul.api.keys.txn_limits import limit_errors
from pyconsul.api.keys.txn_permissions import acl_errors
from pyconsul.errors import NotAppliedError, NotLeaderError, PyconsulError
from pyconsul.model.txn import NodeOp
from pyconsul.net.rpc import UNKNOWN, Reply, RpcFailure, RpcServer
from pyconsul.server.backend import DECIDED_BY_TOKEN
from pyconsul.server.consensus import Consensus
from pyconsul.server.peer_rpc.consensus_rpc import decode_or_refuse
from pyconsul.server.peer_rpc.rpc_methods import APPLY_IF, RENEW_SESSION_IF, PreconditionArgument
from pyconsul.server.peer_rpc.rpc_replies import send_reply
from pyconsul.state.fsm import commands as c
from pyconsul.state.store import Store
from pyconsul.state.txn import is_plain


class PreconditionHandlers:
    """The leader's RPC handlers for the optimistic writes of followers. ``resolver`` is None without ACLs."""

    def __init__(self, consensus: Consensus, resolver: Resolver | None) -> None:
        self._consensus = consensus
        self._resolver = resolver
        self._last_held: tuple[object, ...] = ()
        """The last precondition that was found to hold, with this server's term and commit index at that time.

        While all of these stay the same, a command in ``DECIDED_BY_TOKEN`` needs no check of its own.
        """

    def register(self, server: RpcServer) -> None:
        server.register(APPLY_IF, self._on_apply_if)
        server.register(RENEW_SESSION_IF, self._on_renew_if)

    def _on_apply_if(self, argument: PreconditionArgument, reply: Reply) -> None:
        """Proposes an optimistic write if its precondition holds."""
        if (decoded := decode_or_refuse(argument.data, reply)) is None:
            return
        command, data = decoded
        consensus, done = self._consensus, partial(send_reply, reply)
        # The last verdict can be reused, because it depends only on ``inputs``. Leadership needs no new confirmation
        # either: a leader that was deposed meanwhile cannot commit the write.
        core = consensus.raft.core
        inputs = argument.secret, argument.index, argument.default_policy, argument.term, core.term, core.log.commit
        if inputs == self._last_held and type(command) in DECIDED_BY_TOKEN:
            consensus.propose_for(command, data, done)
            return

        def propose() -> None:
            if self._holds(argument, command):
                self._last_held = inputs
                consensus.propose_for(command, data, done)
            else:
                done(NotAppliedError())

        self._when_current(argument, reply, propose)

    def _on_renew_if(self, argument: PreconditionArgument, reply: Reply) -> None:
        session_id = argument.data.decode(errors="replace")

        def renew() -> None:
            # Renewing a session needs the same permission as destroying it.
            holds = self._holds(argument, c.SessionDestroy(session_id))
            send_reply(reply, self._consensus.expiry.renew(session_id) if holds else NotAppliedError())

        self._when_current(argument, reply, renew)

    def _when_current(self, argument: PreconditionArgument, reply: Reply, then: Callable[[], None]) -> None:
        """Calls ``then`` once this server is confirmed as the leader, and has applied all acknowledged writes.

        Replies with an error instead if this server is not the leader, or has another default ACL policy than the
        caller.
        """
        consensus = self._consensus
        if argument.default_policy != consensus.optimistic_calls.default_policy:
            reply(RpcFailure(UNKNOWN, "the leader has other ACL settings"), b"")
        else:
            consensus.raft.confirm_leadership(lambda leads: then() if leads else send_reply(reply, NotLeaderError()))

    def _holds(self, argument: PreconditionArgument, command: c.Command[Any]) -> bool:
        consensus, resolver = self._consensus, self._resolver
        if resolver is None or argument.term != consensus.raft.core.term:
            return False
        return precondition_holds(consensus.store, resolver, argument.secret, argument.index, command)


def precondition_holds(store: Store, resolver: Resolver, secret: str, index: int, command: c.Command[Any]) -> bool:
    """Returns whether a command that a follower has authorized by its state at ``index`` is still allowed.

    ``store`` must have all acknowledged writes.
    """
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
