"""Blocking HTTP requests to the APIs and metadata services of clouds."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Mapping
from contextlib import suppress

from pyconsul.agent.auto_join.errors import DiscoveryError, scrubbed
from pyconsul.agent.auto_join.retries import TEMPORARY_STATUSES, Retries
from pyconsul.codec.url import without_password
from pyconsul.net.outbound.fetch import FetchError, FetchRequest, download
from pyconsul.net.outbound.tls import ONLY_HTTP1, Tls
from pyconsul.net.proxy import describe_route

API_SECONDS = 20.0
METADATA_SECONDS = 2.0
RESPONSE_BYTES_MAX = 256 * 1024 * 1024
HOST_TLS = Tls(protocols=ONLY_HTTP1)


def fetch(
    url: str,
    *,
    method: str = "GET",
    headers: Mapping[str, str] | None = None,
    body: bytes = b"",
    secrets: tuple[str, ...] = (),
    tls: Tls = HOST_TLS,
    proxy: str | None = None,
) -> bytes:
    """The body of an API's response. Redirects are errors.

    ``secrets``: those in the request. ``proxy``: instead of the environment's.
    """
    request = FetchRequest(method, url, _headers(headers), body, tls, follows_redirects=False, proxy=proxy)
    return _send(request, secrets, API_SECONDS, may_be_absent=False)


def metadata(url: str, headers: Mapping[str, str] | None = None, method: str = "GET") -> str:
    """From the metadata service of this machine, which a proxy would not reach."""
    secrets = tuple(value for name, value in (headers or {}).items() if name.endswith("token"))
    request = FetchRequest(method, url, _headers(headers), tls=HOST_TLS, follows_redirects=False, proxy="")
    return _send(request, secrets, METADATA_SECONDS, may_be_absent=True).decode()


def _headers(given: Mapping[str, str] | None) -> list[tuple[str, str]]:
    return [("User-Agent", "pyconsul"), *(given or {}).items()]


def _send(request: FetchRequest, secrets: tuple[str, ...], timeout_seconds: float, may_be_absent: bool) -> bytes:
    """``may_be_absent``: a server that does not respond is not asked again."""
    retries = Retries()
    while True:
        try:
            head, content = asyncio.run(download(request, timeout_seconds, RESPONSE_BYTES_MAX))
        except FetchError as error:
            why, retry_after = error.why, ""
            is_temporary = not may_be_absent and not error.is_final
        else:
            if 200 <= head.code < 300:
                return content
            why, retry_after = f"status {head.code}{scrubbed(_message(content), *secrets)}", head.first("retry-after")
            is_temporary = head.code in TEMPORARY_STATUSES
        pause = retries.next_pause(retry_after) if is_temporary else None
        if pause is None:
            break
        time.sleep(pause)
    with suppress(ValueError):  # an invalid URL
        if request.proxy is None and (route := describe_route(request.url)):
            why += f"; {route}"
    raise DiscoveryError(f"{request.method} {without_password(request.url).partition('?')[0]}: {why}")


def _message(body: bytes) -> str:
    """Of an error as Kubernetes, Google or OAuth 2 report it, after a colon; empty for any other body."""
    try:
        found = json.loads(body)
        error = found.get("error", found)
        return f": {found.get('error_description', error) if isinstance(error, str) else error['message']}"
    except (ValueError, KeyError, AttributeError, TypeError):
        return ""
