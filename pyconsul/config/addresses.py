"""Addresses in the configuration: IP addresses, templates like ``{{ GetPrivateIP }}``, and Unix sockets.

Supports the go-sockaddr templates that configurations use: a source, followed by filters after ``|``. A template
without a match expands to an empty string. An invalid one raises ConfigError.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable, Sequence

import msgspec

from pyconsul.codec.go_numbers import parse_int
from pyconsul.codec.host_port import join_host_port
from pyconsul.codec.quote import quote
from pyconsul.config.interfaces import InterfaceAddress, default_route_names, has_ipv6, host_interfaces
from pyconsul.errors import ConfigError

_TEMPLATE = re.compile(r"\{\{(?:-\s)?(.*?)(?:\s-\}\}\s*|\}\})", re.DOTALL)
_TRIMMED = re.compile(r"(?<!\s)\s+(?=\{\{-\s)")
"""A dash removes the white space beside its braces."""
_CONSTRUCT = re.compile(r"range|with|if|else|end|define|template|block|printf?|println|len|index|[$.(].*|/\*.*")
"""Of Go's templates."""
_WORD = re.compile(r'\s*(?:(\|)|"((?:[^"\\]|\\.)*)"|`([^`]*)`|([^\s|"`]+))')

_RFC_BLOCKS = {
    "1918": ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"),
    "6598": ("100.64.0.0/10",),
    "3927": ("169.254.0.0/16",),
    "4193": ("fc00::/7",),
    "4291": ("::1/128", "fe80::/10"),
}


class ListenAddress(msgspec.Struct, frozen=True):
    """An address to listen on or to advertise: host and port, or the path of a Unix socket with port -1."""

    host: str
    port: int
    unix: bool = False

    def __str__(self) -> str:
        if self.unix:
            return self.host
        return join_host_port(self.host, self.port)

    @property
    def network(self) -> str:
        return "unix" if self.unix else "tcp"


class Network(msgspec.Struct, frozen=True):
    """The host's network, as templates see it. Tests replace it."""

    interfaces: Callable[[], Sequence[InterfaceAddress]] = host_interfaces
    default_routes: Callable[[], Sequence[str]] = default_route_names
    has_ipv6: Callable[[], bool] = has_ipv6


def parse_ip(text: str) -> str | None:
    """Normalizes an IP address, with or without brackets. Returns None if it is not one."""
    if text.startswith("[") and text.endswith("]"):
        text = text[1:-1]
    if "%" in text:
        return None
    try:
        return str(ipaddress.ip_address(text))
    except ValueError:
        return None


def is_any(text: str) -> bool:
    """Whether this is a wildcard address (0.0.0.0, :: or [::]), which other hosts cannot dial."""
    ip = parse_ip(text)
    return ip is not None and ipaddress.ip_address(ip).is_unspecified


def expand_template(text: str, network: Network) -> str:
    """Replaces every ``{{ ... }}`` by its result. Raises ConfigError for an invalid template."""
    if "{{" not in text:
        return text.strip()
    if text.count("{{") != len(_TEMPLATE.findall(text)):
        raise ConfigError(f"template {quote(text)}: {{{{ without }}}}")
    return _TEMPLATE.sub(lambda found: _pipeline(found.group(1), network), _TRIMMED.sub("", text)).strip()


def _pipeline(text: str, network: Network) -> str:
    stages: list[list[str]] = [[]]
    at = 0
    text = text.strip()
    while at < len(text):
        found = _WORD.match(text, at)
        if found is None:
            raise ConfigError(f"template {quote(text)}: unterminated quoted string")
        bar, quoted, raw, word = found.groups()
        if bar:
            stages.append([])
        elif quoted is not None:
            stages[-1].append(re.sub(r"\\(.)", r"\1", quoted))
        elif raw is None and _CONSTRUCT.fullmatch(word):
            raise ConfigError(
                f"template: {quote(word)} is not supported. Use a function and filters, as in "
                '{{ GetAllInterfaces | include "name" "eth0" | attr "address" }}'
            )
        else:
            stages[-1].append(raw if raw is not None else word)
        at = found.end()
    if not all(stages):
        raise ConfigError(f"template {quote(text)}: missing value for command")
    value = _source(stages[0], network)
    for stage in stages[1:]:
        if isinstance(value, str):
            raise ConfigError(f"template {quote(text)}: nothing can follow a text")
        value = _filter(stage, value, network)
    if isinstance(value, str):
        return value
    return " ".join(str(address.ip) for address in value)


Found = str | list[InterfaceAddress]


def _source(words: list[str], network: Network) -> Found:
    name, arguments = words[0], words[1:]
    everything = list(network.interfaces())
    up = [address for address in everything if address.up and not address.loopback]
    up.sort(key=lambda address: address.ip.version)
    if name == "GetAllInterfaces" and not arguments:
        return everything
    if name == "GetDefaultInterfaces" and not arguments:
        return _on_default_route(up, network)
    if name in ("GetPrivateInterfaces", "GetPrivateIP", "GetPrivateIPs") and not arguments:
        private = [address for address in up if address.private and not address.ip.is_link_local]
        return _named(name, "GetPrivateInterfaces", _default_route_first(private, name, network))
    if name in ("GetPublicInterfaces", "GetPublicIP", "GetPublicIPs") and not arguments:
        return _named(
            name, "GetPublicInterfaces", _default_route_first([each for each in up if each.public], name, network)
        )
    if name in ("GetInterfaceIP", "GetInterfaceIPs") and len(arguments) == 1:
        return _named(name, "", _on_interface(up, arguments[0], name == "GetInterfaceIPs"))
    raise ConfigError(f"template: function {quote(name)} not defined, or with wrong arguments")


def _named(name: str, interfaces: str, chosen: list[InterfaceAddress]) -> Found:
    """The addresses as text: all of them for plural sources and interfaces, otherwise the first."""
    if name == interfaces:
        return chosen
    ips = [str(address.ip) for address in chosen]
    return " ".join(ips) if name.endswith("s") else (ips[0] if ips else "")


def _on_interface(addresses: list[InterfaceAddress], name: str, link_local: bool) -> list[InterfaceAddress]:
    """``name``: a regular expression."""
    found = [each for each in addresses if _matches(each, "name", name) and (link_local or not each.ip.is_link_local)]
    return sorted(found, key=_by_size)


def _by_size(address: InterfaceAddress) -> tuple[int, int]:
    return address.ip.version, address.prefix_length


def _default_route_first(addresses: list[InterfaceAddress], name: str, network: Network) -> list[InterfaceAddress]:
    """The interface with the default route comes first, except in the lists of IPs."""
    ordered = sorted(addresses, key=_by_size)
    if name.endswith("IPs"):
        return ordered
    routed = _on_default_route(ordered, network)
    return routed + [address for address in ordered if address not in routed]


def _on_default_route(addresses: list[InterfaceAddress], network: Network) -> list[InterfaceAddress]:
    names = set(network.default_routes())
    return [address for address in addresses if address.name in names]


def _filter(words: list[str], given: list[InterfaceAddress], network: Network) -> Found:
    match words:
        case ["include", selector, value]:
            return [address for address in given if _matches(address, selector, value)]
        case ["exclude", selector, value]:
            return [address for address in given if not _matches(address, selector, value)]
        case ["attr", attribute]:
            return _attribute(given[0], attribute) if given else ""
        case ["join", attribute, separator]:
            return separator.join(_attribute(address, attribute) for address in given)
        case ["limit", count]:
            return given[: _count(count)]
        case ["offset", count]:
            return given[_count(count) :]
        case ["sort", order]:
            return _sorted(given, order, network)
        case ["unique", attribute]:
            return list({_attribute(address, attribute): address for address in reversed(given)}.values())[::-1]
        case _:
            raise ConfigError(f"template: filter {quote(' '.join(words))} is not supported")


def _count(text: str) -> int:
    try:
        return parse_int(text)
    except ValueError as error:
        raise ConfigError(f"template: {error}") from error


def _attribute(address: InterfaceAddress, name: str) -> str:
    match name:
        case "address":
            return str(address.ip)
        case "name":
            return address.name
        case "network":
            return str(ipaddress.ip_interface(f"{address.ip}/{address.prefix_length}").network)
        case "size":
            return str(address.prefix_length)
        case "type":
            return f"IPv{address.ip.version}"
        case _:
            raise ConfigError(f"template: attribute {quote(name)} is not supported")


def _matches(address: InterfaceAddress, selector: str, value: str) -> bool:
    match selector.lower():
        case "name" | "address" as attribute:
            try:
                return re.search(value, _attribute(address, attribute)) is not None
            except re.error as error:
                raise ConfigError(f"template: {quote(value)} is not a regular expression: {error}") from error
        case "type":
            return value.lower() in ("ip", f"ipv{address.ip.version}")
        case "size":
            return _attribute(address, "size") == value.lstrip("/")
        case "network":
            return any(_inside(address, block) for block in value.split("|"))
        case "rfc":
            if value == "6890":
                return address.private
            if value not in _RFC_BLOCKS:
                raise ConfigError(f"template: rfc {quote(value)} is not supported")
            return any(_inside(address, block) for block in _RFC_BLOCKS[value])
        case "flags" | "flag":
            have = {"up": address.up, "loopback": address.loopback}
            have["forwardable"] = not address.loopback and not address.ip.is_link_local
            have["global unicast"] = address.ip.is_global or address.private
            if not all(flag in have for flag in value.split("|")):
                raise ConfigError(f"template: flags {quote(value)} are not supported")
            return all(have[flag] for flag in value.split("|"))
        case _:
            raise ConfigError(f"template: selector {quote(selector)} is not supported")


def _inside(address: InterfaceAddress, block: str) -> bool:
    try:
        network = ipaddress.ip_network(block.strip(), strict=False)
    except ValueError as error:
        raise ConfigError(f"template: {quote(block)} is not a network") from error
    return network.version == address.ip.version and address.ip in network


def _sorted(given: list[InterfaceAddress], order: str, network: Network) -> list[InterfaceAddress]:
    """Sorts by comma-separated attributes, the most important first. ``-`` means descending, ``+`` or nothing
    ascending.
    """
    keys: dict[str, Callable[[InterfaceAddress], tuple[int, int] | str]] = {
        "address": lambda address: (address.ip.version, int(address.ip)),
        "name": lambda address: address.name,
        "size": lambda address: (address.ip.version, address.prefix_length),
        "type": lambda address: (address.ip.version, 0),
        "private": lambda address: (0 if address.private else 1, 0),
        "default": lambda address: (0 if address.name in network.default_routes() else 1, 0),
    }
    result = list(given)
    for part in reversed(order.split(",")):
        name = part.strip().lstrip("+-")
        if name not in keys:
            raise ConfigError(f"template: cannot sort by {quote(part)}")
        result.sort(key=keys[name], reverse=part.strip().startswith("-"))
    return result
