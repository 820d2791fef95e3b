"""A primary datacenter in memory, which is asked as servers of others ask it: by calls in MessagePack."""

from __future__ import annotations

import logging
from typing import Any

from pyconsul.errors import RpcError
from pyconsul.peer_errors import remote_error
from pyconsul.testing.config import agent_config
from tests.kit.memory import MANAGEMENT, MemoryAgent, call_rpc


class PrimaryInMemory:
    """``Datacenters`` for a secondary one. ``away``: nobody answers."""

    def __init__(self, agent: MemoryAgent) -> None:
        self.backend = agent.backend
        self.away = False
        self.asked: list[str] = []
        self._agent = agent

    @classmethod
    async def made(cls) -> PrimaryInMemory:
        return cls(await MemoryAgent(agent_config(connect={"enabled": True})).with_acls())

    async def call(self, datacenter: str, method: str, argument: dict[str, Any], seconds_max: float = 10.0) -> Any:
        self.asked.append(method)
        if self.away:
            raise RpcError("no server of dc1 answers", sent=False)
        error, result = await call_rpc(self._agent.dispatcher, method, {**argument, "Datacenter": datacenter})
        if error:
            raise remote_error(error)
        return result

    async def do(self, method: str, **argument: Any) -> Any:
        """As an operator of the primary does."""
        return await self.call("dc1", method, {"Token": MANAGEMENT, **argument})


LOGGER = logging.getLogger("test")
