"""A server port with an API in memory behind it."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from pyconsul.acl.resolver import Resolver
from pyconsul.net.buffer_budget import BYTES_MAX, BufferBudget
from pyconsul.net.listener import Listener
from pyconsul.rpc.consul.auto_encrypt import AutoEncrypt
from pyconsul.rpc.consul.dispatch import RpcDispatcher
from pyconsul.rpc.consul.endpoints import RpcEndpoints
from pyconsul.rpc.consul.large_replies import LargeReplies
from pyconsul.rpc.consul.port import protocols
from pyconsul.rpc.federation.forward import DatacenterForwarder
from pyconsul.rpc.forwarding.server_side import ForwardedHttp
from pyconsul.rpc.wire.router import WanRouter
from pyconsul.system.clock import SystemClock, seeded_random
from pyconsul.telemetry.metrics import Metrics
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend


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
    backend, clock = backend or LocalBackend(), SystemClock()
    http = ForwardedHttp(backend, agent_config(), clock, seeded_random(1), Metrics(), resolver=resolver)
    http.forwarder = DatacenterForwarder(wan_router) if wan_router is not None else None
    listener = Listener(logging.getLogger("test"))
    listener.unread = BufferBudget("answers that are not read", listener.unread.drop, unread_bytes_max)
    large = LargeReplies(lambda: listener.unread.bytes, unread_bytes_max)
    endpoints = RpcEndpoints(http, backend.datacenter, wan_router)
    listener.protocols.update(
        protocols(endpoints, listener.time_slices, AutoEncrypt(), RpcDispatcher(endpoints, large))
    )
    yield Port(listener, await listener.start("127.0.0.1", 0), backend)
    await listener.stop()
    backend.consensus.close()
