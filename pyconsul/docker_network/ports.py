"""Connects containers to an overlay network's bridge with veth pairs.

``segment`` is the name of the bridge's network namespace. The interface alias of a pair's bridge end lists the
container's addresses, so that they are known even while Docker does not answer. All functions block. They raise
LinkError, but ``delete_fdb_entry`` also passes on NetlinkError.
"""

import errno
import socket
from typing import Any

from pyroute2 import IPRoute, netns
from pyroute2.netlink.exceptions import NetlinkError

from pyconsul.docker_network.announcements import announcement
from pyconsul.docker_network.links import add_link, failing, index, namespace, netlink_in

BRIDGE = "br0"
TUNNEL = "vxlan0"
NTF_MASTER = 4
"""The netlink flag that selects the bridge's forwarding database (FDB) instead of the tunnel's own."""


def connect(segment: str, link: str, mac: str, addresses: list[str], mtu: int) -> None:
    """Creates a container's veth pair if needed, attaches it to the bridge, and announces its addresses."""
    with failing(f"a container cannot be connected to the segment {segment}"), netlink_in(segment) as within:
        if not within.link_lookup(ifname=link):
            with IPRoute() as host:
                other = {"ifname": link, "net_ns_fd": segment, "mtu": mtu}
                add_link(host, "veth", ifname=link, address=mac, mtu=mtu, peer=other)
        bridge = index(within, BRIDGE)
        within.link("set", index=index(within, link), master=bridge, state="up", ifalias=" ".join(addresses))
        # A learned entry for this MAC address would still point to the host that had the address before.
        delete_fdb_entry(within, lladdr=mac, flags=NTF_MASTER)
        with namespace(segment), socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as sender:
            for device in (TUNNEL, BRIDGE):
                sender.bind((device, 0))
                for address in addresses:
                    sender.send(announcement(address, mac))


def disconnect(segment: str, link: str) -> None:
    if segment not in netns.listnetns():
        return
    with failing(f"a container cannot be disconnected from the segment {segment}"), netlink_in(segment) as within:
        for found in within.link_lookup(ifname=link):
            within.link("del", index=found)


def attached(segment: str) -> set[str] | None:
    """Returns the addresses of all containers on a network's bridge, read from the aliases of their veth interfaces.

    Returns None if an interface has no alias, since the set would be incomplete.
    """
    if segment not in netns.listnetns():
        return set()
    with failing(f"the ports of the segment {segment} cannot be read"), netlink_in(segment) as within:
        links = [link for link in within.get_links() if link.get_nested("IFLA_LINKINFO", "IFLA_INFO_KIND") == "veth"]
    aliases = [link.get_attr("IFLA_IFALIAS") for link in links]
    return {address for alias in aliases for address in alias.split()} if all(aliases) else None


def delete_fdb_entry(within: Any, **entry: object) -> None:
    """Deletes a forwarding database entry of the VXLAN device. An entry that has already expired is not an error."""
    try:
        within.fdb("del", ifindex=index(within, TUNNEL), **entry)
    except NetlinkError as error:
        if error.code != errno.ENOENT:
            raise
