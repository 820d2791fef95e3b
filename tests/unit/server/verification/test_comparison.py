"""What follows from the servers' hashes: who is quarantined, who is repaired, and where only an alarm is raised."""

from itertools import product

import pytest

from pyconsul.model.verification import AGREES, DIFFERS, UNVERIFIED
from pyconsul.server.verification import comparison
from pyconsul.server.verification.comparison import Comparison, Replica, conclude
from pyconsul.server.verification.messages import Outcome, ReplicaStatus


def replicas(states: str, **by_server: dict) -> list[Replica]:
    """A character for each of the servers s0, s1, …: its keys. ``-``: it does not reply. Capitals: another version."""
    found = []
    for number, state in enumerate(states):
        given = {"is_quarantined": False, "is_repairing": False, "may_repair": True, "repair_error": ""}
        given |= by_server.get(f"s{number}", {})
        replica = Replica(f"s{number}", f"node{number}", given.pop("is_voter", True), why_not="it does not reply")
        if state != "-":
            replica.status = ReplicaStatus("newer" if state.isupper() else "this", copies=[], **given)
            replica.why_not = "it is being repaired" if replica.status.is_repairing else ""
            replica.tables = None if replica.why_not else {"keys": state.encode(), "nodes": b"same"}
        found.append(replica)
    return found


def outcome(first: str, second: str = "", before: Outcome | None = None, **by_server: dict) -> Outcome:
    one, other = (Comparison(7, replicas(each, **by_server)) for each in (first, second or first))
    return conclude(one, other, before, 0)


def statuses(found: Outcome) -> list[str]:
    return [each.status for each in found.verification.servers]


@pytest.mark.parametrize(
    ("states", "expected", "outvoted"),
    [
        ("a", [AGREES], []),
        ("aaa", [AGREES] * 3, []),
        ("aab", [AGREES, AGREES, DIFFERS], ["s2"]),
        ("abc", [DIFFERS] * 3, []),
        ("ab", [DIFFERS] * 2, []),
        ("aabb", [DIFFERS] * 4, []),
        ("ab-", [DIFFERS, DIFFERS, UNVERIFIED], []),
        ("aa-", [AGREES, AGREES, UNVERIFIED], []),
        ("aab--", [DIFFERS] * 3 + [UNVERIFIED] * 2, []),
        ("aaB", [AGREES, AGREES, UNVERIFIED], []),
        ("aaaBC", [AGREES] * 3 + [DIFFERS] * 2, []),
        ("aabAA", [DIFFERS] * 3 + [AGREES] * 2, []),
        ("aaabc", [AGREES] * 3 + [DIFFERS] * 2, ["s3", "s4"]),
    ],
)
def test_a_server_is_outvoted_only_by_a_majority_of_all_voters_with_the_same_version(
    states, expected, outvoted
) -> None:
    found = outcome(states)
    assert (statuses(found), found.outvoted) == (expected, outvoted)
    for each in found.verification.servers:
        assert each.tables == (["keys"] if each.status == DIFFERS else [])
        assert each.in_service == (each.id not in outvoted)


def test_a_server_is_repaired_only_if_a_majority_outvotes_it_in_both_comparisons() -> None:
    for size in range(1, 6):
        for first in map("".join, product("abA-", repeat=size)):
            second = first[1:] + first[0]
            found = outcome(first, second)
            assert found.repair in (found.outvoted or [""])
            for number in (int(each[1]) for each in found.outvoted):
                for states in (first, second):
                    other = {"a": "b", "b": "a"}[states[number]]
                    assert 2 * states.count(other) > size


def test_a_diverged_non_voter_is_repaired_but_non_voters_do_not_count_towards_a_majority() -> None:
    assert outcome("aab", s2={"is_voter": False}).repair == "s2"
    assert outcome("abaa", s2={"is_voter": False}, s3={"is_voter": False}).outvoted == []


@pytest.mark.parametrize(("second", "status"), [("aaa", AGREES), ("aa-", DIFFERS), ("baa", AGREES)])
def test_a_state_hash_mismatch_that_the_second_comparison_does_not_confirm_triggers_no_repair(second, status) -> None:
    found = outcome("aab", second)
    assert (statuses(found)[2], found.outvoted, found.repair) == (status, [], "")


def test_a_second_diverged_server_waits_for_the_first_repair_even_if_that_server_goes_silent() -> None:
    first = outcome("aaabc")
    assert first.repair == "s3" and first.verification.servers[4].detail == comparison.WAITING
    during = outcome("aaabc", s3={"is_quarantined": True, "is_repairing": True})
    assert during.repair == "s3" and statuses(during)[3] == DIFFERS
    silent = outcome("aaa-c", before=first)
    assert silent.repair == "s3" and silent.verification.servers[3].tables == ["keys"]
    assert outcome("aaaac", before=first).repair == "s4"


@pytest.mark.parametrize("hindrance", [{"may_repair": False}, {"repair_error": "no space"}])
def test_a_server_that_cannot_be_repaired_does_not_hold_up_another(hindrance) -> None:
    assert outcome("aaabc", s3=hindrance).repair == "s4"


@pytest.mark.parametrize(
    ("states", "is_released"),
    [("a", False), ("ab", False), ("aa-", False), ("aab", False), ("aaa--", False), ("aa", True), ("aaaa-", True)],
)
def test_a_quarantine_ends_only_by_a_majority_of_other_voters_or_if_all_servers_agree(states, is_released) -> None:
    found = outcome(states, s0={"is_quarantined": True})
    assert (found.verification.servers[0].in_service, found.outvoted) == (is_released, [])


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ("ab-", "ab-", ["s0", "s1"]),
        ("aba", "ab-", ["s0", "s1"]),
        ("ab-", "aba", []),
        ("ab-", "a--", []),
        ("aaaabBC", "aaaabBC", ["s5", "s6"]),
    ],
)
def test_a_confirmed_state_hash_mismatch_without_a_majority_is_a_dispute_and_triggers_no_repair(
    first, second, expected
) -> None:
    found = outcome(first, second)
    assert [each.id for each in comparison.parties(found.verification)] == expected
    assert (found.outvoted, found.repair) == ([], "")


def test_a_state_hash_mismatch_with_an_already_quarantined_server_is_not_a_dispute() -> None:
    assert comparison.parties(outcome("ab-", s0={"is_quarantined": True}).verification) == []
