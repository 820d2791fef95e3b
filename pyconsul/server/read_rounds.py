"""ReadIndex: reads wait until the leader confirms an index and the store has reached it. See raft/on_read.py.

All reads of one event loop iteration share a round. If a round is refused or takes too long, its reads fail and
are retried.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from heapq import heapify, heappop, heappush

from pyconsul.raft.core import Raft
from pyconsul.raft.messages import ReadState
from pyconsul.server.callbacks import call_back

WAIT_SECONDS_MAX = 7.0
"""How long a round waits for its index, and then for the store to reach it."""

ReadDone = Callable[[bool], None]


class ReadRounds:
    """``begun`` counts the rounds. Reads added while it stays the same share the next round."""

    def __init__(self, core: Raft, monotonic: Callable[[], float], tick_seconds: float) -> None:
        self.begun = 0
        self._core = core
        self._monotonic = monotonic
        self._tick_seconds = tick_seconds
        self._waiting: list[ReadDone] = []
        self._waiting_for_lease: list[ReadDone] = []
        self._rounds: dict[int, tuple[float, list[ReadDone]]] = {}
        self._lease_round = 0
        self._until_applied: list[tuple[int, int, float, list[ReadDone]]] = []
        """Rounds by the index that the store has to reach, each with the time when that became known."""

    @property
    def are_behind(self) -> bool:
        """Whether confirmed reads wait for the store to catch up."""
        return bool(self._until_applied)

    def add(self, done: ReadDone, lease: bool) -> None:
        """Calls ``done(True)`` when the store is recent enough, ``done(False)`` if that could not be confirmed."""
        (self._waiting_for_lease if lease else self._waiting).append(done)

    def begin(self) -> None:
        """Starts a round for the pending reads."""
        if self._waiting:
            waiting, self._waiting = self._waiting, []
            self._core.read_index(self._new_round(waiting))
        if self._waiting_for_lease and not self._lease_round_open():
            waiting, self._waiting_for_lease = self._waiting_for_lease, []
            self._lease_round = self._new_round(waiting)
            self._core.read_index(self._lease_round, lease=True)

    def confirmed(self, state: ReadState) -> bool:
        """The index of a round was confirmed. Returns True if more reads wait for a round."""
        round_ = self._rounds.pop(state.context, None)
        if round_ is None:
            return False
        if state.index == 0:
            _finish(round_[1], False)
        elif state.index <= self._core.applied_index:
            _finish(round_[1], True)
        else:
            heappush(self._until_applied, (state.index, state.context, self._monotonic(), round_[1]))
        return bool(self._waiting_for_lease)

    def applied(self) -> None:
        """The store has applied more entries."""
        late = self._until_applied
        while late and late[0][0] <= self._core.applied_index:
            _finish(heappop(late)[3], True)

    def expire(self, now: float) -> None:
        limit = now - WAIT_SECONDS_MAX
        for context in [context for context, (since, _) in self._rounds.items() if since < limit]:
            _finish(self._rounds.pop(context)[1], False)
        stuck = [each for each in self._until_applied if each[2] < limit]
        if stuck:
            self._until_applied = [each for each in self._until_applied if each[2] >= limit]
            heapify(self._until_applied)
            for each in stuck:
                _finish(each[3], False)

    def fail(self) -> None:
        """All pending reads fail."""
        groups = [waiters for _, waiters in self._rounds.values()]
        groups += [waiters for *_, waiters in self._until_applied]
        groups += [self._waiting, self._waiting_for_lease]
        self._rounds, self._until_applied, self._waiting, self._waiting_for_lease = {}, [], [], []
        for waiters in groups:
            _finish(waiters, False)

    def _lease_round_open(self) -> bool:
        """Whether a request for the leader's lease is in progress. New reads wait for the next one and share it.

        A lost request delays the next one by one tick at most.
        """
        open_round = self._rounds.get(self._lease_round)
        return open_round is not None and self._monotonic() - open_round[0] < self._tick_seconds

    def _new_round(self, waiters: list[ReadDone]) -> int:
        self.begun += 1
        self._rounds[self.begun] = (self._monotonic(), waiters)
        return self.begun


def _finish(waiters: Iterable[ReadDone], confirmed: bool) -> None:
    for done in waiters:
        call_back(done, confirmed)
