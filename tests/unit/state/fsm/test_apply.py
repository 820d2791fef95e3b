"""The state machine as the server uses it: results, refusals, indexes, effects."""

from typing import get_args

import msgspec
import pytest

from pyconsul.errors import ApplyError, InvariantError, StorageError
from pyconsul.formats import FORMAT
from pyconsul.state.effects import SessionCreated, TombstonesCreated
from pyconsul.state.fsm import commands as c
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.store import Store


def test_apply_returns_the_result_of_a_command_and_advances_the_index(empty: StateMachine) -> None:
    assert empty.apply(5, c.KVSet(b"k", b"v")) is True
    assert empty.apply(7, c.KVCas(b"k", b"v", 0, 9)) is False
    refused = empty.apply(8, c.KVLock(b"k", b"v", 0, ""))
    assert isinstance(refused, ApplyError) and str(refused) == "missing session"
    assert empty.applied_index == 8 and empty.store.kv.index == 5


def test_an_entry_without_a_command_advances_the_applied_index(empty: StateMachine) -> None:
    empty.skip(3)
    assert empty.applied_index == 3 and empty.store.kv.index == 1
    with pytest.raises(InvariantError):
        empty.skip(3)


@pytest.mark.parametrize("index", [4, 5])
def test_no_entry_is_applied_twice(empty: StateMachine, index: int) -> None:
    empty.apply(5, c.KVSet(b"k", b"v"))
    with pytest.raises(InvariantError, match="applied twice"):
        empty.apply(index, c.KVSet(b"k", b"w"))
    assert empty.store.kv.get(b"k") is not None and empty.applied_index == 5


@pytest.mark.parametrize("entry", [[999], [1, b"key", b"value", 0, "a field of a newer version"]])
def test_an_unreadable_entry_changes_nothing(empty: StateMachine, entry: list[object]) -> None:
    with pytest.raises(StorageError, match=r"entry 1 of the log .* start the newer version"):
        empty.apply_bytes(1, msgspec.msgpack.encode(entry))
    assert empty.applied_index == 0 and len(empty.store.kv.list(b"")) == 0


def test_entry_of_a_newer_data_format_raises_an_error_naming_the_required_version(empty: StateMachine) -> None:
    entry = c.encode(c.FormatSet(FORMAT + 1, "9.9.0"))
    with pytest.raises(StorageError, match=rf"data format {FORMAT + 1}: start pyconsul 9.9.0 or later"):
        empty.apply_bytes(1, entry)


def test_restoring_rows_of_an_unknown_kind_raises_storage_error(empty: StateMachine) -> None:
    with pytest.raises(StorageError, match="start the newer version"):
        empty.apply(1, c.RestorePiece("a", 0, 250, b""))


def test_every_command_class_defines_apply() -> None:
    found = [command.__name__ for command in get_args(c.AnyCommand) if "apply" not in vars(command)]
    assert not found, f"give these commands a method apply, which raises nothing but ApplyError: {found}"


def test_side_effects_are_drained_once_and_in_order(machine: StateMachine) -> None:
    effects = machine.drain_effects()
    assert [type(effect) for effect in effects] == [SessionCreated] * 2 + [TombstonesCreated] * 3
    assert machine.drain_effects() == []


def test_the_autopilot_configuration_is_stored_with_its_indexes(empty: StateMachine) -> None:
    store = empty.store
    assert store.autopilot.config is None
    assert empty.apply(1, c.AutopilotConfigSet({"a": 1}, 5)) is False
    assert empty.apply(2, c.AutopilotConfigSet({"a": 1}, 0)) is True
    assert empty.apply(3, c.AutopilotConfigSet({"a": 2}, 0)) is False
    assert empty.apply(4, c.AutopilotConfigSet({"a": 3}, 2)) is True
    fired: list[int] = []
    store.watches.table("autopilot", lambda: fired.append(1))
    assert empty.apply(5, c.AutopilotConfigSet({"a": 4}, 2)) is False and not fired
    assert empty.apply(6, c.AutopilotConfigSet({"a": True})) is True and fired
    config = store.autopilot.config
    assert config is not None and (config.config, config.create_index, config.modify_index) == ({"a": True}, 2, 6)


def test_the_same_log_gives_the_same_snapshot_bytes(machine: StateMachine, log: list[c.AnyCommand]) -> None:
    """One server applies everything, another starts from a snapshot of a third at every place of the log."""
    expected = b"".join(machine.snapshot())
    for at in range(len(log) + 1):
        first, second = StateMachine(Store()), StateMachine(Store())
        for index, command in enumerate(log[:at], start=10):
            first.apply(index, command)
        second.restore(first.snapshot())
        for index, command in enumerate(log[at:], start=10 + at):
            second.apply(index, command)
        assert b"".join(second.snapshot()) == expected, at


def test_the_format_is_never_lowered() -> None:
    machine = StateMachine(Store())
    for index, number in enumerate((FORMAT, FORMAT - 1), 1):
        machine.apply(index, c.FormatSet(number, ""))
    assert machine.store.format == FORMAT
