"""Applies log entries to the state machine, and decides what happens at one that cannot be applied."""

from __future__ import annotations

import logging
from collections.abc import Collection
from typing import Any

from pyconsul.errors import ApplyError, InvariantError, StorageError
from pyconsul.formats import FORMAT_5
from pyconsul.raft.messages import CONFIG, NOOP, NORMAL, Entry
from pyconsul.server.replication.failures import locate
from pyconsul.state.fsm import commands
from pyconsul.state.fsm.apply import StateMachine, from_newer_version
from pyconsul.state.fsm.commands import Command
from pyconsul.system.log import pairs

OF_THIS_HOST = (MemoryError, OSError)
"""Exceptions that say nothing about the entry: the other servers have probably applied it."""

LOST_RESTORE = (
    "this server {} lost the restore of a backup: versions up to 0.5.0 could take a snapshot inside one. If most "
    "servers have the restored data, repair it with pyconsul operator raft verify; else restore the backup again"
)


def apply_entry(machine: StateMachine, entry: Entry) -> None:
    """Raises StorageError, with nothing changed, for one that this version does not know."""
    if entry.kind == NORMAL:
        machine.apply_bytes(entry.index, bytes(entry.data))
    elif entry.kind in (NOOP, CONFIG):
        machine.skip(entry.index)
    else:
        raise from_newer_version(entry.index)


def entry_id(entry: Entry) -> str:
    """How ``raft_skip_entries`` names an entry. With term and size, it hardly fits one of another cluster."""
    return f"{entry.index}-{entry.term}-{len(entry.data)}"


class EntryApplier:
    """Applies committed entries, except those that ``skipped`` names by their ``entry_id``.

    ``replayed_to``: the last index of the log when the server started.
    ``dropped_to``: the last entry that was left out. No other server should get it from this one's log.
    """

    def __init__(self, logger: logging.Logger, skipped: Collection[str] = (), replayed_to: int = 0) -> None:
        self.dropped_to = 0
        self._logger = logger
        self._skipped = skipped
        self._replayed_to = replayed_to

    def apply(self, machine: StateMachine, entry: Entry, command: Command[Any] | None = None, data: bytes = b"") -> Any:
        """``command`` and ``data``: the entry's, if this server has proposed it. Then its result is returned.

        Raises StorageError, or InvariantError with the remedy; then the state machine must not be used any more.
        """
        if self._skipped and entry_id(entry) in self._skipped:
            self._logger.warning("skipping a log entry, as raft_skip_entries says", extra=pairs(entry=entry_id(entry)))
            self._drop(machine, entry)
            return ApplyError("the operator has set this write to be skipped (raft_skip_entries)")
        result = None
        try:
            if command is not None:
                result = machine.apply(entry.index, command, data)
            else:
                apply_entry(machine, entry)
        except StorageError:
            raise
        except Exception as error:
            if not self._was_dropped_by_releases(machine, entry, error):
                raise InvariantError(_failure(entry, error)) from None
            self._logger.error(
                "a log entry cannot be applied, and is dropped as by the versions before 0.4.0; please report it",
                extra=pairs(entry=entry_id(entry), command=_command_name(entry), error=locate(error)),
            )
            self._drop(machine, entry)
        if lost := machine.store.lost_restore:
            machine.store.lost_restore = ""
            level, verb = (logging.ERROR, "has") if lost == "certain" else (logging.WARNING, "may have")
            self._logger.log(level, LOST_RESTORE.format(verb), extra=pairs(index=entry.index))
        return result

    def _was_dropped_by_releases(self, machine: StateMachine, entry: Entry, error: Exception) -> bool:
        """Up to format 4, an entry that raises has the effect that it had until then, and the log goes on.

        That holds for a replay only. In a running server the cause may be local, and a restart may cure it.
        """
        is_replayed = entry.index <= self._replayed_to
        return is_replayed and machine.store.format < FORMAT_5 and not isinstance(error, OF_THIS_HOST)

    def _drop(self, machine: StateMachine, entry: Entry) -> None:
        self.dropped_to = entry.index
        if machine.applied_index < entry.index:
            machine.skip(entry.index)


def _failure(entry: Entry, error: Exception) -> str:
    if isinstance(error, OF_THIS_HOST):
        return (
            f"entry {entry.index} of the log (term {entry.term}) was not applied: {locate(error)}. "
            "Check the memory of this host, and start the server again: it recovers from its log"
        )
    return (
        f"entry {entry.index} of the log (term {entry.term}, {_command_name(entry)}) cannot be applied: "
        f"{locate(error)}. Please report it, and start the server again: it recovers from its log. Only if every "
        f'server stops at this entry again, set raft_skip_entries = ["{entry_id(entry)}"] on all of them'
    )


def _command_name(entry: Entry) -> str:
    return type(commands.decode(bytes(entry.data))).__name__ if entry.kind == NORMAL else "no command"
