"""Faults in which an operator deletes one of the two ACL tokens that can keep a client agent's services in the catalog.

deleted-service-token  its programs go on dying and recovering, and one moves to another port
deleted-agent-token    the deployments go on
"""

import asyncio
import json
from uuid import UUID

from tests.sim.agents.discovery.programs import Program
from tests.sim.agents.http import request
from tests.sim.agents.machine import AgentMachine
from tests.sim.agents.nemesis import POLL_SECONDS, Nemesis

FAULTS = ("deleted-service-token:client", "deleted-agent-token:client")


class DeletedTokens(Nemesis):
    async def _deleted_service_token(self, victim: AgentMachine) -> None:
        cluster = self._cluster
        await self._give_agent_token(victim)
        secret = await self._new_token({"ServiceIdentities": [{"ServiceName": "api"}]})
        old, new = (Program(cluster, victim, "api", is_alive=True) for _ in range(2))
        new.id, new.check_id = old.id, old.check_id
        old.offer(None)
        await self._configure(old, secret)
        old.offer(True)
        await self._while_sick()
        await self._as_operator("DELETE", f"/v1/acl/token/{self._accessor_of(secret)}")
        for _ in range(2):
            old.die_or_recover()
            await self._while_sick()
        old.offer(None)
        await self._configure(new, secret)
        old.offer(False)
        await self._while_sick()
        del cluster.hosts[victim].with_token[0]
        await self._as_operator("PUT", "/v1/agent/reload", at=victim)

    async def _deleted_agent_token(self, victim: AgentMachine) -> None:
        secret = await self._give_agent_token(victim)
        await self._as_operator("DELETE", f"/v1/acl/token/{self._accessor_of(secret)}")
        for _ in range(3):
            await self._while_sick()
        await self._give_agent_token(victim)

    async def _give_agent_token(self, at: AgentMachine) -> str:
        """Gives the agent a token that may write its node, but no service."""
        secret = await self._new_token({"NodeIdentities": [{"NodeName": at.name, "Datacenter": "dc1"}]})
        self._cluster.agent_secrets[at] = secret
        await self._as_operator("PUT", "/v1/agent/reload", at=at)
        return secret

    async def _configure(self, program: Program, secret: str) -> None:
        self._cluster.hosts[program.at].with_token[:] = [(program, secret)]
        await self._as_operator("PUT", "/v1/agent/reload", at=program.at)

    async def _new_token(self, identities: dict[str, object]) -> str:
        secret = str(UUID(int=self._runtime.random.getrandbits(128), version=4))
        token = {"AccessorID": self._accessor_of(secret), "SecretID": secret, **identities}
        await self._as_operator("PUT", "/v1/acl/token", json.dumps(token).encode())
        return secret

    def _accessor_of(self, secret: str) -> str:
        return str(UUID(int=UUID(secret).int ^ 1))

    async def _as_operator(self, method: str, path: str, body: bytes = b"", at: AgentMachine | None = None) -> None:
        while (await request(at or self._cluster.servers[0], method, path, body)).status != 200:
            await asyncio.sleep(POLL_SECONDS)
