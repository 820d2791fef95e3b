"""Whether a client agent can serve reads and writes now: it asks the server to which it forwards requests."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from pyconsul.errors import PyconsulError
from pyconsul.formats import FORMAT_1, FORMAT_4
from pyconsul.net.method import Method
from pyconsul.net.rpc import RpcServer
from pyconsul.rpc.forwarding.client_side import ClientRpc, await_server_call
from pyconsul.server.readiness import CONFIRM_SECONDS_MAX, NO_LEADER, why_not_ready
from pyconsul.server.rpc_replies import ReplyTasks

if TYPE_CHECKING:  # client agents do not load it
    from pyconsul.server.consensus_server import ConsensusServer

REPLY_SECONDS_MAX = CONFIRM_SECONDS_MAX + 0.3

NO_SERVERS = "This agent knows no server."
NO_REPLY = "The server that this agent uses does not answer."
SERVER_NOT_READY = "The server that this agent uses reports: "

CLIENT_READY = Method[str, str]("client.ready", FORMAT_4)
"""Argument and result: as of ``why_not_ready``."""


class ReadinessHandlers:
    """Registers the RPC method on a server."""

    def __init__(self, rpc: RpcServer, server: ConsensusServer) -> None:
        replies = ReplyTasks()
        self.stop = replies.stop
        rpc.register_for_clients(CLIENT_READY, lambda node, reply: replies.start(why_not_ready(server, node), reply))


async def ask_server(rpc: ClientRpc, node: str) -> str:
    """As ``why_not_ready``. A server of an older release only tells whether it knows a leader."""
    server = rpc.servers.current
    if server is None:
        return NO_SERVERS
    try:
        async with asyncio.timeout(REPLY_SECONDS_MAX):
            if (server.format or FORMAT_1) >= CLIENT_READY.since:
                reason = await await_server_call(rpc, CLIENT_READY, node)
            else:
                response = await rpc.request(node, b"GET", b"/v1/status/leader")
                reason = "" if response.status == 200 and response.body.strip() != b'""' else NO_LEADER
    except TimeoutError:
        return NO_REPLY
    except PyconsulError as error:
        return f"{NO_REPLY} ({error})"
    return reason and SERVER_NOT_READY + reason
