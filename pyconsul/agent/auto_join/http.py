"""Blocking HTTP requests to the APIs and metadata services of clouds."""

import asyncio
import json
import time
from collections.abc import Mapping
from contextlib import suppress

from pyconsul.agent.auto_join.errors import DiscoveryError, scrubbed
from pyconsul.agent.auto_join.retries import TEMPORARY_STATUSES, Retries
from pyconsul.codec.url import masked_url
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
    """Sends a request to a cloud API, and returns the response body. Redirects are errors.

    ``secrets`` are the credentials in the request, which are redacted in errors. ``proxy`` overrides the proxy from the
    environment.
    """
    request = FetchRequest(method, url, _headers(headers), body, tls, follows_redirects=False, proxy=proxy)
    return _send(request, secrets, API_SECONDS, may_be_absent=False)


def metadata(url: str, headers: Mapping[str, str] | None = None, method: str = "GET") -> str:
    """Fetches a text from this machine's metadata service, bypassing any proxy, which could not reach it."""
    secrets = tuple(value for name, value in (headers or {}).items() if name.endswith("token"))
    request = FetchRequest(method, url, _headers(headers), tls=HOST_TLS, follows_redirects=False, proxy="")
    return _send(request, secrets, METADATA_SECONDS, may_be_absent=True).decode()


def _headers(given: Mapping[str, str] | None) -> list[tuple[str, str]]:
    return [("User-Agent", "pyconsul"), *(given or {}).items()]


def _send(request: FetchRequest, secrets: tuple[str, ...], timeout_seconds: float, may_be_absent: bool) -> bytes:
    """Sends a request, retries temporary failures, and returns the response body. Raises DiscoveryError.

    With ``may_be_absent``, the request is not retried if the server does not respond.
    """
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
    with suppress(ValueError):  # describe_route raises ValueError for an invalid URL.
        if request.proxy is None and (route := describe_route(request.url)):
            why += f"; {route}"
    raise DiscoveryError(f"{request.method} {masked_url(request.url).removesuffix('?***')}: {why}")


def _message(body: bytes) -> str:
    """Returns ": MESSAGE" for an error response of Kubernetes, Google or OAuth 2, and "" for any other body."""
    try:
        found = json.loads(body)
        error = found.get("error", found)
        return f": {found.get('error_description', error) if isinstance(error, str) else error['message']}"
    except ValueError, KeyError, AttributeError, TypeError:
        return ""
