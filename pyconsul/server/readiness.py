"""Whether a server can serve reads and writes now. It asks the other servers, but writes nothing and awaits no leader.

Reasons are whole sentences, and empty if it is ready. Reading them needs no token, so they name no nodes and no data.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from pyconsul.acl.resolver import ANONYMOUS_SECRET
from pyconsul.errors import PyconsulError
from pyconsul.model import server_health
from pyconsul.model.catalog import PASSING, SERF_CHECK_ID
from pyconsul.server import rpc_methods

if TYPE_CHECKING:  # client agents do not load it
    from pyconsul.server.consensus_server import ConsensusServer

CONFIRM_SECONDS_MAX = 0.7
"""For the leader's confirmation: two round trips of 300 ms. Kubernetes gives a probe one second by default."""
DIAL_ROUND_TRIPS = 4
"""What a new connection to the leader may take besides."""
STALLED_SECONDS = 5.0

NO_LEADER = "There is no leader."
NOT_A_PEER = "This server is not in the Raft configuration."
RESTORING = "This server is restoring a snapshot from the leader."
BEHIND = "This server is catching up with the leader."
DISK_FULL = "This server's disk is full."
APPLIES_SLOWLY = "It has committed entries left to apply."
RECEIVES_SLOWLY = "The leader's messages reach it late, or did so moments ago."
LEADER_DISK_FULL = "The leader's disk is full."
STALLED = "Writes are not committed: the servers' disks may be full or stalled."
NO_QUORUM = "No quorum confirms that this server is still the leader."
UNCONFIRMED = "The leader does not answer this server, or has lost its quorum."
NO_ACLS = "The leader is setting up access control."
NO_PRIMARY = "Every token is refused: none is replicated here, and the primary datacenter has not been reached yet."
NO_NODE = "The leader has not registered this agent's node as alive yet."


async def why_not_ready(server: ConsensusServer, node: str, for_client: bool = False) -> str:
    """``node``: must also be in the catalog as alive, as its sessions and locks need; empty for none."""
    if reason := _known_reason(server, for_client):
        return reason
    try:
        reason = await _ask_leader(server)
    except (TimeoutError, PyconsulError):
        reason = _unconfirmed(server)
    return _known_reason(server, for_client) or reason or _missing_state(server, node)


def _known_reason(server: ConsensusServer, for_client: bool) -> str:
    """While writes are committed, a stalled disk makes only a follower unready, and not its client agents: all disks
    may be slow.
    """
    raft, core = server.raft, server.raft.core
    reads, storage = server.health.reads, server.health.storage
    if reads is not None and reads.kind == server_health.OUT_OF_SERVICE:
        return f"Out of service: {reads.reason}."
    if not server.consensus.leader_address():
        return NO_LEADER
    if storage is not None and storage.kind == server_health.DISK_FULL:
        return DISK_FULL
    if server.snapshots.installing:
        return RESTORING
    if not core.configuration.has(core.id):
        return NOT_A_PEER
    if raft.uncommitted_seconds >= STALLED_SECONDS:
        return STALLED
    if storage is not None and not (raft.is_leader or for_client):
        return f"{storage.reason.capitalize()}."
    return _behind(server) if reads is not None else ""


def _behind(server: ConsensusServer) -> str:
    core = server.raft.core
    return f"{BEHIND} {APPLIES_SLOWLY if core.applied_index < core.commit_index else RECEIVES_SLOWLY}"


async def _ask_leader(server: ConsensusServer) -> str:
    """The leader asks a quorum. A follower does a default read, and tries the connection that forwards its writes."""
    consensus, loop = server.consensus, asyncio.get_running_loop()
    confirmed: asyncio.Future[bool] = loop.create_future()
    began, lease = loop.time(), not consensus.is_leader
    server.raft.read_index(lambda result: None if confirmed.done() else confirmed.set_result(result), lease)
    async with asyncio.timeout(CONFIRM_SECONDS_MAX):
        if not await confirmed:
            return _unconfirmed(server)
    address = consensus.leader_address()
    if consensus.is_leader or not address:
        return ""
    seconds_max = CONFIRM_SECONDS_MAX + DIAL_ROUND_TRIPS * (loop.time() - began)
    has_space = await consensus.pool.client(address).invoke(rpc_methods.HAS_DISK_SPACE, None, seconds_max)
    return "" if has_space else LEADER_DISK_FULL


def _unconfirmed(server: ConsensusServer) -> str:
    """The health state takes a while to change. A server that has just started must not seem ready meanwhile."""
    raft = server.raft
    if raft.core.applied_index < raft.core.commit_index or raft.reads.are_behind:
        return "" if raft.leads_and_caught_up else _behind(server)  # that leader is merely busy
    return NO_QUORUM if raft.is_leader else UNCONFIRMED


def _missing_state(server: ConsensusServer, node: str) -> str:
    """What the first leader writes within moments of its election, or a secondary datacenter gets from its primary."""
    store, secondary = server.consensus.store, server.duties.secondary
    if secondary is not None and secondary.primary.is_awaited and len(store.acl.tokens) == 0:
        return NO_PRIMARY
    owns_acls = server.config.initial_management is not None and secondary is None
    # The policies come first, the anonymous token last. A leader that has ACLs disabled writes neither.
    if owns_acls and len(store.acl.policies) > 0 and ANONYMOUS_SECRET not in store.acl.tokens:
        return NO_ACLS
    if not node:
        return ""
    check = store.catalog.check(node, SERF_CHECK_ID)
    return "" if check is not None and check.status == PASSING else NO_NODE
