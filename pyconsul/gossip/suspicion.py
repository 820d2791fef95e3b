"""How long a suspected member has time to refute: the more members confirm the suspicion, the less (Lifeguard)."""

import math

from pyconsul.gossip.timings import Timings


def bounds(timings: Timings, members: int) -> tuple[int, float, float]:
    """Returns the expected confirmations, and the shortest and longest suspicion timeout in seconds, for a pool size.

    With the LAN defaults and 4 to 10 members, the timeout is 24 s without a confirmation, 11.4 s with one, and 4 s with
    two. A smaller pool has too few members to confirm, so the minimum applies from the start.
    """
    expected = timings.suspicion_mult - 2
    if members - 2 < expected:
        expected = 0
    scale = math.floor(max(1.0, math.log10(max(1, members))) * 1000) / 1000
    shortest = timings.suspicion_mult * scale * timings.probe_interval
    return expected, shortest, shortest * timings.suspicion_max_timeout_mult


class Suspicion:
    """The suspicion of one member. ``deadline`` is when the member will be declared dead, in monotonic seconds."""

    def __init__(self, accuser: str, expected: int, shortest: float, longest: float, now: float) -> None:
        self._accusers = {accuser}
        self._expected = expected
        self._shortest = shortest
        self._longest = longest
        self._start = now
        self.deadline = now + (shortest if expected < 1 else longest)

    @property
    def confirmations(self) -> int:
        return len(self._accusers) - 1

    @property
    def lacks_confirmations(self) -> bool:
        return self.confirmations < self._expected

    def confirm(self, accuser: str) -> bool:
        """Counts another member's confirmation of the suspicion, which moves the deadline closer.

        Returns True if the confirmation was new and still needed, so that it should be rebroadcast.
        """
        if not self.lacks_confirmations or accuser in self._accusers:
            return False
        self._accusers.add(accuser)
        part = math.log(self.confirmations + 1) / math.log(self._expected + 1)
        timeout = self._longest - (self._longest - self._shortest) * part
        timeout = max(self._shortest, math.floor(timeout * 1000) / 1000)
        self.deadline = self._start + timeout
        return True
