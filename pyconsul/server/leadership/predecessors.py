"""Decides whether a server that has a successor is dead. No IO.

Autopilot removes a dead predecessor, and its successor is not ready before that. Both ask ``judge``, so that readiness
waits for every such removal. Design: docs/design/server-life.md, "Replacement".
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from enum import Enum, auto

from pyconsul.codec.duration import SECOND
from pyconsul.model.autopilot import AutopilotServer
from pyconsul.model.server_health import BEHIND, Problem
from pyconsul.server.config import ELECTION_TICKS, HEARTBEAT_TICKS
from pyconsul.server.leadership.autopilot import ALIVE, LEFT, NONE, AutopilotPolicy
from pyconsul.state.catalog import Catalog

RESTART_NS = 10 * SECOND
"""How long a predecessor that has followed this leader may be silent: it may only be restarting."""


class Predecessor(Enum):
    """What is known of a replaced server."""

    RUNNING = auto()
    SUSPECT = auto()
    """It seems dead, but that is not certain enough to remove it at once."""
    DEAD = auto()


def is_replaced(server_id: str, voters: Collection[str], catalog: Catalog) -> bool:
    """Whether a server has a successor, should it be dead. Unlike the memory of a promotion, this outlasts an election.

    A successor with its name has taken its node in the catalog. Any other has made the number of voters even.
    """
    return catalog.node_by_id(server_id) is None or (server_id in voters and len(voters) % 2 == 0)


def is_absent(server: AutopilotServer, tick_seconds: float) -> bool:
    """Whether gossip does not have it as a server, and the leader has not heard from it for an election timeout."""
    timeout_ticks = ELECTION_TICKS - HEARTBEAT_TICKS  # last_contact_ns leaves out the pause between two heartbeats
    return server.node_status in (NONE, LEFT) and server.last_contact_ns >= int(timeout_ticks * tick_seconds * SECOND)


def judge(
    server: AutopilotServer, problems: Iterable[Problem], configured_at: int, policy: AutopilotPolicy,
    tick_seconds: float,
) -> Predecessor:  # fmt: skip
    """Judges a replaced server by the leader's view of it.

    ``problems``: those that the leader has noted for it. ``configured_at``: the index of the Raft configuration.
    """
    if server.leader:
        return Predecessor.RUNNING
    if is_absent(server, tick_seconds) and (not server.last_index or server.last_contact_ns >= RESTART_NS):
        return Predecessor.DEAD
    if server.node_status != ALIVE and server.last_contact_ns > policy.last_contact_threshold_ns:
        return Predecessor.SUSPECT
    # Gossip may take longer to find a failure than a new leader takes to promote the successor. But a dead server has
    # not stored that promotion, and reports no cause, such as a full disk.
    if server.last_index < configured_at and all(problem.kind == BEHIND for problem in problems):
        return Predecessor.SUSPECT
    return Predecessor.RUNNING
