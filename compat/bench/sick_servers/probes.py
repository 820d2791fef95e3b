"""The columns of the matrix: clients that use a client agent in six ways at once, and note what they get."""

import asyncio
import itertools
import json
import threading
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

import aiohttp
import dns.asyncquery
import dns.exception
import dns.message
import dns.rcode

from compat.bench.sick_servers.cells import COLUMNS, STALE, WATCHED, Cell, Mark, cell
from compat.bench.sick_servers.hosts import Host
from pyconsul.testing.processes import wait_for
from tests.support.event_stream import events

EVERY_S = 0.25
TIMEOUT_S = 10.0
TTL_S = 10
DNS_PORT = 8600
NAME = "counter"
"""Of a key and of a service, which each change writes together. The port of the service is the change's number."""


class WrongResponse(Exception):
    """An error status, or stale data."""


FAILURES = (WrongResponse, aiohttp.ClientError, OSError, dns.exception.DNSException)


class Column:
    """What one kind of probe saw."""

    def __init__(self) -> None:
        self.demands: list[Mark] = []
        self.supplies: list[Mark] = []
        self.errors: list[tuple[float, str]] = []

    def supply(self, level: float) -> None:
        self.supplies.append(Mark(time.monotonic(), level))

    @contextmanager
    def noting_errors(self) -> Iterator[None]:
        try:
            yield
        except WrongResponse as error:
            self.errors.append((time.monotonic(), str(error)))
        except FAILURES as error:
            self.errors.append((time.monotonic(), f"{type(error).__name__}: {error}"[:200]))

    async def request(self, send: Callable[[], Awaitable[object]]) -> None:
        sent = time.monotonic()
        self.demands.append(Mark(sent, sent))
        with self.noting_errors():
            async with asyncio.timeout(TIMEOUT_S):
                await send()
            self.supply(sent)


class Probes:
    """Changes a key and a service at the ``healthy`` servers, and runs the clients of each agent."""

    def __init__(self, healthy: Sequence[Host], agents: dict[str, Host]) -> None:
        self.clients = {kind: Client(self, agent, kind) for kind, agent in agents.items()}
        self.acknowledged: list[Mark] = []
        self.indexes: dict[int, int] = {}
        """The Raft index of each acknowledged change, by its number."""
        self.writes = Column()
        self.lag_s = 0.0
        self._healthy = healthy
        self._numbers = itertools.count(1)
        self._stop = threading.Event()

    @contextmanager
    def running(self) -> Iterator[None]:
        """Enters when all probes have succeeded."""
        node = json.dumps({"Node": NAME, "Address": "127.0.0.1"}).encode()
        wait_for("the node is registered", lambda: self._healthy[0].request("PUT", "/v1/catalog/register", node).json())
        failures: list[BaseException] = []

        def probe() -> None:
            try:
                asyncio.run(self._run())
            except BaseException as error:
                failures.append(error)

        thread = threading.Thread(target=probe)
        thread.start()
        try:
            for kind, client in self.clients.items():
                for name, column in client.columns.items():
                    wait_for(f"{name} works at the agent of {kind}", lambda c=column: failures or c.supplies, 30)
            yield
        finally:
            self._stop.set()
            thread.join()
            if failures:
                raise failures[0]

    async def _run(self) -> None:
        """Requests are sent at a fixed rate, whether or not earlier ones have returned."""
        tasks: list[asyncio.Task[None]] = []
        connector, timeout = aiohttp.TCPConnector(limit=0), aiohttp.ClientTimeout()
        async with aiohttp.ClientSession(connector=connector, timeout=timeout) as self.http:
            for client in self.clients.values():
                tasks += map(asyncio.create_task, client.watchers())
            while not self._stop.is_set():
                tasks.append(asyncio.create_task(self.writes.request(self._change)))
                for client in self.clients.values():
                    tasks += map(asyncio.create_task, client.requests())
                due = time.monotonic() + EVERY_S
                await asyncio.sleep(EVERY_S)
                self.lag_s = max(self.lag_s, time.monotonic() - due)
            for task in tasks:
                task.cancel()
            for outcome in await asyncio.gather(*tasks, return_exceptions=True):
                if isinstance(outcome, Exception):
                    raise outcome

    async def ask(self, host: Host, method: str, path: str, body: object = None, backend: str = "") -> Any:
        """The JSON of a response with status 200. ``backend``: how Consul's agent must have got it."""
        async with self.http.request(method, host.http_url + path, json=body) as response:
            text = await response.text()
        if response.status != 200:
            raise WrongResponse(f"{response.status} {text.strip()}")
        if backend and response.headers.get("X-Consul-Query-Backend") != backend:
            raise WrongResponse(f"the backend is not {backend}")
        return json.loads(text)

    async def _change(self) -> None:
        number = next(self._numbers)
        service = {"ID": NAME, "Service": NAME, "Port": number}
        operations = [
            {"KV": {"Verb": "set", "Key": NAME, "Flags": number}},
            {"Service": {"Verb": "set", "Node": NAME, "Service": service}},
        ]
        done = await self.ask(self._healthy[number % len(self._healthy)], "PUT", "/v1/txn", operations)
        self.indexes[number] = done["Results"][0]["KV"]["ModifyIndex"]
        self.acknowledged.append(Mark(time.monotonic(), self.indexes[number]))

    def changes(self, began: float, end: float) -> Cell:
        return cell(self.writes.demands, self.writes.supplies, self.writes.errors, began, end)


class Client:
    """The probes at one client agent. ``kind``: pyconsul or consul."""

    def __init__(self, probes: Probes, agent: Host, kind: str) -> None:
        self.columns = {name: Column() for name in COLUMNS}
        self._probes, self._agent, self._kind = probes, agent, kind
        self._probed_session = self._new_session()
        self.held_session = self._new_session()
        """Is renewed only as often as an application does it."""

    def _new_session(self) -> str:
        body = json.dumps({"TTL": f"{TTL_S}s"}).encode()
        made = wait_for("a session is created", lambda: self._agent.request("PUT", "/v1/session/create", body).json())
        return made["ID"]

    def cells(self, began: float, end: float) -> dict[str, Cell]:
        cells = {}
        for name, column in self.columns.items():
            demands = self._probes.acknowledged if name in WATCHED else column.demands
            supplies = column.supplies
            if name == "DNS":
                supplies = [Mark(when, self._probes.indexes.get(int(number), 0)) for when, number in supplies]
            cells[name] = cell(demands, supplies, column.errors, began, end)
        return cells

    def requests(self) -> list[Awaitable[None]]:
        return [
            self.columns["read"].request(self._read),
            self.columns["write"].request(lambda: self._ask("PUT", f"/v1/kv/{self._kind}", time.monotonic())),
            self.columns["renewal"].request(lambda: self._ask("PUT", f"/v1/session/renew/{self._probed_session}")),
            self._look_up(),
        ]

    def watchers(self) -> list[Awaitable[None]]:
        stream = self._stream() if self._kind == "pyconsul" else self._streaming_query()
        return [self._blocking_query(), stream, self._hold_session()]

    async def _ask(self, method: str, path: str, body: object = None, backend: str = "") -> Any:
        return await self._probes.ask(self._agent, method, path, body, backend)

    async def _read(self) -> None:
        newest = max(self._probes.indexes.values(), default=0)
        (entry,) = await self._ask("GET", f"/v1/kv/{NAME}")
        if entry["ModifyIndex"] < newest:
            raise WrongResponse(STALE)

    async def _look_up(self) -> None:
        column = self.columns["DNS"]
        with column.noting_errors():
            question = dns.message.make_query(f"{NAME}.service.consul.", "SRV")
            async with asyncio.timeout(TIMEOUT_S):
                response = await dns.asyncquery.udp(question, self._agent.address, port=DNS_PORT)
            if not response.answer:
                raise WrongResponse(f"{dns.rcode.to_text(response.rcode())} without an answer")
            column.supply(response.answer[0][0].port)

    async def _hold_session(self) -> None:
        """As Go's RenewPeriodic: after half the TTL, a second after an error, and without a timeout."""
        while True:
            try:
                await self._ask("PUT", f"/v1/session/renew/{self.held_session}")
                await asyncio.sleep(TTL_S / 2)
            except FAILURES:
                await asyncio.sleep(1)

    async def _blocking_query(self) -> None:
        column, index = self.columns["blocking query"], 1
        while True:
            with column.noting_errors():
                while True:
                    (entry,) = await self._ask("GET", f"/v1/kv/{NAME}?index={index}")
                    column.supply(index := entry["ModifyIndex"])
            await asyncio.sleep(EVERY_S)

    async def _streaming_query(self) -> None:
        column, index = self.columns["stream"], 1
        while True:
            with column.noting_errors():
                while found := await self._ask("GET", f"/v1/health/service/{NAME}?index={index}", backend="streaming"):
                    column.supply(index := found[0]["Service"]["ModifyIndex"])
                raise WrongResponse("no instance")
            await asyncio.sleep(EVERY_S)

    async def _stream(self) -> None:
        """Reconnects as an EventSource does, after the time that ``retry:`` names. Each end counts as an error."""
        column, resume, retry_s = self.columns["stream"], {}, EVERY_S
        while True:
            with column.noting_errors():
                url = f"{self._agent.http_url}/v1/stream?kv={NAME}"
                async with self._probes.http.get(url, headers=resume) as response:
                    if response.status != 200:
                        raise WrongResponse(f"{response.status} {await response.text()}")
                    while (block := await response.content.readuntil(b"\n\n")).endswith(b"\n\n"):
                        lines = block.splitlines(keepends=True)
                        retry_s = next((int(each[6:]) / 1000 for each in lines if each.startswith(b"retry:")), retry_s)
                        (event,) = events(lines)
                        if event.id is not None:
                            resume = {"Last-Event-ID": str(event.id)}
                        if event.name == "end":
                            raise WrongResponse(f"end: {event.data['Error']}")
                        if event.name in ("snapshot", "change"):
                            for change in event.data["Changes"]:
                                column.supply(change["KV"]["ModifyIndex"])
                raise WrongResponse("the response has ended")
            await asyncio.sleep(retry_s)
