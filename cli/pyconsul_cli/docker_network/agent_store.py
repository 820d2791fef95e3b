"""The shared networks in the key-value store, by the HTTP API of the local agent; one of Consul will do."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any

import msgspec

from pyconsul.client.aio import LoopTransport
from pyconsul.client.http.client import Answer
from pyconsul.client.http.errors import RequestError
from pyconsul.client.http.settings import Settings
from pyconsul.client.transport import Call, Query
from pyconsul.docker.damage import Change
from pyconsul.docker.look import decode_entries
from pyconsul.errors import CallerError, DecodeError, RetryError
from pyconsul.system.clock import Clock
from pyconsul_cli.docker_network.overlay.view import HOSTS, PREFIX, View

TIMEOUT_S = 3.0
"""For one request."""
PATIENCE_S = 5.0
"""Afterwards no further one is begun. Users of ``docker`` wait meanwhile."""
RETRY_S = 0.2
WAIT_S = 300
SESSION_TTL_S = 30


class AgentStore:
    """Raises RetryError when the agent does not answer or has no leader, CallerError when it refuses.

    Who may not read is shown nothing, which must not look as if all networks and hosts were gone. So what does not show
    this host itself is not believed: RetryError. Therefore ``hold_host`` comes first.
    """

    def __init__(self, settings: Settings, clock: Clock) -> None:
        """Must be called in the event loop."""
        self._clock = clock
        self._address = f"{settings.scheme}://{settings.authority}{settings.prefix}"
        self._transport = LoopTransport(settings)
        self._host = ""

    async def close(self) -> None:
        await self._transport.close()

    async def read(self) -> View:
        """Tries again for a while: there may be no leader for a moment."""
        deadline = self._clock.monotonic() + PATIENCE_S
        while True:
            try:
                return (await self._read([("consistent", "")], TIMEOUT_S))[0]
            except RetryError:
                if self._clock.monotonic() > deadline:
                    raise
            await asyncio.sleep(RETRY_S)

    async def wait(self, index: int) -> tuple[View, int]:
        """Returns when something has changed since the answer with this index, or after a while."""
        return await self._read([("index", str(index)), ("wait", f"{WAIT_S}s")], WAIT_S * 1.1)

    async def _read(self, query: Query, timeout_s: float) -> tuple[View, int]:
        answer = await self._ask("GET", f"/v1/kv/{PREFIX}", b"", [("recurse", ""), *query], timeout_s)
        if answer.status not in (200, 404):
            raise _error(answer)
        view = View(decode_entries(answer.body) if answer.status == 200 else ())
        if self._host not in view.hosts:
            raise RetryError(f"the store does not show the host {self._host}: has the plugin's token all rights?")
        return view, answer.index

    async def commit(self, transaction: Sequence[Change]) -> bool:
        """Tries again for a while. If nobody knows whether a try was carried out, the next one tells."""
        body = msgspec.json.encode([change.operation() for change in transaction])
        deadline = self._clock.monotonic() + PATIENCE_S
        is_first = True
        while True:
            try:
                answer = await self._ask("PUT", "/v1/txn", body)
                if answer.status == 409:
                    return not is_first and (await self.read()).has(transaction)
                if answer.status == 200:
                    return True
                raise _error(answer)
            except RetryError:
                if self._clock.monotonic() > deadline:
                    raise
            is_first = False
            await asyncio.sleep(RETRY_S)

    async def self_info(self) -> tuple[str, str]:
        """Name and address of the agent's node."""
        said = await self._json("GET", "/v1/agent/self")
        self._host = str(said["Config"]["NodeName"])
        return self._host, str(said["Member"]["Addr"])

    async def create_session(self) -> str:
        """Keys that it holds are free as soon as the host dies."""
        wanted = {"Name": "docker-network", "TTL": f"{SESSION_TTL_S}s", "LockDelay": "0s", "Behavior": "release"}
        return str((await self._json("PUT", "/v1/session/create", msgspec.json.encode(wanted)))["ID"])

    async def renew_session(self, session: str) -> bool:
        """False: it has ended."""
        answer = await self._ask("PUT", f"/v1/session/renew/{session}")
        if answer.status not in (200, 404):
            raise _error(answer)
        return answer.status == 200

    async def held_host(self) -> tuple[bytes, str]:
        """What the others know of this host, and the session that holds it."""
        answer = await self._ask("GET", f"/v1/kv/{HOSTS}{self._host}")
        if answer.status not in (200, 404):
            raise _error(answer)
        entry = decode_entries(answer.body)[0] if answer.status == 200 else None
        return (entry.value, entry.session) if entry else (b"", "")

    async def hold_host(self, host: bytes, session: str) -> bool:
        """False: another session has the key of this host."""
        return bool(await self._json("PUT", f"/v1/kv/{HOSTS}{self._host}", host, [("acquire", session)]))

    async def _json(self, method: str, path: str, body: bytes = b"", query: Query = ()) -> Any:
        answer = await self._ask(method, path, body, query)
        if answer.status != 200:
            raise _error(answer)
        try:
            return msgspec.json.decode(answer.body)
        except msgspec.MsgspecError as error:
            raise DecodeError(f"{self._address} does not answer as an agent does: {error}") from error

    async def _ask(
        self, method: str, path: str, body: bytes = b"", query: Query = (), timeout_s: float | None = None
    ) -> Answer:
        try:
            return await self._transport.request(Call(method, path, query, body or None, timeout_s or TIMEOUT_S))
        except RequestError as error:
            raise RetryError(f"the agent cannot be reached: {error}") from error


def _error(answer: Answer) -> Exception:
    text = answer.body.decode("utf-8", "replace").strip()
    if answer.status == 403:
        return CallerError(f"the agent refuses it: {text}. Give the plugin a token by -token-file", answer.status)
    return RetryError(f"the agent answers {answer.status}: {text}")
