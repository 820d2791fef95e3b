"""The value that address templates operate on: an interface address with attributes, flags and arithmetic."""

from ipaddress import IPv4Network, IPv6Address, IPv6Network, ip_address

import msgspec

from pyconsul.codec.go_numbers import parse_int, parse_uint
from pyconsul.codec.quote import quote
from pyconsul.config.interface_address import InterfaceAddress, IpAddress
from pyconsul.config.templates.rfc_blocks import NOT_FORWARDABLE, blocks_of
from pyconsul.errors import DecodeError

_FLAG_ORDER = ("up", "broadcast", "loopback", "pointtopoint", "multicast", "running")
_BROADCAST = ip_address("255.255.255.255")
_LINK_LOCAL_MULTICAST = IPv4Network("224.0.0.0/24")


class IfAddr(msgspec.Struct, frozen=True):
    """An interface's IP address and prefix length, as a value in an address template.

    ``flags`` holds the interface's flags, named as in Go.
    """

    name: str
    ip: IpAddress
    prefix_length: int
    flags: frozenset[str]

    @staticmethod
    def of(address: InterfaceAddress) -> IfAddr:
        """Converts one of the host's interface addresses. An alias such as ``eth0:1`` gets the name ``eth0``."""
        flags = address.other_flags.union(["up"] * address.up, ["loopback"] * address.loopback)
        return IfAddr(address.name.partition(":")[0], address.ip, address.prefix_length, flags)

    def __str__(self) -> str:
        return _text(self.ip) + (f"/{self.prefix_length}" if self._size > 1 else "")

    @property
    def _size(self) -> int:
        return 1 << (self.ip.max_prefixlen - self.prefix_length)

    @property
    def _network(self) -> int:
        return int(self.ip) & -self._size

    def _ip_of(self, number: int) -> IpAddress:
        return type(self.ip)(number % (1 << self.ip.max_prefixlen))

    def is_inside(self, block: IPv4Network | IPv6Network) -> bool:
        """Returns whether this address's whole subnet, and not just the address, lies within ``block``."""
        return self.prefix_length >= block.prefixlen and self.ip in block

    def is_in_rfc(self, rfc: int) -> bool:
        return any(map(self.is_inside, blocks_of(rfc)))

    def address_flags(self) -> dict[str, bool]:
        """Returns the flags that describe the IP address rather than its interface, such as ``forwardable``."""
        ip = getattr(self.ip, "ipv4_mapped", None) or self.ip
        scope = ip.packed[1] & 0xF if ip.version == 6 and ip.is_multicast else 0
        is_special = ip.is_unspecified or ip.is_loopback or ip.is_multicast or ip.is_link_local or ip == _BROADCAST
        return {
            "forwardable": not self.is_in_rfc(NOT_FORWARDABLE),
            "global unicast": not is_special,
            "interface-local multicast": scope == 1,
            "link-local multicast": scope == 2 or ip in _LINK_LOCAL_MULTICAST,
            "link-local unicast": ip.is_link_local,
            "loopback": ip.is_loopback,
            "multicast": ip.is_multicast,
            "unspecified": ip.is_unspecified,
        }

    def field(self, name: str) -> str:
        attribute = {"Name": "name", "Flags": "flags", "SockAddr": "string"}.get(name)
        if attribute is None:
            raise DecodeError(f"can't evaluate field {name}: there are Name, Flags and SockAddr, and attr has more")
        return self.attribute(attribute)

    def attribute(self, name: str) -> str:
        number, bits, last = int(self.ip), self.ip.max_prefixlen, self._network + self._size - 1
        reserved = bits == 32 and self._size > 2
        values: dict[str, object] = {
            "address": self.ip,
            "binary": f"{number:0{bits}b}",
            "first_usable": self._ip_of(self._network + reserved),
            "flags": "|".join(each for each in _FLAG_ORDER if each in self.flags) or "0",
            "hex": f"{number:0{bits // 4}x}",
            "host": self.ip,
            "last_usable": self._ip_of(last - reserved),
            "mask_bits": self.prefix_length,
            "name": self.name,
            "netmask": self._ip_of(-self._size),
            "network": self._ip_of(self._network),
            "octets": " ".join(map(str, self.ip.packed)),
            "port": 0,
            "size": self._size,
            "string": self,
            "type": f"IPv{self.ip.version}",
            f"uint{bits}": number,
        }
        if bits == 32:
            values["broadcast"] = self._ip_of(last)
        if name.lower() not in values:
            raise DecodeError(f"unsupported attribute name {quote(name)}: choose from {', '.join(sorted(values))}")
        return _text(values[name.lower()])

    def calculated(self, operation: str, operand: str) -> IfAddr:
        """Applies the template function ``math``, which offsets or masks the address, and returns the new address.

        Raises ValueError if the operand is not a valid number.
        """
        bits, operation = self.ip.max_prefixlen, operation.lower()
        if operation == "mask":
            length = parse_uint(operand)
            if length > bits:
                raise DecodeError(f"a mask for {self} must be between 0 and {bits}")
            masked = self._ip_of(int(self.ip) & -(1 << (bits - length)))
            return IfAddr(self.name, masked, min(length, self.prefix_length), self.flags)
        if operation not in ("address", "network"):
            raise DecodeError(f"unsupported math operation {quote(operation)}: choose from address, network, mask")
        if not operand.startswith(("+", "-")):
            raise DecodeError(f"sign (+/-) is required for operation {quote(operation)}")
        offset = parse_int(operand)
        if not -(1 << bits) <= offset < 1 << bits:
            raise DecodeError(f"{operand} is out of range for {self}")
        number = int(self.ip) + offset if operation == "address" else self._network + offset % self._size
        return IfAddr(self.name, self._ip_of(number), self.prefix_length, self.flags)


def _text(value: object) -> str:
    """Converts a value to a string. An IPv4-mapped IPv6 address is written as IPv4, as in Go."""
    return str(value.ipv4_mapped or value) if isinstance(value, IPv6Address) else str(value)
