"""The overlay networks' state in the KV store, through the HTTP API of the local agent, which may be Consul's."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from pyconsul.client.aio import LoopTransport
from pyconsul.client.http.client import Answer
from pyconsul.client.http.errors import RequestError, SettingsError
from pyconsul.client.http.settings import Settings
from pyconsul.client.transport import Call, Query
from pyconsul.docker.damage import RepairWrite
from pyconsul.docker.scan import decode_entries
from pyconsul.docker_network.overlay.records import Host
from pyconsul.docker_network.overlay.view import HOSTS, PREFIX, View
from pyconsul.errors import CallerError, DecodeError, RetryError
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs
from pyconsul.system.retry import RetryPolicy

TIMEOUT_SECONDS = 3.0
"""Per request."""
RETRY_DEADLINE_SECONDS = 5.0
"""No retry starts later than this, because users of ``docker`` are waiting."""
RETRY = RetryPolicy(0.2)
WAIT_SECONDS = 300
SESSION_TTL_SECONDS = 30

logger = logging.getLogger("docker-network")


class AgentStore:
    """Raises RetryError when the agent is unreachable or has no leader, CallerError when it denies a request.

    ACL filtering hides keys silently, which must not look as if all networks and hosts were gone. So a result without
    this host's own key raises RetryError, and ``acquire_host`` must be called first. ``host``: its name.
    """

    def __init__(self, settings: Settings, clock: Clock, read_token: Callable[[], str] = str) -> None:
        """Must be called in the event loop."""
        self._clock = clock
        self._address = f"{settings.scheme}://{settings.authority}{settings.prefix}"
        self._transport = LoopTransport(settings)
        self._settings = settings
        self._read_token = read_token
        self.host = ""

    async def reload_token(self) -> None:
        """The token stays while its file is empty or missing, as during its replacement."""
        try:
            token = await asyncio.to_thread(self._read_token)
        except SettingsError as error:
            logger.warning("The token stays", extra=pairs(error=error))
            return
        if token and token != self._settings.token:
            logger.info("Using a new token")
            self._settings.token = token
            former, self._transport = self._transport, LoopTransport(self._settings)
            await former.close()

    async def close(self) -> None:
        await self._transport.close()

    async def read(self) -> View:
        """A consistent read. Retries for a while, to outlast an election."""
        deadline = self._clock.monotonic() + RETRY_DEADLINE_SECONDS
        while True:
            try:
                return (await self._read([("consistent", "")], TIMEOUT_SECONDS))[0]
            except RetryError:
                if self._clock.monotonic() > deadline:
                    raise
            await asyncio.sleep(RETRY.delay())

    async def wait(self, index: int) -> tuple[View, int]:
        """A blocking query: returns after a change since ``index``, or on timeout."""
        while True:
            transport = self._transport
            try:
                return await self._read([("index", str(index)), ("wait", f"{WAIT_SECONDS}s")], WAIT_SECONDS * 1.1)
            except RetryError:
                if transport is self._transport:  # else a new token has closed the connection
                    raise

    async def _read(self, query: Query, timeout_seconds: float) -> tuple[View, int]:
        response = await self._request("GET", f"/v1/kv/{PREFIX}", b"", [("recurse", ""), *query], timeout_seconds)
        if response.status not in (200, 404):
            raise _error(response)
        view = View(decode_entries(response.body) if response.status == 200 else ())
        if self.host not in view.hosts:
            raise RetryError(f"the store does not show the host {self.host}: has the plugin's token all permissions?")
        return view, response.index

    async def commit(self, transaction: Sequence[RepairWrite]) -> bool:
        """Retries for a while. If an attempt's outcome is unknown, a conflict on the next one is checked by a read."""
        body = msgspec.json.encode([change.operation() for change in transaction])
        deadline = self._clock.monotonic() + RETRY_DEADLINE_SECONDS
        is_first = True
        while True:
            try:
                response = await self._request("PUT", "/v1/txn", body)
                if response.status == 409:
                    return not is_first and (await self.read()).has(transaction)
                if response.status == 200:
                    return True
                raise _error(response)
            except RetryError:
                if self._clock.monotonic() > deadline:
                    raise
            is_first = False
            await asyncio.sleep(RETRY.delay())

    async def self_info(self) -> tuple[str, str]:
        """Name and address of the agent's node."""
        info = await self._json("GET", "/v1/agent/self")
        return str(info["Config"]["NodeName"]), str(info["Member"]["Addr"])

    async def create_session(self) -> str:
        """The session's keys are released as soon as the host dies."""
        wanted = {"Name": "docker-network", "TTL": f"{SESSION_TTL_SECONDS}s", "LockDelay": "0s", "Behavior": "release"}
        return str((await self._json("PUT", "/v1/session/create", msgspec.json.encode(wanted)))["ID"])

    async def renew_session(self, session: str) -> bool:
        """False if the session no longer exists."""
        response = await self._request("PUT", f"/v1/session/renew/{session}")
        if response.status not in (200, 404):
            raise _error(response)
        return response.status == 200

    async def read_host(self) -> tuple[Host | None, str]:
        """This host's stored record, and the session that holds its key."""
        response = await self._request("GET", f"/v1/kv/{HOSTS}{self.host}")
        if response.status not in (200, 404):
            raise _error(response)
        if response.status == 404:
            return None, ""
        entry = decode_entries(response.body)[0]
        try:
            return msgspec.json.decode(entry.value, type=Host), entry.session
        except msgspec.MsgspecError:  # it is written anew
            return None, entry.session

    async def acquire_host(self, host: bytes, session: str) -> bool:
        """False if another session holds this host's key."""
        return bool(await self._json("PUT", f"/v1/kv/{HOSTS}{self.host}", host, [("acquire", session)]))

    async def _json(self, method: str, path: str, body: bytes = b"", query: Query = ()) -> Any:
        response = await self._request(method, path, body, query)
        if response.status != 200:
            raise _error(response)
        try:
            return msgspec.json.decode(response.body)
        except msgspec.MsgspecError as error:
            raise DecodeError(f"{self._address} does not answer as an agent does: {error}") from error

    async def _request(
        self, method: str, path: str, body: bytes = b"", query: Query = (), timeout_seconds: float | None = None
    ) -> Answer:
        try:
            return await self._transport.request(
                Call(method, path, query, body or None, timeout_seconds or TIMEOUT_SECONDS)
            )
        except RequestError as error:
            raise RetryError(f"the agent cannot be reached: {error}") from error


def _error(response: Answer) -> Exception:
    text = response.body.decode("utf-8", "replace").strip()
    if response.status == 403:
        return CallerError(f"the agent refuses it: {text}. Give the plugin a token by -token-file", response.status)
    return RetryError(f"the agent answers {response.status}: {text}")
