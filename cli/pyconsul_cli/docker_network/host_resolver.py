"""What this host's own resolver knows: names that are none of containers, such as those of a VPN or of ``consul``.

The host may change its servers at any time, so /etc/resolv.conf is read again whenever it changes. A server on the
host's own loopback is as good as any other here, while no container could ask it.
"""

from __future__ import annotations

import asyncio
import socket
from contextlib import ExitStack
from pathlib import Path

from pyconsul.codec.host_port import join_host_port
from pyconsul.config.interfaces import InterfaceAddress, host_interfaces
from pyconsul.dns import wire
from pyconsul.dns.recursors import Recursors
from pyconsul.dns.settings import DnsSettings
from pyconsul.system.clock import Random

RESOLV_CONF = Path("/etc/resolv.conf")
PORT = 53
SERVERS_MAX = 3
"""The C library asks no more either."""
TIMEOUT_S = 3.6
"""For all servers together. Docker waits for 4 seconds before it asks its next one."""
OWN_S = 1.0
"""For an answer from this host itself, which may ask others."""


def name_servers(resolv_conf: str) -> list[str]:
    """Addresses, as they are written: one that is only valid on a link has the interface behind a ``%``."""
    lines = [line.split() for line in resolv_conf.splitlines()]
    return [words[1] for words in lines if len(words) > 1 and words[0] == "nameserver"]


class HostResolver:
    """``own``: the address at which we answer, which must not be asked."""

    def __init__(self, random: Random, own: str, path: Path = RESOLV_CONF) -> None:
        self._recursors = Recursors(random)
        self._own = own
        self._path = path
        self._version: tuple[int, int, int] | None = None
        self._settings = DnsSettings()
        self._asked: dict[tuple[bool, bytes], asyncio.Task[bytes | None]] = {}

    async def ask(self, message: bytes, over_tcp: bool) -> bytes | None:
        """The answer to a whole question, None if nobody knows.

        Equal questions wait for the same answer. So one that comes back to us ends here: the host's resolver may be a
        container, which asks us itself.
        """
        key = (over_tcp, message[2:])
        task = self._asked.get(key)
        if task is None:
            task = self._asked[key] = asyncio.create_task(self._recursors.ask(self._servers(), message, over_tcp))
            task.add_done_callback(lambda _: self._asked.pop(key))
        answer = await asyncio.shield(task)
        return answer and message[:2] + answer[2:]

    async def stop(self) -> None:
        for task in self._asked.values():
            task.cancel()

    def _servers(self) -> DnsSettings:
        """Those of this moment."""
        try:
            state = self._path.stat()
            version = (state.st_ino, state.st_mtime_ns, state.st_size)
            if version != self._version:
                self._settings = self._read()
                self._version = version
        except OSError:  # it is being replaced: the last ones stay
            self._version = None
        return self._settings if self._settings.recursors else _settings(["127.0.0.1"])

    def _read(self) -> DnsSettings:
        found = name_servers(self._path.read_text("utf-8", "replace"))
        return _settings([server for server in found if server != self._own][:SERVERS_MAX])


def _settings(servers: list[str]) -> DnsSettings:
    recursors = tuple(join_host_port(server, PORT) for server in servers)
    return DnsSettings(recursors=recursors, recursor_timeout=TIMEOUT_S / max(1, len(servers)))


def resolver_for_containers() -> str | None:
    """An address of this host that containers reach, and at which its own name server answers. That of Docker's bridge
    comes first, as it never changes."""
    addresses = [str(found.ip) for found in sorted(host_interfaces(), key=_bridge_first) if _is_reached(found)]
    question = wire.write_question("", wire.NS)
    with ExitStack() as stack:
        asked = {}
        for address in addresses:
            asker = stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
            asker.settimeout(OWN_S)
            asker.connect((address, PORT))
            asker.send(question)
            asked[address] = asker
        return next((address for address, asker in asked.items() if _answers(asker)), None)


def _bridge_first(interface: InterfaceAddress) -> bool:
    return interface.name != "docker0"


def _is_reached(interface: InterfaceAddress) -> bool:
    return interface.ip.version == 4 and interface.up and not interface.loopback


def _answers(asker: socket.socket) -> bool:
    try:
        answer = asker.recv(wire.MESSAGE_MAX)
    except OSError:
        return False
    return len(answer) >= wire.HEAD_BYTES and answer[3] & 0xF != wire.REFUSED
