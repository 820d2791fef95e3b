"""RPC handlers for other servers: forwarded writes, session renewals, and the Raft peers."""

from collections.abc import Callable
from functools import partial
from typing import Any

from pyconsul.errors import CallerError, DecodeError, NotAppliedError, NotLeaderError
from pyconsul.net.rpc import UNKNOWN, Reply, RpcFailure, RpcServer
from pyconsul.server.backend import DECIDED_BY_TOKEN
from pyconsul.server.consensus import Consensus
from pyconsul.server.leadership.expiry import Expiry
from pyconsul.server.peer_rpc import rpc_methods
from pyconsul.server.peer_rpc.rpc_methods import PreconditionArgument
from pyconsul.server.peer_rpc.rpc_replies import send_reply
from pyconsul.server.requests.command_checks import KEY_WRITES, check_command
from pyconsul.state.fsm import commands


class ConsensusHandlers:
    """The RPC handlers that serve ``Consensus`` to peers. On a follower, leader-only methods give NotLeaderError."""

    def __init__(self, consensus: Consensus, expiry: Expiry) -> None:
        self._consensus = consensus
        self._expiry = expiry
        self._last_held: tuple[object, ...] = ()
        """The last precondition that was found to hold, with this server's term and commit index at that time.

        While all of these stay the same, a command in ``DECIDED_BY_TOKEN`` needs no check of its own.
        """

    def register(self, server: RpcServer) -> None:
        server.register(rpc_methods.APPLY, self._on_apply)
        server.register(rpc_methods.RENEW_SESSION, self._on_renew)
        server.register(rpc_methods.APPLY_IF, self._on_apply_if)
        server.register(rpc_methods.RENEW_SESSION_IF, self._on_renew_if)
        server.register(rpc_methods.SESSION_TIMES, self._on_session_times)
        server.register(rpc_methods.RAFT_CONFIGURATION, self._on_raft_configuration)
        server.register_for_clients(rpc_methods.SERVER_HEALTH, self._on_health)

    def _on_apply(self, argument: bytes, reply: Reply) -> None:
        if (decoded := _decode_or_refuse(argument, reply)) is not None:
            self._consensus.propose_for(*decoded, partial(send_reply, reply))

    def _on_apply_if(self, argument: PreconditionArgument, reply: Reply) -> None:
        """Proposes an optimistic write if its precondition holds."""
        if (decoded := _decode_or_refuse(argument.data, reply)) is None:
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
            holds = self._holds(argument, commands.SessionDestroy(session_id))
            send_reply(reply, self._expiry.renew(session_id) if holds else NotAppliedError())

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

    def _holds(self, argument: PreconditionArgument, command: commands.Command[Any]) -> bool:
        consensus = self._consensus
        is_in_time = argument.term == consensus.raft.core.term
        return is_in_time and consensus.precondition_holds(argument.secret, argument.index, command)

    def _on_renew(self, session_id: bytes, reply: Reply) -> None:
        self._consensus.renew_here(session_id.decode(errors="replace"), partial(send_reply, reply))

    def _on_session_times(self, argument: None, reply: Reply) -> None:
        _send_if(reply, self._consensus.is_leader, self._expiry.session_times)

    def _on_health(self, argument: None, reply: Reply) -> None:
        send_reply(reply, self._consensus.health.report())

    def _on_raft_configuration(self, argument: None, reply: Reply) -> None:
        _send_if(reply, self._consensus.is_leader, self._consensus.raft_rows)


def _decode_or_refuse(data: bytes, reply: Reply) -> tuple[commands.Command[Any], bytes] | None:
    """Returns a forwarded command and its bytes for the log. If it is invalid, replies with the error instead."""
    try:
        command = commands.decode(data)
    except DecodeError, RecursionError:
        send_reply(reply, CallerError("the leader has an older version, which does not know this command", 500))
        return None
    if type(command) not in KEY_WRITES:
        try:
            check_command(command)
        except CallerError as error:
            send_reply(reply, error)
            return None
    return command, data


def _send_if(reply: Reply, may_serve: bool, result: Callable[[], object]) -> None:
    send_reply(reply, result() if may_serve else NotLeaderError())
