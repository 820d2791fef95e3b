"""The applications at one client agent, and the figures of what they get. For real processes and for the simulator."""

import asyncio
import json
import math
import random
from collections import defaultdict
from collections.abc import Awaitable, Callable
from typing import Any

import msgspec

from tests.support.slow_conditions import Conditions

EVERY_SECONDS = 0.5
READS_PER_RARE_WRITE = 5
TIMEOUT_SECONDS = 25.0
TTL_SECONDS = 10
LIVE_SESSIONS = 2
LARGE_VALUE = random.Random(0).randbytes(450_000)
LARGE_EVERY_SECONDS = 20.0

Send = Callable[[str, str, bytes], Awaitable[tuple[int, bytes]]]
"""Takes the method, the path and the body. Returns the status, which is 0 without a response, and the body."""


class Figures(msgspec.Struct):
    """``failures``: when each failed request ended, and why. ``pause_seconds``: the longest time from a read or a write
    until it or a later one succeeded. ``lock_seconds``: from the holder's death until a read showed the lock as free.
    What has not ended counts until the end of the run."""

    requests: int
    failures: list[tuple[float, str]]
    pause_seconds: float
    lost_sessions: int
    lock_seconds: float

    @property
    def failed_requests(self) -> int:
        return len(self.failures)


class Workload:
    def __init__(self, send: Send) -> None:
        self._send = send
        self._now = asyncio.get_running_loop().time
        self._began = self._now()
        self._succeeded_at: dict[str, dict[float, float]] = defaultdict(dict)
        """By the kind of request, and the time at which it was sent."""
        self._failures: list[tuple[float, str]] = []
        self._sessions: list[str] = []
        self._seen_free: list[float] = []

    async def prepare(self) -> None:
        """While the cluster is healthy: the sessions, and a lock whose holder dies at once."""
        body = json.dumps({"TTL": f"{TTL_SECONDS}s"}).encode()
        made = [await self._ask("session", "PUT", "/v1/session/create", body) for _ in range(1 + LIVE_SESSIONS)]
        assert all(made), self._failures
        dead, *self._sessions = (each["ID"] for each in made)
        assert await self._ask("lock", "PUT", f"/v1/kv/lock?acquire={dead}"), self._failures
        assert await self._ask("write", "PUT", "/v1/kv/small"), self._failures

    async def run(self, conditions: Conditions, seconds: float) -> Figures:
        """Reads and writes are sent at a fixed rate, whether or not earlier ones have returned."""
        self._began = self._now()
        work = [self._watch(), *(self._renew(each, turn) for turn, each in enumerate(self._sessions))]
        if conditions.has_thin_links:
            work.append(self._write_large_values())
        tasks = [asyncio.create_task(each) for each in work]
        for turn in range(round(seconds / EVERY_SECONDS)):
            tasks.append(asyncio.create_task(self._read_lock()))
            if not conditions.rare_writes or turn % READS_PER_RARE_WRITE == 0:
                tasks.append(asyncio.create_task(self._ask("write", "PUT", "/v1/kv/small", b"%d" % turn)))
            await asyncio.sleep(EVERY_SECONDS)
        for task in tasks:
            if not task.cancel():
                task.result()
        return Figures(
            requests=sum(map(len, self._succeeded_at.values())),
            failures=self._failures,
            pause_seconds=max(self._longest_pause("read"), self._longest_pause("write")),
            lost_sessions=LIVE_SESSIONS - len(self._sessions),
            lock_seconds=round(min(self._seen_free, default=seconds), 2),
        )

    def _longest_pause(self, kind: str) -> float:
        longest, served = 0.0, self._now()
        for sent, succeeded in reversed(self._succeeded_at[kind].items()):
            served = min(served, succeeded)
            longest = max(longest, served - sent)
        return round(longest, 2)

    async def _request(self, kind: str, method: str, path: str, body: bytes = b"") -> tuple[int, bytes]:
        sent = self._now()
        self._succeeded_at[kind][sent] = math.inf
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                status, text = await self._send(method, path, body)
        except TimeoutError:
            status, text = 0, b"timed out"
        if status == 200:
            self._succeeded_at[kind][sent] = self._now()
        else:
            self._failures.append((round(self._now() - self._began, 2), f"{kind}: {status} {text[:200].decode()}"))
        return status, text

    async def _ask(self, kind: str, method: str, path: str, body: bytes = b"") -> Any:
        """The JSON of the response; None if the request failed."""
        status, text = await self._request(kind, method, path, body)
        return json.loads(text) if status == 200 else None

    async def _read_lock(self) -> None:
        if (found := await self._ask("read", "GET", "/v1/kv/lock")) and not found[0].get("Session"):
            self._seen_free.append(self._now() - self._began)

    async def _watch(self) -> None:
        index = 1
        while True:
            if found := await self._ask("blocking query", "GET", f"/v1/kv/small?index={index}&wait=10s"):
                index = found[0]["ModifyIndex"]
            else:
                await asyncio.sleep(1)

    async def _renew(self, session: str, turn: int) -> None:
        """As Go's RenewPeriodic: after half the TTL, and a second after an error."""
        await asyncio.sleep(TTL_SECONDS / 2 * turn / LIVE_SESSIONS)
        while (status := (await self._request("renewal", "PUT", f"/v1/session/renew/{session}"))[0]) != 404:
            await asyncio.sleep(TTL_SECONDS / 2 if status == 200 else 1)
        self._sessions.remove(session)

    async def _write_large_values(self) -> None:
        await asyncio.sleep(2)
        while True:
            write = self._ask("large write", "PUT", "/v1/kv/large", LARGE_VALUE)
            await asyncio.gather(write, asyncio.sleep(LARGE_EVERY_SECONDS))
