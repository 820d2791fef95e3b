"""Statistics of a server about Raft, for ``agent/self`` and ``pyconsul info``."""

from pyconsul.codec.duration import format_seconds
from pyconsul.raft.core import RaftRole
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.server.role_log import format_configuration

_STATES = {RaftRole.LEADER: "Leader", RaftRole.CANDIDATE: "Candidate", RaftRole.PRECANDIDATE: "Candidate"}


def raft_stats(server: ConsensusServer, now: float) -> dict[str, str]:
    """Returns the section ``raft`` of the agent's statistics. ``now`` is in monotonic seconds."""
    raft = server.raft
    core = raft.core
    if core.role is RaftRole.LEADER:
        last_contact = "0"
    elif raft.heard_from_leader:
        last_contact = format_seconds(now - raft.last_contact)
    else:
        last_contact = "never"
    others = sum(1 for each in core.configuration.servers if each.voter and each.id != core.id)
    return {
        "applied_index": str(core.applied_index),
        "commit_index": str(core.commit_index),
        "fsm_pending": str(core.commit_index - core.applied_index),
        "last_contact": last_contact,
        "last_log_index": str(core.last_index),
        "last_log_term": str(core.last_term),
        "last_snapshot_index": str(server.snapshots.last_index),
        "last_snapshot_term": str(server.snapshots.last_term),
        "latest_configuration": format_configuration(core.configuration),
        "latest_configuration_index": str(core.configuration_index),
        "num_peers": str(others),
        "protocol_version": "3",
        "protocol_version_max": "3",
        "protocol_version_min": "0",
        "snapshot_version_max": "1",
        "snapshot_version_min": "0",
        "state": _STATES.get(core.role, "Follower"),
        "term": str(core.term),
    }
