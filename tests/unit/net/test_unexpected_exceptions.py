"""An unexpected exception is logged, fails one request or connection, and leaves the next one working."""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from pyconsul.errors import InvariantError, RpcError
from pyconsul.net.connection import FrameConnection
from pyconsul.net.dial import Dialer
from pyconsul.net.frames import RPC_PROTOCOL
from pyconsul.net.http.connection import ServerConnection
from pyconsul.net.http.protocol import HttpProtocol
from pyconsul.net.listener import Listener
from pyconsul.net.method import Method
from pyconsul.net.raft_transport import RaftTransport
from pyconsul.net.rpc import GET_VERSION, RpcServer
from pyconsul.net.rpc_client import RpcClient
from pyconsul.rpc.forwarding.tokens import RemoteResolver
from pyconsul.rpc.wire.client import ConsulRpcClient
from pyconsul.server.peer_rpc.rpc_replies import ReplyTasks
from pyconsul.system.clock import SystemClock
from pyconsul.system.failures import INTERNAL
from pyconsul.system.retry import RetryPolicy
from pyconsul.telemetry.metrics import Metrics
from tests.support.faults import raise_once
from tests.unit.net.http.wire import http_port

BUGGY = Method[None, None]("buggy", 1)
GET = b"GET /v1/status/leader HTTP/1.1\r\nHost: a\r\n\r\n"


@pytest.fixture(autouse=True)
def _is_logged(caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    yield
    assert any(record.exc_info for record in caplog.get_records("call"))


@pytest.fixture
def rpc() -> RpcServer:
    return RpcServer()


@pytest.fixture
async def client(rpc: RpcServer) -> AsyncIterator[RpcClient]:
    listener = Listener(logging.getLogger("test"))
    listener.protocols[RPC_PROTOCOL] = rpc.accept
    client = RpcClient(f"127.0.0.1:{await listener.start('127.0.0.1', 0)}")
    yield client
    client.close()
    await listener.stop()


@pytest.mark.parametrize(
    "handler",
    [
        Mock(side_effect=KeyError("secret")),
        lambda _, reply: ReplyTasks().start(AsyncMock(side_effect=KeyError("secret"))(), reply),
        lambda _, reply: ReplyTasks().start(AsyncMock(side_effect=InvariantError("secret"))(), reply),
        lambda _, reply: ReplyTasks().start(AsyncMock(return_value=object())(), reply),
    ],
    ids=["at once", "in a task", "an invariant", "a result that cannot be encoded"],
)
async def test_an_unexpected_exception_in_an_rpc_handler_gives_the_caller_an_internal_error(
    rpc: RpcServer, client: RpcClient, handler: Any
) -> None:
    rpc.register(BUGGY, handler)
    with pytest.raises(RpcError, match=f"^{INTERNAL}$"):
        await client.invoke(BUGGY, None)
    assert await client.invoke(GET_VERSION, None)


@pytest.mark.parametrize(("owner", "name"), [(Dialer, "reach"), (Listener, "_accept")])
async def test_rpc_client_redials_after_an_exception_in_dial_or_accept(
    monkeypatch: pytest.MonkeyPatch, rpc: RpcServer, owner: type, name: str
) -> None:
    raise_once(monkeypatch, owner, name)
    listener = Listener(logging.getLogger("test"))
    listener.protocols[RPC_PROTOCOL] = rpc.accept
    client = RpcClient(f"127.0.0.1:{await listener.start('127.0.0.1', 0)}")
    with pytest.raises(RpcError, match="failed to get conn"):
        await client.invoke(GET_VERSION, None)
    assert await client.invoke(GET_VERSION, None)
    client.close()
    await listener.stop()


async def test_connection_is_closed_when_its_write_raises() -> None:
    closed = asyncio.get_running_loop().create_future()
    connection = FrameConnection(Mock(), lambda _, reason: closed.set_result(reason))
    connection.connection_made(
        Mock(get_extra_info=lambda name: None, get_write_buffer_size=int, write=Mock(side_effect=MemoryError))
    )
    connection.send(b"frame")
    assert await asyncio.wait_for(closed, 30) == INTERNAL


@pytest.mark.consensus
async def test_raft_peer_is_redialed_after_an_exception_in_the_dial(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyconsul.net.raft_transport.REDIAL", RetryPolicy(0.0))
    delivered = asyncio.Event()
    dialer = Mock(dial=AsyncMock(side_effect=[MemoryError, Mock(in_flight=None, send_now=lambda _: delivered.set())]))
    transport = RaftTransport(logging.getLogger("test"), dialer)
    transport.on_lost = lambda address: transport.send(address, b"again")
    transport.send("peer:8300", b"first")
    await asyncio.wait_for(delivered.wait(), 30)
    assert dialer.dial.await_count == 2
    transport.close()


async def test_failed_wan_dial_fails_all_pending_calls_even_if_a_callback_raises() -> None:
    client = ConsulRpcClient("peer:8300", Mock(reach=AsyncMock(side_effect=MemoryError)))
    failed = asyncio.get_running_loop().create_future()
    client.call("Status.Ping", {}, Mock(side_effect=KeyError))
    client.call("Status.Ping", {}, failed.set_result)
    assert isinstance(await asyncio.wait_for(failed, 30), RpcError)


@pytest.mark.access_control
async def test_acl_token_is_fetched_again_after_an_exception_in_the_fetch() -> None:
    ask = AsyncMock(side_effect=MemoryError)
    resolver = RemoteResolver(ask, SystemClock(), 30, "deny", default=False, metrics=Metrics())
    for _ in range(2):
        failed = asyncio.get_running_loop().create_future()
        fetch: Callable[[Any], None] | None = resolver.prefetch("secret")
        assert fetch is not None
        fetch(failed.set_result)
        assert str(await asyncio.wait_for(failed, 30)) == INTERNAL
    assert ask.await_count == 2


@pytest.mark.parametrize(
    ("owner", "name"),
    [
        (HttpProtocol, "__init__"),
        (ServerConnection, "next_event"),
        (ServerConnection, "respond"),
        (HttpProtocol, "write_out"),
    ],
)
async def test_exception_closes_one_http_connection_and_the_next_is_served(
    monkeypatch: pytest.MonkeyPatch, owner: type, name: str
) -> None:
    async with http_port() as here:
        raise_once(monkeypatch, owner, name)
        with pytest.raises((EOFError, ConnectionError)):
            await (await here.connect()).ask(GET)
        assert (await (await here.connect()).ask(GET))[0] == 200
