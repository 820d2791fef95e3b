"""Encrypts what passes between hosts: a namespace that has no other way out than a WireGuard device.

The tunnels of networks that want it are made there, so none of their packets can leave the host in plain text. Each
host has the address there that it has outside. The private key is only in the device.
"""

from __future__ import annotations

import errno
import subprocess
from collections.abc import Mapping

from pyroute2 import IPRoute, netns
from pyroute2.netlink.exceptions import NetlinkError

from pyconsul_cli.docker_network.links import LinkError, index, inside, mtu_of, namespace

NAMESPACE = "pyconsul.encrypted"
LINK = "pyconsul-wg"
PORT = 51821
OVERHEAD = 80
"""Bytes that WireGuard puts around a packet, over IPv6 at most."""
KEEPALIVE_S = 25
"""With it, hosts agree on a key as soon as they know each other, instead of at the first packet, which may get lost."""
MISSING = "this host cannot encrypt: install wireguard-tools, and wireguard-go if the kernel has no WireGuard"


class Wireguard:
    """``address``: of this host. Raises LinkError, NetlinkError and OSError."""

    def __init__(self, address: str) -> None:
        self._address = address

    def exists(self) -> bool:
        return NAMESPACE in netns.listnetns()

    def make(self) -> None:
        """Whatever is missing of it: the device may have been a process that has ended."""
        with IPRoute() as host:
            mtu = mtu_of(host, self._address) - OVERHEAD
            if not self._has_device():
                if not host.link_lookup(ifname=LINK):
                    _make_device(host)
                self.renew_key(None)
                _wg("set", LINK, "listen-port", str(PORT))
                if not self.exists():
                    netns.create(NAMESPACE)
                host.link("set", index=index(host, LINK), net_ns_fd=NAMESPACE)
        with inside(NAMESPACE) as within:
            link = index(within, LINK)
            within.addr("replace", index=link, address=self._address, prefixlen=32)
            within.link("set", index=link, mtu=mtu, state="up")
            within.route("replace", dst="0.0.0.0/0", oif=link, scope="link")

    def _has_device(self) -> bool:
        if not self.exists():
            return False
        with inside(NAMESPACE) as within:
            return bool(within.link_lookup(ifname=LINK))

    def key(self) -> str:
        """The public one."""
        with namespace(NAMESPACE):
            return _wg("show", LINK, "public-key").strip()

    def renew_key(self, where: str | None = NAMESPACE) -> None:
        """Others must hear of it at once. ``where``: the namespace of the device; None: the host."""
        with namespace(where):
            _wg("set", LINK, "private-key", "/dev/stdin", given=_wg("genkey"))

    def set_peers(self, keys: Mapping[str, str]) -> None:
        """``keys`` of the other hosts, by their addresses."""
        with namespace(NAMESPACE):
            lines = [line.split() for line in _wg("show", LINK, "allowed-ips").splitlines()]
            known = {words[1].partition("/")[0]: words[0] for words in lines}
            for address, key in known.items():
                if keys.get(address) != key:
                    _wg("set", LINK, "peer", key, "remove")
            for address, key in keys.items():
                if known.get(address) != key:
                    where = ("endpoint", f"{address}:{PORT}", "allowed-ips", f"{address}/32")
                    _wg("set", LINK, "peer", key, *where, "persistent-keepalive", str(KEEPALIVE_S))


def _make_device(host: IPRoute) -> None:
    """By the kernel, or else by a process that outlives this one."""
    try:
        host.link("add", ifname=LINK, kind="wireguard")
        return
    except NetlinkError as error:
        if error.code != errno.EOPNOTSUPP:
            raise
    _run(["wireguard-go", LINK])


def _wg(*arguments: str, given: str = "") -> str:
    return _run(["wg", *arguments], given)


def _run(command: list[str], given: str = "") -> str:
    # wireguard-go goes on in the background, with all that it was given: nobody could wait for the end of a pipe.
    output = subprocess.DEVNULL if command[0] == "wireguard-go" else subprocess.PIPE
    try:
        done = subprocess.run(command, input=given, stdout=output, stderr=output, text=True, check=False)
    except FileNotFoundError as error:
        raise LinkError(MISSING) from error
    if done.returncode != 0:
        raise LinkError(f"{' '.join(command[:2])} ends with {done.returncode}: {(done.stderr or '').strip()}")
    return done.stdout or ""
