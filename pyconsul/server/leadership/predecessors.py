"""Decides whether a predecessor, a server that a new server has replaced, is dead. No IO.

Autopilot removes a dead predecessor, and the successor does not report itself ready before that removal. Both ask
``judge``, so that readiness waits for every such removal. Design: docs/design/server-life.md, "Replacement".
"""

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
    """The verdict on whether a replaced server is still running."""

    RUNNING = auto()
    SUSPECT = auto()
    """The server seems dead, but not certainly enough to be removed at once."""
    DEAD = auto()


def is_replaced(server_id: str, voters: Collection[str], catalog: Catalog) -> bool:
    """Returns whether a server, assuming that it is dead, has a successor.

    A successor with the same name has taken over the server's node in the catalog. A successor with another name has
    made the number of voters even. Unlike a leader's memory of a promotion, both signs outlast an election.
    """
    return catalog.node_by_id(server_id) is None or (server_id in voters and len(voters) % 2 == 0)


def is_absent(server: AutopilotServer, tick_seconds: float) -> bool:
    """Returns whether a server is missing from both gossip and Raft.

    That is so if gossip does not know it as a server or has seen it leave, and the leader has not heard from it for an
    election timeout.
    """
    timeout_ticks = ELECTION_TICKS - HEARTBEAT_TICKS  # last_contact_ns leaves out the pause between two heartbeats
    return server.node_status in (NONE, LEFT) and server.last_contact_ns >= int(timeout_ticks * tick_seconds * SECOND)


def judge(
    server: AutopilotServer, problems: Iterable[Problem], configured_at: int, policy: AutopilotPolicy,
    tick_seconds: float,
) -> Predecessor:  # fmt: skip
    """Returns whether a replaced server is running, suspect or dead, judging by the leader's view of it.

    ``problems`` are the problems that the leader has noted for the server. ``configured_at`` is the log index of the
    current Raft configuration.
    """
    if server.leader:
        return Predecessor.RUNNING
    if is_absent(server, tick_seconds) and (not server.last_index or server.last_contact_ns >= RESTART_NS):
        return Predecessor.DEAD
    if server.node_status != ALIVE and server.last_contact_ns > policy.last_contact_threshold_ns:
        return Predecessor.SUSPECT
    # Gossip may take longer to find a failure than a new leader takes to promote the successor. But a dead server can
    # be recognized earlier: it has not stored that promotion, and reports no reason for it, such as a full disk.
    if server.last_index < configured_at and all(problem.kind == BEHIND for problem in problems):
        return Predecessor.SUSPECT
    return Predecessor.RUNNING
