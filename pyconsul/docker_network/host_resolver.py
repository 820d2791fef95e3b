"""Forwards DNS queries that name no container to the host's own resolvers.

Containers can thus resolve the names that the host can, such as those of a VPN or under ``consul``. /etc/resolv.conf is
reloaded whenever it changes. A resolver on the host's loopback works too, although no container could reach it
directly.

Listing the host's resolvers in daemon.json would not be enough, because Docker keeps that list until it is restarted.
"""

import asyncio
import socket
from contextlib import ExitStack
from pathlib import Path

from msgspec.structs import replace

from pyconsul.codec.host_port import join_host_port
from pyconsul.config.interface_address import InterfaceAddress
from pyconsul.config.interfaces import host_interfaces
from pyconsul.dns import wire
from pyconsul.dns.recursors import Recursors
from pyconsul.dns.settings import DnsSettings
from pyconsul.system.clock import Random

RESOLV_CONF = Path("/etc/resolv.conf")
PORT = 53
SERVERS_MAX = 3
"""How many name servers of resolv.conf are used. The C library has the same limit."""
TIMEOUT_SECONDS = 3.6
"""The total timeout for trying all of the host's resolvers. After 4 seconds, Docker moves on to its next DNS server."""
OWN_SECONDS = 1.0
"""The timeout for a name server on this host, which may recurse."""


def name_servers(resolv_conf: str) -> list[str]:
    """Returns the ``nameserver`` addresses of a resolv.conf as written, including any ``%interface`` suffix."""
    lines = [line.split() for line in resolv_conf.splitlines()]
    return [words[1] for words in lines if len(words) > 1 and words[0] == "nameserver"]


class HostResolver:
    """A DNS forwarder that uses the name servers in the host's resolv.conf.

    ``own`` is the plugin's own DNS address, which is never queried.
    """

    def __init__(self, random: Random, own: str, path: Path = RESOLV_CONF) -> None:
        self._recursors = Recursors(random)
        self._own = own
        self._path = path
        self._version: tuple[int, int, int] | None = None
        self._settings = DnsSettings()
        self._in_flight: dict[tuple[bool, bytes], asyncio.Task[bytes | None]] = {}

    async def ask(self, message: bytes, over_tcp: bool) -> bytes | None:
        """Forwards a DNS query and returns the response, or None if no server responds.

        Identical concurrent queries share one upstream request. This also breaks forwarding loops: the host's resolver
        may be a container, which queries the plugin in turn.
        """
        key = (over_tcp, message[2:])
        task = self._in_flight.get(key)
        if task is None:
            task = self._in_flight[key] = asyncio.create_task(self._recursors.ask(self._servers(), message, over_tcp))
            task.add_done_callback(lambda _: self._in_flight.pop(key))
        answer = await asyncio.shield(task)
        return answer and message[:2] + answer[2:]

    async def ask_first_server(self, message: bytes) -> bytes | None:
        """Sends a DNS query over UDP to the first name server alone. Returns its response, or None if it fails."""
        servers = self._servers()
        return await self._recursors.ask(replace(servers, recursors=servers.recursors[:1]), message, False)

    async def stop(self) -> None:
        for task in self._in_flight.values():
            task.cancel()

    def _servers(self) -> DnsSettings:
        """Returns the settings for querying the host's name servers, and rereads resolv.conf if it has changed."""
        try:
            state = self._path.stat()
            version = (state.st_ino, state.st_mtime_ns, state.st_size)
            if version != self._version:
                self._settings = self._read()
                self._version = version
        except OSError:  # resolv.conf may be in the middle of being replaced, so keep the last known servers.
            self._version = None
        return self._settings if self._settings.recursors else _settings(["127.0.0.1"])

    def _read(self) -> DnsSettings:
        found = name_servers(self._path.read_text("utf-8", "replace"))
        return _settings([server for server in found if server != self._own][:SERVERS_MAX])


def _settings(servers: list[str]) -> DnsSettings:
    recursors = tuple(join_host_port(server, PORT) for server in servers)
    return DnsSettings(recursors=recursors, recursor_timeout=TIMEOUT_SECONDS / max(1, len(servers)))


def resolver_for_containers() -> str | None:
    """Finds an address at which containers can reach a name server on this host, or returns None.

    Docker's bridge address is preferred, as it never changes.
    """
    addresses = [str(found.ip) for found in sorted(host_interfaces(), key=_bridge_first) if _is_reachable(found)]
    question = wire.write_question("", wire.NS)
    with ExitStack() as stack:
        sockets = {}
        for address in addresses:
            sock = stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
            sock.settimeout(OWN_SECONDS)
            sock.connect((address, PORT))
            sock.send(question)
            sockets[address] = sock
        return next((address for address, sock in sockets.items() if _answers(sock)), None)


def _bridge_first(interface: InterfaceAddress) -> bool:
    return interface.name != "docker0"


def _is_reachable(interface: InterfaceAddress) -> bool:
    return interface.ip.version == 4 and interface.up and not interface.loopback


def _answers(sock: socket.socket) -> bool:
    try:
        answer = sock.recv(wire.MESSAGE_MAX)
    except OSError:
        return False
    return len(answer) >= wire.HEADER_BYTES and answer[3] & 0xF != wire.REFUSED
