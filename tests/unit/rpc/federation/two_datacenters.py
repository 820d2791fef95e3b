"""A primary datacenter in memory, which is asked as servers of others ask it: by calls in MessagePack."""

import logging
from collections.abc import AsyncIterator
from typing import Any

import pytest

from pyconsul.errors import RpcError
from pyconsul.peer_errors import remote_error
from pyconsul.server.secondary.acl_replication import POLICY, ROLE, TOKEN, AclRecordKind, AclRound
from pyconsul.server.secondary.primary import Primary
from pyconsul.system.clock import SystemClock
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalConsensus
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


@pytest.fixture
async def there() -> AsyncIterator[PrimaryInMemory]:
    there = await PrimaryInMemory.made()
    yield there
    there.backend.consensus.close()


class Secondary:
    def __init__(self, there: PrimaryInMemory, secret: str = MANAGEMENT) -> None:
        self.consensus = LocalConsensus(SystemClock(), "n", "", "")
        self.primary = Primary("dc1", there, lambda: secret)
        self.acl = self.consensus.store.acl
        self.reached = {kind.noun: 0 for kind in (POLICY, ROLE, TOKEN)}

    async def follow(self, *kinds: AclRecordKind) -> None:
        for kind in kinds or (POLICY, ROLE, TOKEN):
            one_round = AclRound(kind, self.primary, self.consensus, LOGGER)
            self.reached[kind.noun] = await one_round(self.reached[kind.noun])


LOGGER = logging.getLogger("test")
