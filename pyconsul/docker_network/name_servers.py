"""Runs a name server for each overlay network on this host, and one for the host and its other containers."""

import logging
import socket
from functools import partial

from pyconsul.config.interfaces import host_interfaces
from pyconsul.dns.server import DnsListener
from pyconsul.docker_network.agent_resolver import AgentResolver
from pyconsul.docker_network.links import LinkError
from pyconsul.docker_network.name_server import PORT, NameServer
from pyconsul.docker_network.overlay.names import Directory
from pyconsul.docker_network.overlay.records import HOSTS_VNI
from pyconsul.docker_network.segments import Segments
from pyconsul.system.clock import Clock, Random
from pyconsul.system.log import pairs

CONNECTIONS_MAX = 1000
"""The limit on DNS connections over TCP, per client address.

It is high because all containers outside overlay networks share the host's address.
"""

logger = logging.getLogger("docker-network")


class NameServers:
    """The DNS listeners on this host: one per overlay network, and one for the host itself.

    ``resolver`` handles the names that belong to no container. Without it, queries for such names are refused.
    """

    def __init__(
        self,
        segments: Segments,
        directory: Directory,
        resolver: AgentResolver | None,
        clock: Clock,
        random: Random,
    ) -> None:
        self._segments = segments
        self._directory = directory
        self._resolver = resolver
        self._clock = clock
        self._random = random
        self._ports: dict[int | None, DnsListener] = {}

    async def start(self) -> None:
        """Starts the DNS listeners for the host and the existing networks. This needs neither the agent nor Docker."""
        for vni in (None, *await self._segments.present() - {HOSTS_VNI}):
            try:
                await self.serve(vni)
            except LinkError as error:  # Go on with the other networks. This one is repaired when a container needs it.
                logger.warning("Nobody answers questions about names", extra=pairs(network=vni, error=error))

    async def serve(self, vni: int | None) -> None:
        """Starts a network's DNS listener, unless it is running already. Raises LinkError.

        With a ``vni`` of None, the listener serves the host and its containers outside overlay networks.
        """
        if vni in self._ports:
            return
        port = self._ports[vni] = DnsListener(self._server(vni), self._clock, logger, CONNECTIONS_MAX)
        try:
            await port.serve_udp(await self._segments.listen(vni, PORT))
            await port.serve_tcp(sock=await self._segments.listen(vni, PORT, socket.SOCK_STREAM))
        except LinkError:
            await self.end(vni)
            raise

    def _server(self, vni: int | None) -> NameServer:
        if vni is None:
            return NameServer(
                lambda *_: None, lambda *_: None, self._random, self._resolver, OwnAddresses().__contains__
            )
        directory = self._directory
        find, find_name = partial(directory.find_addresses, vni), partial(directory.find_name, vni)
        may_recurse, is_undecided = partial(directory.may_resolve_external, vni), partial(directory.is_undecided, vni)
        return NameServer(find, find_name, self._random, self._resolver, may_recurse, is_undecided)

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
    """The set of this host's IP addresses, used to tell whether a DNS query comes from this host.

    Queries of local containers match too, because of NAT. Queries of other hosts, which could route packets through
    this host, do not match.
    """

    def __init__(self) -> None:
        self._known: set[str] = set()

    def __contains__(self, client: str) -> bool:
        if client not in self._known:
            self._known = {str(interface.ip) for interface in host_interfaces()}
        return client in self._known
