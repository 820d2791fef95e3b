"""Compares the state hashes of the servers, and decides which servers to quarantine and repair. No IO."""

from collections.abc import Mapping, Sequence

import msgspec

from pyconsul.model.verification import AGREES, DIFFERS, UNVERIFIED, ServerVerdict, Verification
from pyconsul.server.verification.messages import Outcome, ReplicaStatus

ALONE = "no other server of its version was compared"
NOT_CONFIRMED = "the second comparison did not confirm or refute it, so nothing is replaced"
NO_MAJORITY = "no majority of the voters with its version has the same state, so nothing is replaced"
"""The ``detail`` of a verdict that marks a server as a party to a dispute.

The text must not change, because it also identifies the parties in stored disputes, and in messages between servers.
"""
DISPUTED = "no majority of the voters agreed at index {}, so nothing is replaced until an operator decides"
NOW_EQUAL = "it now equals the servers that were compared"
REMOVED = "it is no Raft peer any more: start it, or run force-leave -prune"
REPAIRING = "it is out of service, and is being repaired"
WAITING = "it is out of service, and is repaired after another server"
REPAIR_OFF = "it is out of service, and is not repaired because raft_verification.repair is false"
QUARANTINED = "it is out of service until a majority of the voters confirms or replaces its state"


class Replica(msgspec.Struct):
    """What the leader has learned about one server in one comparison.

    ``status`` is None if the server was not asked, or did not reply. ``tables`` holds the server's hashes by table. If
    the server has given none, ``tables`` is None and ``why_not`` gives the reason.
    """

    id: str
    node: str
    is_voter: bool
    status: ReplicaStatus | None = None
    tables: Mapping[str, bytes] | None = None
    why_not: str = ""

    @property
    def counts(self) -> bool:
        """Whether the server's hashes count as evidence about other servers: it has replied, and is not quarantined.

        A quarantined server's hashes are only checked against the others.
        """
        return self.status is not None and not self.status.is_quarantined


class Comparison:
    """The comparison of all servers' hashes at one log ``index``. Only servers of the same version are compared.

    The results name servers by their IDs:

    - ``majority`` lists the servers that have the same state as a majority of the voters.
    - ``outvoted`` lists the servers that differ from a majority that runs their version.
    - ``differing`` maps each server that differs to the tables in which it does: from the majority if that runs the
      server's version, and otherwise from any other server of its version.
    - ``compared`` lists the servers that had a counterpart to be compared with.

    With ``is_disputed``, no server is outvoted: during a dispute, a majority may consist of copies of one wrong state.
    ``majority`` is then empty unless all servers agree.
    """

    def __init__(self, index: int, replicas: Sequence[Replica], is_disputed: bool = False) -> None:
        self.index = index
        self.replicas = replicas
        self.majority: list[str] = []
        self.outvoted: list[str] = []
        self.compared: list[str] = []
        self.differing: dict[str, list[str]] = {}
        by_release: dict[str, dict[str, Mapping[str, bytes]]] = {}
        for each in replicas:
            if each.status is not None and each.tables is not None:
                by_release.setdefault(each.status.release, {})[each.id] = each.tables
        for hashes in by_release.values():
            self._compare(hashes, is_disputed)

    def _compare(self, hashes: Mapping[str, Mapping[str, bytes]], is_disputed: bool) -> None:
        """Compares the servers of one version, and adds them to the results. ``hashes`` is keyed by server ID."""
        voters = [each.id for each in self.replicas if each.is_voter]
        counted = {each.id: hashes[each.id] for each in self.replicas if each.id in hashes and each.counts}
        votes = [counted[voter] for voter in voters if voter in counted]
        agreed = next((each for each in votes if 2 * votes.count(each) > len(voters) and not is_disputed), None)
        if votes and all(hashes.get(each.id) == votes[0] for each in self.replicas):
            agreed = votes[0]  # no server has another state, and a voter in service vouches for this one
        for id_, own in hashes.items():
            others = [counted[other] for other in counted if other != id_] if agreed is None else [agreed]
            if others:
                self.compared.append(id_)
            tables = {name for other in others for name in (*own, *other) if own.get(name) != other.get(name)}
            if tables:
                self.differing[id_] = sorted(tables)
            if agreed is not None:
                (self.outvoted if tables else self.majority).append(id_)


def conclude(first: Comparison, second: Comparison, before: Outcome | None, at_ns: int) -> Outcome:
    """Returns the outcome of a verification: a verdict for each server, and which servers to quarantine and repair.

    ``second`` is the comparison that was repeated because ``first`` found a difference, or else ``first`` itself.
    ``before`` is the outcome of the previous verification, if this server knows it.
    """
    outvoted = [each for each in second.outvoted if each in first.outvoted]
    repair = _in_repair(second.replicas, before) or _next_repair(second.replicas, outvoted)
    tied = [each.id for each in second.replicas if each.counts and each.id in second.differing]
    tied = [each for each in tied if each not in second.outvoted]
    is_confirmed = any(each in first.differing for each in tied)
    if is_confirmed:  # A dispute stops quarantines and repairs, even if the servers of another version form a majority.
        outvoted, repair = [], ""
    earlier = {} if before is None else {each.id: each for each in before.verification.servers}
    verdicts = []
    for replica in second.replicas:
        id_, status, last = replica.id, replica.status, earlier.get(replica.id)
        was_quarantined = status.is_quarantined if status is not None else last is not None and not last.in_service
        in_service = id_ in second.majority or not (was_quarantined or id_ in outvoted)
        tables = (second if id_ in second.compared else first).differing.get(id_, [])
        if not in_service:
            found, detail = DIFFERS, _quarantine_detail(replica, id_ in outvoted, repair)
            tables = tables or (last.tables if last is not None else [])
        elif tables:
            found, detail = DIFFERS, NO_MAJORITY if is_confirmed and id_ in tied else NOT_CONFIRMED
        elif id_ in second.compared:
            found, detail = AGREES, ""
        else:
            found, detail = UNVERIFIED, replica.why_not or ALONE
        copies = status.copies if status is not None else []
        verdicts.append(ServerVerdict(id_, replica.node, found, tables, detail, in_service, copies))
    return Outcome(Verification(second.index, at_ns, verdicts), second.majority, outvoted, repair)


def parties(verification: Verification) -> list[ServerVerdict]:
    """Returns the verdicts of the parties to a dispute: servers that differed twice, with no majority to decide.

    If there are any, a dispute begins.
    """
    return [each for each in verification.servers if each.detail == NO_MAJORITY]


def in_dispute(verification: Verification, dispute: Verification) -> Verification:
    """Returns ``verification`` as it is reported during the dispute that the verification ``dispute`` began.

    The parties to the dispute are shown as differing, even if they are down, were removed, or agree by now.
    """
    if verification.index <= dispute.index:
        return dispute
    disputed = DISPUTED.format(dispute.index)
    verdicts = {each.id: each for each in verification.servers}
    for party in parties(dispute):
        now = verdicts.get(party.id, ServerVerdict(party.id, party.node, UNVERIFIED, detail=REMOVED))
        if now.status != DIFFERS:
            detail = f"{disputed}; {now.detail or NOW_EQUAL}"
            verdicts[party.id] = msgspec.structs.replace(now, status=DIFFERS, tables=party.tables, detail=detail)
    verdicts |= {each.id: msgspec.structs.replace(each, detail=disputed) for each in parties(verification)}
    return msgspec.structs.replace(verification, servers=list(verdicts.values()))


def _in_repair(replicas: Sequence[Replica], before: Outcome | None) -> str:
    """Returns the ID of the server that is being repaired; empty if there is none.

    A server that was being repaired at the previous verification, and does not reply now, still counts.
    """
    last = before.repair if before is not None else ""
    return next((each.id for each in replicas if (each.status.is_repairing if each.status else each.id == last)), "")


def _next_repair(replicas: Sequence[Replica], outvoted: Sequence[str]) -> str:
    """Returns the ID of the outvoted server to repair next; empty if none allows a repair.

    Servers whose last repair failed come last, so that a repair that keeps failing does not hold up the others.
    """
    willing = [
        (bool(each.status.repair_error), each.id)
        for each in replicas
        if each.id in outvoted and each.status is not None and each.status.may_repair
    ]
    return min(willing)[1] if willing else ""


def _quarantine_detail(replica: Replica, is_outvoted: bool, repair: str) -> str:
    status = replica.status
    if status is None:
        return f"it was out of service, and now {replica.why_not}"
    if replica.id == repair:
        return f"{REPAIRING}; the last attempt failed: {status.repair_error}" if status.repair_error else REPAIRING
    if not is_outvoted:
        return QUARANTINED
    return WAITING if status.may_repair else REPAIR_OFF
