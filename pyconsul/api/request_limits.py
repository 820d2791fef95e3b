"""Enforces ``limits.request_limits``, the reads and writes per second that a server accepts from all its clients."""

import math
import sys
from collections import Counter
from collections.abc import Callable

from pyconsul.api.limits import RateLimit
from pyconsul.config.sections import DISABLED, ENFORCING, Limits
from pyconsul.errors import LeaderRateLimitError, RateLimitError
from pyconsul.system.clock import Clock
from pyconsul.system.limits import limit_reached
from pyconsul.telemetry.metrics import Metrics
from pyconsul.telemetry.names import RATE_LIMIT_EXCEEDED

READ, WRITE, EXEMPT = "read", "write", ""
BURST_SECONDS = 10
RESERVE_READS, RESERVE_SECONDS = 1024, 60.0


class ReadReserve:
    """An allowance of reads on top of ``read_rate``, for each pair of agent address and ACL token.

    It is refilled every ``RESERVE_SECONDS``, and whenever the data being read changes.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._taken: Counter[tuple[str, str]] = Counter()
        self._index, self._refill_at = 0, 0.0

    def take(self, address: str, accessor_id: str, index: int) -> bool:
        """Takes one read from the allowance of an agent and token, and returns False if none is left.

        ``index`` is the current index of the data being read. A different index refills all allowances.
        """
        now = self._clock.monotonic()
        if index != self._index or now >= self._refill_at:
            self._taken.clear()
            self._index, self._refill_at = index, now + RESERVE_SECONDS
        self._taken[address, accessor_id] += 1
        return self._taken[address, accessor_id] <= RESERVE_READS


class RequestLimits:
    """A server's global rate limiter, with one token bucket for reads and one for writes."""

    def __init__(self, clock: Clock, metrics: Metrics, is_leader: Callable[[], bool]) -> None:
        self.is_on = False
        self.intentions_reserve = ReadReserve(clock)
        self._clock = clock
        self._metrics = metrics
        self._is_leader = is_leader
        self._mode = DISABLED
        self._buckets: dict[str, RateLimit] = {}

    def configure(self, limits: Limits) -> None:
        """Applies new rate limits. A token bucket whose rate is unchanged keeps its remaining tokens."""
        self._mode = limits.request_mode
        for kind, rate in ((READ, limits.read_rate), (WRITE, limits.write_rate)):
            if self._mode == DISABLED or math.isinf(rate):
                self._buckets.pop(kind, None)
            elif kind not in self._buckets or self._buckets[kind].per_second != rate:
                burst = min(int(rate) * BURST_SECONDS, sys.maxsize) or math.ceil(rate)
                self._buckets[kind] = RateLimit(rate, burst, self._clock.monotonic())
        self.is_on = bool(self._buckets)

    def admit(self, kind: str, operation: str | Callable[[], str]) -> None:
        """Counts a request against the rate limit for reads or for writes.

        Raises RateLimitError or LeaderRateLimitError if the request is refused. ``operation`` is the request's label in
        the metric of exceeded limits, and must come from a fixed set.
        """
        bucket = self._buckets.get(kind)
        if bucket is None or bucket.take(self._clock.monotonic()):
            return
        name = operation if isinstance(operation, str) else operation()
        self._metrics.count(RATE_LIMIT_EXCEEDED, f"global/{kind}", name, self._mode).total += 1
        effect = "are refused" if self._mode == ENFORCING else "would be refused in the mode enforcing"
        effect = f"{kind}s such as {name} {effect}; `pyconsul top` shows who sends them"
        if kind == READ:
            limit_reached("limits.request_limits.read_rate", bucket.per_second, effect)
        else:
            limit_reached("limits.request_limits.write_rate", bucket.per_second, effect)
        if self._mode == ENFORCING:
            raise LeaderRateLimitError if kind == WRITE and self._is_leader() else RateLimitError
