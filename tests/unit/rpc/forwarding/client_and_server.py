"""The HTTP API of a client agent, connected to a server in the same process."""

from __future__ import annotations

import json
import logging
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, NamedTuple

import msgspec

from pyconsul.api.app import App
from pyconsul.api.blocking import buffered, response_of
from pyconsul.api.context import Api
from pyconsul.api.routes import ROUTES
from pyconsul.gossip.member import ALIVE
from pyconsul.local.events import EventBuffer
from pyconsul.net.frames import RPC_PROTOCOL
from pyconsul.net.http.request import Request
from pyconsul.net.listener import Listener
from pyconsul.net.rpc import RpcServer
from pyconsul.rpc.forwarding.client_side import ClientRpc
from pyconsul.rpc.forwarding.http_messages import HttpCall
from pyconsul.rpc.forwarding.http_service import HttpService
from pyconsul.rpc.forwarding.routes import client_routes
from pyconsul.rpc.forwarding.server_list import ServerList
from pyconsul.rpc.forwarding.server_side import ForwardedHttp
from pyconsul.server.tags import ServerInfo
from pyconsul.system.clock import SystemClock, seeded_random
from pyconsul.system.time_slices import TimeSlices
from pyconsul.telemetry.metrics import Metrics
from pyconsul.testing.clocks import SetClock
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend, tokens_of

MANAGEMENT = "11111111-2222-3333-4444-555555555555"


class Got(NamedTuple):
    status: int
    body: bytes
    headers: dict[str, str]

    def json(self) -> Any:
        assert self.status == 200, self
        return json.loads(self.body)


class Pair:
    """``clock``: the client agent's. ``calls``: what the server has got. ``is_old``: it ignores headers of format 4."""

    def __init__(self, backend: LocalBackend, server: ForwardedHttp, client: dict[str, Any]) -> None:
        self.backend, self.server, self.clock = backend, server, SetClock()
        self.calls: list[HttpCall] = []
        self.is_old = False
        self.service = HttpService(self._serve, TimeSlices(SystemClock()))
        self.rpc = ClientRpc(ServerList(seeded_random(1)), SystemClock(), seeded_random(1), 0.0)
        api = Api(LocalBackend(), agent_config(**client), EventBuffer(), self.clock, seeded_random(1))
        self.app = App(api, client_routes(ROUTES, self.rpc, "client"))
        self.port = 0

    def _serve(self, call: HttpCall, *more: Any) -> Any:
        self.calls.append(call)
        if self.is_old:
            call = msgspec.structs.replace(call, headers={k: v for k, v in call.headers.items() if k.islower()})
        return self.server.serve(call, *more)

    def connect(self) -> None:
        self.rpc.servers.update([ServerInfo("a", "a", "dc1", "127.0.0.1", self.port, 0, False, False, "3", "", ALIVE)])

    def disconnect(self) -> None:
        self.rpc.servers.update([])
        self.rpc.pool.drop(f"127.0.0.1:{self.port}")

    async def ask(self, target: str, method: str = "GET", body: Any = b"", token: str = MANAGEMENT, **more: str) -> Got:
        data = body if isinstance(body, bytes) else json.dumps(body).encode()
        headers = {name.replace("_", "-").encode(): value.encode() for name, value in more.items()}
        request = Request(
            method.encode(), target.encode(), {b"x-consul-token": token.encode(), **headers}, data, len(data)
        )
        response = await buffered(await response_of(self.app.handle(request)))
        return Got(response.status, response.body, dict(re.findall(r"(.+?): (.*)\r\n", response.head.decode())))

    async def put(self, target: str, body: Any) -> Any:
        return (await self.ask(target, "PUT", body)).json()

    async def register(self, node: str, service: str = "web", status: str = "passing", **fields: Any) -> None:
        check = {"Name": "c", "Status": status, "ServiceID": service}
        given = {"Node": node, "Address": "10.0.0.1", "Service": {"Service": service, **fields}, "Check": check}
        await self.put("/v1/catalog/register", given)


@asynccontextmanager
async def connected(
    client: dict[str, Any] | None = None, server: dict[str, Any] | None = None, *, acls: bool = False
) -> AsyncIterator[Pair]:
    """``client``, ``server``: their configuration."""
    backend = LocalBackend()
    resolver = await tokens_of(backend, MANAGEMENT) if acls else None
    config = agent_config(**server or {})
    http = ForwardedHttp(backend, config, SystemClock(), seeded_random(1), Metrics(), resolver=resolver)
    pair, answering, listener = Pair(backend, http, client or {}), RpcServer(), Listener(logging.getLogger("test"))
    pair.service.register(answering)
    listener.protocols[RPC_PROTOCOL] = answering.accept
    pair.port = await listener.start("127.0.0.1", 0)
    pair.connect()
    try:
        yield pair
    finally:
        await pair.app.cache.stop()
        pair.rpc.pool.close()
        await listener.stop()
        backend.consensus.close()
