"""What client agents may write."""

from __future__ import annotations

import asyncio
from typing import Any, TypeVar

import msgspec
import pytest

from pyconsul.model.catalog import Node, Service
from pyconsul.net.method import Method
from pyconsul.net.rpc import Reply, RpcServer
from pyconsul.rpc.forwarding.anti_entropy import CLIENT_APPLY, CLIENT_CATALOG, AntiEntropyHandlers
from pyconsul.rpc.forwarding.first_release import FirstReleaseHandlers
from pyconsul.rpc.forwarding.http_messages import encode
from pyconsul.rpc.forwarding.http_service import HttpService
from pyconsul.server.backend import ReadMode
from pyconsul.state.fsm import commands
from pyconsul.state.fsm.commands import AnyCommand, KVSet, Register
from pyconsul.system.clock import SystemClock
from pyconsul.system.time_slices import TimeSlices
from pyconsul.testing.local_backend import LocalBackend
from tests.kit.memory import MemoryAgent

A = TypeVar("A")


def nested(levels: int) -> Any:
    value: Any = "web"
    for _ in range(levels):
        value = [value]
    return value


def proxy(levels: int) -> Register:
    settings = {"DestinationServiceName": "web", "Config": {"deep": nested(levels)}}
    return Register(Node("", "n1", "10.0.0.1", "dc1"), Service("n1", "px", "px", kind="connect-proxy", proxy=settings))


class Connection:
    """The part of a FrameConnection that this needs."""

    from_server = closed = False
    address = "10.0.0.1"

    def time_slices_under(self, parent: TimeSlices) -> TimeSlices:
        return parent.child()


def served(server: RpcServer, method: Method[A, Any], argument: A, reply: Reply) -> None:
    connection: Any = Connection()
    server.serve(connection, method.name, method.write(argument), reply)


@pytest.mark.parametrize(
    ("command", "allowed"), [(proxy(100), True), (proxy(900), False), (KVSet(b"a", b"1"), False)], ids=str
)
async def test_client_apply_accepts_registrations_but_not_kv_writes_or_excessive_nesting(
    command: AnyCommand, allowed: bool
) -> None:
    server, backend = RpcServer(), LocalBackend()
    AntiEntropyHandlers(server, backend.consensus, None)
    answers: list[object] = []
    served(server, CLIENT_APPLY, ("", commands.encode(command)), lambda failure, result: answers.append(failure))
    while not answers:
        await asyncio.sleep(0)
    assert (answers[0] is None) is allowed


async def test_the_client_catalog_rpc_returns_only_the_named_node_and_its_services() -> None:
    server, backend = RpcServer(), LocalBackend()
    AntiEntropyHandlers(server, backend.consensus, None)
    for name in ("n1", "n2"):
        backend.consensus.apply(Register(Node("", name, "10.0.0.1", "dc1"), Service(name, "web", "web")))
    answers: list[bytes] = []
    argument = "", "N1", ReadMode.DEFAULT
    served(server, CLIENT_CATALOG, argument, lambda failure, result: answers.append(result))
    while not answers:
        await asyncio.sleep(0)
    found = CLIENT_CATALOG.read_result(answers[0])
    assert [each.node for each in found.nodes] == [each.node for each in found.services] == ["n1"]


NODE = ["", "n1", "10.0.0.1", "dc1", None, None, 0, 0]
COORDINATE = b'{"Node": "n1", "Coord": {"Vec": [0, 0, 0, 0, 0, 0, 0, 0], "Error": 1.5}}'
UPDATE = [7, "n1", b"PUT", b"/v1/coordinate/update", {b"x-consul-token": b""}, COORDINATE, len(COORDINATE)]
REGISTER = [32, NODE, None, [], False]


@pytest.mark.parametrize(
    ("register", "read", "update", "answer"),
    [
        (REGISTER, ["n1", "leader"], UPDATE, [200, b"", False, 0, b""]),
        (["", encode(REGISTER)], ["", "n1", "leader"], [*UPDATE, False], [200, b"", False, b"", False, None]),
    ],
    ids=["e6af4c5", "cd6912d"],
)
async def test_node_sync_calls_in_the_formats_of_earlier_releases_are_served(
    register: list[Any], read: list[Any], update: list[Any], answer: list[Any]
) -> None:
    server, backend, clock = RpcServer(), LocalBackend(), SystemClock()
    http = HttpService(MemoryAgent(backend=backend).forwarded.serve, TimeSlices(clock))
    http.register(server)
    FirstReleaseHandlers(server, http, AntiEntropyHandlers(server, backend.consensus, None))
    connection: Any = Connection()
    answers: asyncio.Queue[Any] = asyncio.Queue()

    async def said(name: str, argument: list[Any]) -> Any:
        server.serve(connection, name, encode(argument), lambda failure, result: answers.put_nowait(failure or result))
        answer = await answers.get()
        assert isinstance(answer, bytes), answer
        return msgspec.msgpack.decode(answer)

    assert await said("client.apply", register) is True
    nodes, services, checks = await said("client.catalog", read)
    assert (nodes[0][:2], services, checks) == (NODE[:2], [], [])
    assert await said("http", update) == answer
    backend.consensus.close()
