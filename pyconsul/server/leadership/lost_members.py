"""Finds the members that have not returned since the leader's restart, so that the leader can mark them failed.

Gossip never declares these members failed, because they are no longer in its member list. Nodes that come from a
snapshot restore were never members, so they are not sought. They are deregistered once this server has led for
``UNKNOWN_GRACE_SECONDS``, counted from its election. Design: docs/design/gossip.md.
"""

import asyncio
from collections.abc import Callable, Iterator

from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.model.catalog import CRITICAL, SERF_CHECK_ID
from pyconsul.state.store import Store
from pyconsul.system.clock import Clock
from pyconsul.system.time_slices import in_steps

LOST_SECONDS = 30.0
"""How long a leader that has rejoined gossip tries to reach the missing members."""
PAUSE_SECONDS = 3.0
AT_ONCE = 64


async def find_lost(pool: GossipPool, store: Callable[[], Store], clock: Clock) -> list[str]:
    """Returns the names of the former members that are alive in the catalog, but unreachable for ``LOST_SECONDS``.

    Each one is contacted directly, because a running host may know only other hosts that have lost the servers, too.
    """
    lost_from = clock.monotonic() + LOST_SECONDS
    while missing := await _missing(pool, store()):
        is_last_try, had_rejoined = clock.monotonic() >= lost_from, pool.has_other_members()
        waiting = iter(missing)
        await asyncio.gather(*(_seek(pool, waiting) for _ in missing[:AT_ONCE]))
        if not (had_rejoined and pool.has_other_members()):  # This server's own network may be down.
            lost_from = clock.monotonic() + LOST_SECONDS
        elif is_last_try:
            return await _missing(pool, store())
        await asyncio.sleep(min(PAUSE_SECONDS, max(0.0, lost_from - clock.monotonic())))
    return []


async def _missing(pool: GossipPool, store: Store) -> list[str]:
    """Returns the names of the former members that gossip has not seen again, but whose nodes count as alive.

    Names are compared case-insensitively, as in the catalog.
    """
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
