"""The data plane of the overlay networks on this host: their segments, their encryption and their name servers."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable
from contextlib import suppress

from pyconsul.docker_network import ping
from pyconsul.docker_network.links import LinkError
from pyconsul.docker_network.name_servers import NameServers
from pyconsul.docker_network.overlay.records import HOSTS_VNI
from pyconsul.docker_network.ping import Pinger
from pyconsul.docker_network.segments import Segments
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs

logger = logging.getLogger("docker-network")


class DataPlane:
    """Raises LinkError."""

    def __init__(self, segments: Segments, names: NameServers, clock: Clock) -> None:
        self.segments = segments
        self.pinger = Pinger(clock)
        self._names = names
        self._peers: dict[str, str] | None = None
        """The other hosts with their keys. None until read from the store; the segments keep their peers meanwhile."""
        self.key = ""
        """This host's public WireGuard key. "": there are no encrypted networks."""
        self._new_key = asyncio.Event()

    async def start(self) -> None:
        """Starts pinging, and restores the encryption of existing networks."""
        await self.segments.make(HOSTS_VNI, self._peers or ())
        await self.pinger.start(await self.segments.listen(HOSTS_VNI, ping.PORT))
        if await self.segments.encrypts():
            await self._try(self._encrypt())

    async def _try(self, step: Awaitable[None]) -> None:
        """Only logs a failure: ``make`` repairs the network when a container needs it."""
        try:
            await step
        except LinkError as error:
            logger.warning("A network does not work", extra=pairs(error=error))

    async def set_peers(self, peers: dict[str, str]) -> None:
        """The addresses of the other hosts, with their keys."""
        if peers != self._peers:
            self._peers = peers
            await self.segments.set_peers(peers)
            if self.key:
                await self._encrypt()

    async def make(self, vni: int, is_encrypted: bool) -> None:
        if is_encrypted:
            await self._encrypt()
        await self.segments.make(vni, self._peers or (), is_encrypted)
        await self._names.serve(vni)

    async def renew_key(self) -> None:
        if self.key:
            await self._encrypt(is_key_new=True)

    async def _encrypt(self, is_key_new: bool = False) -> None:
        peers = self._peers
        keys = None if peers is None else {address: key for address, key in peers.items() if key}
        key = await self.segments.encrypt(keys, is_key_new)
        if key != self.key:
            self.key = key
            self._new_key.set()

    async def new_key(self, within_seconds: float) -> None:
        """Returns when the key has changed, or after ``within_seconds``."""
        with suppress(TimeoutError):
            async with asyncio.timeout(within_seconds):
                await self._new_key.wait()
        self._new_key.clear()

    async def remove(self, vni: int) -> None:
        await self._names.end(vni)
        await self.segments.remove(vni)
