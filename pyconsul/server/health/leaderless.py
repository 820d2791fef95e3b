"""Diagnoses why a cluster has no leader, and suggests a remedy, from what one server knows. No IO."""

from collections.abc import Collection, Iterable, Sequence

from msgspec.structs import replace

from pyconsul.gossip.member import ALIVE
from pyconsul.raft.messages import Configuration
from pyconsul.raft.quorum import majority
from pyconsul.server.backend import Leaderless
from pyconsul.server.lifecycle.bootstrap import Conflict, Obstacle, Wait, decide
from pyconsul.server.tags import ServerInfo

SERVER_PORT = 8300
RECOVER = (
    "recover the quorum with raft/peers.json, as raft/peers.info in the data directory explains "
    '(more: "When most servers are lost" in docs/operate/runbook.md)'
)
LOST = f"If they are lost for good, {RECOVER}."
UNFINISHED_RECOVERY = (
    "This server has started with peers.json, and counts only the servers of that file. If the old cluster has a "
    'leader again, follow "Abandon a recovery" in docs/operate/recovery.md instead of the advice below.'
)
NOT_JOINED = "If they are running, run pyconsul join here with the address of one. "
FORMER_ID = (
    f"If a server has lost its data, {RECOVER}. If it still has its raft folder, set node_id to its former ID and "
    "restart it. This shows the IDs that Raft knows"
)

NO_FOUNDING = " A cluster has contacted it before, so it founds no new one unless its raft folder is moved away."
JOIN = "Run this on each of them"
LOCAL = "Only servers on the same machine reach {}: for others, start this one with another -bind."
LOOPBACK = ("127.", "::1", "[::1]")
SILENT = (
    f"Start the servers that have stopped. If all are running, check that they reach each other at port {SERVER_PORT}."
)
UNREACHED = (
    f"If that lasts, their disks are full, or they do not reach each other at port {SERVER_PORT}: their logs tell why."
)
OUTDATED = (
    "If that lasts, start {} again: a server that was removed while it was down has no vote. If that is not enough, "
    f"run pyconsul doctor at the other running servers, and check that they reach each other at port {SERVER_PORT}."
)


def explain(
    configuration: Configuration,
    servers: Sequence[ServerInfo],
    expect: int,
    join_address: str,
    name_conflicts: Iterable[tuple[str, str]] = (),
    silent: Collection[str] = (),
    unconfirmed: Sequence[ServerInfo] = (),
    knows_of_cluster: bool = False,
    is_recovering: bool = False,
) -> Leaderless:
    """Explains why a server knows no leader, from that server's point of view.

    - ``servers`` are the servers of its datacenter, in any status, including itself.
    - ``expect`` is the number of servers that the first election waits for, or 0 if it waits for none.
    - ``join_address`` is the address at which other servers can join it.
    - ``name_conflicts`` are pairs of addresses whose agents have the same node name.
    - ``silent`` are the IDs of the voters that do not respond to its requests for votes.
    - ``unconfirmed`` are the alive servers that have not told it whether they have a cluster.
    - ``knows_of_cluster`` says that it has a log or a stored term, and so will not bootstrap.
    - ``is_recovering`` says that it has started with ``peers.json``, and has had no leader since.
    """
    if configuration.servers:
        found = _without_quorum(configuration, servers, silent)
        return replace(found, cause=f"{UNFINISHED_RECOVERY} {found.cause}") if is_recovering else found
    for one, other in name_conflicts:
        return Leaderless(
            f"The agents at {one} and {other} have the same node name, so one of them is left out.",
            "Start one of them with another -node.",
        )
    if unconfirmed:
        return Leaderless(
            "No cluster is founded until each alive server has said that it has none. There is no response from "
            f"{', '.join(f'{each.name} at {each.rpc_address}' for each in unconfirmed)}.",
            "Open that port between all servers, and check their logs for TLS errors.",
        )
    if expect:
        return _before_bootstrap(servers, expect, join_address)
    note = NO_FOUNDING if knows_of_cluster else ""
    if len(servers) > 1:
        return Leaderless(
            f"The server at {join_address} waits until the others take it into their cluster, which has no leader."
            + note,
            "If they all say this, run pyconsul join here with the address of a server that has a cluster. Only if "
            'no server has data, start them with -bootstrap-expect ("Restore into a new cluster" in '
            "docs/operate/backups.md). Otherwise, ask one of them for the reason",
            "pyconsul doctor",
        )
    return Leaderless(
        f"The server at {join_address} belongs to no cluster.{note}",
        "Start it with -bootstrap if it is the first one, or let it join the others",
        "pyconsul join ADDRESS",
    )


def _without_quorum(configuration: Configuration, servers: Sequence[ServerInfo], silent: Collection[str]) -> Leaderless:
    living = {server.id for server in servers if server.status == ALIVE}
    voters = [server for server in configuration.servers if server.voter]
    missing = [_short(server.address) for server in voters if server.id not in living]
    alive, needed = len(voters) - len(missing), majority(len(voters))
    cause = f"{alive} of {_servers(len(voters))} {'is' if alive == 1 else 'are'} alive"
    if alive >= needed:
        # Gossip takes up to half a minute to declare a server failed, so silence in the election counts, too.
        unheard = [_short(server.address) for server in voters if server.id in silent or server.id not in living]
        if (heard := len(voters) - len(unheard)) < needed:
            return Leaderless(
                f"{heard} of {_servers(len(voters))} {'takes' if heard == 1 else 'take'} part in the election, "
                f"{needed} are needed. There is no response from {', '.join(unheard)}.",
                SILENT,
            )
        # This server's configuration may be outdated: it may itself have been removed while it was down.
        return Leaderless(
            f"{cause}, and none of them leads yet.",
            OUTDATED.format(", ".join(missing)) if missing else UNREACHED,
        )
    cause += f", {needed} are needed." if needed > 1 else "."
    running = {_short(server.rpc_address) for server in servers if server.status == ALIVE}
    replaced = [address for address in missing if address in running]
    stopped = [address for address in missing if address not in running]
    if replaced:
        who = "The server at {} has another node ID" if len(replaced) == 1 else "The servers at {} have other node IDs"
        cause += f" {who.format(', '.join(replaced))} than Raft knows, and so no vote."
    if alive + len(stopped) < needed:
        start = f"Start {', '.join(stopped)} again. " if stopped else ""
        return Leaderless(cause, start + FORMER_ID, "pyconsul operator raft list-peers -stale")
    which = stopped[0] if len(stopped) == 1 else f"{needed - alive} of these"
    listed = "" if len(stopped) == 1 else f": {', '.join(stopped)}"
    return Leaderless(cause, f"Start {which} again{listed}. {NOT_JOINED if len(servers) == 1 else ''}{LOST}")


def _before_bootstrap(servers: Sequence[ServerInfo], expect: int, join_address: str) -> Leaderless:
    """Explains why a new cluster has not bootstrapped yet, using the decision that holds the bootstrap back."""
    match decide(expect, servers):
        case Conflict(Obstacle.FAILED_FOUNDER, founder):
            return Leaderless(
                f"The server {founder.name} has begun a cluster with -bootstrap, and has failed.",
                "Start it again. Or give up its data, and let the others found a new cluster",
                f"pyconsul force-leave {founder.name}",
            )
        case Conflict(Obstacle.FOUNDER, founder):
            return Leaderless(
                f"The server at {_short(founder.rpc_address)} has -bootstrap, others have -bootstrap-expect.",
                "Start all with the same -bootstrap-expect, and none with -bootstrap.",
            )
        case Conflict(Obstacle.OTHER_EXPECT):
            expecting = (each for each in servers if each.status == ALIVE and each.expect)
            listed = ", ".join(f"{each.expect} at {_short(each.rpc_address)}" for each in expecting)
            return Leaderless(
                f"The servers were started with different -bootstrap-expect: {listed}.",
                "Start all with the same number.",
            )
        case Wait(missing):
            return Leaderless(
                f"The cluster waits for {missing} more {'server' if missing == 1 else 'servers'}.",
                f"{LOCAL.format(join_address)} {JOIN}" if join_address.startswith(LOOPBACK) else JOIN,
                f"pyconsul join {join_address}",
            )
    return Leaderless("All expected servers are there, and begin to elect a leader.", UNREACHED)


def _servers(count: int) -> str:
    return f"{count} server{'' if count == 1 else 's'}"


def _short(address: str) -> str:
    """Returns the address of a server, without the default port."""
    return address.removesuffix(f":{SERVER_PORT}")
