"""Blocking HTTP requests to the APIs and metadata services of clouds."""

from __future__ import annotations

import json
import ssl
import urllib.request
from collections.abc import Mapping
from http.client import HTTPException
from urllib.error import HTTPError, URLError

from pyconsul.agent.auto_join.errors import DiscoveryError, scrubbed
from pyconsul.net.proxy import proxy_for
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
    opener = urllib.request.OpenerDirector()
    for handler in (
        urllib.request.HTTPHandler(),
        urllib.request.HTTPSHandler(context=context),
        urllib.request.UnknownHandler(),
        urllib.request.HTTPDefaultErrorHandler(),
        urllib.request.HTTPErrorProcessor(),
    ):
        opener.add_handler(handler)
    try:
        if chosen := proxy_for(url) if proxy is None else proxy:
            opener.add_handler(urllib.request.ProxyHandler({"http": chosen, "https": chosen}))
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


def _message(body: bytes) -> str:
    """Of an error as Kubernetes, Google or OAuth 2 report it, after a colon; empty for any other body."""
    try:
        found = json.loads(body)
        error = found.get("error", found)
        return f": {found.get('error_description', error) if isinstance(error, str) else error['message']}"
    except (ValueError, KeyError, AttributeError, TypeError):
        return ""
