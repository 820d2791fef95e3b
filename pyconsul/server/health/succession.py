"""The part of a server's readiness that tells a rollout that it may stop the next server.

That is safe once this server has a vote, and the server that it replaces (its predecessor) no longer has one. Client
agents do not ask for this part, because a server without a vote serves them as well as any. The reasons have the same
form as in readiness.py.
"""

import asyncio

from pyconsul.errors import PyconsulError
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.server.health.readiness import CONFIRM_SECONDS_MAX, DIAL_ROUND_TRIPS, UNCONFIRMED
from pyconsul.server.leadership.autopilot import policy_in, removable_voters
from pyconsul.server.leadership.predecessors import Predecessor, is_replaced, judge

NO_VOTE = "This server has no vote yet."
PREDECESSOR = "The server that this one replaces still has its vote."


async def why_not_a_voter(server: ConsensusServer, is_starting: bool) -> str:
    """Returns a reason if this server has no vote yet, or a predecessor that seems dead still has one; otherwise "".

    A predecessor counts only while this server is new and ``is_starting``: the other servers must stay ready while a
    server is replaced.
    """
    core = server.raft.core
    index, configuration = core.configurations.at(core.commit_index)
    voters = [each.id for each in configuration.servers if each.voter]
    if core.id not in voters or core.is_incomplete:
        return NO_VOTE
    return await _predecessor(server, voters, index) if is_starting and server.raft.started_empty else ""


async def _predecessor(server: ConsensusServer, voters: list[str], configured_at: int) -> str:
    store = server.consensus.store
    policy = policy_in(store)
    replaced = [each for each in voters if is_replaced(each, voters, store.catalog)]
    if not replaced or not removable_voters(len(voters), policy):
        return ""
    try:  # Only the leader knows which of the replaced voters still answer.
        async with asyncio.timeout(DIAL_ROUND_TRIPS * CONFIRM_SECONDS_MAX):
            state = await server.operators.autopilot_state()
    except TimeoutError, PyconsulError:
        return UNCONFIRMED
    if state is None:
        return PREDECESSOR
    for each in state.servers:
        verdict = judge(each, state.problems.get(each.id, ()), configured_at, policy, server.raft.tick_seconds)
        if each.id in replaced and verdict is not Predecessor.RUNNING:
            return PREDECESSOR
    return ""
