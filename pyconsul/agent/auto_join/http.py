"""Blocking HTTP requests to the APIs and metadata services of clouds."""

from __future__ import annotations

import ipaddress
import json
import ssl
import urllib.request
from collections.abc import Mapping
from contextlib import suppress
from http.client import HTTPException
from urllib.error import HTTPError, URLError
from urllib.parse import urlsplit

from pyconsul.agent.auto_join.errors import DiscoveryError, scrubbed
from pyconsul.system.oserrors import errno_text

API_SECONDS = 20.0
METADATA_SECONDS = 2.0


def fetch(
    url: str,
    *,
    method: str = "GET",
    headers: Mapping[str, str] | None = None,
    body: bytes | None = None,
    secrets: tuple[str, ...] = (),
    context: ssl.SSLContext | None = None,
    proxy: str | None = None,
    timeout_seconds: float = API_SECONDS,
) -> bytes:
    """The body of the response. Redirects are errors.

    ``secrets``: those in the request. ``proxy``: empty for none; by default, the environment says.
    """
    chosen = proxy_of(url) if proxy is None else proxy
    opener = urllib.request.OpenerDirector()
    for handler in (
        urllib.request.ProxyHandler({"http": chosen, "https": chosen} if chosen else {}),
        urllib.request.HTTPHandler(),
        urllib.request.HTTPSHandler(context=context),
        urllib.request.UnknownHandler(),
        urllib.request.HTTPDefaultErrorHandler(),
        urllib.request.HTTPErrorProcessor(),
    ):
        opener.add_handler(handler)
    try:
        request = urllib.request.Request(url, body, dict(headers or {}), method=method)
        with opener.open(request, timeout=timeout_seconds) as response:
            return bytes(response.read())
    except HTTPError as error:
        with error:
            why = f"status {error.code}{scrubbed(_message(error.read()), *secrets)}"
    except OSError as error:
        cause = error.reason if isinstance(error, URLError) else error
        why = errno_text(cause) if isinstance(cause, ConnectionError) else str(cause)
    except (HTTPException, ValueError) as error:
        why = f"invalid URL, token or response ({type(error).__name__})"
    raise DiscoveryError(f"{method} {url.partition('?')[0]}: {why}")


def metadata(url: str, headers: Mapping[str, str] | None = None, method: str = "GET") -> str:
    """From the metadata service of this machine, which a proxy would not reach."""
    secrets = tuple(value for name, value in (headers or {}).items() if name.endswith("token"))
    found = fetch(url, method=method, headers=headers, secrets=secrets, proxy="", timeout_seconds=METADATA_SECONDS)
    return found.decode()


def proxy_of(url: str) -> str:
    """As in Go, there is none for loopback, and ``NO_PROXY`` may have networks. urllib applies its names."""
    parts, proxies = urlsplit(url), urllib.request.getproxies()
    for network in ("127.0.0.0/8", "::1", *proxies.get("no", "").split(",")):
        with suppress(ValueError):  # a name
            if ipaddress.ip_address(parts.hostname or "") in ipaddress.ip_network(network.strip(), strict=False):
                return ""
    return "" if parts.hostname == "localhost" else proxies.get(parts.scheme, "")


def _message(body: bytes) -> str:
    """Of an error as Kubernetes, Google or OAuth 2 report it, after a colon; empty for any other body."""
    try:
        found = json.loads(body)
        error = found.get("error", found)
        return f": {found.get('error_description', error) if isinstance(error, str) else error['message']}"
    except (ValueError, KeyError, AttributeError, TypeError):
        return ""
