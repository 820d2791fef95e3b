"""A client agent and three servers with ACLs: whole agents on virtual time."""

import asyncio
import json
import logging
import re
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import count

from pyconsul.agent.context import Environment
from pyconsul.agent.open_client import open_client
from pyconsul.agent.open_server import open_server
from pyconsul.agent.supervisor import Supervisor
from pyconsul.config.build import load
from tests.kit.cluster_host import replace_host
from tests.kit.virtual_time import until
from tests.support.seeds import seeded_random

HOSTS, AGENT = ("127.0.0.1", "127.0.0.2", "127.0.0.3"), "127.0.0.4"
ROOT, TOKEN = (f"{number}1111111-2222-3333-4444-555555555555" for number in (1, 2))
SETTINGS = "ports { dns = -1, serf_wan = -1 } connect { enabled = false }"
ACL = f'acl {{ enabled = true, default_policy = "deny", tokens {{ initial_management = "{ROOT}", agent = "{ROOT}" }} }}'


class Deployment:
    """A program's connection to its client agent, and a token that may write below ``app/``."""

    def __init__(self, agent, servers, stack):
        self.agent, self.servers = agent, servers
        self.connection = None
        self.writes = count()
        self._stack = stack

    async def connect(self, host):
        reader, writer = await asyncio.open_connection(host, 8500)
        self._stack.callback(writer.close)
        return reader, writer

    def host_of(self, role):
        return next(host for host, each in self.servers.items() if each.consensus.is_leader == (role == "leader"))

    def use(self, role):
        """Makes the client agent use the leader or a follower."""
        host = self.host_of(role)
        self.agent.rpc.servers.prefer(f"{host}:8300")
        return self.servers[host]

    async def send(self, method, target, body="", token=TOKEN, connection=None):
        """Returns the status and the body."""
        reader, writer = connection or self.connection
        head = f"{method} {target} HTTP/1.1\r\nHost: localhost\r\nX-Consul-Token: {token}\r\n"
        writer.write(f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode())
        head = (await reader.readuntil(b"\r\n\r\n")).decode()
        return int(head.split()[1]), await reader.readexactly(int(re.search(r"Content-Length: (\d+)", head)[1]))

    async def ask(self, *request, **options):
        status, body = await self.send(*request, **options)
        assert status == 200, body
        return json.loads(body or "null")

    async def get(self):
        (entry,) = await self.ask("GET", "/v1/kv/app/0")
        return entry["ModifyIndex"]

    async def put(self):
        await self.ask("PUT", "/v1/kv/app/0", "v" * (50 + next(self.writes) % 100))


@asynccontextmanager
async def deployed(tmp_path, monkeypatch):
    replace_host(monkeypatch)
    random, agents = seeded_random(1), {}
    async with AsyncExitStack() as stack:
        for number, host in enumerate((*HOSTS, AGENT)):
            (folder := tmp_path / host).mkdir()
            open_agent, role = (open_client, "") if host == AGENT else (open_server, "-server -bootstrap-expect=3")
            flags = f"{role} -node=n{number} -bind={host} -client={host} -retry-join={HOSTS[0]}"
            config = load([*flags.split(), f"-data-dir={folder}", f"-hcl={SETTINGS}", f"-hcl={ACL}"])
            node_id = f"00000000-0000-4000-8000-{number:012}"
            environment = Environment(node_id, folder, Supervisor(logging.getLogger("agent")), random=random)
            agent = agents[host] = await open_agent(config, environment)
            stack.push_async_callback(agent.stop)
            await agent.start()
        client = agents.pop(AGENT)
        await until(lambda: all(each.consensus.store.history.on for each in agents.values()), "the key history")
        await asyncio.sleep(5)  # the agents register themselves
        made = Deployment(client, agents, stack)
        made.connection = await made.connect(AGENT)
        policy = {"Name": "app", "Rules": 'key_prefix "app/" { policy = "write" }'}
        await made.ask("PUT", "/v1/acl/policy", json.dumps(policy), ROOT)
        await made.ask(
            "PUT",
            "/v1/acl/token",
            json.dumps({"SecretID": TOKEN, "Policies": [{"Name": "app"}]}),
            ROOT,
        )
        await made.put()
        yield made
