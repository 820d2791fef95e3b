"""A server's WAN pool, which the servers of all datacenters join."""

import asyncio
import logging
from collections.abc import Iterable

from pyconsul.codec.host_port import join_host_port
from pyconsul.gossip.context import GossipEvent
from pyconsul.gossip.member import ALIVE, Member
from pyconsul.gossip.pool.config import SERVER_ROLE
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.rpc.wire.router import WanRouter
from pyconsul.server.membership import server_of
from pyconsul.server.secondary.primary import Primary
from pyconsul.system.log import pairs
from pyconsul.system.tasks import Tasks, errors_logged

FLOOD_JOIN_SECONDS = 60.0


class Wan:
    """A server's membership in the WAN gossip pool, which keeps the WAN router's list of servers current.

    ``primary`` is the primary datacenter, if that is another one. The caller stops ``pool``.
    """

    def __init__(
        self, pool: GossipPool, wan_router: WanRouter, primary: Primary | None, tasks: Tasks, logger: logging.Logger
    ) -> None:
        self.pool = pool
        self._wan_router = wan_router
        self._primary = primary
        self._tasks = tasks
        self._logger = logger

    async def start(self, tags: dict[str, str]) -> None:
        await self.pool.start(self._changed, tags)

    def flood_join(self, members: Iterable[Member]) -> None:
        """Joins the live servers among these LAN members to the WAN pool, unless they are already alive there."""
        pool = self.pool
        if not pool.running:
            return  # Once the WAN pool has started, this method is called again with all servers.
        known = {member.name for member in pool.members() if member.status == ALIVE}
        for member in members:
            port = member.tags.get("wan_join_port", "")
            name = f"{member.name}.{self._wan_router.datacenter}"
            if member.status == ALIVE and port.isdigit() and name not in known:
                self._tasks.start(self._join(f"{name}/{join_host_port(member.address_text, int(port))}"))

    async def keep_flood_joining(self, lan: GossipPool) -> None:
        """Joins the LAN pool's servers to the WAN pool, at once and then periodically.

        No event tells when a join that has failed would succeed.
        """
        while True:
            self.flood_join(lan.members(SERVER_ROLE))
            await asyncio.sleep(FLOOD_JOIN_SECONDS)

    async def _join(self, address: str) -> None:
        with errors_logged(self._logger, "Failed to join server in the WAN pool"):
            _, errors = await self.pool.join([address])
            for error in errors:
                self._logger.debug("Failed to join server in the WAN pool", extra=pairs(address=address, error=error))

    def _changed(self, event: GossipEvent) -> None:
        for member in event.members:
            self._logger.info(
                "Handled event for server in area", extra=pairs(event=event.kind, server=member.name, area="wan")
            )
        servers = map(server_of, self.pool.members(SERVER_ROLE))
        grown = self._wan_router.update([server for server in servers if server is not None])
        if self._primary is not None and self._primary.datacenter in grown:
            self._primary.on_server_added()
