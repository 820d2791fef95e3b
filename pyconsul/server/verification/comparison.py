"""Compares the hashes of the servers, and decides what follows. No IO."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import msgspec

from pyconsul.model.verification import AGREES, DIFFERS, UNVERIFIED, ServerVerdict, Verification
from pyconsul.server.verification.messages import Outcome, ReplicaStatus

ALONE = "no other server of its version was compared"
NOT_CONFIRMED = "the second comparison did not confirm or refute it, so nothing is replaced"
NO_MAJORITY = "no majority of the voters with its version has the same state, so nothing is replaced"
REPAIRING = "it is out of service, and is being repaired"
WAITING = "it is out of service, and is repaired after another server"
REPAIR_OFF = "it is out of service, and is not repaired because raft_verification.repair is false"
QUARANTINED = "it is out of service until a majority of the voters confirms or replaces its state"


class Replica(msgspec.Struct):
    """One server in one comparison. ``status``: None if it was not asked, or did not reply. ``tables``: its hashes;
    None if it has given none, and then ``why_not`` says why.
    """

    id: str
    node: str
    is_voter: bool
    status: ReplicaStatus | None = None
    tables: Mapping[str, bytes] | None = None
    why_not: str = ""


class Comparison:
    """The hashes of all servers at one ``index``.

    ``differing``: the tables of each server that differs: from the ``majority`` if that has its version (then it is
    ``outvoted``), else from any other server of its version. ``compared``: those that had a counterpart.
    """

    def __init__(self, index: int, replicas: Sequence[Replica]) -> None:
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
            self._compare(hashes)

    def _compare(self, hashes: Mapping[str, Mapping[str, bytes]]) -> None:
        """``hashes``: by server, all of one version."""
        voters = [each.id for each in self.replicas if each.is_voter]
        votes = [hashes[voter] for voter in voters if voter in hashes]
        agreed = next((each for each in votes if 2 * votes.count(each) > len(voters)), None)
        if len(hashes) > 1 or agreed is not None:
            self.compared += hashes
        for id_, own in hashes.items():
            others = list(hashes.values()) if agreed is None else [agreed]
            tables = {name for other in others for name in (*own, *other) if own.get(name) != other.get(name)}
            if tables:
                self.differing[id_] = sorted(tables)
            if agreed is not None:
                (self.outvoted if tables else self.majority).append(id_)


def conclude(first: Comparison, second: Comparison, before: Outcome | None, at_ns: int) -> Outcome:
    """``second``: the comparison after a ``first`` that has found a difference; else the same one.

    ``before``: the outcome of the last verification, if this server knows it.
    """
    outvoted = [each for each in second.outvoted if each in first.outvoted]
    repair = _in_repair(second.replicas, before) or _next_repair(second.replicas, outvoted)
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
            is_tie = id_ in second.compared and id_ not in second.outvoted
            found, detail = DIFFERS, NO_MAJORITY if is_tie else NOT_CONFIRMED
        elif id_ in second.compared:
            found, detail = AGREES, ""
        else:
            found, detail = UNVERIFIED, replica.why_not or ALONE
        copies = status.copies if status is not None else []
        verdicts.append(ServerVerdict(id_, replica.node, found, tables, detail, in_service, copies))
    return Outcome(Verification(second.index, at_ns, verdicts), second.majority, outvoted, repair)


def _in_repair(replicas: Sequence[Replica], before: Outcome | None) -> str:
    """The server that is being repaired. One that was, and does not reply, still counts."""
    last = before.repair if before is not None else ""
    return next((each.id for each in replicas if (each.status.is_repairing if each.status else each.id == last)), "")


def _next_repair(replicas: Sequence[Replica], outvoted: Sequence[str]) -> str:
    """A server whose repair keeps failing does not hold up the others."""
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
