"""The record by which ``client.once_per`` and ``lock -once-per`` run a job once in a period, on any one host."""

import time
from datetime import UTC, datetime

from pyconsul.client.kv import entry_of
from pyconsul.client.requests import Requests, objects
from pyconsul.codec.duration import SECOND

EARLY_SHARE = 0.1
"""The share of the period by which a run may come early, since a crontab's day has 23 to 25 hours."""


class LastRun:
    """The key ``PREFIX/.done``, which holds the time at which the last successful run began. Use it under the lock.

    The period counts back from the creation of this object, and not from the end of the wait for the lock. Otherwise
    each waiting host would repeat a job that takes longer than the period.
    """

    def __init__(self, requests: Requests, lock_key: str, period_ns: int) -> None:
        self.key = lock_key.removesuffix(".lock") + ".done"
        self._requests = requests
        self._period_ns = period_ns
        self._created_ns = time.time_ns()

    def start_ns(self) -> int:
        """Returns the time to record for a run that begins now.

        That is the creation of this object, so that a run that had to wait does not prevent the next of the schedule.
        But it is at most half a period ago, or the commands that have piled up behind a hanging job would each run it.
        """
        return max(self._created_ns, time.time_ns() - self._period_ns // 2)

    async def recent(self) -> str:
        """Returns the time at which the last successful run began if that is in the period, and otherwise ""."""
        pairs = objects(await self._requests.read(f"/v1/kv/{self.key}", [("consistent", "")]))
        if not pairs:
            return ""
        text = entry_of(pairs[0]).value.decode(errors="replace").strip()
        try:
            began_ns = datetime.fromisoformat(text).timestamp() * SECOND
        except ValueError:
            self._requests.warn([f"{self.key} does not hold a time, so the job runs"])
            return ""
        if began_ns > time.time_ns() + self._period_ns:  # A host with a wrong clock must not stop the job for years.
            self._requests.warn([f"{self.key} is in the future, so the job runs. Check the clocks"])
            return ""
        return text if self._created_ns - began_ns < self._period_ns * (1 - EARLY_SHARE) else ""

    async def record(self, began_ns: int) -> None:
        """Records a successful run. The write is idempotent, so it is repeated if its outcome is unknown."""
        seconds, fraction_ns = divmod(began_ns, SECOND)
        # All records have one length, because a full cluster refuses a longer value.
        value = f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}.{fraction_ns:09}Z"
        await self._requests.send("PUT", f"/v1/kv/{self.key}", (), value.encode(), again=True)
