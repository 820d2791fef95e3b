"""Implements the address template functions of go-sockaddr 1.0.2, such as ``GetPrivateIP``.

The library's quirks are reproduced, because a template must select the same address as in Consul:

- ``network`` and ``rfc`` match an address only if its whole subnet lies inside the given network.
- ``sort`` by ``address`` or ``size`` does not order IPv4 against IPv6.
- ``GetDefaultInterfaces`` and ``sort "default"`` ignore a default route that has no gateway.
- ``_select`` and ``_has_flags`` describe those of ``a|b``.

Two results differ from the library's. If more than INSERTION_SORT_MAX addresses are sorted, those that compare as equal
may come in another order. And ``math "network" "+0"`` gives the network's address for IPv6, too.
"""

import ipaddress
import re
from collections.abc import Callable, Iterable
from functools import cached_property, cmp_to_key
from itertools import groupby

from pyconsul.codec.go_numbers import parse_uint
from pyconsul.codec.go_template import Function, render
from pyconsul.codec.pattern import Pattern
from pyconsul.codec.quote import quote
from pyconsul.config.addresses import HostNetwork
from pyconsul.config.templates.interface import IfAddr
from pyconsul.config.templates.rfc_blocks import BLOCKS, NOT_FORWARDABLE, SPECIAL_PURPOSE
from pyconsul.errors import ConfigError, DecodeError

IfAddrs = tuple[IfAddr, ...]
Test = Callable[[IfAddr], bool]

INSERTION_SORT_MAX = 12
"""The longest list that Go sorts by insertion sort.

The algorithm affects the resulting order, because addresses of different families compare as equal.
"""
ADDRESSES_MAX = 10_000
"""The maximum length of an address list. A filter with alternatives (``a|b``) can multiply a list's entries."""

_INTERFACE_FLAGS = {
    "broadcast": "broadcast",
    "loopback": "loopback",
    "multicast": "multicast",
    "point-to-point": "pointtopoint",
    "up": "up",
}
_ADDRESS_FLAGS = IfAddr("", ipaddress.IPv4Address(0), 0, frozenset()).address_flags().keys()
_TYPES = {"ip": (4, 6), "ipv4": (4,), "ipv6": (6,), "unix": ()}


def evaluate(text: str, network: HostNetwork) -> str:
    """Renders an address template with the host's interfaces. Raises ConfigError if that fails."""
    host = HostFunctions(network)
    try:
        return render(text, host.functions(), host.all)
    except (DecodeError, ValueError) as error:
        raise ConfigError(f"template: {error}") from error


class HostFunctions:
    """The template functions, bound to one host's interfaces and routes."""

    def __init__(self, network: HostNetwork) -> None:
        self._network = network
        ordered = sorted(network.interfaces(), key=lambda each: each.index)
        self.all = tuple(map(IfAddr.of, ordered))

    def functions(self) -> dict[str, Function]:
        return {
            "GetAllInterfaces": Function(lambda: self.all),
            "GetDefaultInterfaces": Function(self._default_interfaces),
            "GetPrivateInterfaces": Function(lambda: self._usable(private=True)),
            "GetPublicInterfaces": Function(lambda: self._usable(private=False)),
            "GetPrivateIP": Function(lambda: _attr("address", self._usable(private=True))),
            "GetPublicIP": Function(lambda: _attr("address", self._usable(private=False))),
            "GetPrivateIPs": Function(lambda: _ips(filter(_is_forwardable, filter(_is_private, self._by_size)))),
            "GetPublicIPs": Function(lambda: _ips(each for each in self._by_size if not _is_private(each))),
            "GetInterfaceIP": Function(self._interface_ip, (str,)),
            "GetInterfaceIPs": Function(lambda name: _ips(self._sort("type,size", self._named(name))), (str,)),
            "include": Function(lambda *arguments: _select(True, *arguments), (str, str, tuple)),
            "exclude": Function(lambda *arguments: _select(False, *arguments), (str, str, tuple)),
            "sort": Function(self._sort, (str, tuple)),
            "unique": Function(_unique, (str, tuple)),
            "limit": Function(_limit, (int, tuple)),
            "offset": Function(_offset, (int, tuple)),
            "math": Function(_math, (str, str, tuple)),
            "attr": Function(_attr, (str, object)),
            "join": Function(_join, (str, str, tuple)),
        }

    @cached_property
    def _default(self) -> str:
        """The interface of the first default route that has a gateway."""
        return next((route.interface for route in self._network.default_routes() if route.has_gateway), "")

    @property
    def _by_size(self) -> IfAddrs:
        return self._sort("type,size", self.all)

    def _named(self, pattern: str) -> IfAddrs:
        return _select(True, "name", pattern, self.all)

    def _interface_ip(self, pattern: str) -> str:
        return _attr("address", self._sort("type,size", filter(_is_forwardable, self._named(pattern))))

    def _default_interfaces(self) -> IfAddrs:
        if not self._default:
            raise DecodeError("No default interface found")
        return tuple(each for each in self.all if each.name == self._default)

    def _usable(self, private: bool) -> IfAddrs:
        usable = (each for each in self.all if "up" in each.flags and _is_forwardable(each))
        return tuple(each for each in self._sort("default,type,size", usable) if _is_private(each) == private)

    def _sort(self, order: str, given: Iterable[IfAddr]) -> IfAddrs:
        clauses = [self._clause(each) for each in order.split(",")]

        def compare(one: IfAddr, other: IfAddr) -> int:
            return next(filter(None, (sign * clause(one, other) for sign, clause in clauses)), 0)

        items = list(given)
        if len(items) > INSERTION_SORT_MAX:
            return tuple(sorted(items, key=cmp_to_key(compare)))
        for end in range(1, len(items)):
            at = end
            while at and compare(items[end], items[at - 1]) < 0:
                at -= 1
            items.insert(at, items.pop(end))
        return tuple(items)

    def _clause(self, text: str) -> tuple[int, Callable[[IfAddr, IfAddr], int]]:
        clauses: dict[str, Callable[[IfAddr, IfAddr], int]] = {
            "address": lambda one, other: _are_alike(one, other) and int(one.ip) - int(other.ip),
            "default": lambda one, other: (other.name == self._default) - (one.name == self._default),
            "name": lambda one, other: (one.name > other.name) - (one.name < other.name),
            "port": lambda one, other: 0,
            "private": lambda one, other: (_are_alike(one, other) and _is_private(other)) - _is_private(one),
            "size": lambda one, other: _are_alike(one, other) and one.prefix_length - other.prefix_length,
            "type": lambda one, other: one.ip.version - other.ip.version,
        }
        name = text.strip().lower()
        clause = clauses.get(name[1:] if name.startswith(("+", "-")) else name)
        if clause is None:
            raise DecodeError(f"unknown sort type {quote(text)}: choose from {', '.join(clauses)}")
        return -1 if name.startswith("-") else 1, clause


def _are_alike(one: IfAddr, other: IfAddr) -> bool:
    return one.ip.version == other.ip.version


def _is_private(address: IfAddr) -> bool:
    return address.is_in_rfc(SPECIAL_PURPOSE)


def _is_forwardable(address: IfAddr) -> bool:
    return not address.is_in_rfc(NOT_FORWARDABLE)


def _select(wanted: bool, selector: str, value: str, given: IfAddrs) -> IfAddrs:
    """Implements the template filters ``include`` (``wanted`` is True) and ``exclude``.

    For the selectors ``type``, ``network`` and ``rfc``, each alternative of ``a|b`` is applied separately and adds its
    own results, even when excluding.
    """
    selector = selector.lower()
    tests = _tests(selector, value)
    if len(tests) * len(given) > ADDRESSES_MAX:
        raise DecodeError(f"more than {ADDRESSES_MAX} addresses")
    if selector == "type":
        return tuple(each for each in given for test in tests if test(each) == wanted)
    return tuple(each for test in tests for each in given if test(each) == wanted)


def _tests(selector: str, value: str) -> list[Test]:
    match selector:
        case "name" | "port" | "address":
            # Most patterns are plain names, which a substring test can match without loading the RE2 library.
            search = (lambda text: value in text) if re.escape(value) == value else Pattern(value).search
            return [lambda each: search(each.attribute("string" if selector == "address" else selector))]
        case "flag" | "flags":
            return [_has_flags(value.lower().split("|"))]
        case "size":
            return [_has_size(parse_uint(value))]
        case "type":
            return list(map(_has_type, value.lower().split("|")))
        case "network":
            return list(map(_is_in_network, value.split("|")))
        case "rfc" | "rfcs":
            return [_is_in_rfc(parse_uint(each)) for each in value.split("|")]
    raise DecodeError(f"invalid selector {quote(selector)}: choose from address, flags, name, network, rfc, size, type")


def _has_flags(names: list[str]) -> Test:
    """Returns the predicate for the ``flags`` selector of a template.

    An address matches if its interface has all the named interface flags, or if it has any of the named address flags.
    ``down`` only cancels a preceding ``up``, so by itself it matches everything.
    """
    of_interface: set[str] | None = None
    for name in names:
        if name == "down":
            of_interface = (of_interface or set()) - {"up"}
        elif name in _INTERFACE_FLAGS:
            of_interface = (of_interface or set()) | {_INTERFACE_FLAGS[name]}
        elif name not in _ADDRESS_FLAGS:
            known = ", ".join(sorted({*_INTERFACE_FLAGS, *_ADDRESS_FLAGS}))
            raise DecodeError(f"Unknown interface flag {quote(name)}: choose from {known}")
    return lambda each: (
        (of_interface is not None and of_interface <= each.flags) or any(map(each.address_flags().get, names))
    )


def _has_size(length: int) -> Test:
    def test(address: IfAddr) -> bool:
        if length > address.ip.max_prefixlen:
            raise DecodeError(f"mask size out of bounds for IPv{address.ip.version} address: {length}")
        return address.prefix_length == length

    return test


def _has_type(name: str) -> Test:
    if name not in _TYPES:
        raise DecodeError(f"unsupported type {quote(name)}: choose from IPv4, IPv6, IP")
    return lambda each: each.ip.version in _TYPES[name]


def _is_in_network(text: str) -> Test:
    block = ipaddress.ip_network(text.removeprefix("[").removesuffix("]"), strict=False)
    return lambda each: each.is_inside(block)


def _is_in_rfc(number: int) -> Test:
    if number not in BLOCKS:
        raise DecodeError(f"unsupported RFC {number}")
    return lambda each: each.is_in_rfc(number)


def _unique(name: str, given: IfAddrs) -> IfAddrs:
    """Implements the template filter ``unique``, which drops only consecutive duplicates of a name or address."""
    if given and name.lower() not in ("address", "name"):
        raise DecodeError(f"unsupported unique constraint {quote(name)}: choose from address, name")
    runs = groupby(given, lambda each: each.name if name.lower() == "name" else str(each))
    return tuple(next(run) for _, run in runs)


def _limit(count: int, given: IfAddrs) -> IfAddrs:
    if count < 0:
        raise DecodeError(f"limit cannot be {count}")
    return given[:count]


def _offset(count: int, given: IfAddrs) -> IfAddrs:
    if abs(count) > len(given):
        raise DecodeError(f"offset ({abs(count)}) exceeds the number of interfaces ({len(given)})")
    return given[count:]


def _math(operation: str, operand: str, given: IfAddrs) -> IfAddrs:
    return tuple(each.calculated(operation, operand) for each in given)


def _attr(name: str, given: object) -> str:
    if isinstance(given, tuple):
        return _attr(name, given[0]) if given else ""
    if not isinstance(given, IfAddr):
        raise DecodeError("attr needs an interface or a list of them")
    return given.attribute(name)


def _join(name: str, separator: str, given: IfAddrs) -> str:
    return separator.join(each.attribute(name) for each in given)


def _ips(given: Iterable[IfAddr]) -> str:
    return _join("address", " ", tuple(given))
