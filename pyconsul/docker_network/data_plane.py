"""The data plane of the overlay networks on this host: their segments, their encryption and their name servers."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Iterable

from pyconsul.docker_network import path_probe, ping
from pyconsul.docker_network.links import LinkError
from pyconsul.docker_network.name_servers import NameServers
from pyconsul.docker_network.overlay import options
from pyconsul.docker_network.overlay.records import HOSTS_VNI, BrokenPath, Network
from pyconsul.docker_network.ping import Pinger
from pyconsul.docker_network.segments import Segments
from pyconsul.system.log import pairs

ATTEMPTS = 12
ATTEMPT_SECONDS = 0.25
"""Of the pings that decide whether a host is gone."""

logger = logging.getLogger("docker-network")


class DataPlane:
    """Raises LinkError."""

    def __init__(self, segments: Segments, names: NameServers, pinger: Pinger) -> None:
        self.segments = segments
        self.pinger = pinger
        self._names = names
        self._peers: dict[str, str] | None = None
        """The other hosts with their keys. None until read from the store; the segments keep their peers meanwhile."""
        self._started_at = ""
        self._mtu = 0
        self.own_addresses: set[str] = set()
        """The VXLAN endpoints that this machine has had since it booted, as far as known."""
        self.key = ""
        """This host's public WireGuard key. "": there are no encrypted networks."""
        self.changed = asyncio.Event()
        """Set when there is news for the other hosts, such as a new key."""

    async def resume(self) -> None:
        """Starts at the address that the previous process had, if there was one since the machine booted."""

        async def start() -> None:
            if address := await self.segments.former_address():
                await self.start(address)

        await self._try(start())

    async def start(self, address: str) -> None:
        """Starts pinging, and restores the encryption of existing networks. Moves them if the address has changed."""
        if address == self._started_at:
            return
        self.own_addresses.add(address)
        self.segments.address, self._started_at = address, ""
        self.pinger.stop()
        await self.segments.make(HOSTS_VNI, self._peers or ())
        await self.pinger.start(await self.segments.listen(HOSTS_VNI, ping.PORT))
        if await self.segments.encrypts():
            await self._try(self._encrypt())
        if self._peers is not None:
            await self.segments.set_peers(self._peers)
        self._started_at = address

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

    async def make(self, network: Network) -> int:
        """Returns the MTU for new containers."""
        is_encrypted = options.is_encrypted(network)
        if is_encrypted:
            await self._encrypt()
        mtu = await self.segments.make(network.vni, self._peers or (), is_encrypted)
        await self._names.serve(network.vni)
        return min(mtu, options.path_mtu(network) - options.overhead(network))

    async def renew_key(self) -> None:
        if self.key:
            await self._encrypt(is_key_new=True)

    async def _encrypt(self, is_key_new: bool = False) -> None:
        peers = self._peers
        keys = None if peers is None else {address: key for address, key in peers.items() if key}
        key = await self.segments.encrypt(keys, is_key_new)
        if key != self.key:
            self.key = key
            self.changed.set()

    async def remove(self, vni: int) -> None:
        await self._names.end(vni)
        await self.segments.remove(vni)

    async def answers_now(self, address: str) -> bool:
        """Whether a plugin at this address answers, unless with another name than this host's. It may take seconds."""
        for _ in range(ATTEMPTS):
            self.pinger.ask_name(address)
            self.pinger.ping([address])
            await asyncio.sleep(ATTEMPT_SECONDS)
            if self.pinger.answers(address, ping.FRESH_SECONDS + ATTEMPT_SECONDS):
                return self.pinger.name_at(address) in ("", self.pinger.name)
        return False

    async def broken_paths(self, networks: Iterable[Network]) -> set[BrokenPath]:
        """Probes the hosts that answer pings, with the largest packets of each network; or of a new one, if none."""
        peers = {address: key for address, key in (self._peers or {}).items() if self.pinger.answers(address)}
        if not peers or not self._started_at:
            return set()
        mtu = await self.segments.interface_mtu()
        if mtu != self._mtu:
            await self.segments.make(HOSTS_VNI, self._peers or ())
            self._mtu = mtu
        kinds = {(options.is_encrypted(one), min(mtu, options.path_mtu(one))) for one in networks} or {(False, mtu)}
        broken = await self._probe(peers, {size for is_encrypted, size in kinds if not is_encrypted}, False)
        if not self.key and any(is_encrypted for is_encrypted, _ in kinds) and await self.segments.encrypts():
            await self._encrypt()  # it has failed at the start
        if self.key:
            with_keys = [address for address, key in peers.items() if key]
            broken |= await self._probe(with_keys, {size for is_encrypted, size in kinds if is_encrypted}, True)
        return broken

    async def _probe(self, addresses: Iterable[str], sizes: set[int], is_encrypted: bool) -> set[BrokenPath]:
        """For each host, the smallest size that fails. A plain path that loses even small packets is for the pings."""
        if not sizes:
            return set()
        overhead = options.WIREGUARD_OVERHEAD if is_encrypted else options.VXLAN_OVERHEAD
        on_wire = {path_probe.SMALL: 0} | {size - overhead: size for size in sizes}
        probes = [(address, size) for address in addresses for size in on_wire]
        lost = await path_probe.unanswered(await self.segments.icmp_socket(is_encrypted), probes)
        smallest = {address: on_wire[size] for address, size in sorted(lost, reverse=True)}
        return {BrokenPath(address, is_encrypted, size) for address, size in smallest.items() if size or is_encrypted}
