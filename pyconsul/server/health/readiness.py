"""Finds out whether a server can serve reads and writes now, for readiness probes.

The check asks other servers, but writes nothing and does not wait for an election. Its result is a reason in whole
sentences, or empty if the server is ready. Reading a reason needs no token, so reasons name no nodes and no data.
"""

import asyncio

from pyconsul.acl.resolver import ANONYMOUS_SECRET
from pyconsul.errors import PyconsulError
from pyconsul.model import server_health
from pyconsul.model.catalog import PASSING, SERF_CHECK_ID
from pyconsul.server.peer_rpc import rpc_methods
lazy from pyconsul.server.consensus_server import ConsensusServer

CONFIRM_SECONDS_MAX = 0.7
"""How long to wait for the leader's confirmation: two round trips of 300 ms.

Kubernetes gives a probe one second by default.
"""
DIAL_ROUND_TRIPS = 4
"""How many further round trips are allowed for opening a new connection to the leader."""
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
    """Returns why the server cannot serve reads and writes now, or "" if it can.

    Unless ``node`` is empty, that node must also be in the catalog as alive, which its sessions and locks need.
    ``for_client`` says that the result is for a client agent that uses this server.
    """
    if reason := _known_reason(server, for_client):
        return reason
    try:
        reason = await _ask_leader(server)
    except TimeoutError, PyconsulError:
        reason = _unconfirmed(server)
    return _known_reason(server, for_client) or reason or _missing_state(server, node)


def _known_reason(server: ConsensusServer, for_client: bool) -> str:
    """Returns a reason for not being ready that this server knows without asking another, or "".

    While writes are committed, a stalled disk makes only a follower unready, and neither the leader nor the follower's
    client agents, because all disks may be slow.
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
    """Tests whether the cluster has a working leader, and returns the reason if not, otherwise "".

    The leader asks a quorum. A follower makes a default read, and tries the connection over which it forwards writes.
    Raises TimeoutError or PyconsulError if there is no answer.
    """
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
    """Returns the reason for not being ready after a read was not confirmed, or "" for a leader that is only busy.

    The health state is not consulted, because it takes a while to change, and a server that has just started must not
    seem ready meanwhile.
    """
    raft = server.raft
    if raft.core.applied_index < raft.core.commit_index or raft.reads.are_behind:
        return "" if raft.leads_and_caught_up else _behind(server)  # A caught-up leader is merely busy.
    return NO_QUORUM if raft.is_leader else UNCONFIRMED


def _missing_state(server: ConsensusServer, node: str) -> str:
    """Returns the reason for not being ready if the state still lacks initial records, otherwise "".

    The first leader writes these records within moments of its election, or a secondary datacenter gets them from its
    primary.
    """
    store, secondary = server.consensus.store, server.duties.secondary
    if secondary is not None and secondary.primary.is_awaited and len(store.acl.tokens) == 0:
        return NO_PRIMARY
    owns_acls = server.config.initial_management is not None and secondary is None
    # The leader writes the built-in policies first and the anonymous token last, or neither if it has ACLs disabled.
    if owns_acls and len(store.acl.policies) > 0 and ANONYMOUS_SECRET not in store.acl.tokens:
        return NO_ACLS
    if not node:
        return ""
    check = store.catalog.check(node, SERF_CHECK_ID)
    return "" if check is not None and check.status == PASSING else NO_NODE
