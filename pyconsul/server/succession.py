"""The part of a server's readiness that says that the next server may go: it votes, and its predecessor does not.

Client agents do not ask for it, because a server without a vote serves them as well as any. Reasons are as in
readiness.py.
"""

from __future__ import annotations

import asyncio

from pyconsul.errors import PyconsulError
from pyconsul.model.server_health import BEHIND
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.server.leadership.autopilot import ALIVE, is_replaced, policy_in, removable_voters
from pyconsul.server.readiness import CONFIRM_SECONDS_MAX, DIAL_ROUND_TRIPS, UNCONFIRMED

NO_VOTE = "This server has no vote yet."
PREDECESSOR = "The server that this one replaces still has its vote."


async def why_not_a_voter(server: ConsensusServer, is_starting: bool) -> str:
    """A predecessor counts only while a new server ``is_starting``: the others must stay in service meanwhile."""
    core = server.raft.core
    index, configuration = core.configurations.at(core.commit_index)
    voters = [each.id for each in configuration.servers if each.voter]
    if core.id not in voters or core.is_incomplete:
        return NO_VOTE
    return await _predecessor(server, voters, index) if is_starting and server.raft.started_empty else ""


async def _predecessor(server: ConsensusServer, voters: list[str], configured_at: int) -> str:
    store = server.consensus.store
    policy = policy_in(store)
    suspects = [each for each in voters if is_replaced(each, voters, store.catalog)]
    if not suspects or not removable_voters(len(voters), policy):
        return ""
    try:  # only the leader knows which of them answer
        async with asyncio.timeout(DIAL_ROUND_TRIPS * CONFIRM_SECONDS_MAX):
            state = await server.operators.autopilot_state()
    except (TimeoutError, PyconsulError):
        return UNCONFIRMED
    if state is None:
        return PREDECESSOR
    for each in state.servers:
        is_silent = each.node_status != ALIVE and each.last_contact_ns > policy.last_contact_threshold_ns
        # Gossip may take longer to find a failure than a new leader to promote. But a dead server stores no entry,
        # and cannot report why. Autopilot never removes one that can, so waiting would not help.
        reports_cause = any(problem.kind != BEHIND for problem in state.problems.get(each.id, ()))
        is_missing = each.last_index < configured_at and not reports_cause
        if each.id in suspects and not each.leader and (is_silent or is_missing):
            return PREDECESSOR
    return ""
