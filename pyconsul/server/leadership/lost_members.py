"""A new leader's duty: finds the members that have not returned since its restart. Gossip never finds them failed,
because it no longer has them.

The nodes of a restore were no members, so they keep the long grace. Design: docs/design/gossip.md.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator

from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.model.catalog import CRITICAL, SERF_CHECK_ID
from pyconsul.state.store import Store
from pyconsul.system.clock import Clock
from pyconsul.system.time_slices import in_steps

LOST_SECONDS = 30.0
"""How long a leader that has rejoined gossip tries to reach them."""
PAUSE_SECONDS = 3.0
AT_ONCE = 64


async def find_lost(pool: GossipPool, store: Callable[[], Store], clock: Clock) -> list[str]:
    """Returns their names. Each is asked, since a host that runs may know only others that have missed the servers."""
    lost_from = clock.monotonic() + LOST_SECONDS
    while missing := await _missing(pool, store()):
        is_last_try, had_rejoined = clock.monotonic() >= lost_from, pool.has_other_members()
        waiting = iter(missing)
        await asyncio.gather(*(_seek(pool, waiting) for _ in missing[:AT_ONCE]))
        if not (had_rejoined and pool.has_other_members()):  # its own network may be down
            lost_from = clock.monotonic() + LOST_SECONDS
        elif is_last_try:
            return await _missing(pool, store())
        await asyncio.sleep(min(PAUSE_SECONDS, max(0.0, lost_from - clock.monotonic())))
    return []


async def _missing(pool: GossipPool, store: Store) -> list[str]:
    """Former members whose nodes count as alive. The catalog ignores the case of names."""
    if not (unseen := pool.unseen()):
        return []
    known = {member.name.lower() async for member in in_steps(pool.members())}
    return [name async for name in in_steps(unseen) if name.lower() not in known and _passes(name, store)]


def _passes(name: str, store: Store) -> bool:
    check = store.catalog.check(name, SERF_CHECK_ID)
    return check is not None and check.status != CRITICAL


async def _seek(pool: GossipPool, waiting: Iterator[str]) -> None:
    for name in waiting:
        await pool.seek(name)
