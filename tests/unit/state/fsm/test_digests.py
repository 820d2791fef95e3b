"""Equal states have equal hashes, however they came about, and any difference shows in its table."""

from random import Random

import pytest

from pyconsul.model.catalog import Node
from pyconsul.state.fsm import commands as c
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.digests import TABLES, StateDigests
from pyconsul.state.store import HISTORY, Store
from tests.releases.logs import FIRST_INDEX, Walk, replay, state_after
from tests.releases.released import each_release


def hashes(store: Store) -> dict[str, bytes]:
    digests = StateDigests(store)
    list(digests.steps())
    return digests.tables


def entries(seed: int) -> list[bytes]:
    return list(Walk(Random(seed)).entries())


def restored(machine: StateMachine) -> StateMachine:
    copy = StateMachine(Store())
    copy.restore(machine.snapshot())
    return copy


def test_every_part_of_the_state_has_a_name_and_a_hash() -> None:
    unmatched = sorted(TABLES.keys() ^ Store().parts.keys())
    assert not unmatched, f"the tables {unmatched} must be both in Store.parts and in TABLES of state/fsm/digests.py"
    assert sorted(hashes(Store())) == sorted(TABLES.values())


@pytest.mark.parametrize("seed", range(10))
def test_a_replica_that_began_from_a_snapshot_has_the_same_hashes(seed: int) -> None:
    log = entries(seed)
    late = restored(state_after(log[:20]))
    for index, entry in enumerate(log[20:], FIRST_INDEX + 20):
        late.apply_bytes(index, entry)
    assert hashes(late.store) == hashes(state_after(log).store)


@pytest.mark.gate
@each_release
def test_a_replayed_log_of_a_release_has_the_hashes_of_that_releases_snapshot(release) -> None:
    for now, then in replay(release.name):
        assert hashes(now) == hashes(then)


def test_a_missing_row_changes_the_hash_of_its_table_alone() -> None:
    seen = set()
    for seed in range(40):
        machine = state_after(entries(seed))
        whole = hashes(machine.store)
        for kind in machine.store.parts.keys() - seen - {HISTORY}:
            store = restored(machine).store
            if rows := list(store.parts[kind].freeze()):
                store.parts[kind].load(rows[:-1])
                assert [name for name, found in hashes(store).items() if found != whole[name]] == [TABLES[kind]]
                seen.add(kind)
    not_in_walks = {"history-settings", "foreign-records"}
    assert {TABLES[kind] for kind in seen} >= set(TABLES.values()) - not_in_walks


def test_entries_applied_during_incremental_hashing_do_not_change_the_digest() -> None:
    log = entries(1)
    machine = state_after(log[:25])
    expected, digests = hashes(machine.store), StateDigests(machine.store)
    steps = digests.steps()
    for index, entry in enumerate(log[25:], FIRST_INDEX + 25):
        machine.apply_bytes(index, entry)
        next(steps, None)
    list(steps)
    assert digests.tables == expected != hashes(machine.store)


def test_int_at_the_leader_hashes_like_the_float_that_a_follower_decoded() -> None:
    leader, follower = StateMachine(Store()), StateMachine(Store())
    commands = [c.Register(Node("", "n", "10.0.0.1", "dc1")), c.CoordinateBatch([("n", [0] * 8, 1, 0, 0)])]
    for index, command in enumerate(commands, 1):
        leader.apply(index, command)
        follower.apply_bytes(index, c.encode(command))
    assert len(leader.store.catalog.coordinate_table) == 1
    assert hashes(leader.store) == hashes(follower.store)


def test_hashes_ignore_a_lost_page_of_the_key_history_but_cover_the_history_settings() -> None:
    machine = StateMachine(Store())
    machine.apply(1, c.HistoryKeep(True))
    for index in range(2, 400):
        machine.apply(index, c.KVSet(b"k%d" % (index % 100), b"%d" % index * 1000))
    before = hashes(machine.store)
    machine.store.history.pages[0].damage = "its checksum is wrong"
    assert machine.store.history.discard_damaged()
    assert hashes(machine.store) == before
    machine.apply(400, c.HistoryKeep(False))
    assert hashes(machine.store)["history-settings"] != before["history-settings"]
