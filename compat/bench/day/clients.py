"""Sends requests as programs written in Go do: with gzip, on connections that stay open, and as blocking queries."""

import asyncio
import socket
from collections.abc import Awaitable, Iterable
from typing import Any, NamedTuple

import aiohttp
import dns.message
import msgspec

from compat.bench.day.answers import Answers
from compat.bench.load import DNS_PORT
from compat.bench.peers import PeerProcess

ANSWER_SECONDS_MAX = 60.0
LONGEST_WAIT = "600000ms"
EDNS_PAYLOAD_BYTES = 1232


def http_session() -> aiohttp.ClientSession:
    """Returns a session that opens as many connections as are needed at once, and keeps them."""
    return aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(limit=0, keepalive_timeout=3600),
        timeout=aiohttp.ClientTimeout(),
        headers={"User-Agent": "Go-http-client/1.1", "Accept-Encoding": "gzip"},
        skip_auto_headers=("Accept", "Content-Type"),
    )


async def concurrently(jobs: Iterable[Awaitable[object]], at_once: int = 8) -> None:
    """Starts the jobs in their order, so that a seed leads to the same random choices with every program."""
    waiting = iter(jobs)

    async def work() -> None:
        for job in waiting:
            await job

    async with asyncio.TaskGroup() as workers:
        for _ in range(at_once):
            workers.create_task(work())


class IndexedBody(NamedTuple):
    """A response: its ``X-Consul-Index``, or else 0, and its decompressed body."""

    consul_index: int
    body: bytes


class AgentClient:
    """The HTTP API and the DNS of one agent. Paths begin after ``/v1/``."""

    def __init__(self, agent: PeerProcess, session: aiohttp.ClientSession, answers: Answers) -> None:
        self._address = agent.address
        self._base_url = f"http://{agent.address}:{agent.http_port}/v1/"
        self._session = session
        self._answers = answers

    async def send(self, method: str, path: str, token: str, body: bytes | None = None) -> IndexedBody:
        """Waits without a limit. Raises RuntimeError unless the status is 200, or 404 for a GET."""
        url = self._base_url + path
        async with self._session.request(method, url, data=body, headers={"X-Consul-Token": token}) as response:
            received = await response.read()
        if response.status != 200 and (method, response.status) != ("GET", 404):
            raise RuntimeError(f"{method} {url}: {response.status} {received[:200]!r}")
        return IndexedBody(int(response.headers.get("X-Consul-Index", 0)), received)

    async def call(self, method: str, path: str, token: str, body: bytes | None = None) -> bytes:
        async with asyncio.timeout(ANSWER_SECONDS_MAX):
            return (await self.send(method, path, token, body)).body

    async def put(self, path: str, token: str, body: object = None) -> Any:
        """Sends a body that is not bytes as JSON, and returns the decoded response."""
        encoded = body if body is None or isinstance(body, bytes) else msgspec.json.encode(body)
        return msgspec.json.decode(await self.call("PUT", path, token, encoded) or b"null")

    async def read(self, path: str, token: str) -> None:
        """Adds the response to the answers that are compared."""
        self._answers.add_json(path, await self.call("GET", path, token))

    def resolve(self, name: str, kind: str, has_edns: bool) -> Awaitable[None]:
        """Encodes the question at once, which is slow. It is sent when the result is awaited."""
        query = dns.message.make_query(name, kind)
        query.use_edns(has_edns, payload=EDNS_PAYLOAD_BYTES)
        return self._ask_dns(f"DNS {kind} {name}", query.to_wire())

    async def _ask_dns(self, question: str, datagram: bytes) -> None:
        """Asks from a new UDP port, as resolvers do, and adds the response to the answers that are compared."""
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as udp:
            udp.sendto(datagram, (self._address, DNS_PORT))
            async with asyncio.timeout(ANSWER_SECONDS_MAX):
                self._answers.add_dns(question, await asyncio.get_running_loop().sock_recv(udp, EDNS_PAYLOAD_BYTES))


class StandingQuery:
    """A blocking query that is sent again each time that the day has taken its response.

    ``latest`` is the last response that has arrived. The request that waits for the next one runs in ``tasks``.
    """

    def __init__(self, client: AgentClient, path: str, token: str, tasks: asyncio.TaskGroup) -> None:
        self.path = path
        self.latest = IndexedBody(0, b"")
        self._client = client
        self._token = token
        self._tasks = tasks
        self._waiting: asyncio.Task[None] | None = None

    async def take_response(self) -> None:
        """The first call sends the query without an index. Raises RuntimeError if no response comes."""
        try:
            await asyncio.wait_for(self._waiting or self._fetch(self.path), ANSWER_SECONDS_MAX)
        except TimeoutError:
            raise RuntimeError(f"the blocking query {self.path} has not woken") from None
        self._waiting = self._tasks.create_task(self._fetch(self._blocking_path(LONGEST_WAIT)))

    async def time_out(self, wait: str) -> None:
        """Sends a copy of the query that waits only so long."""
        await self._client.call("GET", self._blocking_path(wait), self._token)

    def stop(self) -> None:
        if self._waiting:
            self._waiting.cancel()

    async def _fetch(self, path: str) -> None:
        self.latest = await self._client.send("GET", path, self._token)

    def _blocking_path(self, wait: str) -> str:
        return f"{self.path}{'&' if '?' in self.path else '?'}index={self.latest.consul_index}&wait={wait}"
