"""The work of the most frequent requests stays at its budget (docs/design/testing.md, "Budgets of requests").

Three whole server agents without ACLs run on virtual time, and the leader gets HTTP requests as bytes. All that the
three run in pyconsul/ counts. Work in C, in the standard library and on real sockets does not.
"""

import asyncio
import json
import logging
import re
from collections import Counter
from contextlib import AsyncExitStack
from itertools import count

import pytest

from pyconsul.agent.context import Environment
from pyconsul.agent.open_server import open_server
from pyconsul.agent.supervisor import Supervisor
from pyconsul.api.router import Router
from pyconsul.codec.utf8 import to_text
from pyconsul.config.build import load
from tests.kit.cluster_host import replace_host
from tests.kit.virtual_time import until
from tests.support.seeds import seeded_random
from tests.unit.costs.budget import Cost, check_budget, counting, deviation

pytestmark = [pytest.mark.gate, pytest.mark.virtual_time]

HOSTS = ("127.0.0.1", "127.0.0.2", "127.0.0.3")
SETTINGS = "ports { dns = -1, serf_wan = -1 } connect { enabled = false }"
CONNECTIONS = 32
WARM_UP_ROUNDS = 12
"""Until caches are filled, and the key history coalesces the writes."""
ROUNDS = 9
"""The cheapest counts. Timers, such as Raft's tick, fall into some of the others."""
INSTANCES = 100
"""Of a service. Its health has more than 64 KiB."""
QUIET_SECONDS = 0.004
"""Until requests have arrived, or the followers have applied a write."""


class Clients:
    """Connections to the leader. In a round, each sends one request, all at the same moment."""

    def __init__(self, connections):
        self.writer, *self.connections = connections
        self.writes = count()
        self.index = 0
        self.unregistered = list(range(INSTANCES))

    async def ask(self, connection, method, target, body=""):
        reader, writer = connection
        length = f"Content-Length: {len(body)}\r\n" if body else ""
        writer.write(f"{method} {target} HTTP/1.1\r\nHost: localhost\r\n{length}\r\n{body}".encode())
        head = (await reader.readuntil(b"\r\n\r\n")).decode()
        assert head.startswith("HTTP/1.1 200 "), head
        await reader.readexactly(int(re.search(r"Content-Length: (\d+)", head)[1]))
        return head

    def new_value(self):
        return "v" * (50 + next(self.writes) % 100)

    async def get(self, query=""):
        heads = await asyncio.gather(*(self.ask(each, "GET", f"/v1/kv/0{query}") for each in self.connections))
        (self.index,) = {int(re.search(r"X-Consul-Index: (\d+)", head)[1]) for head in heads}

    async def consistent_get(self):
        await self.get("?consistent")

    async def put(self):
        value = self.new_value()
        await asyncio.gather(
            *(self.ask(each, "PUT", f"/v1/kv/{key}", value) for key, each in enumerate(self.connections))
        )

    async def woken_query(self):
        """From its arrival to its response, with its share of the write that wakes all.

        The wait is short, because long ones share their timers at random.
        """
        index = self.index
        blocked = asyncio.create_task(self.get(f"?index={index}&wait=1s"))
        await asyncio.sleep(QUIET_SECONDS)
        assert not blocked.done()
        await self.ask(self.writer, "PUT", "/v1/kv/0", self.new_value())
        await blocked
        assert self.index > index

    async def register(self, number, output=""):
        service = {"Service": "web", "Port": 80, "Tags": ["http", "v1"]}
        check = {"Name": "alive", "ServiceID": "web", "Status": "passing", "Output": output}
        body = {"Node": f"web{number}", "Address": f"10.0.0.{number + 1}", "Service": service, "Check": check}
        await self.ask(self.writer, "PUT", "/v1/catalog/register", json.dumps(body))

    async def health(self):
        """From the cache of responses. The first round registers the service."""
        while self.unregistered:
            await self.register(self.unregistered.pop())
        await asyncio.gather(*(self.ask(each, "GET", "/v1/health/service/web?passing") for each in self.connections))

    async def changed_health(self):
        """With its share of a check's change, and of encoding the service again."""
        await self.register(0, self.new_value())
        await self.health()


@pytest.fixture
async def clients(tmp_path, monkeypatch, caplog):
    replace_host(monkeypatch)
    caplog.set_level(logging.INFO, "agent.http")  # at the level DEBUG, each request is logged
    random, servers = seeded_random(1), {}
    async with AsyncExitStack() as stack:
        for number, host in enumerate(HOSTS):
            (folder := tmp_path / host).mkdir()
            flags = f"-server -bootstrap-expect=3 -node=n{number} -bind={host} -client={host} -retry-join={HOSTS[0]}"
            config = load([*flags.split(), f"-data-dir={folder}", f"-hcl={SETTINGS}"])
            node_id = f"00000000-0000-4000-8000-{number:012}"
            environment = Environment(node_id, folder, Supervisor(logging.getLogger("agent")), random=random)
            agent = await open_server(config, environment)
            stack.push_async_callback(agent.stop)
            await agent.start()
            servers[host] = agent.consensus
        await until(lambda: all(each.store.history.on for each in servers.values()), "the key history")
        await asyncio.sleep(5)  # the agents register themselves
        (leader,) = (host for host, each in servers.items() if each.is_leader)
        connections = [await asyncio.open_connection(leader, 8500) for _ in range(CONNECTIONS + 1)]
        for _, writer in connections:
            stack.callback(writer.close)
        clients = Clients(connections)
        await clients.put()
        await clients.get()
        yield clients


async def cost_of(run_round):
    for _ in range(WARM_UP_ROUNDS):
        await run_round()
        await asyncio.sleep(QUIET_SECONDS)
    costs = []
    for _ in range(ROUNDS):
        with counting() as cost:
            await run_round()
            await asyncio.sleep(QUIET_SECONDS)
        costs.append(cost)
    return min(costs, key=lambda each: (each.calls.total(), each.instructions.total())).per_request(CONNECTIONS)


@pytest.mark.parametrize("kind", ["get", "consistent_get", "put", "woken_query", "health", "changed_health"])
async def test_the_instructions_of_each_frequent_request_match_its_budget(clients, kind):
    check_budget(kind, await cost_of(getattr(clients, kind)))


async def test_many_extra_calls_in_a_get_are_reported_by_name_but_one_is_within_the_budget(clients, monkeypatch):
    budget, find = await cost_of(clients.get), Router.find
    assert await cost_of(clients.get) == budget
    monkeypatch.setattr(Router, "find", lambda router, path: to_text(path) and find(router, path))
    assert deviation(await cost_of(clients.get), budget) == ""
    monkeypatch.setattr(Router, "find", lambda router, path: all(map(to_text, [path] * 30)) and find(router, path))
    assert "+30.00  codec.utf8:to_text" in deviation(await cost_of(clients.get), budget)


@pytest.mark.parametrize(("instructions", "deviates"), [(94, True), (96, False), (104, False), (106, True)])
def test_a_cost_deviates_by_5_percent_of_its_instructions_whatever_its_calls(instructions, deviates):
    cost, budget = Cost(Counter(f=20), Counter(f=instructions)), Cost(Counter(f=10), Counter(f=100))
    assert bool(deviation(cost, budget)) is deviates
