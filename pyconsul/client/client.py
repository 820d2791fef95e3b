"""``AsyncClient``, and the settings that both clients share."""

from __future__ import annotations

import logging
import os
from base64 import b64decode
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping, Sequence
from typing import Any

from pyconsul.client.acl import AsyncAcl
from pyconsul.client.arguments import list_of_parameters
from pyconsul.client.http.client import Answer, Client
from pyconsul.client.http.environment import resolve
from pyconsul.client.http.settings import Settings
from pyconsul.client.kv import AsyncKv, Entry, Value, encoded
from pyconsul.client.locks import AsyncLock, AsyncSemaphore, command_key
from pyconsul.client.recipes.election import AsyncElection
from pyconsul.client.recipes.ephemeral import AsyncEphemeralKey
from pyconsul.client.recipes.views import AsyncView, KvSource, ServiceSource
from pyconsul.client.requests import Requests, encode
from pyconsul.client.services import AsyncServices, Instance
from pyconsul.client.sessions import TTL_S, AsyncSession
from pyconsul.client.streams import StreamEvent, Streams, event_of
from pyconsul.client.transport import Query, Transport
from pyconsul.client.txn import Operation, transact

__all__ = ["Answer", "AsyncClient", "Client", "settings_of"]  # pyconsul 0.1.0 had Answer and Client here

FileName = str | os.PathLike[str]
LOGGER = logging.getLogger("pyconsul")


def settings_of(
    address: str, token: str, ca_file: FileName = "", client_cert: FileName = "", client_key: FileName = ""
) -> Settings:
    """What is not given comes from ``CONSUL_HTTP_ADDR``, ``CONSUL_HTTP_TOKEN`` and so on. Raises SettingsError."""
    files = {"ca-file": ca_file, "client-cert": client_cert, "client-key": client_key or client_cert}
    flags = {"http-addr": address, "token": token, **{flag: str(name) for flag, name in files.items()}}
    return resolve(os.environ, flags)


def _several(names: str | Sequence[str]) -> list[str]:
    return [names] if isinstance(names, str) else list(names)


def addresses_of(address: str | Sequence[str]) -> list[str]:
    """At least one. Raises SettingsError for a wrong one now, not in an outage."""
    addresses = _several(address or "")
    for other in addresses[1:]:
        Settings(other)
    return addresses


class AsyncClient:
    """A client of an agent, by default the one that ``CONSUL_HTTP_ADDR`` names, or else ``127.0.0.1:8500``.

    ``address``: for example ``http://127.0.0.1:8500``, ``https://…`` or ``unix:///run/consul.sock``. ``timeout_s``: the
    timeout of one request. ``retry_s``: how long requests are retried while the agent is unreachable or there is no
    leader; the logger ``pyconsul`` warns then, and when a part of the history of keys is missing from a result.

    With a list of addresses in one datacenter, requests fail over to the next. The first is the client's own agent,
    which alone gets registrations, sessions and all else under ``/v1/agent/``.

    ``ca_file``: the CA certificates that verify the agent's certificate. ``client_cert``: the client certificate, with
    its key in the same file or in ``client_key``.
    """

    def __init__(
        self,
        address: str | Sequence[str] = "",
        token: str = "",
        *,
        datacenter: str = "",
        timeout_s: float = 10.0,
        retry_s: float = 15.0,
        ca_file: FileName = "",
        client_cert: FileName = "",
        client_key: FileName = "",
        transport: Transport | None = None,
    ) -> None:
        own, *others = addresses_of(address)
        if transport is None:
            from pyconsul.client.aio import LoopTransport  # aiohttp takes long to import

            transport = LoopTransport(settings_of(own, token, ca_file, client_cert, client_key))
        self._transport = transport
        self._requests = Requests(self._transport, datacenter, timeout_s, retry_s, LOGGER.warning, others)
        self._streams = Streams(self._requests)
        self.kv = AsyncKv(self._requests)
        self.services = AsyncServices(self._requests)
        self.acl = AsyncAcl(self._requests)

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Closes the connections, and ends the loops over ``follow``, also those of other threads or tasks."""
        self._streams.close()
        await self._transport.close()

    def lock(
        self, key: str, value: Value = b"", *, timeout_s: float | None = None, ttl_s: float = TTL_S,
        on_lost: Callable[[], None] | None = None,
    ) -> AsyncLock:  # fmt: skip
        """A distributed lock: ``async with client.lock("deploy"):``."""
        return AsyncLock(self._requests, key, value, timeout_s=timeout_s, ttl_s=ttl_s, on_lost=on_lost)

    def command_lock(
        self, prefix: str, *, timeout_s: float | None = None, ttl_s: float = TTL_S,
        on_lost: Callable[[], None] | None = None,
    ) -> AsyncLock:  # fmt: skip
        """The lock that ``pyconsul lock PREFIX`` and ``consul lock PREFIX`` take. Its key is ``PREFIX/.lock``."""
        return self.lock(command_key(prefix), timeout_s=timeout_s, ttl_s=ttl_s, on_lost=on_lost)

    def semaphore(
        self, key: str, limit: int, *, timeout_s: float | None = None, ttl_s: float = TTL_S,
        on_lost: Callable[[], None] | None = None,
    ) -> AsyncSemaphore:  # fmt: skip
        """Like ``lock``, for up to ``limit`` holders."""
        return AsyncSemaphore(self._requests, key, limit, timeout_s=timeout_s, ttl_s=ttl_s, on_lost=on_lost)

    def session(self, name: str = "", *, ttl_s: float = TTL_S, delete: bool = False) -> AsyncSession:
        """A session that renews itself. ``delete``: its keys are deleted when it ends."""
        return AsyncSession(self._requests, name, ttl_s, delete=delete)

    def election(self, key: str, name: str = "", *, ttl_s: float = TTL_S) -> AsyncElection:
        """A leader election, to campaign in or to observe. ``name``: what observers see of this candidate.
        ``ttl_s``: both the TTL and the lock-delay of its session, at most 60.
        """
        return AsyncElection(self._requests, key, name, ttl_s)

    def ephemeral_key(
        self, key: str, value: Value = b"", *, timeout_s: float | None = None, ttl_s: float = TTL_S
    ) -> AsyncEphemeralKey:
        """A key that exists during a ``with`` block, and expires if the process dies. It is created again if it is
        lost. While another session has the key, entering waits as for a lock.
        """
        return AsyncEphemeralKey(self._requests, key, value, timeout_s, ttl_s)

    def kv_view(self, prefix: str) -> AsyncView[Mapping[str, Entry]]:
        """A local copy of the entries with this prefix, by key, which is kept current during a ``with`` block."""
        return AsyncView(self._requests, KvSource(prefix))

    def service_view(self, name: str, *, tag: str = "", passing: bool = True) -> AsyncView[Sequence[Instance]]:
        """A local copy of what ``services.find`` returns, which is kept current during a ``with`` block."""
        return AsyncView(self._requests, ServiceSource(name, tag, passing))

    async def transaction(self, operations: Sequence[Operation]) -> None:
        """Applies all operations atomically, or none. Raises TransactionError."""
        await transact(self._requests, operations)

    def follow(
        self, kv: str | Sequence[str] = (), services: str | Sequence[str] = (), *, index: int = 0, stale: bool = False,
        addresses: str | Sequence[str] = (), timeline: str = "",
    ) -> AsyncGenerator[StreamEvent, None]:  # fmt: skip
        """Yields the keys with the prefixes ``kv`` and the instances of ``services``, then every change, in order and
        once. With ``index``, it yields only the changes after that index, or else a reset. Give the ``timeline`` of
        the same event, too: then the index of a cluster that was rebuilt or recovered since is not taken for its own.

        Once connected, it reconnects and resumes through outages of any length, and the logger ``pyconsul`` warns.
        ``addresses``: further agents of the datacenter to change to, with the same token and TLS settings. ``stale``:
        also follows a server that has no leader. Raises PermissionDenied, also when the token is revoked later, and
        StatusError 404 at the start if the agents are Consul or an older pyconsul.
        """
        query = [*(("kv", each) for each in _several(kv)), *(("service", each) for each in _several(services))]
        if not query:
            raise ValueError('name what to follow: kv="app/", services="web", or kv="" for all keys')
        for address in _several(addresses):
            Settings(address)  # a wrong one fails now, not in an outage
        query += [("stale", "")] if stale else []
        return self._streams.follow(query, index, event_of, _several(addresses), timeline)

    async def fire(self, event: str, payload: Value = b"") -> None:
        """Sends a user event to all agents."""
        await self._requests.send("PUT", f"/v1/event/fire/{event}", (), encoded(payload))

    async def events(self, event: str) -> AsyncIterator[bytes]:
        """Yields the payload of each such event from now on, forever."""
        known: set[str] | None = None
        async for response in self._requests.watch("/v1/event/list", (("name", event),)):
            found = {row["ID"]: b64decode(row["Payload"] or "") for row in response.json_objects()}
            for number, payload in found.items():
                if known is not None and number not in known:
                    yield payload
            known = set(found)

    async def nodes(self) -> dict[str, str]:
        """The addresses of all nodes in the catalog, by name."""
        rows = (await self._requests.send("GET", "/v1/catalog/nodes")).json_objects()
        return {row["Node"]: row["Address"] for row in rows}

    async def leader(self) -> str:
        """``host:port`` of the leader; empty when there is none."""
        response = await self._requests.send("GET", "/v1/status/leader")
        return str(response.json())

    async def request(self, method: str, path: str, query: Query = (), body: Any = None) -> Answer:
        """Any other request of the HTTP API; a body other than bytes is sent as JSON. Raises StatusError."""
        query = list_of_parameters(query)
        if body is None or isinstance(body, bytes):
            return await self._requests.send(method, path, query, body)
        return await self._requests.send(method, path, query, encode(body))
