"""Asks another server whether it has a cluster, and which one, and answers that question for this server."""

from typing import NamedTuple

from pyconsul.errors import RpcError, detached
from pyconsul.net.rpc_client import RpcClient
from pyconsul.server.lifecycle.lineage import Lineage
from pyconsul.server.peer_rpc.rpc_methods import LINEAGE
from pyconsul.server.replication.raft_loop import RaftLoop

ASK_SECONDS_MAX = 5.0


class LineageAnswer(NamedTuple):
    """A server's lineage, or the error of the call.

    A server gives neither while it replays its log.
    """

    lineage: Lineage | None = None
    error: RpcError | None = None

    @property
    def has_cluster(self) -> bool:
        """Whether the server has said that it belongs to a cluster.

        What an ``error`` means depends on the decision at hand: see the table in docs/design/server-life.md.
        """
        return self.error is None and (self.lineage is None or not self.lineage.is_new)


async def ask_lineage(client: RpcClient, server_id: str = "", seconds_max: float = ASK_SECONDS_MAX) -> LineageAnswer:
    """Asks a server for its lineage. With ``server_id``, an answer from another server is an error."""
    try:
        lineage = await client.invoke(LINEAGE, None, seconds_max)
    except RpcError as error:
        return LineageAnswer(error=detached(error))
    if server_id and lineage is not None and lineage.id != server_id:
        return LineageAnswer(error=RpcError("another server has its address", sent=True))
    return LineageAnswer(lineage)


def own_lineage(raft: RaftLoop) -> Lineage:
    """Returns this server's lineage, which may lack the origin while the server replays its log."""
    core, store = raft.core, raft.machine.store
    peers, voters, origin = [each.id for each in core.configuration.servers], list(core.voters), store.timeline.origin
    last_term = core.term if core.is_unconfirmed and not origin else core.last_term
    return Lineage(core.id, peers, voters, core.leader_id, origin, last_term, store.may_have_lost_origin)


def settled_lineage(raft: RaftLoop) -> Lineage | None:
    """Returns this server's lineage, or None while the rest of the log's replay may still set the origin."""
    own = own_lineage(raft)
    return own if own.origin or raft.core.applied_index >= raft.core.commit_index else None
