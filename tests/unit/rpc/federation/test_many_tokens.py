"""Replication of more tokens than one step of the event loop, or one round trip, can handle."""

import asyncio
from typing import Any

import pytest

from pyconsul.codec.duration import SECOND
from pyconsul.errors import RpcError
from pyconsul.model.acl import Token
from pyconsul.rpc.wire.client import REPLY_BYTES_MAX
from pyconsul.server.secondary.acl_replication import READ_BATCH, TOKEN
from pyconsul.system.time_slices import BATCH_ROWS
from tests.unit.rpc.federation.two_datacenters import PrimaryInMemory, Secondary, there

__all__ = ["there"]

pytestmark = pytest.mark.access_control

COUNT = 8 * READ_BATCH


def tokens(kind: type[Token] = Token) -> list[Token]:
    return [kind(f"accessor{number}", f"secret{number}") for number in range(COUNT)]


async def test_token_replication_handles_a_bounded_batch_per_event_loop_iteration(there: PrimaryInMemory) -> None:
    seen: set[int] = set()

    class WatchedToken(Token, frozen=True):
        def __getattribute__(self, name: str) -> Any:
            seen.add(id(self))
            return super().__getattribute__(name)

    here = Secondary(there)
    for acl in (here.acl, there.backend.consensus.store.acl):
        acl.tokens.extend(tokens(WatchedToken))
    round_, counts = asyncio.create_task(here.follow(TOKEN)), []
    while not round_.done():
        seen.clear()
        await asyncio.sleep(0)
        counts.append(len(seen))
    await round_
    assert sum(counts) >= 2 * COUNT and max(counts) <= 3 * BATCH_ROWS


class DistantPrimary:
    """Each reply takes as long as the largest does at 20 Mbit/s. ``fails_at``: the number of a call that fails."""

    def __init__(self, there: PrimaryInMemory, fails_at: int = 0) -> None:
        there.backend.consensus.store.acl.tokens.extend(tokens())
        self._there, self._fails_at = there, fails_at
        self.calls = self.in_flight = self.most_in_flight = 0

    async def call(self, datacenter: str, method: str, argument: dict[str, Any], seconds_max: float) -> Any:
        blocked_seconds = argument.get("MaxQueryTime", 0) / SECOND * 17 / 16
        self.calls += 1
        if self.calls == self._fails_at or blocked_seconds + REPLY_BYTES_MAX / 2_500_000 > seconds_max:
            raise RpcError("no answer", sent=True)
        self.in_flight += 1
        self.most_in_flight = max(self.most_in_flight, self.in_flight)
        try:
            await asyncio.sleep(0)
            return await self._there.call(datacenter, method, argument)
        finally:
            self.in_flight -= 1


async def test_token_batch_reads_run_concurrently_and_do_not_time_out_on_a_slow_link(there: PrimaryInMemory) -> None:
    here = Secondary(primary := DistantPrimary(there))
    await here.follow(TOKEN)
    assert len(here.acl.tokens) == len(there.backend.consensus.store.acl.tokens)
    assert primary.most_in_flight > 1


async def test_a_failed_batch_read_fails_the_replication_round_and_leaves_no_read_running(
    there: PrimaryInMemory,
) -> None:
    here = Secondary(primary := DistantPrimary(there, fails_at=3))
    with pytest.raises(RpcError):
        await here.follow(TOKEN)
    assert (len(here.acl.tokens), primary.in_flight) == (READ_BATCH, 0)
