"""The round trips and the syncs in a row that a program waits for stay at their budgets (docs/performance.md).

Whole agents with ACLs on virtual time, while others write. A count that falls fails too: record it.
"""

import asyncio
import itertools
import json

import pytest

from pyconsul.net.dial import Dialer
from pyconsul.rpc.wire.client import ConsulRpcClient
from pyconsul.server.backend import result_of
from tests.sim.agents.cluster import ROOT, AgentSimulation
from tests.sim.agents.http import request

pytestmark = pytest.mark.gate

UNIT_SECONDS = 0.1
SERVICE = {"Name": "web", "Check": {"TTL": "1h", "Status": "passing"}}

ROUND_TRIPS = {
    "GET": 2, "GET ?consistent": 3, "health": 2, "PUT": 3, "transaction": 3, "new session": 3, "lock": 3, "renewal": 2,
    "destroyed session": 3, "registration": 3, "failed check": 3, "deregistration": 3,
}  # fmt: skip
"""Through a client agent that uses a follower. Straight at that follower, each takes one less."""
CONSULS_ROUND_TRIPS = {"KVS.Apply": 3, "Session.Renew": 2, "Catalog.Register": 3}
SYNCS = {
    "GET": 0, "GET ?consistent": 0, "health": 0, "PUT": 1, "transaction": 1, "new session": 1, "lock": 1, "renewal": 0,
    "destroyed session": 1,
}  # fmt: skip
"""tests/unit/costs/test_registration_costs.py counts those of an agent's own files."""


class CountingSimulation(AgentSimulation):
    """Subclasses have ``count_all``."""

    has_acls = True

    async def _play(self):
        await self.nemesis.settle()
        self.leader = next(each for each in self.servers if each.leads)
        self.follower, self.client = next(each for each in self.servers if not each.leads), self.clients[0]
        await asyncio.sleep(5)  # the agents register themselves
        await self.count_all()

    async def timed(self, at, method, target, body=None):
        await asyncio.sleep(3 * UNIT_SECONDS)
        self.client.agent.rpc.servers.prefer(self.follower.address)
        began = self.runtime.now
        self.response = await request(at, method, f"/v1/{target}", json.dumps(body).encode() if body else b"")
        assert self.response.status == 200, self.response
        return round((self.runtime.now - began) / UNIT_SECONDS)

    async def requests(self, at):
        counts = {"new session": await self.timed(at, "PUT", "session/create", {"TTL": "1h"})}
        session = json.loads(self.response.body)["ID"]
        for name, *sent in (
            ("PUT", "PUT", "kv/a", 1), ("GET", "GET", "kv/a"), ("GET ?consistent", "GET", "kv/a?consistent"),
            ("health", "GET", "health/service/web"),
            ("transaction", "PUT", "txn", [{"KV": {"Verb": "set", "Key": "a"}}]),
            ("lock", "PUT", f"kv/{at.name}?acquire={session}"), ("renewal", "PUT", f"session/renew/{session}"),
            ("destroyed session", "PUT", f"session/destroy/{session}"),
            ("registration", "PUT", "agent/service/register", SERVICE),
            ("failed check", "PUT", "agent/check/fail/service:web"),
            ("deregistration", "PUT", "agent/service/deregister/web"),
        ):  # fmt: skip
            counts[name] = await self.timed(at, *sent)
        return counts


class SlowLinks(CountingSimulation):
    async def count_all(self):
        await self.timed(self.client, "PUT", "agent/service/register", {"Name": "first"})  # it resolves the token
        names = [each.name for each in (*self.servers, *self.clients)]
        self.network.late = dict.fromkeys(itertools.permutations(names, 2), UNIT_SECONDS / 2)
        others = self.begin(self.write_for_others())
        assert await self.requests(self.client) == ROUND_TRIPS, "if that is intended, edit ROUND_TRIPS"
        assert await self.requests(self.follower) == {name: count - 1 for name, count in ROUND_TRIPS.items()}
        await self.timed(self.follower, "PUT", "session/create", {"TTL": "1h"})
        self.network.late |= dict.fromkeys(itertools.permutations(("users", self.follower.name)), UNIT_SECONDS / 2)
        assert await self.calls_of_consul(json.loads(self.response.body)["ID"]) == CONSULS_ROUND_TRIPS
        others.cancel()

    async def write_for_others(self):
        """Keys, the catalog and tokens change within each round trip."""
        for number in itertools.count():
            node = {"Node": "other", "Address": f"10.1.0.{number % 200}"}
            for target, body in ("kv/other", number), ("catalog/register", node), ("acl/token", {}):
                self.begin(request(self.leader, "PUT", f"/v1/{target}", json.dumps(body).encode()))
            await asyncio.sleep(0.9 * UNIT_SECONDS)

    async def calls_of_consul(self, session):
        client, counts = ConsulRpcClient(self.follower.address, Dialer(), ""), {}
        for method, fields in (
            ("Status.Ping", {}),
            ("KVS.Apply", {"Op": "set", "DirEnt": {"Key": "a"}}),
            ("Session.Renew", {"SessionID": session}),
            ("Catalog.Register", {"Node": "consul", "Address": "10.2.0.1"}),
        ):
            began, argument = self.runtime.now, {"Datacenter": "dc1", "Token": ROOT, **fields}
            await result_of(lambda done, method=method, argument=argument: client.call(method, argument, done))
            counts[method] = round((self.runtime.now - began) / UNIT_SECONDS)
        client.close()
        del counts["Status.Ping"]  # it has dialed
        return counts


class SlowDisks(CountingSimulation):
    async def count_all(self):
        for each in self.servers:
            each.sync_seconds = lambda: UNIT_SECONDS
        counts = await self.requests(self.client)
        assert {name: counts[name] for name in SYNCS} == SYNCS, "if that is intended, edit SYNCS"


@pytest.mark.parametrize("kind", [SlowLinks, SlowDisks])
def test_network_round_trips_and_disk_syncs_per_request_match_their_budgets(kind):
    cluster = kind(0, faults=())
    cluster.setting.slow_network, cluster.setting.snapshot_threshold = 0.0002, 10_000
    for each in cluster.nodes.values():
        each.disk_seconds = 0.0002
    cluster.run()
