"""A name server for each network of this host, and one for everybody else on it."""

from __future__ import annotations

import logging
import socket
from collections.abc import Callable

from pyconsul.config.interfaces import host_interfaces
from pyconsul.dns.server import DnsPort
from pyconsul.system.clock import Clock, Random
from pyconsul.system.log import pairs
from pyconsul_cli.docker_network.host_resolver import HostResolver
from pyconsul_cli.docker_network.links import LinkError
from pyconsul_cli.docker_network.name_server import PORT, NameServer
from pyconsul_cli.docker_network.overlay.names import find_addresses, may_ask_outside
from pyconsul_cli.docker_network.overlay.records import HOSTS_VNI
from pyconsul_cli.docker_network.overlay.view import View
from pyconsul_cli.docker_network.segments import Segments

CONNECTIONS_MAX = 1000
"""All containers without a network of ours have the host's address when they ask."""

logger = logging.getLogger("docker-network")


class NameServers:
    """``view``: what is known of the networks at a moment. ``resolver``: for all other names, which are refused without
    it."""

    def __init__(
        self,
        segments: Segments,
        view: Callable[[], View],
        resolver: HostResolver | None,
        clock: Clock,
        random: Random,
    ) -> None:
        self._segments = segments
        self._view = view
        self._resolver = resolver
        self._clock = clock
        self._random = random
        self._ports: dict[int | None, DnsPort] = {}

    async def start(self) -> None:
        """For the host and the networks that are there already. None of it needs the agent or the engine."""
        for vni in (None, *await self._segments.present() - {HOSTS_VNI}):
            try:
                await self.serve(vni)
            except LinkError as error:  # for one of many networks, which is mended when a container needs it
                logger.warning("Nobody answers questions about names", extra=pairs(network=vni, error=error))

    async def serve(self, vni: int | None) -> None:
        """None: for the host, and its containers that are in no network of ours. Raises LinkError."""
        if vni in self._ports:
            return
        port = self._ports[vni] = DnsPort(self._server(vni), self._clock, logger, CONNECTIONS_MAX)
        try:
            await port.serve_udp(await self._segments.listen(vni, PORT))
            await port.serve_tcp(sock=await self._segments.listen(vni, PORT, socket.SOCK_STREAM))
        except LinkError:
            await self.end(vni)
            raise

    def _server(self, vni: int | None) -> NameServer:
        if vni is None:
            return NameServer(lambda *_: None, self._random, self._resolver, OwnAddresses().__contains__)

        def find(asker: str, name: str) -> list[str] | None:
            return find_addresses(self._view(), vni, asker, name)

        def may_ask_it(asker: str) -> bool:
            return may_ask_outside(self._view(), vni, asker)

        return NameServer(find, self._random, self._resolver, may_ask_it)

    async def end(self, vni: int | None) -> None:
        port = self._ports.pop(vni, None)
        if port is not None:
            await port.stop()

    async def stop(self) -> None:
        for vni in list(self._ports):
            await self.end(vni)
        if self._resolver is not None:
            await self._resolver.stop()


class OwnAddresses:
    """Tell whether a question is from this host. Those of its containers are, by the engine's address translation.
    Those of neighbours, who could send packets through this host, are not."""

    def __init__(self) -> None:
        self._known: set[str] = set()

    def __contains__(self, asker: str) -> bool:
        if asker not in self._known:
            self._known = {str(interface.ip) for interface in host_interfaces()}
        return asker in self._known
