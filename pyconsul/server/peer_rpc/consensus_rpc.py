"""RPC handlers for other servers: forwarded writes, session renewals, and the Raft peers."""

from collections.abc import Callable
from functools import partial
from typing import Any

from pyconsul.errors import CallerError, DecodeError, NotLeaderError
from pyconsul.net.rpc import Reply, RpcServer
from pyconsul.server.consensus import Consensus
from pyconsul.server.peer_rpc import rpc_methods
from pyconsul.server.peer_rpc.rpc_replies import send_reply
from pyconsul.server.requests.command_checks import KEY_WRITES, check_command
from pyconsul.state.fsm import commands


class ConsensusHandlers:
    """The RPC handlers that serve ``Consensus`` to peers. On a follower, leader-only methods give NotLeaderError."""

    def __init__(self, consensus: Consensus) -> None:
        self._consensus = consensus
        self._expiry = consensus.expiry

    def register(self, server: RpcServer) -> None:
        server.register(rpc_methods.APPLY, self._on_apply)
        server.register(rpc_methods.RENEW_SESSION, self._on_renew)
        server.register(rpc_methods.SESSION_TIMES, self._on_session_times)
        server.register(rpc_methods.RAFT_CONFIGURATION, self._on_raft_configuration)
        server.register_for_clients(rpc_methods.SERVER_HEALTH, self._on_health)

    def _on_apply(self, argument: bytes, reply: Reply) -> None:
        if (decoded := decode_or_refuse(argument, reply)) is not None:
            self._consensus.propose_for(*decoded, partial(send_reply, reply))

    def _on_renew(self, session_id: bytes, reply: Reply) -> None:
        self._consensus.renew_here(session_id.decode(errors="replace"), partial(send_reply, reply))

    def _on_session_times(self, argument: None, reply: Reply) -> None:
        _send_if(reply, self._consensus.is_leader, self._expiry.session_times)

    def _on_health(self, argument: None, reply: Reply) -> None:
        send_reply(reply, self._consensus.health.report())

    def _on_raft_configuration(self, argument: None, reply: Reply) -> None:
        _send_if(reply, self._consensus.is_leader, self._consensus.raft_rows)


def decode_or_refuse(data: bytes, reply: Reply) -> tuple[commands.Command[Any], bytes] | None:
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
