"""The asynchronous transport, on aiohttp."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import aiohttp
from yarl import URL

from pyconsul.client.http.client import Answer
from pyconsul.client.http.errors import RequestError, SettingsError
from pyconsul.client.http.redirects import require_followable
from pyconsul.client.http.settings import Settings
from pyconsul.client.http.tls import context
from pyconsul.client.http.urls import encode_query, escape_host, escape_path
from pyconsul.client.remedies import with_remedy
from pyconsul.client.transport import Call, Transport, now

CONNECT_S = 10.0
"""The connect timeout: a firewall may drop packets silently."""


class LoopTransport:
    """Must be created and used on one event loop."""

    now = staticmethod(now)

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._session: aiohttp.ClientSession | None = None

    def _open(self) -> aiohttp.ClientSession:
        if self._session is None:
            settings = self._settings
            connector = (
                aiohttp.UnixConnector(settings.socket_path)
                if settings.socket_path
                else aiohttp.TCPConnector(limit=0, ssl=context(settings) if settings.scheme == "https" else True)
            )
            headers = {"User-Agent": "pyconsul"}
            if settings.token:
                headers["X-Consul-Token"] = settings.token
            if settings.auth:
                headers["Authorization"] = settings.authorization
            hooks = aiohttp.TraceConfig()
            hooks.on_request_redirect.append(_before_redirect)
            self._session = aiohttp.ClientSession(connector=connector, headers=headers, trace_configs=[hooks])
            # aiohttp would retry a PUT whose response was lost: a check-and-set would then fail by its own success.
            self._session._retry_connection = False
        return self._session

    async def request(self, call: Call) -> Answer:
        settings = self._settings
        authority = "localhost" if settings.socket_path else escape_host(settings.authority)
        query = f"?{encode_query(call.query)}" if call.query else ""
        url = f"{settings.scheme}://{authority}{settings.prefix}{escape_path(call.path)}{query}"
        timeout = aiohttp.ClientTimeout(total=call.timeout_s, sock_connect=CONNECT_S)
        try:
            async with self._open().request(
                call.method, URL(url, encoded=True), data=call.body, timeout=timeout,
                server_hostname=settings.tls_server_name or None,
            ) as response:  # fmt: skip
                headers = {name.lower(): value for name, value in response.headers.items()}
                return Answer(response.status, headers, await response.read())
        except aiohttp.ServerTimeoutError as error:
            raise RequestError(f'{call.method.title()} "{url}": dial tcp: i/o timeout') from error
        except TimeoutError as error:
            raise RequestError(
                f'{call.method.title()} "{url}": no answer in {call.timeout_s:g} s', sent=True
            ) from error
        except aiohttp.ClientConnectorError as error:
            reason = "connect: connection refused" if isinstance(error.os_error, ConnectionRefusedError) else error
            failure = RequestError(f'{call.method.title()} "{url}": {reason}', refused=True)
            raise with_remedy(failure, settings) from error
        except (aiohttp.ClientError, OSError) as error:
            raise RequestError(f'{call.method.title()} "{url}": {error}', sent=True) from error
        except ValueError as error:  # such as a port out of range
            raise SettingsError(f"{url}: {error}") from error

    async def pause(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def beside(self, work: Callable[[Transport], Awaitable[None]]) -> TaskHelper:
        return TaskHelper(work(self))

    async def close(self) -> None:
        if self._session is not None:
            await self._session.close()
            self._session = None


async def _before_redirect(_session: object, _context: object, redirect: aiohttp.TraceRequestRedirectParams) -> None:
    response = redirect.response
    if location := response.headers.get("Location"):
        response.release()
        require_followable(redirect.method, redirect.url.path, response.status, location)


class TaskHelper:
    def __init__(self, work: Awaitable[None]) -> None:
        self._task = asyncio.ensure_future(work)

    async def stop(self) -> None:
        if self._task is not asyncio.current_task():
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
