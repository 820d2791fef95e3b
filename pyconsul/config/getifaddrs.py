"""Lists the addresses of the host's network interfaces, by calling the C library's ``getifaddrs`` with ctypes."""

import ctypes
import ipaddress
import socket
import sys

from pyconsul.config.interface_address import InterfaceAddress, IpAddress
from pyconsul.errors import StorageError
from pyconsul.system.descriptors import libc

_IFF_UP = 0x1
_IFF_LOOPBACK = 0x8
_OTHER_FLAGS = {
    "broadcast": 0x2,
    "pointtopoint": 0x10,
    "running": 0x40,
    "multicast": 0x8000 if sys.platform == "darwin" else 0x1000,
}


class _SockAddr(ctypes.Structure):
    _fields_ = (
        [("sa_len", ctypes.c_uint8), ("sa_family", ctypes.c_uint8)]
        if sys.platform == "darwin"
        else [("sa_family", ctypes.c_uint16)]
    ) + [("sa_data", ctypes.c_uint8 * 26)]


class _IfAddrs(ctypes.Structure):
    pass


_IfAddrs._fields_ = [
    ("ifa_next", ctypes.POINTER(_IfAddrs)),
    ("ifa_name", ctypes.c_char_p),
    ("ifa_flags", ctypes.c_uint),
    ("ifa_addr", ctypes.POINTER(_SockAddr)),
    ("ifa_netmask", ctypes.POINTER(_SockAddr)),
]


def getifaddrs() -> list[InterfaceAddress]:
    """Returns the IP addresses of all interfaces, in the system's order. Raises StorageError if the call fails."""
    first = ctypes.POINTER(_IfAddrs)()
    if libc().getifaddrs(ctypes.byref(first)) != 0:
        raise StorageError(f"cannot list the network interfaces: errno {ctypes.get_errno()}")
    found: list[InterfaceAddress] = []
    try:
        entry = first
        while entry:
            item = entry.contents
            ip = _ip(item.ifa_addr)
            if ip is not None:
                mask = _ip(item.ifa_netmask)
                found.append(
                    InterfaceAddress(
                        name=item.ifa_name.decode("utf-8", "replace"),
                        ip=ip,
                        prefix_length=int(mask).bit_count() if mask is not None else ip.max_prefixlen,
                        up=bool(item.ifa_flags & _IFF_UP),
                        loopback=bool(item.ifa_flags & _IFF_LOOPBACK),
                        other_flags=frozenset(name for name, bit in _OTHER_FLAGS.items() if item.ifa_flags & bit),
                        index=libc().if_nametoindex(item.ifa_name),
                    )
                )
            entry = item.ifa_next
    finally:
        libc().freeifaddrs(first)
    return found


def _ip(pointer: ctypes._Pointer[_SockAddr]) -> IpAddress | None:
    if not pointer:
        return None
    family = pointer.contents.sa_family
    data = bytes(pointer.contents.sa_data)
    if family == socket.AF_INET:  # In sockaddr_in, the address follows the 2-byte port.
        return ipaddress.IPv4Address(data[2:6])
    if family == socket.AF_INET6:  # In sockaddr_in6, the address follows the port and 4 bytes of flow info.
        return ipaddress.IPv6Address(data[6:22])
    return None
