"""Evaluates address templates as pyconsul did up to 0.3.0.

``expand`` compares this result with the current one to detect changes on upgrade, so the behavior must never change.
"""

from __future__ import annotations

import ipaddress
import re
import warnings
from collections.abc import Callable
from typing import Any

from pyconsul.codec.go_numbers import parse_int
from pyconsul.config.addresses import HostNetwork
from pyconsul.config.interface_address import InterfaceAddress

_ACTION = re.compile(r"\{\{(?:-\s)?(.*?)(?:\s-\}\}\s*|\}\})", re.DOTALL)
_TRIMMED = re.compile(r"(?<!\s)\s+(?=\{\{-\s)")
_WORD = re.compile(r'(\|)|"((?:[^"\\]|\\.)*)"|`([^`]*)`|([^\s|"`]+)|(\S)')
_RFCS = {
    "1918": "10.0.0.0/8|172.16.0.0/12|192.168.0.0/16",
    "6598": "100.64.0.0/10",
    "3927": "169.254.0.0/16",
    "4193": "fc00::/7",
    "4291": "::1/128|fe80::/10",
}
_ATTRIBUTES: dict[str, Callable[[InterfaceAddress], str]] = {
    "address": lambda each: str(each.ip),
    "name": lambda each: each.name,
    "network": lambda each: str(ipaddress.ip_interface(f"{each.ip}/{each.prefix_length}").network),
    "size": lambda each: str(each.prefix_length),
    "type": lambda each: f"IPv{each.ip.version}",
}

Addresses = list[InterfaceAddress]


def evaluate(text: str, network: HostNetwork) -> str | None:
    """Returns the result that pyconsul 0.3.0 gave for an address template, or None if it rejected the template."""
    if text.count("{{") != len(_ACTION.findall(text, 0, text.rfind("}}") + 2)):
        return None
    routed = {route.interface for route in network.default_routes()}
    try:
        with warnings.catch_warnings(action="ignore"):  # Python's `re` warns about Go patterns such as [[:digit:]].
            return _ACTION.sub(lambda found: _pipeline(found[1], network, routed), _TRIMMED.sub("", text)).strip()
    except (KeyError, ValueError, OverflowError, RecursionError, re.error):
        return None


def _pipeline(text: str, network: HostNetwork, routed: set[str]) -> str:
    stages: list[list[str]] = [[]]
    for bar, quoted, raw, word, stray in (found.groups("") for found in _WORD.finditer(text)):
        if stray or word.startswith(("$", ".", "(", "/*")):
            raise ValueError(text)
        if bar:
            stages.append([])
        else:
            stages[-1].append(re.sub(r"\\(.)", r"\1", quoted) or raw or word)
    value = _source(stages[0], list(network.interfaces()), routed)
    for stage in stages[1:]:
        if isinstance(value, str):
            raise ValueError(text)
        value = _filter(stage, value, routed)
    return value if isinstance(value, str) else " ".join(str(each.ip) for each in value)


def _source(words: list[str], everything: Addresses, routed: set[str]) -> str | Addresses:
    up = _sorted([each for each in everything if each.up and not each.loopback], "type", routed)
    match words:
        case ["GetAllInterfaces"]:
            return everything
        case ["GetDefaultInterfaces"]:
            return [each for each in up if each.name in routed]
        case ["GetPrivateInterfaces" | "GetPrivateIP" | "GetPrivateIPs" as name]:
            found = [each for each in up if each.private and not each.ip.is_link_local]
        case ["GetPublicInterfaces" | "GetPublicIP" | "GetPublicIPs" as name]:
            found = [each for each in up if each.public]
        case ["GetInterfaceIP" | "GetInterfaceIPs" as name, pattern]:
            found = [each for each in up if re.search(pattern, each.name)]
            found = [each for each in found if name.endswith("s") or not each.ip.is_link_local]
        case _:
            raise ValueError(words)
    found = _sorted(found, "size" if name.endswith(("IPs", "InterfaceIP")) else "default,size", routed)
    if name.endswith("Interfaces"):
        return found
    return " ".join(str(each.ip) for each in (found if name.endswith("s") else found[:1]))


def _filter(words: list[str], given: Addresses, routed: set[str]) -> str | Addresses:
    match words:
        case ["include" | "exclude" as name, selector, value]:
            return [each for each in given if _matches(each, selector.lower(), value) == (name == "include")]
        case ["attr", attribute]:
            return _ATTRIBUTES[attribute](given[0]) if given else ""
        case ["join", attribute, separator]:
            return separator.join(_ATTRIBUTES[attribute](each) for each in given)
        case ["limit", count]:
            return given[: parse_int(count)]
        case ["offset", count]:
            return given[parse_int(count) :]
        case ["sort", order]:
            return _sorted(given, order, routed)
        case ["unique", attribute]:
            return list({_ATTRIBUTES[attribute](each): each for each in reversed(given)}.values())[::-1]
    raise ValueError(words)


def _matches(address: InterfaceAddress, selector: str, value: str) -> bool:
    ip = address.ip
    match selector:
        case "name" | "address":
            return re.search(value, _ATTRIBUTES[selector](address)) is not None
        case "type":
            return value.lower() in ("ip", f"ipv{ip.version}")
        case "size":
            return str(address.prefix_length) == value.lstrip("/")
        case "network":
            return any(ip in ipaddress.ip_network(block.strip(), strict=False) for block in value.split("|"))
        case "rfc":
            return address.private if value == "6890" else _matches(address, "network", _RFCS[value])
        case "flags" | "flag":
            has = {"up": address.up, "loopback": address.loopback, "global unicast": ip.is_global or address.private}
            has["forwardable"] = not address.loopback and not ip.is_link_local
            return False not in [has[flag] for flag in value.split("|")]
    raise ValueError(selector)


def _sorted(given: Addresses, order: str, routed: set[str]) -> Addresses:
    keys: dict[str, Callable[[InterfaceAddress], Any]] = {
        "address": lambda each: (each.ip.version, int(each.ip)),
        "name": lambda each: each.name,
        "size": lambda each: (each.ip.version, each.prefix_length),
        "type": lambda each: each.ip.version,
        "private": lambda each: not each.private,
        "default": lambda each: each.name not in routed,
    }
    for part in reversed(order.split(",")):
        given = sorted(given, key=keys[part.strip().lstrip("+-")], reverse=part.strip().startswith("-"))
    return given
