"""Where the packets go: for each network a namespace with a bridge, and a VXLAN device to the other hosts.

The namespace keeps the host's firewall and addresses apart from the network's. The VXLAN device is made from outside of
it: its packets to other hosts take the host's ordinary way, or only the encrypted one.
"""

from __future__ import annotations

import asyncio
import errno
import socket
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import Any, TypeVar

from pyroute2 import IPRoute, netns
from pyroute2.netlink.exceptions import NetlinkError

from pyconsul_cli.docker_network.announcements import announcement
from pyconsul_cli.docker_network.links import LinkError, failing, index, inside, mtu_of, namespace, number_of
from pyconsul_cli.docker_network.overlay.records import HOSTS_VNI
from pyconsul_cli.docker_network.wireguard import NAMESPACE, Wireguard

T = TypeVar("T")
NAME = "pyconsul-"
BRIDGE = "br0"
BRIDGE_MAC = "02:42:00:00:00:01"
"""The same on all hosts: what a container asks its own host never leaves it."""
TUNNEL = "vxlan0"
PORT = 4789
OVERHEAD = 50
"""Bytes that VXLAN puts before each packet."""
EVERYBODY = "00:00:00:00:00:00"
"""Packets to addresses that were not learned yet go to all hosts with this one."""
BRIDGE_FAMILY = 7
OF_BRIDGE = 4
"""Flag: the entry is the bridge's, not the tunnel's."""
DOOR = "pyconsul.names"
"""The namespace with the service address for everybody who is in none of our segments. Packets get there as they get
into other networks. The host itself must not have the address: its firewall may drop what is for the host, and its own
name server may want that port on all its addresses."""
DOOR_LINK = "pyconsul-names"
DOOR_MAC = "02:42:00:00:00:02"
"""Both ends of the link have this address: without ARP, each takes the other for itself."""


class Segments:
    """``address``: where this host takes the packets of its networks; "" before that is known, which suffices for
    ``listen``. ``service``: an address that each bridge has; only in the segment HOSTS_VNI, it is the host's own one.

    All work is done by one thread of its own, since pyroute2 waits. Raises LinkError.
    """

    def __init__(self, address: str, service: str) -> None:
        self.address = address
        self._service = service
        self._thread = ThreadPoolExecutor(1, "netlink")

    def close(self) -> None:
        self._thread.shutdown()

    @property
    def _wireguard(self) -> Wireguard:
        return Wireguard(self.address)

    async def _do(self, work: Callable[..., T], *arguments: Any) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._thread, work, *arguments)

    async def make(self, vni: int, peers: Iterable[str], is_encrypted: bool = False) -> None:
        """Whatever is missing of it. ``peers``: the other hosts. An encrypted one needs ``encrypt`` before."""
        await self._do(self._make, vni, peers, is_encrypted)

    async def set_peers(self, peers: Iterable[str]) -> None:
        """Tells all segments that are there who the other hosts are."""
        await self._do(self._set_peers, set(peers))

    async def encrypts(self) -> bool:
        """Whether there has been an encrypted segment."""
        return await self._do(self._wireguard.exists)

    async def encrypt(self, keys: Mapping[str, str] | None, is_key_new: bool = False) -> str:
        """``keys``: of the other hosts, by their addresses; None: they stay as they are.

        Returns the one that they need to encrypt packets for this host. Packets are lost until they know a new one.
        """
        return await self._do(self._encrypt, keys, is_key_new)

    async def remove(self, vni: int) -> None:
        await self._do(self._remove, vni)

    async def clear(self) -> None:
        """Removes everything that any ``Segments`` has made on this host but the door: containers ask there until the
        engine starts again, and would wait for seconds if nothing refused them."""
        for vni in await self.present():
            await self.remove(vni)
        await self._do(self._clear)

    async def present(self) -> set[int]:
        return {int(name.removeprefix(NAME)) for name in await self._do(_names)}

    async def connect(self, vni: int, link: str, mac: str, addresses: Iterable[str]) -> None:
        """``link`` is the container's end of a cable to the bridge; the engine moves it into the container."""
        await self._do(self._connect, vni, link, mac, addresses)

    async def disconnect(self, vni: int, link: str) -> None:
        await self._do(self._disconnect, vni, link)

    async def routes(self, container: str) -> set[int]:
        """Lengths of the prefixes by which a container finds the service address; ``container``: path of its namespace.
        None before it has started."""
        return await self._do(self._routes, container)

    async def listen(self, vni: int | None, port: int, kind: socket.SocketKind = socket.SOCK_DGRAM) -> socket.socket:
        """At the service address, inside of a segment. None: for the host, and its containers without a segment."""
        return await self._do(self._listen, vni, port, kind)

    def _encrypt(self, keys: Mapping[str, str] | None, is_key_new: bool) -> str:
        with failing("packets between hosts cannot be encrypted"):
            self._wireguard.make()
            if is_key_new:
                self._wireguard.renew_key()
            if keys is not None:
                self._wireguard.set_peers(keys)
            return self._wireguard.key()

    def _make(self, vni: int, peers: Iterable[str], is_encrypted: bool) -> None:
        name, outside = f"{NAME}{vni}", NAMESPACE if is_encrypted else None
        with failing(f"the segment {vni} cannot be made"):
            if vni == HOSTS_VNI and name in netns.listnetns() and self._has_moved(name):
                self._remove(vni)  # nothing but the host's former address is in it
            if name not in netns.listnetns():
                netns.create(name)
            with inside(name) as within, inside(outside) as host:
                mtu = mtu_of(host, self.address) - OVERHEAD
                bridge = self._make_bridge(vni, within, mtu)
                for tunnel in within.link_lookup(ifname=TUNNEL):
                    # Encrypted instead of plain, or the other way round, or the host has another address.
                    if _begin_of(within, tunnel) != (number_of(outside, within), self.address):
                        within.link("del", index=tunnel)
                if not within.link_lookup(ifname=TUNNEL):
                    settings = {"vxlan_id": vni, "vxlan_port": PORT, "vxlan_local": self.address}
                    host.link("add", ifname=TUNNEL, kind="vxlan", mtu=mtu, net_ns_fd=name, **settings)
                    _set_peers(within, set(peers))
                tunnel = index(within, TUNNEL)
                within.link("set", index=tunnel, master=bridge, state="up")
                # Who asks for the service address is answered by this bridge alone.
                within.brport("set", index=tunnel, neigh_suppress=1)

    def _make_bridge(self, vni: int, within: Any, mtu: int) -> int:
        if not within.link_lookup(ifname=BRIDGE):
            mac = mac_of(self.address) if vni == HOSTS_VNI else BRIDGE_MAC
            within.link("add", ifname=BRIDGE, kind="bridge", address=mac, mtu=mtu)
        bridge = index(within, BRIDGE)
        for each in (index(within, "lo"), bridge):
            within.link("set", index=each, state="up")
        within.addr("replace", index=bridge, address=self._service_in(vni), prefixlen=32)
        within.route("replace", dst="0.0.0.0/0", oif=bridge, scope="link")
        return bridge

    def _has_moved(self, name: str) -> bool:
        """Whether the tunnel of a segment begins at a former address of this host."""
        with inside(name) as within:
            return any(_begin_of(within, tunnel)[1] != self.address for tunnel in within.link_lookup(ifname=TUNNEL))

    def _is_encrypted(self, name: str) -> bool:
        if not self._wireguard.exists():
            return False
        with inside(name) as within:
            return _begin_of(within, index(within, TUNNEL))[0] == number_of(NAMESPACE, within)

    def _set_peers(self, peers: set[str]) -> None:
        with failing("packets cannot be sent to all hosts"):
            for name in _names():
                if self._has_moved(name):
                    self._make(int(name.removeprefix(NAME)), peers, self._is_encrypted(name))
                with inside(name) as within:
                    if within.link_lookup(ifname=TUNNEL):  # else it was never finished
                        _set_peers(within, peers)

    def _service_in(self, vni: int) -> str:
        return self.address if vni == HOSTS_VNI else self._service

    def _remove(self, vni: int) -> None:
        name = f"{NAME}{vni}"
        with failing(f"the segment {vni} cannot be removed"):
            if name in netns.listnetns():
                with inside(name) as within:  # the kernel would do it later, and allow no other one meanwhile
                    for tunnel in within.link_lookup(ifname=TUNNEL):
                        within.link("del", index=tunnel)
                netns.remove(name)

    def _clear(self) -> None:
        with failing("the network devices of the plugin cannot be removed"):
            if self._wireguard.exists():
                netns.remove(NAMESPACE)

    def _connect(self, vni: int, link: str, mac: str, addresses: Iterable[str]) -> None:
        name = f"{NAME}{vni}"
        with failing(f"a container cannot be connected to the segment {vni}"), inside(name) as within:
            bridge = index(within, BRIDGE)
            mtu = within.get_links(bridge)[0].get_attr("IFLA_MTU")
            if not within.link_lookup(ifname=link):
                with IPRoute() as host:
                    other = {"ifname": link, "net_ns_fd": name, "mtu": mtu}
                    host.link("add", ifname=link, kind="veth", address=mac, mtu=mtu, peer=other)
            within.link("set", index=index(within, link), master=bridge, state="up")
            _forget(within, mac)
            _announce(name, mac, addresses)

    def _disconnect(self, vni: int, link: str) -> None:
        name = f"{NAME}{vni}"
        if name not in netns.listnetns():
            return
        with failing(f"a container cannot be disconnected from the segment {vni}"), inside(name) as within:
            for found in within.link_lookup(ifname=link):
                within.link("del", index=found)

    def _routes(self, container: str) -> set[int]:
        try:
            with failing("the routes of a container cannot be read"), inside(container) as within:
                routes = within.get_routes(family=socket.AF_INET)
        except LinkError as error:
            if isinstance(error.__cause__, FileNotFoundError):
                return set()
            raise
        networks = {f"{route.get_attr('RTA_DST') or '0.0.0.0'}/{route['dst_len']}" for route in routes}
        return {IPv4Network(one).prefixlen for one in networks if IPv4Address(self._service) in IPv4Network(one)}

    def _listen(self, vni: int | None, port: int, kind: socket.SocketKind) -> socket.socket:
        with failing(f"nobody can listen at {self._service}"):
            if vni is None:
                self._make_door()
            with namespace(DOOR if vni is None else f"{NAME}{vni}"):
                _refuse_at_once()
                return _bound(self._service if vni is None else self._service_in(vni), port, kind)

    def _make_door(self) -> None:
        """Whatever is missing of it."""
        if DOOR not in netns.listnetns():
            netns.create(DOOR)
        with inside(DOOR) as within, IPRoute() as host:
            if not host.link_lookup(ifname=DOOR_LINK):
                other = {"ifname": DOOR_LINK, "net_ns_fd": DOOR, "address": DOOR_MAC}
                host.link("add", ifname=DOOR_LINK, kind="veth", address=DOOR_MAC, peer=other)
            for side in (within, host):
                side.link("set", index=index(side, DOOR_LINK), arp=False, state="up")
            within.addr("replace", index=index(within, DOOR_LINK), address=self._service, prefixlen=32)
            within.route("replace", dst="0.0.0.0/0", oif=index(within, DOOR_LINK), scope="link")
            host.route("replace", dst=f"{self._service}/32", oif=index(host, DOOR_LINK), scope="link")
            host.flush_addr(address=self._service)  # where earlier versions had it


def mac_of(address: str) -> str:
    """Nobody else has it who has not the same address."""
    return ":".join(["02", "42", *(f"{byte:02x}" for byte in IPv4Address(address).packed)])


def _names() -> list[str]:
    """The names of the segments' namespaces."""
    return [name for name in netns.listnetns() if name.startswith(NAME)]


def _begin_of(within: Any, tunnel: int) -> tuple[int | None, str]:
    """The number of the namespace from which its packets leave the host, and their address."""
    (link,) = within.get_links(tunnel)
    settings = link.get_attr("IFLA_LINKINFO").get_attr("IFLA_INFO_DATA")
    return link.get_attr("IFLA_LINK_NETNSID"), settings.get_attr("IFLA_VXLAN_LOCAL")


def _set_peers(within: Any, peers: set[str]) -> None:
    tunnel = index(within, TUNNEL)
    everybody = [
        entry.get_attr("NDA_DST")
        for entry in within.get_neighbours(family=BRIDGE_FAMILY, ifindex=tunnel)
        if entry.get_attr("NDA_LLADDR") == EVERYBODY
    ]
    for peer in peers.difference(everybody):
        within.fdb("append", ifindex=tunnel, lladdr=EVERYBODY, dst=peer)
    for peer in set(everybody) - peers:
        within.fdb("del", ifindex=tunnel, lladdr=EVERYBODY, dst=peer)


def _forget(within: Any, mac: str) -> None:
    """Where it was, if that was on another host."""
    try:
        within.fdb("del", ifindex=index(within, TUNNEL), lladdr=mac, flags=OF_BRIDGE)
    except NetlinkError as error:
        if error.code != errno.ENOENT:
            raise


def _announce(name: str, mac: str, addresses: Iterable[str]) -> None:
    """To the other hosts."""
    with namespace(name), socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as sender:
        sender.bind((TUNNEL, 0))
        for address in addresses:
            sender.send(announcement(address, mac))


def _refuse_at_once() -> None:
    """In the namespace of this thread. While nobody listens, all containers must hear so: usually, the kernel says it
    only once per second, and the others wait."""
    Path("/proc/sys/net/ipv4/icmp_ratelimit").write_text("0")


def _bound(address: str, port: int, kind: socket.SocketKind) -> socket.socket:
    made = socket.socket(socket.AF_INET, kind)
    try:
        made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # after a restart, with old connections
        made.bind((address, port))
    except OSError:
        made.close()
        raise
    return made
