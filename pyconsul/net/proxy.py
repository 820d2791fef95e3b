"""Chooses the HTTP proxy for a URL from ``HTTPS_PROXY``, ``HTTP_PROXY`` and ``NO_PROXY``, by Go's rules.

All clients that use proxies ask here (docs/reference/outbound-http.md).
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_network
from urllib.parse import SplitResult, urlsplit

from pyconsul.codec.ip import parse_ip

PORTS = {"http": 80, "https": 443}
METADATA_HOSTS = (
    "169.254.169.254", "169.254.170.2", "169.254.170.23", "fd00:ec2::254", "fd00:ec2::23", "metadata.google.internal",
)  # fmt: skip
"""The metadata services of clouds. A proxy would get the responses for its own machine, credentials included."""


def proxy_for(url: str, environ: Mapping[str, str] = os.environ) -> str | None:
    """None: connect directly, as always for loopback addresses and metadata services."""
    parts = _split(url)
    proxy = _variable(f"{parts.scheme}_proxy", environ)
    host, port = (parts.hostname or "").rstrip("."), parts.port or PORTS.get(parts.scheme, 0)
    if not proxy or host == "localhost":
        return None
    address = None
    with suppress(ValueError):
        address = parse_ip(host)
    if (address is not None and address.is_loopback) or str(address or host) in METADATA_HOSTS:
        return None
    excluded = _variable("no_proxy", environ)
    if any(_matches(entry.strip().lower(), host, address, port) for entry in excluded.split(",")):
        return None
    return proxy if "://" in proxy else f"http://{proxy}"


def describe_route(url: str, environ: Mapping[str, str] = os.environ) -> str:
    """For errors: whether the URL's host is reached through the environment's proxy. Empty if there is none."""
    parts = _split(url)
    name = f"{parts.scheme}_proxy".upper()
    if proxy := proxy_for(url, environ):
        address = proxy.rpartition("@")[2].rpartition("://")[2].rstrip("/")
        return f"{parts.hostname} is reached through the proxy {address} of {name}, unless NO_PROXY lists it"
    return f"{parts.hostname} is reached directly, without {name}" if _variable(name, environ) else ""


def proxy_note(url: str) -> str:
    """For the output of a failed check, since a proxy's refusal looks like that of the service. Empty without one."""
    try:
        return f" ({describe_route(url)})" if proxy_for(url) else ""
    except ValueError:  # the check's error says that the URL is invalid
        return ""


def with_both_no_proxy_lists(environ: Mapping[str, str] = os.environ) -> dict[str, str]:
    """A copy of the environment in which ``NO_PROXY`` also has the entries of ``no_proxy``."""
    return {**environ, "NO_PROXY": f"{environ.get('NO_PROXY', '')},{environ.get('no_proxy', '')}"}


def _split(url: str) -> SplitResult:
    """The parts of a URL. As in Go, an IPv6 address needs no brackets if a port follows it."""
    parts = urlsplit(url)
    host, _, port = parts.netloc.rpartition("@")[2].rpartition(":")
    return parts._replace(netloc=f"[{host}]:{port}") if ":" in host and "[" not in host else parts


def _variable(name: str, environ: Mapping[str, str]) -> str:
    return environ.get(name.upper()) or environ.get(name.lower()) or ""


def _matches(entry: str, host: str, address: IPv4Address | IPv6Address | None, port: int) -> bool:
    """Whether an entry of ``NO_PROXY`` matches: ``*``, an address, a network, or a domain, with or without a port."""
    if entry == "*":
        return True
    with suppress(ValueError):
        network = ip_network(entry.strip("[]"), strict=False)
        return address is not None and address in network
    name, colon, only = entry.rpartition(":")
    if colon and only.isdecimal():
        return int(only) == port and _matches(name, host, address, port)
    domain = entry.removeprefix("*").removeprefix(".")
    if not domain or address is not None:
        return False
    return host.endswith(f".{domain}") or (host == domain and not entry.startswith((".", "*")))
