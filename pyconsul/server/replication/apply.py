"""Applies log entries to the state machine, and decides what happens when an entry cannot be applied."""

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
"""The exceptions that point to a fault of this host, not of the entry: other servers have probably applied it."""

LOST_RESTORE = (
    "this server {} lost the restore of a backup: versions up to 0.5.0 could take a snapshot inside one. If most "
    "servers have the restored data, repair it with pyconsul operator raft verify; else restore the backup again"
)


def apply_entry(machine: StateMachine, entry: Entry) -> None:
    """Applies one log entry to the state machine. No-op and configuration entries only advance its index.

    Raises StorageError, with nothing changed, for an entry that this version does not know.
    """
    if entry.kind == NORMAL:
        machine.apply_bytes(entry.index, bytes(entry.data))
    elif entry.kind in (NOOP, CONFIG):
        machine.skip(entry.index)
    else:
        raise from_newer_version(entry.index)


def entry_id(entry: Entry) -> str:
    """Returns the name of an entry in the setting ``raft_skip_entries``.

    The name includes term and size, so that it is unlikely to match an entry of another cluster.
    """
    return f"{entry.index}-{entry.term}-{len(entry.data)}"


class EntryApplier:
    """The step that applies committed entries, except those whose ``entry_id`` is in ``skipped``.

    ``replayed_to`` is the last index of the log when the server started. ``dropped_to`` is the index of the last entry
    that was left out. No other server should receive that entry from this server's log.
    """

    def __init__(self, logger: logging.Logger, skipped: Collection[str] = (), replayed_to: int = 0) -> None:
        self.dropped_to = 0
        self._logger = logger
        self._skipped = skipped
        self._replayed_to = replayed_to

    def apply(self, machine: StateMachine, entry: Entry, command: Command[Any] | None = None, data: bytes = b"") -> Any:
        """Applies one committed entry, or skips it if the operator has asked for that.

        If this server proposed the entry, pass its ``command`` and serialized ``data`` to get the command's result.
        Raises StorageError, or an InvariantError that names the remedy; the state machine must not be used afterwards.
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
        """Returns whether to drop an entry that raised an exception, as the releases up to data format 4 did.

        Those releases kept the entry's partial effect and went on with the log. This applies only to the replay at
        startup: in a running server the cause may be local, and a restart may cure it.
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
