"""Asks identity providers and Kubernetes for those who log in, and keeps the keys that providers sign with.

One that does not answer costs only its own people time: questions wait for others to the same place only.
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
from pyconsul.net.proxy import proxy_for
from pyconsul.system.libraries import load
from pyconsul.system.pem import checking

if TYPE_CHECKING:
    import ssl

    from jwt import PyJWK

SECONDS_MAX = 10.0
"""For an answer, the time until its turn included."""
NO_ANSWER = f"no answer within {SECONDS_MAX:.0f} seconds"
AT_A_TIME = 32
"""Questions to one place."""
ANSWER_BYTES_MAX = 1_048_576
KEYS_KEPT_S = 300.0
KEYS_AGAIN_S = 1.0
"""Between two questions for keys: anybody may log in with a key that nobody knows."""

_places: WeakKeyDictionary[asyncio.AbstractEventLoop, defaultdict[str, asyncio.Semaphore]] = WeakKeyDictionary()
"""Who waits for whom, by address."""
_providers: WeakKeyDictionary[asyncio.AbstractEventLoop, dict[tuple[str, str, bool], Provider]] = WeakKeyDictionary()


async def ask(url: str, authority: str = "", body: object = None, bearer: str = "") -> dict[str, Any]:
    """The JSON object in the answer. ``authority``: in PEM; empty: those of this system. Raises CallerError (500)."""
    place = urlsplit(url).netloc
    turns = _places.setdefault(asyncio.get_running_loop(), defaultdict(lambda: asyncio.Semaphore(AT_A_TIME)))
    try:
        async with asyncio.timeout(SECONDS_MAX), turns[place]:
            status, data = await _answer(url, authority, body, bearer)
    except TimeoutError as error:
        raise _failed(url, NO_ANSWER) from error
    try:
        found = json.loads(data)
    except ValueError:
        found = None
    if status >= 400 or not isinstance(found, dict):
        raise _failed(url, f"status {status}" if status >= 400 else "the answer is no JSON object")
    return found


async def _answer(url: str, authority: str, body: object, bearer: str) -> tuple[int, bytes]:
    await load("aiohttp")
    import aiohttp

    headers = {"Accept": "application/json"}
    if bearer:
        headers["Authorization"] = f"Bearer {bearer}"
    context = await asyncio.to_thread(_context, authority)  # plain HTTP may lead on to HTTPS
    try:
        async with (
            aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=context, force_close=True)) as session,
            session.request(
                "GET" if body is None else "POST", url, json=body, headers=headers, proxy=proxy_for(url)
            ) as answer,
        ):
            data = b""
            while len(data) < ANSWER_BYTES_MAX and (piece := await answer.content.readany()):
                data += piece
            return answer.status, data
    except (aiohttp.ClientError, OSError, ValueError) as error:
        raise _failed(url, str(error)) from error


def _failed(url: str, why: str) -> CallerError:
    return CallerError(f"cannot ask {url}: {why}", 500)


@cache
def _context(authority: str) -> ssl.SSLContext:
    try:
        return checking(authority)
    except ConfigError as error:
        raise CallerError("the auth method's CA certificate cannot be read", 500) from error


class Provider:
    """The keys of one that publishes them, at an address of its own or in its description for OpenID."""

    def __init__(self, url: str, authority: str, described: bool) -> None:
        self._url = url
        self._authority = authority
        self._described = described
        self._keys: list[PyJWK] = []
        self._tried = self._known = -KEYS_KEPT_S
        self._asking: asyncio.Task[None] | None = None

    async def keys(self, name: str | None) -> list[PyJWK]:
        """Those that may have signed a token; ``name``: what it says of its key (``kid``). Raises CallerError."""
        found = self._named(name) if time.monotonic() - self._known < KEYS_KEPT_S else []
        try:
            async with asyncio.timeout(SECONDS_MAX):
                is_new = False
                while not found and not is_new:
                    is_new = self._asking is None
                    if self._asking is None:
                        self._asking = asyncio.create_task(self._ask())
                        self._asking.add_done_callback(_heard)
                    await asyncio.shield(self._asking)  # all who wait share the answer
                    found = self._named(name)
        except TimeoutError as error:
            raise _failed(self._url, NO_ANSWER) from error
        return found

    async def _ask(self) -> None:
        try:
            await asyncio.sleep(self._tried + KEYS_AGAIN_S - time.monotonic())
            self._tried = time.monotonic()
            self._keys = await self._published()
            self._known = time.monotonic()
        finally:
            self._asking = None

    def _named(self, name: str | None) -> list[PyJWK]:
        """A token or a key without a name fits all."""
        return [key for key in self._keys if name is None or key.key_id in (name, None)]

    async def _published(self) -> list[PyJWK]:
        from jwt import PyJWK, PyJWTError

        url = self._url
        if self._described:
            about = await ask(f"{url.rstrip('/')}/.well-known/openid-configuration", self._authority)
            url = str(about.get("jwks_uri", ""))
        published = (await ask(url, self._authority)).get("keys")
        keys = []
        for each in published if isinstance(published, list) else []:
            try:
                if each.get("use", "sig") == "sig":
                    keys.append(PyJWK.from_dict(each))
            except (PyJWTError, AttributeError, ValueError, TypeError):
                continue  # of a kind that is not known here, which others may need
        if not keys:
            raise _failed(url, "it publishes no keys that sign")
        return keys


def _heard(asking: asyncio.Task[None]) -> None:
    """All who waited may have gone; asyncio would complain that nobody looked at the error."""
    if not asking.cancelled():
        asking.exception()


async def keys_of(config: JwtConfig, name: str | None) -> list[PyJWK]:
    """As ``Provider.keys``."""
    which = (
        (config.discovery_url, config.discovery_ca, True)
        if config.discovery_url
        else (config.jwks_url, config.jwks_ca, False)
    )
    providers = _providers.setdefault(asyncio.get_running_loop(), {})
    if which not in providers:
        providers[which] = Provider(*which)
    return await providers[which].keys(name)
