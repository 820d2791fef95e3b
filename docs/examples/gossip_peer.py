"""A member of a gossip pool: ``python gossip_peer.py NAME [HOST:PORT of a member to join]``.

It prints who joins, leaves and fails, and broadcasts each line of its input as an event. At the end of its input it
leaves. The interface of ``pyconsul.gossip`` may still change.
"""

import asyncio
import logging
import random
import sys

from pyconsul.gossip import GossipConfig, GossipEvent, GossipPool, SystemClock


def report(event: GossipEvent) -> None:
    if event.kind == "user":
        print(f"{event.name}: {event.payload.decode(errors='replace')}", flush=True)
    for member in event.members:
        print(f"{event.kind}: {member.name}", flush=True)


async def main(name: str, *others: str) -> None:
    config = GossipConfig(name=name, bind_address="127.0.0.1", bind_port=0, tags={"role": "example"})
    pool = GossipPool(config, SystemClock(), random.Random(), logging.getLogger(name))
    await pool.start(report)
    try:
        print(f"listening: {pool.join_address}", flush=True)
        joined, errors = await pool.join(others)
        if others and not joined:
            raise SystemExit("\n".join(errors))
        while line := await asyncio.to_thread(sys.stdin.readline):
            pool.fire_event("message", line.strip().encode())
        await pool.leave()
    finally:
        await pool.stop()


if __name__ == "__main__":
    if len(sys.argv) < 2:
        raise SystemExit(__doc__)
    asyncio.run(main(*sys.argv[1:]))
