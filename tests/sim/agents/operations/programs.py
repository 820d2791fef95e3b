"""What uses the cluster meanwhile: a writer, the holder of a lock, and resolvers of a service."""

import asyncio
import itertools
import json
from typing import TYPE_CHECKING

from tests.sim.agents.discovery.clients import LoadBalancers
from tests.sim.agents.http import request
from tests.sim.agents.operations.hosts import Host
from tests.sim.runtime import Violation

if TYPE_CHECKING:
    from tests.sim.agents.operations.cluster import OperatorSimulation

PREFIX = "written/"


async def write_keys(cluster: OperatorSimulation) -> None:
    """Each key once, at any agent that runs."""

    async def write(at: Host, key: str) -> None:
        response = await request(at, "PUT", f"/v1/kv/{key}", b"1")
        if response.status == 200:
            cluster.history.acknowledged(key)
        cluster.count("writes" if response.status == 200 else "failed writes")

    for number in itertools.count():
        await asyncio.sleep(cluster.runtime.random.uniform(0.1, 1.5))
        if running := [each for each in cluster.hosts if each.agent is not None]:
            cluster.begin(write(cluster.runtime.random.choice(running), f"{PREFIX}{number}"))


async def read_after_each_start(cluster: OperatorSimulation) -> None:
    """A stale read that waits at a server gets the first answer that the server gives."""
    asked: dict[Host, object] = {}
    while True:
        await asyncio.sleep(0.2)
        for each in cluster.hosts:
            if each.core is not None and asked.get(each) is not each.agent:
                asked[each] = each.agent
                cluster.begin(request(each, "GET", f"/v1/kv/{PREFIX}?keys&stale"))


class Bystander:
    """A program at a client agent. It holds a lock that depends on that agent's health, and is found by DNS.

    It may lose both only if something happens that ``OperatorSimulation.upsets`` counts.
    """

    def __init__(self, cluster: OperatorSimulation, at: Host) -> None:
        self._cluster, self._at = cluster, at
        self._resolver = LoadBalancers(cluster)
        self._session = ""
        self._upsets = -1
        self._key, self._service = f"/v1/kv/locks/{at.name}", f"web-{at.name}"

    @property
    def is_protected(self) -> bool:
        return self._upsets == self._cluster.upsets

    async def resolve(self) -> None:
        cluster = self._cluster
        while True:
            await asyncio.sleep(cluster.runtime.random.uniform(1.0, 3.0))
            if self.is_protected and (running := [each for each in cluster.hosts if each.was_ready and each.agent]):
                at = cluster.runtime.random.choice(running)
                found = await self._resolver._resolve(at, self._service)
                cluster.count("DNS answers" if found else "failed DNS queries")
                if found and not found.passing and self.is_protected:
                    raise Violation(f"{at.name} does not resolve the service of {self._at.name}")

    async def check(self) -> None:
        """For a whole cluster. Takes the lock anew if it may have been lost."""
        if self.is_protected:
            entry = await request(self._at, "GET", self._key)
            if entry.status in (200, 404) and self._session.encode() not in entry.body:
                raise Violation(f"the program at {self._at.name} has lost its lock: {entry}")
            self._cluster.count("locks kept")
            return
        upsets = self._cluster.upsets
        service = await request(self._at, "GET", f"/v1/health/service/{self._service}?passing")
        session = await request(self._at, "PUT", "/v1/session/create")
        if session.status == service.status == 200 and json.loads(service.body):
            self._session = json.loads(session.body)["ID"]
            await request(self._at, "DELETE", self._key)
            if (await request(self._at, "PUT", f"{self._key}?acquire={self._session}")).body.strip() == b"true":
                await asyncio.sleep(1.0)  # until all servers have applied the service, too
                self._upsets = upsets
