"""The kernel's part of each network, its segment: a namespace with a bridge, and a VXLAN device to the other hosts.

The namespace isolates the network from the host's firewall and addresses. The VXLAN device is created outside it, so
its packets leave through the host's namespace or, if encrypted, only through WireGuard's.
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

from pyconsul.docker_network.announcements import announcement
from pyconsul.docker_network.links import LinkError, failing, index, mtu_of, namespace, netlink_in, nsid_of
from pyconsul.docker_network.overlay.records import HOSTS_VNI
from pyconsul.docker_network.wireguard import NAMESPACE, Wireguard

T = TypeVar("T")
NAME = "pyconsul-"
BRIDGE = "br0"
BRIDGE_MAC = "02:42:00:00:00:01"
"""The same on all hosts: traffic from a container to its bridge never leaves the host."""
TUNNEL = "vxlan0"
PORT = 4789
OVERHEAD = 50
"""The bytes that VXLAN encapsulation adds."""
FLOOD_MAC = "00:00:00:00:00:00"
"""The FDB entries of this address flood packets for unknown destinations to all hosts."""
BRIDGE_FAMILY = 7
NTF_MASTER = 4
"""NTF_MASTER: the FDB entry is the bridge's, not the tunnel's."""
HOST_DNS = "pyconsul.names"
"""The namespace that has the service address for all clients outside our segments. It is reached by routing. The host
itself must not have the address: its firewall may drop input, and its own name server may bind that port on all
addresses.
"""
HOST_DNS_LINK = "pyconsul-names"
HOST_DNS_MAC = "02:42:00:00:00:02"
"""Both ends of the veth pair have this address: without ARP, each sends to its own."""


class Segments:
    """``address``: this host's VXLAN endpoint; "" until that is known, which suffices for ``listen``. ``service``: the
    address of each bridge, except in the segment HOSTS_VNI, where the bridge has the host's address.

    All work runs in one dedicated thread, since pyroute2 blocks. Raises LinkError.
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

    async def _in_thread(self, work: Callable[..., T], *arguments: Any) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._thread, work, *arguments)

    async def make(self, vni: int, peers: Iterable[str], is_encrypted: bool = False) -> None:
        """Creates or repairs a segment. ``peers``: the other hosts. Call ``encrypt`` first for an encrypted one."""
        await self._in_thread(self._make, vni, peers, is_encrypted)

    async def set_peers(self, peers: Iterable[str]) -> None:
        """Updates the peers of all existing segments."""
        await self._in_thread(self._set_peers, set(peers))

    async def encrypts(self) -> bool:
        """Whether there has been an encrypted segment."""
        return await self._in_thread(self._wireguard.exists)

    async def encrypt(self, keys: Mapping[str, str] | None, is_key_new: bool = False) -> str:
        """``keys``: the other hosts' public keys, by address; None leaves them unchanged.

        Returns this host's public key. After a rotation, packets are lost until the peers know the new one.
        """
        return await self._in_thread(self._encrypt, keys, is_key_new)

    async def remove(self, vni: int) -> None:
        await self._in_thread(self._remove, vni)

    async def clear(self) -> None:
        """Removes all segments on this host, but not HOST_DNS: containers query it until the engine restarts, and would
        wait for seconds if nothing refused them.
        """
        for vni in await self.present():
            await self.remove(vni)
        await self._in_thread(self._clear)

    async def present(self) -> set[int]:
        return {int(name.removeprefix(NAME)) for name in await self._in_thread(_names)}

    async def connect(self, vni: int, link: str, mac: str, addresses: Iterable[str]) -> None:
        """``link`` is the container's end of a veth pair to the bridge; the engine moves it into the container."""
        await self._in_thread(self._connect, vni, link, mac, addresses)

    async def disconnect(self, vni: int, link: str) -> None:
        await self._in_thread(self._disconnect, vni, link)

    async def routes(self, container: str) -> set[int]:
        """The prefix lengths of a container's routes to the service address; ``container``: the path of its namespace.

        Empty before it has started.
        """
        return await self._in_thread(self._routes, container)

    async def listen(self, vni: int | None, port: int, kind: socket.SocketKind = socket.SOCK_DGRAM) -> socket.socket:
        """A socket at the service address in a segment. None: for the host, and its containers without a segment."""
        return await self._in_thread(self._listen, vni, port, kind)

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
                self._remove(vni)  # it holds nothing but the host's former address
            if name not in netns.listnetns():
                netns.create(name)
            with netlink_in(name) as within, netlink_in(outside) as host:
                mtu = mtu_of(host, self.address) - OVERHEAD
                bridge = self._make_bridge(vni, within, mtu)
                for tunnel in within.link_lookup(ifname=TUNNEL):
                    # Encryption was switched on or off, or the host's address has changed.
                    if _underlay_of(within, tunnel) != (nsid_of(outside, within), self.address):
                        within.link("del", index=tunnel)
                if not within.link_lookup(ifname=TUNNEL):
                    settings = {"vxlan_id": vni, "vxlan_port": PORT, "vxlan_local": self.address}
                    host.link("add", ifname=TUNNEL, kind="vxlan", mtu=mtu, net_ns_fd=name, **settings)
                    _set_peers(within, set(peers))
                tunnel = index(within, TUNNEL)
                within.link("set", index=tunnel, master=bridge, state="up")
                # Only the local bridge answers ARP for the service address.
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
        """Whether a segment's tunnel uses a former address of this host."""
        with netlink_in(name) as within:
            return any(_underlay_of(within, tunnel)[1] != self.address for tunnel in within.link_lookup(ifname=TUNNEL))

    def _is_encrypted(self, name: str) -> bool:
        if not self._wireguard.exists():
            return False
        with netlink_in(name) as within:
            return _underlay_of(within, index(within, TUNNEL))[0] == nsid_of(NAMESPACE, within)

    def _set_peers(self, peers: set[str]) -> None:
        with failing("packets cannot be sent to all hosts"):
            for name in _names():
                if self._has_moved(name):
                    self._make(int(name.removeprefix(NAME)), peers, self._is_encrypted(name))
                with netlink_in(name) as within:
                    if within.link_lookup(ifname=TUNNEL):  # else it was never finished
                        _set_peers(within, peers)

    def _service_in(self, vni: int) -> str:
        return self.address if vni == HOSTS_VNI else self._service

    def _remove(self, vni: int) -> None:
        name = f"{NAME}{vni}"
        with failing(f"the segment {vni} cannot be removed"):
            if name in netns.listnetns():
                with netlink_in(name) as within:  # the kernel would delete it later, and block the VNI meanwhile
                    for tunnel in within.link_lookup(ifname=TUNNEL):
                        within.link("del", index=tunnel)
                netns.remove(name)

    def _clear(self) -> None:
        with failing("the network devices of the plugin cannot be removed"):
            if self._wireguard.exists():
                netns.remove(NAMESPACE)

    def _connect(self, vni: int, link: str, mac: str, addresses: Iterable[str]) -> None:
        name = f"{NAME}{vni}"
        with failing(f"a container cannot be connected to the segment {vni}"), netlink_in(name) as within:
            bridge = index(within, BRIDGE)
            mtu = within.get_links(bridge)[0].get_attr("IFLA_MTU")
            if not within.link_lookup(ifname=link):
                with IPRoute() as host:
                    other = {"ifname": link, "net_ns_fd": name, "mtu": mtu}
                    host.link("add", ifname=link, kind="veth", address=mac, mtu=mtu, peer=other)
            within.link("set", index=index(within, link), master=bridge, state="up")
            _delete_fdb_entry(within, mac)
            _announce(name, mac, addresses)

    def _disconnect(self, vni: int, link: str) -> None:
        name = f"{NAME}{vni}"
        if name not in netns.listnetns():
            return
        with failing(f"a container cannot be disconnected from the segment {vni}"), netlink_in(name) as within:
            for found in within.link_lookup(ifname=link):
                within.link("del", index=found)

    def _routes(self, container: str) -> set[int]:
        try:
            with failing("the routes of a container cannot be read"), netlink_in(container) as within:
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
                self._make_host_dns()
            with namespace(HOST_DNS if vni is None else f"{NAME}{vni}"):
                _disable_icmp_rate_limit()
                return _bound(self._service if vni is None else self._service_in(vni), port, kind)

    def _make_host_dns(self) -> None:
        """Creates or repairs the namespace HOST_DNS."""
        if HOST_DNS not in netns.listnetns():
            netns.create(HOST_DNS)
        with netlink_in(HOST_DNS) as within, IPRoute() as host:
            if not host.link_lookup(ifname=HOST_DNS_LINK):
                other = {"ifname": HOST_DNS_LINK, "net_ns_fd": HOST_DNS, "address": HOST_DNS_MAC}
                host.link("add", ifname=HOST_DNS_LINK, kind="veth", address=HOST_DNS_MAC, peer=other)
            for side in (within, host):
                side.link("set", index=index(side, HOST_DNS_LINK), arp=False, state="up")
            within.addr("replace", index=index(within, HOST_DNS_LINK), address=self._service, prefixlen=32)
            within.route("replace", dst="0.0.0.0/0", oif=index(within, HOST_DNS_LINK), scope="link")
            host.route("replace", dst=f"{self._service}/32", oif=index(host, HOST_DNS_LINK), scope="link")
            host.flush_addr(address=self._service)  # where earlier versions had it


def mac_of(address: str) -> str:
    """A MAC address derived from the IP address, and so just as unique."""
    return ":".join(["02", "42", *(f"{byte:02x}" for byte in IPv4Address(address).packed)])


def _names() -> list[str]:
    """The names of the segments' namespaces."""
    return [name for name in netns.listnetns() if name.startswith(NAME)]


def _underlay_of(within: Any, tunnel: int) -> tuple[int | None, str]:
    """The tunnel's underlay: the nsid of the namespace that its packets leave through, and their source address."""
    (link,) = within.get_links(tunnel)
    settings = link.get_attr("IFLA_LINKINFO").get_attr("IFLA_INFO_DATA")
    return link.get_attr("IFLA_LINK_NETNSID"), settings.get_attr("IFLA_VXLAN_LOCAL")


def _set_peers(within: Any, peers: set[str]) -> None:
    tunnel = index(within, TUNNEL)
    flooded = [
        entry.get_attr("NDA_DST")
        for entry in within.get_neighbours(family=BRIDGE_FAMILY, ifindex=tunnel)
        if entry.get_attr("NDA_LLADDR") == FLOOD_MAC
    ]
    for peer in peers.difference(flooded):
        within.fdb("append", ifindex=tunnel, lladdr=FLOOD_MAC, dst=peer)
    for peer in set(flooded) - peers:
        within.fdb("del", ifindex=tunnel, lladdr=FLOOD_MAC, dst=peer)


def _delete_fdb_entry(within: Any, mac: str) -> None:
    """Deletes a MAC address's FDB entry that points to another host."""
    try:
        within.fdb("del", ifindex=index(within, TUNNEL), lladdr=mac, flags=NTF_MASTER)
    except NetlinkError as error:
        if error.code != errno.ENOENT:
            raise


def _announce(name: str, mac: str, addresses: Iterable[str]) -> None:
    """Announces the addresses to the other hosts."""
    with namespace(name), socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as sender:
        sender.bind((TUNNEL, 0))
        for address in addresses:
            sender.send(announcement(address, mac))


def _disable_icmp_rate_limit() -> None:
    """Disables the ICMP rate limit in this thread's namespace. While nothing listens, every container must get "port
    unreachable" at once; by default the kernel sends one per second.
    """
    Path("/proc/sys/net/ipv4/icmp_ratelimit").write_text("0")


def _bound(address: str, port: int, kind: socket.SocketKind) -> socket.socket:
    made = socket.socket(socket.AF_INET, kind)
    try:
        made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # connections from before a restart may linger
        made.bind((address, port))
    except OSError:
        made.close()
        raise
    return made
