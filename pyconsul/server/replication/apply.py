"""Applies a log entry to the state machine."""

from __future__ import annotations

from pyconsul.raft.messages import CONFIG, NOOP, NORMAL, Entry
from pyconsul.state.fsm.apply import StateMachine, from_newer_version


def apply_entry(machine: StateMachine, entry: Entry) -> None:
    """Raises StorageError, with nothing changed, for one that this version does not know."""
    if entry.kind == NORMAL:
        machine.apply_bytes(entry.index, bytes(entry.data))
    elif entry.kind in (NOOP, CONFIG):
        machine.skip(entry.index)
    else:
        raise from_newer_version(entry.index)
