"""Keeps a lock out of the Raft log while an entry ahead of it could start a lock-delay on its key.

Lock-delays depend on time, so the leader checks them before it logs a lock. It knows only those of the entries that it
has applied. If the end of the holder's session is logged but not applied yet, a lock behind it would get the key at
once. So a lock is logged only if no other session holds the key, and no other session's lock of the key is pending.
Sessions without a lock-delay do not count.
"""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any

import msgspec

from pyconsul.errors import LeadershipLostError, NotLeaderError
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.state.fsm.commands import Command

Done = Callable[[Any], None]
Propose = Callable[[Command[Any], bytes, Done], None]
"""A function that takes a command, its encoding, and the callback for its result."""


class _PendingLock(msgspec.Struct):
    """The ``count`` unapplied locks of one key by ``session``, and the other sessions' commands that wait for them."""

    session: str
    count: int = 0
    waiting: list[tuple[Command[Any], bytes, Done]] = []


class LockGate:
    """The leader's last check of a command that locks keys.

    ``append`` logs a command. ``retry`` repeats all checks of the leader, including this one, after a command has
    waited.
    """

    def __init__(self, raft: RaftLoop, append: Propose, retry: Propose) -> None:
        self._raft = raft
        self._append = append
        self._retry = retry
        self._loop = asyncio.get_running_loop()
        self._pending: dict[bytes, _PendingLock] = {}

    def propose(self, command: Command[Any], data: bytes, done: Done) -> None:
        """Logs the command, refuses it because a key is held, or lets it wait for the result of a pending lock."""
        wanted = command.wanted_locks()
        if not wanted:
            self._append(command, data, done)
            return
        locks = self._raft.machine.store.locks
        if command.refusal_if_held(locks.is_held_against) is not None:
            # The refusal is a read of the state, which a deposed leader must not answer.
            self._raft.confirm_leadership(partial(self._refuse_if_held, command, data, done))
            return
        for key, session in wanted:
            if (pending := self._pending.get(key)) is not None and pending.session != session:
                pending.waiting.append((command, data, done))
                return
        tracked = {key: session for key, session in wanted if locks.has_lock_delay(session)}
        for key, session in tracked.items():
            self._pending.setdefault(key, _PendingLock(session)).count += 1
        self._append(command, data, partial(self._finished, list(tracked), done))

    def _refuse_if_held(self, command: Command[Any], data: bytes, done: Done, leads: bool) -> None:
        locks = self._raft.machine.store.locks
        refusal = command.refusal_if_held(locks.is_held_against) if leads else NotLeaderError()
        if refusal is None:  # The key was freed while the leadership was being confirmed.
            self._loop.call_soon(self._retry, command, data, done)
        else:
            self._loop.call_soon(done, refusal)

    def _finished(self, keys: list[bytes], done: Done, result: object) -> None:
        """Passes on the result of a logged lock, and resumes the commands that have waited for it.

        If the lock's outcome is unknown, the log makes no progress. The waiting commands are then treated as if there
        were no leader, so that they fail after ``rpc_hold_timeout`` instead of waiting for each other in turn.
        """
        for key in keys:
            pending = self._pending[key]
            pending.count -= 1
            if not pending.count:
                del self._pending[key]
            waiting, pending.waiting = pending.waiting, []
            for command, data, waiting_done in waiting:
                if isinstance(result, LeadershipLostError):
                    self._loop.call_soon(waiting_done, NotLeaderError())
                else:
                    self._loop.call_soon(self._retry, command, data, waiting_done)
        done(result)
