"""Chooses the HTTP proxy for a URL from ``HTTPS_PROXY``, ``HTTP_PROXY`` and ``NO_PROXY``, by Go's rules.

All of pyconsul's clients that support proxies use this module. See docs/reference/outbound-http.md.
"""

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
"""The hosts of cloud metadata services, for which ``proxy_for`` never chooses a proxy.

A proxy would return the metadata of its own machine, including that machine's credentials.
"""


def names_proxy(scheme: str, environ: Mapping[str, str] = os.environ) -> bool:
    """Returns whether the environment sets a proxy for the scheme, even if ``proxy_for`` leaves some hosts out."""
    return bool(_variable(f"{scheme}_proxy", environ))


def proxy_for(url: str, environ: Mapping[str, str] = os.environ) -> str | None:
    """Returns the URL of the proxy to use for ``url``, or None to connect directly.

    Loopback addresses and cloud metadata services are always reached directly.
    """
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
    """Returns a sentence for error messages that says whether the URL's host is reached through a proxy.

    Returns "" if the environment sets no proxy for the URL's scheme.
    """
    parts = _split(url)
    name = f"{parts.scheme}_proxy".upper()
    if proxy := proxy_for(url, environ):
        address = proxy.rpartition("@")[2].rpartition("://")[2].rstrip("/")
        return f"{parts.hostname} is reached through the proxy {address} of {name}, unless NO_PROXY lists it"
    return f"{parts.hostname} is reached directly, without {name}" if names_proxy(parts.scheme, environ) else ""


def proxy_note(url: str) -> str:
    """Returns a note for a failed health check's output that names the proxy used, or "" if none was used.

    Without the note, a refusal by the proxy would look like a failure of the service.
    """
    try:
        return f" ({describe_route(url)})" if proxy_for(url) else ""
    except ValueError:  # The URL is invalid, which the health check's own error already reports.
        return ""


def with_both_no_proxy_lists(environ: Mapping[str, str] = os.environ) -> dict[str, str]:
    """Returns a copy of the environment in which ``NO_PROXY`` also has the entries of ``no_proxy``."""
    return {**environ, "NO_PROXY": f"{environ.get('NO_PROXY', '')},{environ.get('no_proxy', '')}"}


def _split(url: str) -> SplitResult:
    """Splits a URL into its parts. As in Go, an IPv6 address needs no brackets if a port follows it."""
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
