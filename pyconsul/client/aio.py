"""The asynchronous transport, on aiohttp."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager

import aiohttp
from aiohttp.http import HttpProcessingError
from yarl import URL

from pyconsul.client.http.client import Answer
from pyconsul.client.http.errors import RequestError, SettingsError
from pyconsul.client.http.http1 import HEAD_SIZE_MAX, READ_SIZE
from pyconsul.client.http.redirects import require_followable
from pyconsul.client.http.settings import Settings
from pyconsul.client.http.tls import context
from pyconsul.client.http.urls import encode_query, escape_host, escape_path
from pyconsul.client.remedies import with_remedy
from pyconsul.client.transport import Call, Query, Transport, now
from pyconsul.system.forks import Owner, PerProcess

CONNECT_S = 10.0
"""The longest connect timeout: a firewall may drop packets silently. It has to expire before the request's timeout,
which leaves open whether the request was sent."""


class LoopTransport:
    """Must be used on one event loop in each process."""

    now = staticmethod(now)

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self.agent_address = settings.agent_address
        self._sessions: PerProcess[list[aiohttp.ClientSession]] = PerProcess(list)
        """At most one."""
        self._others: dict[str, LoopTransport] = {}
        """For other agents, by address."""

    def _open(self) -> aiohttp.ClientSession:
        if not (sessions := self._sessions.get()):
            settings = self._settings
            connector = (
                aiohttp.UnixConnector(settings.socket_path, limit=0)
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
            session = aiohttp.ClientSession(
                connector=connector, headers=headers, trace_configs=[hooks], max_field_size=HEAD_SIZE_MAX
            )
            # aiohttp would retry a PUT whose response was lost: a check-and-set would then fail by its own success.
            session._retry_connection = False
            sessions.append(session)
        return sessions[0]

    def _url(self, call: Call) -> str:
        settings = self._settings
        authority = "localhost" if settings.socket_path else escape_host(settings.authority)
        query = f"?{encode_query(call.query)}" if call.query else ""
        return f"{settings.scheme}://{authority}{settings.prefix}{escape_path(call.path)}{query}"

    async def _send(self, call: Call, url: str, total_s: float | None, headers: Query = ()) -> aiohttp.ClientResponse:
        return await self._open().request(
            call.method, URL(url, encoded=True), data=call.body, headers=headers,
            timeout=aiohttp.ClientTimeout(total=total_s, sock_connect=min(CONNECT_S, call.timeout_s / 2)),
            server_hostname=self._settings.tls_server_name or None,
        )  # fmt: skip

    def _at(self, address: str) -> LoopTransport:
        if address not in self._others:
            self._others[address] = LoopTransport(self._settings.at(address))
        return self._others[address]

    async def request(self, call: Call) -> Answer:
        if call.address:
            return await self._at(call.address).request(call._replace(address=""))
        url = self._url(call)
        with _client_errors(call.method, url, call.timeout_s, self._settings):
            async with await self._send(call, url, call.timeout_s) as response:
                return _answer(response, await response.read())

    async def open(self, call: Call, headers: Query, address: str, silence_s: float) -> LoopStream:
        if address:
            return await self._at(address).open(call, headers, "", silence_s)
        url = self._url(call)
        with _client_errors(call.method, url, call.timeout_s, self._settings):
            async with asyncio.timeout(call.timeout_s):
                response = await self._send(call, url, None, [*headers, ("Accept-Encoding", "identity")])
                head = _answer(response, b"" if response.status == 200 else await response.read())
        return LoopStream(url, head, response, silence_s, self._settings)

    async def pause(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def beside(self, work: Callable[[Transport], Awaitable[None]]) -> TaskHelper:
        return TaskHelper(work(self))

    async def close(self) -> None:
        for other in list(self._others.values()):
            await other.close()
        if sessions := self._sessions.get():
            await sessions.pop().close()


class LoopStream:
    """aiohttp stops reading from the socket while its buffer is full, so a slow consumer holds the agent back."""

    def __init__(
        self, url: str, head: Answer, response: aiohttp.ClientResponse, silence_s: float, settings: Settings
    ) -> None:
        self.url = url
        self.head = head
        self._response = response
        self._silence_s = silence_s
        self._settings = settings
        self._owner = Owner()

    async def read(self) -> bytes | None:
        with _client_errors(self._response.method, self.url, self._silence_s, self._settings):
            async with asyncio.timeout(self._silence_s):
                return await self._response.content.read(READ_SIZE) or None

    def close(self) -> None:
        if not self._owner.is_inherited:  # a child would take the socket out of the epoll instance that both share
            self._response.close()

    abort = close


def _answer(response: aiohttp.ClientResponse, body: bytes) -> Answer:
    return Answer(response.status, {name.lower(): value for name, value in response.headers.items()}, body)


@contextmanager
def _client_errors(method: str, url: str, timeout_s: float, settings: Settings) -> Iterator[None]:
    """Turns aiohttp's errors into the client's."""
    request = f'{method.title()} "{url}"'
    try:
        yield
    except aiohttp.ServerTimeoutError as error:
        raise RequestError(f"{request}: dial tcp: i/o timeout") from error
    except TimeoutError as error:
        raise RequestError(f"{request}: no answer in {timeout_s:g} s", sent=True) from error
    except aiohttp.ClientConnectorError as error:
        cause = getattr(error, "os_error", None)  # older versions have none for a certificate
        reason = "connect: connection refused" if isinstance(cause, ConnectionRefusedError) else error
        raise with_remedy(RequestError(f"{request}: {reason}", refused=True), settings) from error
    except (aiohttp.ClientError, HttpProcessingError, OSError) as error:
        raise RequestError(f"{request}: {error}", sent=True) from error
    except ValueError as error:  # such as a port out of range
        raise SettingsError(f"{url}: {error}") from error


async def _before_redirect(_session: object, _context: object, redirect: aiohttp.TraceRequestRedirectParams) -> None:
    response = redirect.response
    if location := response.headers.get("Location"):
        response.release()
        require_followable(redirect.method, redirect.url.path, response.status, location)


class TaskHelper:
    def __init__(self, work: Awaitable[None]) -> None:
        self._task = asyncio.ensure_future(work)
        self._owner = Owner()

    async def stop(self) -> None:
        if not self._owner.is_inherited and self._task is not asyncio.current_task():
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
