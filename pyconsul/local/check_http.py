"""HTTP checks: the status code of the response determines the status of the check."""

from __future__ import annotations

import asyncio
import os
import ssl
from contextlib import suppress
from functools import cache

from pyconsul.codec.utf8 import to_text
from pyconsul.local.definitions import CheckDefinition, Result
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING
from pyconsul.system.lazy_import import import_in_thread
from pyconsul.system.pem import verifying_context

READ_BYTES_MAX = 1_048_576
"""The limit for reading a response's body, and for each of its headers."""

USER_AGENT = "Consul Health Check"
ACCEPT = "text/plain, text/*, */*"
TOO_MANY_REQUESTS = 429


async def run_http(definition: CheckDefinition, timeout_s: float) -> Result:
    await import_in_thread("pyconsul.local.http_connector")
    import aiohttp
    from yarl import URL

    from pyconsul.local.http_connector import CheckConnector

    method, url, headers = definition.method or "GET", definition.http, _headers(definition)
    body = b""
    context = await verifying(not definition.tls_skip_verify)
    try:
        target = URL(url, encoded=True)
        if target.absolute and not target.host:  # http://:8080 is on this machine
            target = target.with_host("127.0.0.1")
        if any(name.lower() == "authorization" for name, _ in headers):
            target = target.with_user(None)
        async with (
            aiohttp.ClientSession(
                connector=CheckConnector(), auto_decompress=False,
                skip_auto_headers=("Accept-Encoding", "Content-Type"),
                max_line_size=READ_BYTES_MAX, max_field_size=READ_BYTES_MAX,
            ) as session,
            session.request(
                method, target, data=definition.body.encode() or None, headers=headers,
                timeout=aiohttp.ClientTimeout(total=timeout_s), ssl=context,
                server_hostname=definition.tls_server_name or None, allow_redirects=not definition.disable_redirects,
            ) as response,
        ):  # fmt: skip
            with suppress(TimeoutError, aiohttp.ClientError, OSError):  # the status is known, whatever the body does
                while len(body) < READ_BYTES_MAX and (more := await response.content.read(READ_BYTES_MAX - len(body))):
                    body += more
    except TimeoutError:
        return CRITICAL, f'{method.capitalize()} "{url}": context deadline exceeded'
    except (aiohttp.ClientError, OSError, ValueError) as error:
        return CRITICAL, f'{method.capitalize()} "{url}": {reason(error)}'
    tail = to_text(body[-definition.output_limit :])
    output = f"HTTP {method} {url}: {response.status} {response.reason} Output: {tail}"
    if 200 <= response.status < 300:
        return PASSING, output
    return WARNING if response.status == TOO_MANY_REQUESTS else CRITICAL, output


async def verifying(verifies: bool) -> ssl.SSLContext | bool:
    """The value for aiohttp's ``ssl`` argument."""
    if not verifies:
        return False
    if not _context.cache_info().currsize:  # the first call loads the system's CA certificates
        await asyncio.to_thread(_context)
    return _context()


@cache
def _context() -> ssl.SSLContext:
    """Loads the system's CA certificates, which takes some milliseconds."""
    return verifying_context()


def _headers(definition: CheckDefinition) -> list[tuple[str, str]]:
    given = {name.lower() for name in definition.header}
    defaults = [pair for pair in (("User-Agent", USER_AGENT), ("Accept", ACCEPT)) if pair[0].lower() not in given]
    return defaults + [(name, value) for name, values in definition.header.items() for value in values]


def reason(error: Exception) -> str:
    """The error's text, with the operating system's message where there is one."""
    if isinstance(error.__cause__, ssl.SSLError):
        return f"tls: {error.__cause__.strerror}"
    number = getattr(error, "errno", None)
    return f"connect: {os.strerror(number).lower()}" if isinstance(number, int) and number > 0 else str(error)
