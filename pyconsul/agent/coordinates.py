"""The network coordinates that an agent reports and sends to the servers."""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Iterator

from pyconsul.gossip.coordinate import VivaldiCoordinate, distance
from pyconsul.gossip.member import LEFT
from pyconsul.gossip.pool.config import SERVER_ROLE
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.model.catalog import Coordinate
from pyconsul.server.coordinates import send_interval
from pyconsul.server.membership import server_of
from pyconsul.server.tags import ServerInfo
from pyconsul.system.clock import Random
from pyconsul.system.tasks import errors_logged


def node_coordinate(node: str, found: VivaldiCoordinate) -> Coordinate:
    return Coordinate(node, list(found.vector), found.error, found.adjustment, found.height)


def coordinates_of_servers(wan: GossipPool) -> dict[str, list[Coordinate]]:
    """Returns, by datacenter, the coordinates of the servers that have not left, sorted by node name."""
    known = wan.coordinates()
    found: dict[str, list[Coordinate]] = {}
    for member, server in _servers(wan):
        coordinate = known.get(member)
        if coordinate is not None:
            node = member.removesuffix(f".{server.datacenter}")
            found.setdefault(server.datacenter, []).append(node_coordinate(node, coordinate))
    return dict(sorted(found.items()))


def nearest_datacenters(wan: GossipPool, own: str) -> list[str]:
    """Returns the datacenters sorted by the median RTT to their servers, with the local datacenter first.

    Servers that have left do not count.
    """
    here, known = wan.coordinate(), wan.coordinates()
    distances: dict[str, list[float]] = {own: [-1.0]}
    for member, server in _servers(wan):
        if server.datacenter != own:
            other = known.get(member)
            distances.setdefault(server.datacenter, []).append(math.inf if other is None else distance(here, other))
    return sorted(sorted(distances), key=lambda name: sorted(distances[name])[len(distances[name]) // 2])


def _servers(wan: GossipPool) -> Iterator[tuple[str, ServerInfo]]:
    for member in sorted(wan.members(SERVER_ROLE), key=lambda member: member.name):
        server = server_of(member)
        if server is not None and server.status != LEFT:
            yield member.name, server


async def send_coordinates(
    lan: GossipPool,
    node: str,
    send: Callable[[Coordinate], Awaitable[None]],
    random: Random,
    logger: logging.Logger,
) -> None:
    """Sends this node's coordinate regularly, less often in large clusters. ``send`` may raise PyconsulError."""
    while True:
        seconds = send_interval(len(lan.members()))
        await asyncio.sleep(seconds + random.uniform(0, seconds))
        with errors_logged(logger, "Coordinate update error"):
            await send(node_coordinate(node, lan.coordinate()))
