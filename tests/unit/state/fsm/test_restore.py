"""A new state is built beside the old one, and takes its place in one step."""

import pytest

from pyconsul.errors import InvariantError
from pyconsul.model.kv import KVEntry
from pyconsul.state.effects import RestoreAborted, StateReplaced
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import KVSet, RestoreEnd, RestorePiece
from pyconsul.state.fsm.state_stream import encode_rows
from pyconsul.state.store import KEYS, Store
from tests.unit.state.fsm.pieces import piece


def machine() -> StateMachine:
    made = StateMachine(Store())
    made.apply(1, KVSet(b"old", b"1"))
    return made


def names(store: Store) -> list[bytes]:
    return store.kv.keys(b"")


def test_old_state_stays_visible_until_the_restore_completes() -> None:
    state = machine()
    before = state.store
    assert state.apply(2, piece("x", 0, b"a", b"b")) is True
    assert state.apply(3, piece("x", 1, b"c")) is True
    assert names(state.store) == [b"old"]
    assert state.apply(4, RestoreEnd("x", 2, 90, 50)) is True
    assert names(state.store) == [b"a", b"b", b"c"]
    assert state.applied_index == 4 and StateReplaced(before) in state.store.effects
    state.apply(5, KVSet(b"d", b"1"))
    entry = state.store.kv.get(b"d")
    assert entry is not None and entry.create_index > 90


def test_writes_after_an_archive_restore_get_the_same_indexes_on_a_replica_loaded_from_a_snapshot() -> None:
    state = machine()
    state.apply(2, piece("x", 0, b"a"))
    state.apply(3, RestoreEnd("x", 1, 90, 50))
    other = StateMachine(Store())
    other.restore(state.snapshot())
    for each in (state, other):
        each.apply(4, KVSet(b"b", b"1"))
    assert other.store.kv.get(b"b") == state.store.kv.get(b"b")


def test_taking_a_snapshot_during_a_restore_raises_invariant_error() -> None:
    """It would lack the pieces so far, and a replay from it would ignore the others."""
    state = machine()
    state.apply(2, piece("x", 0, b"a"))
    with pytest.raises(InvariantError, match="inside a restore"):
        state.snapshot()


def test_a_second_restore_aborts_the_unfinished_first_one() -> None:
    state = machine()
    state.apply(2, piece("x", 0, b"a"))
    state.apply(3, piece("y", 0, b"b"))
    assert state.apply(4, piece("x", 1, b"c")) is False
    assert state.apply(5, RestoreEnd("x", 1, 9, 9)) is False
    assert state.apply(6, RestoreEnd("y", 1, 9, 9)) is True
    assert names(state.store) == [b"b"]


def test_an_aborted_restore_is_freed_in_steps() -> None:
    state = machine()
    state.drain_effects()
    state.apply(2, piece("x", 0, b"a"))
    first = state.store.restoring
    state.apply(3, piece("y", 0, b"b"))
    second = state.store.restoring
    state.apply(4, RestoreEnd("y"))
    assert first is not None and second is not None and state.store.restoring is None
    assert state.drain_effects() == [RestoreAborted(first.store), RestoreAborted(second.store)]


def test_restore_with_a_missing_chunk_is_refused_and_keeps_the_old_state() -> None:
    state = machine()
    state.apply(2, piece("x", 0, b"a"))
    assert state.apply(3, RestoreEnd("x", 2, 9, 9)) is False
    assert state.apply(4, RestoreEnd("x")) is True
    assert state.store.restoring is None and names(state.store) == [b"old"]


def test_a_restore_shares_unchanged_rows_with_the_old_state() -> None:
    state = machine()
    known = state.store.kv.get(b"old")
    assert known is not None
    (rows,) = encode_rows([KVEntry(b"new", b"1", 0, 1, 1), KVEntry(b"old", b"1", 0, 1, 1)])
    state.apply(2, RestorePiece("x", 0, KEYS, rows))
    state.apply(3, RestoreEnd("x", 1, 9, 9))
    assert state.store.kv.get(b"old") is known and names(state.store) == [b"new", b"old"]
