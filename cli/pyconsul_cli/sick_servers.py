"""Reports for ``doctor`` the servers that have failed, or that are sick: running, but too slow or unable to serve."""

import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any

from pyconsul.client.http.client import Client
from pyconsul.client.http.errors import ClientError
from pyconsul.codec.duration import SECOND, parse_duration
from pyconsul.codec.times import parse_time
from pyconsul.gossip.member import ALIVE, FAILED, LEFT
from pyconsul.model.server_health import BEHIND, DISK_FULL, DISK_STALLED, OUT_OF_SERVICE, STARVED
from pyconsul_cli import capacity, verification
from pyconsul_cli.diagnostics import Finding
from pyconsul_cli.hint_tools import lookup_client

PATH = "/v1/operator/autopilot/health"
SEE = 'More: "A server is sick" in docs/operate/runbook.md.'
SEE_FAILED = 'More: "A server has failed" in docs/operate/runbook.md.'
RESTART = (
    "Start it again, or check its network if it runs. Stop no other server meanwhile. If it is gone for good, run "
    f"pyconsul force-leave -prune NODE. {SEE_FAILED}"
)
REPLACE = (
    "Start a server that has not been replaced, or add a new one. For each that is gone for good, run pyconsul "
    f"force-leave -prune NODE. {SEE_FAILED}"
)
TWO_SERVERS = Finding(
    "The cluster has two servers: if one fails, it has no quorum.",
    'Add a third, as in "Add a server or a client agent" in docs/operate/agents.md.',
)
READ_LOG = f"Read its log, and stop no other server meanwhile. {SEE}"
"""The fallback remedy, for a kind of problem that a newer server reports and this version does not know."""
SILENT_NS_MAX = 5 * SECOND
"""The time without contact to the leader after which a server counts as failed, even if gossip lists it as alive."""
NEW_LEADER_PAUSES_SECONDS = (0.25, 0.25, 0.5, 1.0, 2.0)
"""The pauses between retries while a new leader's health report lists no servers.

It lists none until autopilot has checked them, which usually takes less than half a second.
"""
NOT_CHECKED = "Whether all servers are healthy is unknown: the new leader has not checked them yet. Run doctor again."
BACKUP_SECONDS_MAX = 26 * 3600
"""The age at which a backup counts as overdue, the same as in the alert PyconsulBackupOverdue."""
REMEDIES = {
    DISK_FULL: f"Make room in its data directory, or raise its limit of open files if its log says so. {SEE}",
    DISK_STALLED: f"Check its disk, and what else writes to it. Stop no other server meanwhile. {SEE}",
    STARVED: f"Raise its limit of processor time, or relieve its host. Check for swapping. {SEE}",
    BEHIND: f"If it stays so, check its processor load and its network to the leader. {SEE}",
    OUT_OF_SERVICE: verification.REMEDY,
}


def missing(
    members: Sequence[Mapping[str, Any]], *, has_leader: bool, sees_all: bool = True, peers: int = 0
) -> Iterator[Finding]:
    """Yields findings about servers that have failed or left, based on gossip, which works without a leader.

    ``sees_all`` says that ACLs hide no member. ``peers`` is the number of servers in the Raft configuration, and is
    used for the finding that a cluster of two servers tolerates no failure.

    Autopilot soon marks a failed server as left, and gossip does not tell whether it was replaced. So servers that have
    left are reported, unless the number of remaining servers is odd and reaches a ``bootstrap_expect`` of at least 2.
    If ACLs may hide members, they are reported only if fewer servers than ``bootstrap_expect`` remain. They are not
    reported without a leader, since only a leader can add a server again.
    """
    servers = [member for member in members if (member.get("Tags") or {}).get("role") == "consul"]
    alive, failed, left = ([each for each in servers if each["Status"] == status] for status in (ALIVE, FAILED, LEFT))
    expects = (server["Tags"].get("expect", "") for server in alive)
    expected = max((int(text) for text in expects if text.isdecimal()), default=0)
    for server in failed:
        yield Finding(f"The server {server['Name']} has failed.", RESTART)
    count = len(alive) + len(failed)
    is_short = count < expected or (sees_all and (expected < 2 or count % 2 == 0))
    if has_leader and left and is_short:
        names = ", ".join(server["Name"] for server in left)
        who = f"The server {names}" if len(left) == 1 else f"Each of the servers {names}"
        size = f"{len(alive)} of its {expected} servers" if count < expected else f"{len(alive)} alive"
        yield Finding(f"{who} has left, or was removed after it had failed: the cluster has {size}.", REPLACE)
    elif has_leader and not failed and peers == 2 != expected:
        yield TWO_SERVERS


def examine(client: Client, differing: bool, not_alive: Collection[str]) -> tuple[list[Finding], list[str]]:
    """Returns findings and notes from autopilot's health report: sick or silent servers, capacity and backups.

    Problems that the caller has reported already are left out: the silence of the members in ``not_alive``, and, with
    ``differing``, servers that are out of service because their state differs.
    """
    try:
        health = _read_health(client)
    except ClientError as error:
        return [], [f"Whether all servers are healthy could not be read: {error}"]
    if health["Servers"] is None:
        return [], [NOT_CHECKED]
    servers = sorted(health["Servers"], key=lambda server: str(server["Name"]))
    findings = [finding for server in servers for finding in _findings(server, differing)]
    notes = list(_backup_notes(health.get("LastBackup")))
    for server in servers:
        name, since = server["Name"], server["StableSince"]
        if server["Healthy"] or server.get("Problems") or name in not_alive:
            continue
        if server["SerfStatus"] in ("failed", "none") or parse_duration(server["LastContact"]) > SILENT_NS_MAX:
            what = f"The server {name} at {server['Address']} has not responded to the leader since {since}."
            findings.append(Finding(what, RESTART))
        else:
            notes.append(f"Autopilot counts {name} as unhealthy since {since}: it lags or does not reply.")
    warnings, largest = capacity.examine(client, servers)
    return [*findings, *warnings], [*largest, *notes]


def _read_health(client: Client) -> dict[str, Any]:
    """Fetches autopilot's health report, retrying while a new leader has not yet checked the servers.

    Raises ClientError if a request fails.
    """
    with lookup_client(client) as lookup:
        for pause_seconds in (0.0, *NEW_LEADER_PAUSES_SECONDS):
            time.sleep(pause_seconds)
            response = lookup.request("GET", PATH, [("warnings", "")])
            health = (response if response.status == 429 else response.expect_ok()).json_object()
            if health["Servers"] is not None:
                break
    return health


def _backup_notes(last: Mapping[str, Any] | None) -> Iterator[str]:
    """Yields a note if the snapshot agent's backup is overdue.

    This does not count as a problem, since a long backup interval may be intended.
    """
    see = (
        "Run pyconsul snapshot save FILE now, and read the snapshot agent's log. "
        'More: "A backup is overdue" in docs/operate/runbook.md.'
    )
    if last and not last["Saved"]:
        yield f"The snapshot agent has saved no backup since it was set up at {last['Time']}. {see}"
    elif last and time.time() - parse_time(last["Time"]) / SECOND > BACKUP_SECONDS_MAX:
        yield f"The snapshot agent has saved no backup since {last['Time']}. {see}"


def _findings(server: Mapping[str, Any], differing: bool) -> Iterator[Finding]:
    for problem in server.get("Problems") or ():
        kind = problem["Kind"]
        is_effect = kind == BEHIND and len(server["Problems"]) > 1
        if not is_effect and not (differing and kind == OUT_OF_SERVICE):
            what = f"The server {server['Name']} is sick since {problem['Since']}: {problem['Reason']}."
            yield Finding(what, REMEDIES.get(kind, READ_LOG))
