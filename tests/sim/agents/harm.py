"""What slow servers achieve if they do nothing about their slowness. Anything less is harm done by a reaction.

They keep their leader and fail no request, except around an event that takes a server away. Each bound is made of the
syncs, round trips and transmissions that the work needs.
"""

from collections.abc import Iterator
from typing import NamedTuple

from tests.support.slow_conditions import EVENT_AT_SECONDS, STEAL_PERIOD_SECONDS, Conditions
from tests.support.slow_workload import EVERY_SECONDS, LARGE_VALUE, READS_PER_RARE_WRITE, TTL_SECONDS, Figures

FAILED_TRANSFER = "failed transfer"
"""An event that no seed draws: the target of a transfer restarts."""
SLACK_SECONDS = 1.5
ELECTION_TIMEOUT_SECONDS = 1.4
ELECTION_ROUNDS = 3


class Observed(NamedTuple):
    """``elections``: when each was won. The last two are the leader's view at the end."""

    figures: Figures
    elections: list[float]
    missing_voters: int
    last_contact_seconds: float


def _round_trip_seconds(conditions: Conditions) -> float:
    return conditions.round_trip_seconds + 2 * conditions.stolen * STEAL_PERIOD_SECONDS


def write_seconds_max(conditions: Conditions) -> float:
    """A write waits for the sync before its own. It makes three hops, and on the last a large value may be ahead."""
    links = 3 * _round_trip_seconds(conditions) + len(LARGE_VALUE) / conditions.bytes_per_s
    return 2 * conditions.sync_seconds + conditions.stall_seconds + links + SLACK_SECONDS


def election_seconds_max(conditions: Conditions) -> float:
    """A round has a pre-vote and a vote, which the candidate and then the voter store."""
    one_round = ELECTION_TIMEOUT_SECONDS + 2 * _round_trip_seconds(conditions) + 2 * conditions.sync_seconds
    return ELECTION_ROUNDS * one_round + conditions.stall_seconds


def harms(conditions: Conditions, observed: Observed) -> Iterator[str]:
    figures, elections = observed.figures, observed.elections
    disturbs = conditions.event not in ("none", "new server")
    deposes = disturbs and (conditions.role == "leader" or conditions.event in ("transfer", FAILED_TRANSFER))
    write_seconds = write_seconds_max(conditions)
    pause_seconds = write_seconds + (election_seconds_max(conditions) if deposes else disturbs * write_seconds)
    if disturbs and conditions.rare_writes:  # after a failed write, the pause lasts until the next
        pause_seconds += READS_PER_RARE_WRITE * EVERY_SECONDS

    def is_excused(seconds: float) -> bool:
        return disturbs and 0 <= seconds - EVENT_AT_SECONDS <= pause_seconds + write_seconds

    if len(elections) > deposes or any(each < EVENT_AT_SECONDS for each in elections):
        yield f"needless change of leader: elections were won at {elections} s"
    if failures := [each for each in figures.failures if not is_excused(each[0])]:
        yield f"{len(failures)} requests failed without a cause, the first at {failures[0][0]} s ({failures[0][1]})"
    if figures.pause_seconds > pause_seconds:
        yield f"no read or no write for {figures.pause_seconds} s, where {pause_seconds:.1f} s suffice"
    if figures.lost_sessions:
        yield f"{figures.lost_sessions} sessions were lost although they were renewed"
    restarts_ttls = deposes and elections and conditions.event != FAILED_TRANSFER  # only another leader has to
    ttl_began = elections[0] + write_seconds if restarts_ttls else 0.0
    if not TTL_SECONDS <= figures.lock_seconds <= ttl_began + 2 * TTL_SECONDS + write_seconds:
        yield f"a dead holder kept its lock for {figures.lock_seconds} s"
    if observed.missing_voters:
        yield f"{observed.missing_voters} servers have no vote at the end"
    if observed.last_contact_seconds > write_seconds:
        yield f"the leader's own LastContact is {observed.last_contact_seconds:.1f} s at the end"
