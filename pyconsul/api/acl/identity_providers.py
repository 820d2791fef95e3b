"""The requests of auth methods: calls identity providers and Kubernetes, and caches each provider's JWKS.

Concurrency is limited per host, so an unresponsive provider delays only its own logins.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections import defaultdict
from functools import cache
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit
from weakref import WeakKeyDictionary

from pyconsul.acl.jwt_config import JwtConfig
from pyconsul.errors import CallerError, ConfigError
from pyconsul.net.outbound.fetch import FetchError, FetchRequest, download
from pyconsul.net.outbound.tls import Tls
from pyconsul.system.failures import report
from pyconsul.system.limits import limit_reached
from pyconsul.system.pem import verifying_context

if TYPE_CHECKING:
    import ssl

    from jwt import PyJWK

SECONDS_MAX = 10.0
"""The timeout of a request, including the wait for the host's semaphore."""
TIMED_OUT = f"no answer within {SECONDS_MAX:.0f} seconds"
CONCURRENCY_MAX = 32
"""Concurrent requests to one host."""
RESPONSE_BYTES_MAX = 1_048_576
JWKS_TTL_SECONDS = 300.0
JWKS_REFETCH_SECONDS = 1.0
"""The least time between two fetches of a JWKS: anybody can log in with an unknown key ID."""

_semaphores: WeakKeyDictionary[asyncio.AbstractEventLoop, defaultdict[str, asyncio.Semaphore]] = WeakKeyDictionary()
"""A semaphore for each host."""
_providers: WeakKeyDictionary[asyncio.AbstractEventLoop, dict[tuple[str, str, bool], JwksCache]] = WeakKeyDictionary()


async def fetch_json(url: str, ca_pem: str = "", body: object = None, bearer: str = "") -> dict[str, Any]:
    """The JSON object in the response. ``ca_pem``: empty for the system's trust store. Raises CallerError (500)."""
    host = urlsplit(url).netloc
    semaphores = _semaphores.setdefault(
        asyncio.get_running_loop(), defaultdict(lambda: asyncio.Semaphore(CONCURRENCY_MAX))
    )
    if semaphores[host].locked():
        limit_reached("identity_provider_requests", CONCURRENCY_MAX, f"further logins that need {host} wait")
    try:
        async with asyncio.timeout(SECONDS_MAX), semaphores[host]:
            status, data = await _request(url, ca_pem, body, bearer)
    except TimeoutError as error:
        raise _failed(url, TIMED_OUT) from error
    try:
        found = json.loads(data)
    except ValueError:
        found = None
    if status >= 400 or not isinstance(found, dict):
        raise _failed(url, f"status {status}" if status >= 400 else "the answer is no JSON object")
    return found


async def _request(url: str, ca_pem: str, body: object, bearer: str) -> tuple[int, bytes]:
    headers = [("Accept", "application/json"), ("User-Agent", "pyconsul")]
    if bearer:
        headers.append(("Authorization", f"Bearer {bearer.strip()}"))
    tls = Tls.of(await asyncio.to_thread(_context, ca_pem))  # plain HTTP may redirect to HTTPS
    request = FetchRequest("GET", url.strip(), headers, tls=tls)
    if body is not None:
        headers = [*headers, ("Content-Type", "application/json")]
        request = request._replace(method="POST", headers=headers, body=json.dumps(body).encode())
    try:
        head, content = await download(request, SECONDS_MAX, RESPONSE_BYTES_MAX)
    except FetchError as error:
        raise _failed(url, error.why) from error
    return head.code, content


def _failed(url: str, why: str) -> CallerError:
    return CallerError(f"cannot ask {url}: {why}", 500)


@cache
def _context(ca_pem: str) -> ssl.SSLContext:
    try:
        return verifying_context(ca_pem)
    except ConfigError as error:
        raise CallerError("the auth method's CA certificate cannot be read", 500) from error


class JwksCache:
    """The cached signing keys of a provider, from its JWKS URL or by OIDC discovery."""

    def __init__(self, url: str, ca_pem: str, discovery: bool) -> None:
        self._url = url
        self._ca_pem = ca_pem
        self._discovery = discovery
        self._keys: list[PyJWK] = []
        self._tried = self._fetched = -JWKS_TTL_SECONDS
        self._fetching: asyncio.Task[None] | None = None

    async def keys(self, key_id: str | None) -> list[PyJWK]:
        """The keys that may have signed a token with this key ID (``kid``). Raises CallerError."""
        found = self._matching(key_id) if time.monotonic() - self._fetched < JWKS_TTL_SECONDS else []
        try:
            async with asyncio.timeout(SECONDS_MAX):
                is_new = False
                while not found and not is_new:
                    is_new = self._fetching is None
                    if self._fetching is None:
                        self._fetching = asyncio.create_task(self._refresh())
                        self._fetching.add_done_callback(_retrieve_exception)
                    await asyncio.shield(self._fetching)  # all waiters share one fetch
                    found = self._matching(key_id)
        except TimeoutError as error:
            raise _failed(self._url, TIMED_OUT) from error
        return found

    async def _refresh(self) -> None:
        try:
            await asyncio.sleep(self._tried + JWKS_REFETCH_SECONDS - time.monotonic())
            self._tried = time.monotonic()
            self._keys = await self._fetch_jwks()
            self._fetched = time.monotonic()
        finally:
            self._fetching = None

    def _matching(self, key_id: str | None) -> list[PyJWK]:
        """A token or a key without a key ID matches all."""
        return [key for key in self._keys if key_id is None or key.key_id in (key_id, None)]

    async def _fetch_jwks(self) -> list[PyJWK]:
        from jwt import PyJWK, PyJWTError

        url = self._url
        if self._discovery:
            about = await fetch_json(f"{url.rstrip('/')}/.well-known/openid-configuration", self._ca_pem)
            url = str(about.get("jwks_uri", ""))
        published = (await fetch_json(url, self._ca_pem)).get("keys")
        keys = []
        for each in published if isinstance(published, list) else []:
            try:
                if each.get("use", "sig") == "sig":
                    keys.append(PyJWK.from_dict(each))
            except (PyJWTError, AttributeError, ValueError, TypeError):
                continue  # an unknown key type, meant for other clients
        if not keys:
            raise _failed(url, "it publishes no keys that sign")
        return keys


def _retrieve_exception(fetching: asyncio.Task[None]) -> None:
    """All waiters may be gone: asyncio would warn of a provider's error, and nobody would log an unexpected one."""
    if not fetching.cancelled() and not isinstance(error := fetching.exception(), CallerError | None):
        report("fetching the keys of an identity provider", error)


async def keys_of(config: JwtConfig, key_id: str | None) -> list[PyJWK]:
    """As ``JwksCache.keys``."""
    which = (
        (config.discovery_url, config.discovery_ca, True)
        if config.discovery_url
        else (config.jwks_url, config.jwks_ca, False)
    )
    providers = _providers.setdefault(asyncio.get_running_loop(), {})
    if which not in providers:
        providers[which] = JwksCache(*which)
    return await providers[which].keys(key_id)
