"""A server port with an API in memory behind it."""

import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from pyconsul.acl.resolver import Resolver
from pyconsul.net.buffer_budget import BYTES_MAX, BufferBudget
from pyconsul.net.listener import Listener
from pyconsul.rpc.consul.auto_encrypt import AutoEncrypt
from pyconsul.rpc.consul.dispatch import RpcDispatcher
from pyconsul.rpc.consul.large_replies import LargeReplies
from pyconsul.rpc.consul.port import protocols
from pyconsul.rpc.wire.router import WanRouter
from pyconsul.testing.local_backend import LocalBackend
from tests.kit.memory import MemoryAgent


class Port:
    def __init__(self, listener: Listener, number: int, backend: LocalBackend) -> None:
        self.listener, self.number, self.backend = listener, number, backend


@asynccontextmanager
async def served_port(
    backend: LocalBackend | None = None,
    resolver: Resolver | None = None,
    wan_router: WanRouter | None = None,
    unread_bytes_max: int = BYTES_MAX,
) -> AsyncIterator[Port]:
    async with port_of(
        MemoryAgent(backend=backend, resolver=resolver, wan_router=wan_router), unread_bytes_max
    ) as port:
        yield port


@asynccontextmanager
async def port_of(agent: MemoryAgent, unread_bytes_max: int = BYTES_MAX) -> AsyncIterator[Port]:
    """Serves Consul's protocols on loopback. The agent is closed with the port."""
    listener = Listener(logging.getLogger("test"))
    listener.unread = BufferBudget("answers that are not read", listener.unread.drop, unread_bytes_max)
    large = LargeReplies(lambda: listener.unread.bytes, unread_bytes_max)
    endpoints = agent.rpc_endpoints
    listener.protocols.update(
        protocols(endpoints, listener.time_slices, AutoEncrypt(gossip_key=str), RpcDispatcher(endpoints, large))
    )
    yield Port(listener, await listener.start("127.0.0.1", 0), agent.backend)
    await listener.stop()
    agent.close()
