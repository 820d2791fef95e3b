"""Short-lived jobs. Each has new names, and removes what it has made or lets it expire."""

import asyncio
import json
import socket

import dns.message
import dns.rcode

from tests.kit.processes import HTTP_PORT, MANAGEMENT

LANES = 48
UVLOOP_ADDRESSES_MAX = 2048
DNS_PORT, CLOSED_PORT = 8600, 8601
RULES = """
key_prefix "jobs/NAME/" { policy = "write" }
service_prefix "" { policy = "write" }
session_prefix "" { policy = "write" }
node_prefix "" { policy = "read" }
"""


def fill_address_cache(address: str) -> None:
    """Sends DNS queries from so many ports that uvloop's cache of addresses in the agent is full.

    Its size is compiled in, so ``small_agent.py`` cannot lower it. While it fills, it looks like a leak.
    """
    query = dns.message.make_query("consul.service.consul", "A").to_wire()
    ports: set[int] = set()
    while len(ports) < UVLOOP_ADDRESSES_MAX:
        with socket.socket(type=socket.SOCK_DGRAM) as udp:
            udp.settimeout(60)
            udp.sendto(query, (address, DNS_PORT))
            udp.recv(4096)
            ports.add(udp.getsockname()[1])


class Workload:
    """``operations``: the HTTP requests and DNS queries so far."""

    def __init__(self, agents):
        self.agents = agents
        self.jobs = self.operations = 0

    async def run_until(self, operations):
        async def lane():
            while self.operations < operations:
                self.jobs += 1
                await Job(self, self.jobs).run()

        await asyncio.gather(*(lane() for _ in range(LANES)))


class Job:
    """Uses one agent: a connection for its own requests, and another for each blocking query."""

    def __init__(self, workload, number):
        self.workload = workload
        self.turn, position = divmod(number, len(workload.agents))
        self.address = workload.agents[position].address
        self.name = f"job-{number}"
        self.prefix = f"/v1/kv/jobs/{self.name}/"
        self.token = MANAGEMENT
        self.index = ""
        self.connections = []

    async def connect(self, port=HTTP_PORT):
        self.connections.append(await asyncio.open_connection(self.address, port))
        return self.connections[-1]

    def send(self, writer, method, path, body=None, token=""):
        self.workload.operations += 1
        text = "" if body is None else json.dumps(body)
        head = f"Host: a\r\nX-Consul-Token: {token or self.token}\r\nContent-Length: {len(text)}"
        writer.write(f"{method} {path} HTTP/1.1\r\n{head}\r\n\r\n{text}".encode())

    async def receive(self, reader, path, statuses=(200,)):
        first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().lower().strip().split("\r\n")
        headers = dict(line.split(": ", 1) for line in lines)
        body, status = await reader.readexactly(int(headers["content-length"])), int(first.split()[1])
        assert status in statuses, f"{path} at {self.address}: {status} {body}"
        self.index = headers.get("x-consul-index", "")
        return json.loads(body) if body and status == 200 else None

    async def call(self, method, path, body=None, token="", statuses=(200,)):
        reader, writer = self.connections[0]
        self.send(writer, method, path, body, token)
        return await self.receive(reader, path, statuses)

    async def read_pipelined(self, paths):
        reader, writer = self.connections[0]
        for path in paths:
            self.send(writer, "GET", path)
        for path in paths:
            await self.receive(reader, path)

    async def block_on(self, path):
        """Starts a blocking query, and returns where its response arrives."""
        await self.call("GET", path)
        reader, writer = await self.connect()
        self.send(writer, "GET", f"{path}&index={self.index}&wait=10m")
        return reader

    async def run(self):
        await self.connect()
        policy = await self.call(
            "PUT", "/v1/acl/policy", {"Name": self.name, "Rules": RULES.replace("NAME", self.name)}
        )
        token = await self.call("PUT", "/v1/acl/token", {"Policies": [{"Name": self.name}], "ExpirationTTL": "1h"})
        expiring = {"ServiceIdentities": [{"ServiceName": self.name}], "ExpirationTTL": "2s"}
        secret = (await self.call("PUT", "/v1/acl/token", expiring))["SecretID"]
        await self.call("GET", self.prefix, token=secret, statuses=(403,))
        await self.call("GET", self.prefix, token=self.name, statuses=(403,))
        self.token = token["SecretID"]
        if self.turn % 4 == 0:  # it ends when its token is deleted
            reader, writer = await self.connect()
            self.send(writer, "GET", f"/v1/stream?kv=jobs/{self.name}/&service={self.name}")
            assert b" 200 " in await reader.readline()
        await self.use_keys()
        await self.use_lock()
        await self.use_service()
        await self.call("DELETE", f"{self.prefix}?recurse")
        await self.call("DELETE", f"/v1/acl/token/{token['AccessorID']}", token=MANAGEMENT)
        await self.call("DELETE", f"/v1/acl/policy/{policy['ID']}", token=MANAGEMENT)
        for _, writer in self.connections:
            writer.close()

    async def use_keys(self):
        for number in range(3):
            key = f"{self.prefix}{number}"
            await self.call("GET", key, statuses=(404,))
            await self.call("PUT", key, "v" * 100)
            await self.read_pipelined(3 * [key + query for query in ("", "?stale", "?consistent", "?raw", "?keys")])
        await self.call("GET", f"{key}?index={self.index}&wait=1ms")
        await self.block_on(f"{self.prefix}0?stale")
        abandoned = self.connections[-1][1]
        woken = await self.block_on(f"{self.prefix}?recurse")
        await self.call("DELETE", key)
        assert len(await self.receive(woken, self.prefix)) == 2
        abandoned.close()

    async def use_lock(self):
        session = (await self.call("PUT", "/v1/session/create", {"TTL": "1h", "LockDelay": "1ms"}))["ID"]
        assert await self.call("PUT", f"{self.prefix}lock?acquire={session}")
        await self.call("PUT", f"/v1/session/renew/{session}")
        await self.call("GET", f"/v1/session/info/{session}")
        if self.turn % 2:
            assert await self.call("PUT", f"{self.prefix}lock?release={session}")
            await self.call("PUT", "/v1/session/create", {"TTL": "1s"})
        await self.call("PUT", f"/v1/session/destroy/{session}")

    async def use_service(self):
        name, health = self.name, f"/v1/health/service/{self.name}"
        woken = await self.block_on(f"{health}?{('passing', 'stale', 'cached')[self.turn % 3]}")
        target = f"{self.address}:{HTTP_PORT if self.turn % 7 else CLOSED_PORT}"
        probe = {"TCP": target} if self.turn % 2 else {"HTTP": f"http://{target}/v1/status/leader"}
        service = {"Name": name, "Port": 80, "Checks": [{"CheckID": name, "TTL": "1h"}, {**probe, "Interval": "1s"}]}
        await self.call("PUT", "/v1/agent/service/register", service, MANAGEMENT)
        await self.call("PUT", f"/v1/agent/check/pass/{name}")
        await self.receive(woken, health)
        await self.call("GET", health)
        await self.call("GET", f"/v1/catalog/service/{name}")
        await self.use_dns()
        if self.turn % 5 == 0:
            await self.call("GET", f"/v1/agent/connect/ca/leaf/{name}")
        await self.call("PUT", f"/v1/agent/service/deregister/{name}")

    async def use_dns(self):
        loop, (reader, writer) = asyncio.get_running_loop(), await self.connect(DNS_PORT)
        for kind in ("A", "SRV"):
            query = dns.message.make_query(f"{self.name}.service.consul", kind).to_wire()
            writer.write(len(query).to_bytes(2) + query)
            responses = [await reader.readexactly(int.from_bytes(await reader.readexactly(2)))]
            with socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as udp:
                udp.sendto(query, (self.address, DNS_PORT))
                responses.append(await loop.sock_recv(udp, 4096))
            assert {each[3] & 15 for each in responses} <= {dns.rcode.NOERROR, dns.rcode.NXDOMAIN}
            self.workload.operations += len(responses)
