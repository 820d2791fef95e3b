"""Autopilot's decisions: which servers are healthy, which are promoted to voters, which are removed. No IO.

A server is healthy if it is alive in gossip, its last contact with the leader is recent, its last entry is from the
leader's term, its log is at most ``max_trailing_logs`` entries behind, and it reports no problem (server/health/).
A new server is promoted after it was healthy, or merely slow, for the stabilization time, or sooner under a new leader
or with an even number of voters (docs/operate/agents.md, "Autopilot").
"""

from collections.abc import Collection, Iterable, Mapping, Sequence

import msgspec

from pyconsul.codec.duration import SECOND, parse_duration
from pyconsul.errors import DecodeError
from pyconsul.gossip import member
from pyconsul.model.autopilot import DEFAULTS, AutopilotServer, AutopilotState
from pyconsul.model.server_health import DISK_STALLED, SLOWNESS, Problem
from pyconsul.state.store import Store

ALIVE, LEFT, FAILED, NONE = "alive", "left", "failed", "none"
_STATUS_NAMES = {member.ALIVE: ALIVE, member.LEAVING: LEFT, member.LEFT: LEFT, member.FAILED: FAILED}


def status_name(status: int) -> str:
    """Returns autopilot's name for a gossip status. A leaving server counts as left, so that it is not promoted."""
    return _STATUS_NAMES.get(status, NONE)


class AutopilotPolicy(msgspec.Struct, frozen=True):
    """The settings of autopilot that have an effect."""

    cleanup_dead_servers: bool = True
    last_contact_threshold_ns: int = SECOND // 5
    max_trailing_logs: int = 250
    min_quorum: int = 0
    stabilization_ns: int = 10 * SECOND


def policy_of(config: Mapping[str, bool | int | str] | None) -> AutopilotPolicy:
    """Converts a stored autopilot configuration to a policy. Missing values and invalid durations get defaults."""
    fields = {**DEFAULTS, **(config or {})}
    return AutopilotPolicy(
        bool(fields["CleanupDeadServers"]),
        _duration(fields["LastContactThreshold"], DEFAULTS["LastContactThreshold"]),
        int(fields["MaxTrailingLogs"]),
        int(fields["MinQuorum"]),
        _duration(fields["ServerStabilizationTime"], DEFAULTS["ServerStabilizationTime"]),
    )


def policy_in(store: Store) -> AutopilotPolicy:
    """Returns the policy of the autopilot configuration in the store, or the default policy if none is stored."""
    stored = store.autopilot.config
    return policy_of(None if stored is None else stored.config)


def _duration(value: bool | int | str, default: bool | int | str) -> int:
    try:
        return parse_duration(str(value))
    except DecodeError:
        return parse_duration(str(default))


class Autopilot:
    """Tracks the servers' health during one term of leadership, and chooses the servers to promote and to remove.

    In all methods, ``now_ns`` is monotonic time and ``wall_ns`` counts from 1970.
    """

    def __init__(self, leader_since_ns: int) -> None:
        self.state: AutopilotState | None = None
        self._leader_since_ns = leader_since_ns
        self._since: dict[str, tuple[bool, int]] = {}
        """By server ID: whether the server is healthy, and the wall time at which its health last changed."""
        self._eligible_since: dict[str, int] = {}
        self._hung: set[str] = set()
        """The IDs of the servers whose disk is stalled, that lack entries, and that stored none since the last update.
        """
        self._dead: set[str] = set()

    def update(
        self, now_ns: int, wall_ns: int, samples: Sequence[AutopilotServer], policy: AutopilotPolicy,
        problems: dict[str, list[Problem]] | None = None,
    ) -> AutopilotState:  # fmt: skip
        """Computes the health of all servers, and returns the new ``state``.

        ``samples`` is the leader's current view of the servers. ``problems`` lists what is wrong with each sick server,
        by server ID.
        """
        problems = problems or {}
        leader = next((sample for sample in samples if sample.leader), None)
        servers = []
        since = {}
        stored = {server.id: server.last_index for server in self.state.servers} if self.state else {}
        eligible_since, self._eligible_since, self._hung = self._eligible_since, {}, set()
        for sample in samples:
            kinds = {problem.kind for problem in problems.get(sample.id, ())}
            if leader is not None and kinds.issubset(SLOWNESS) and _is_healthy(sample, leader, policy):
                self._eligible_since[sample.id] = eligible_since.get(sample.id, now_ns)
                index = sample.last_index
                if DISK_STALLED in kinds and stored.get(sample.id, index) == index < leader.last_index:
                    self._hung.add(sample.id)
            healthy = sample.id in self._eligible_since and not kinds
            known = self._since.get(sample.id)
            changed = known if known is not None and known[0] == healthy else (healthy, wall_ns)
            since[sample.id] = changed
            servers.append(msgspec.structs.replace(sample, healthy=healthy, stable_since_ns=changed[1]))
        self._since = since
        voters = [server for server in servers if server.voter]
        tolerance = sum(1 for server in voters if server.healthy) - (len(voters) // 2 + 1)
        self.state = AutopilotState(all(server.healthy for server in servers), max(0, tolerance), servers, problems)
        return self.state

    def promotions(self, now_ns: int, policy: AutopilotPolicy) -> list[str]:
        """Returns the IDs of the non-voters to promote now, healthy ones first."""
        if self.state is None:
            return []
        waiting = [each for each in self.state.servers if not each.voter and not each.read_replica]
        waiting.sort(key=lambda each: not each.healthy)
        ready = [each.id for each in waiting if each.id in self._eligible_since and each.id not in self._hung]
        # The stabilization time is skipped until this leader has led for 110 % of that time: the servers that are
        # present at its election are the established cluster, not newcomers.
        if (now_ns - self._leader_since_ns) * 10 <= policy.stabilization_ns * 11:
            return ready
        waited = [id_ for id_ in ready if now_ns - self._eligible_since[id_] >= policy.stabilization_ns]
        if not waited and sum(1 for server in self.state.servers if server.voter) % 2 == 0:
            # Adding one to an even number of voters leaves the quorum size unchanged, so it can only help.
            return ready[:1]
        return waited

    def removals(self, policy: AutopilotPolicy, lost: Collection[str], at_once: bool) -> list[AutopilotServer]:
        """Returns the dead servers to remove now. A server is dead if it has failed, or if its ID is in ``lost``.

        Call this at intervals. A server must be dead in two calls in a row, so that a restart does not remove it. With
        ``at_once``, one call is enough: pass it when a new voter has just replaced the dead server.
        """
        if self.state is None:
            return []
        servers = [server for server in self.state.servers if not server.leader]
        dead = [server for server in servers if server.node_status == FAILED or server.id in lost]
        seen_before, self._dead = self._dead, {server.id for server in dead}
        voters = sum(1 for server in self.state.servers if server.voter)
        return removable([server for server in dead if at_once or server.id in seen_before], voters, policy)


def _is_healthy(sample: AutopilotServer, leader: AutopilotServer, policy: AutopilotPolicy) -> bool:
    return (
        sample.node_status == ALIVE
        and sample.last_contact_ns <= policy.last_contact_threshold_ns
        and sample.last_term == leader.last_term
        and leader.last_index - sample.last_index <= policy.max_trailing_logs
    )


def removable_voters(voters: int, policy: AutopilotPolicy) -> int:
    """Returns how many of the ``voters`` autopilot may remove at a time; 0 if ``cleanup_dead_servers`` is off.

    Fewer than half of the voters are removed at a time, and at least ``min_quorum`` stay.
    """
    return min((voters - 1) // 2, max(0, voters - policy.min_quorum)) if policy.cleanup_dead_servers else 0


def removable(dead: Iterable[AutopilotServer], voters: int, policy: AutopilotPolicy) -> list[AutopilotServer]:
    """Returns the ``dead`` servers that can be removed safely. The limit on removals applies only to voters."""
    if not policy.cleanup_dead_servers:
        return []
    left = removable_voters(voters, policy)
    chosen = []
    for server in dead:
        if server.voter:
            if left == 0:
                continue
            left -= 1
        chosen.append(server)
    return chosen
