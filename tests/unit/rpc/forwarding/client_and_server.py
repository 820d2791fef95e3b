"""The HTTP API of a client agent, connected to a server in the same process."""

import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from pyconsul.api.request_settings import SETTINGS_HEADER
from pyconsul.gossip.member import ALIVE
from pyconsul.net.frames import RPC_PROTOCOL
from pyconsul.net.listener import Listener
from pyconsul.net.rpc import RpcServer
from pyconsul.rpc.forwarding.client_side import ClientRpc
from pyconsul.rpc.forwarding.http_messages import HttpCall
from pyconsul.rpc.forwarding.http_service import HttpService
from pyconsul.rpc.forwarding.server_list import ServerList
from pyconsul.rpc.forwarding.view_service import ViewService
from pyconsul.server.tags import ServerInfo
from pyconsul.system.clock import SystemClock
from pyconsul.system.time_slices import TimeSlices
from pyconsul.testing.config import agent_config
from tests.kit.memory import MANAGEMENT, MemoryAgent, Reply
from tests.support.seeds import seeded_random
from tests.support.set_clock import SetClock


class Pair:
    """``clock``: the client agent's. ``calls``: what the server has got. ``drops_settings``: none reach the server."""

    def __init__(self, server: MemoryAgent, client: dict[str, Any]) -> None:
        self.backend, self.server, self.clock = server.backend, server, SetClock()
        self.calls: list[HttpCall] = []
        self.drops_settings = False
        self.service = HttpService(self._serve, TimeSlices(SystemClock()))
        self.rpc = ClientRpc(ServerList(seeded_random(1)), SystemClock(), seeded_random(1), 0.0)
        self.client = MemoryAgent(agent_config(**client) if client else None, clock=self.clock, servers=self.rpc)
        self.app = self.client.app
        self.port = 0

    def _serve(self, call: HttpCall, *more: Any) -> Any:
        self.calls.append(call)
        if self.drops_settings:
            call.headers.pop(SETTINGS_HEADER, None)
        return self.server.forwarded.serve(call, *more)

    def connect(self) -> None:
        self.rpc.servers.update([ServerInfo("a", "a", "dc1", "127.0.0.1", self.port, 0, False, False, "3", "", ALIVE)])

    def disconnect(self) -> None:
        self.rpc.servers.update([])
        self.rpc.pool.drop(f"127.0.0.1:{self.port}")

    async def ask(
        self, target: str, method: str = "GET", body: Any = b"", token: str = MANAGEMENT, **more: str
    ) -> Reply:
        headers = {name.replace("_", "-"): value for name, value in more.items()}
        return await self.client.fetch(method, target, body, token, headers=headers)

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
    agent = MemoryAgent(agent_config(**server) if server else None)
    if acls:
        await agent.with_acls()
    async with connected_to(agent, client) as pair:
        yield pair


@asynccontextmanager
async def connected_to(agent: MemoryAgent, client: dict[str, Any] | None = None) -> AsyncIterator[Pair]:
    pair, answering, listener = Pair(agent, client or {}), RpcServer(), Listener(logging.getLogger("test"))
    pair.service.register(answering)
    ViewService(answering, agent.publisher, listener.time_slices)
    listener.protocols[RPC_PROTOCOL] = answering.accept
    pair.port = await listener.start("127.0.0.1", 0)
    pair.connect()
    try:
        yield pair
    finally:
        await pair.app.cache.stop()
        await agent.app.cache.stop()
        pair.rpc.pool.close()
        await listener.stop()
        agent.close()
