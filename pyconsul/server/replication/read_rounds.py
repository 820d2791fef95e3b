"""Batches reads into ReadIndex rounds (raft/on_read.py), so that many reads share one confirmation by the leader.

A read waits until the leader confirms an index and the store has reached that index. All reads of one event loop
iteration share a round. If a round is refused or takes too long, its reads fail and are retried.
"""

from collections.abc import Callable, Iterable
from heapq import heapify, heappop, heappush

from pyconsul.raft.core import Raft
from pyconsul.raft.messages import ReadState
from pyconsul.server.callbacks import call_back

WAIT_SECONDS_MAX = 7.0
"""How long a round waits for its index, and then again for the store to reach that index."""

ReadDone = Callable[[bool], None]


class ReadRounds:
    """The reads that wait for a ReadIndex round, for the round's index, or for the store to reach that index.

    ``begun`` counts the rounds. Reads that are added while it stays the same share the next round.
    """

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
        """A heap of the confirmed rounds that wait for the store: read index, round, time of confirmation, reads."""

    @property
    def are_behind(self) -> bool:
        """Whether confirmed reads wait for the store to catch up."""
        return bool(self._until_applied)

    def add(self, done: ReadDone, lease: bool) -> None:
        """Queues a read for the next round. With ``lease``, the leader's lease is enough to confirm it.

        ``done`` gets True when the store is recent enough, or False if that could not be confirmed.
        """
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
        """Handles the leader's answer to a round, where index 0 is a refusal.

        Returns whether more reads need a round.
        """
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
        """Completes the reads whose index the store has reached. Call this after entries were applied."""
        late = self._until_applied
        while late and late[0][0] <= self._core.applied_index:
            _finish(heappop(late)[3], True)

    def expire(self, now: float) -> None:
        """Fails the reads that have waited longer than ``WAIT_SECONDS_MAX`` for their index, or for the store."""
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
        """Fails all pending reads."""
        groups = [waiters for _, waiters in self._rounds.values()]
        groups += [waiters for *_, waiters in self._until_applied]
        groups += [self._waiting, self._waiting_for_lease]
        self._rounds, self._until_applied, self._waiting, self._waiting_for_lease = {}, [], [], []
        for waiters in groups:
            _finish(waiters, False)

    def _lease_round_open(self) -> bool:
        """Returns whether a round that uses the leader's lease is in progress. New reads then share the next round.

        A lost request delays the next round by one tick at most.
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
