"""A primary datacenter in memory, which is asked as servers of others ask it: by calls in MessagePack."""

from __future__ import annotations

import asyncio
from typing import Any

import msgpack

from pyconsul.errors import CallerError, RpcError
from pyconsul.rpc.consul.dispatch import RpcDispatcher
from pyconsul.rpc.consul.endpoints import RpcEndpoints
from pyconsul.rpc.forwarding.server_side import ForwardedHttp
from pyconsul.rpc.wire.calls import RpcCall
from pyconsul.system.clock import SystemClock, seeded_random
from pyconsul.system.time_slices import TimeSlices
from pyconsul.telemetry.metrics import Metrics
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend, tokens_of

MANAGEMENT = "11111111-2222-3333-4444-555555555555"


class PrimaryInMemory:
    """``Datacenters`` for a secondary one. ``away``: nobody answers."""

    def __init__(self, backend: LocalBackend, answers: RpcDispatcher) -> None:
        self.backend = backend
        self.away = False
        self.asked: list[str] = []
        self._answers = answers

    @classmethod
    async def made(cls) -> PrimaryInMemory:
        backend, clock = LocalBackend(), SystemClock()
        resolver = await tokens_of(backend, MANAGEMENT)
        settings = agent_config(connect={"enabled": True})
        http = ForwardedHttp(backend, settings, clock, seeded_random(1), Metrics(), resolver=resolver)
        return cls(backend, RpcDispatcher(RpcEndpoints(http, backend.datacenter)))

    async def call(self, datacenter: str, method: str, argument: dict[str, Any], seconds_max: float = 10.0) -> Any:
        self.asked.append(method)
        if self.away:
            raise RpcError("no server of dc1 answers", sent=False)
        came: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        call = RpcCall(method, 1, {**argument, "Datacenter": datacenter})
        waiting = self._answers.begin(call, TimeSlices(SystemClock()), came.set_result)
        try:
            data = await came
        except asyncio.CancelledError:
            if waiting is not None:
                waiting.cancel()
            raise
        unpacker = msgpack.Unpacker(unicode_errors="surrogateescape", strict_map_key=False)
        unpacker.feed(data)
        head, result = unpacker
        if head["Error"]:
            raise CallerError(head["Error"], 500)
        return result

    async def do(self, method: str, **argument: Any) -> Any:
        """As an operator of the primary does."""
        return await self.call("dc1", method, {"Token": MANAGEMENT, **argument})
