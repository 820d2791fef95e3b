"""How connections begin and end: clients that leave, a server that stops."""

import asyncio
import contextlib
import socket
import struct
from pathlib import Path

import pytest

from pyconsul.api.app import App
from pyconsul.api.blocking import in_task
from pyconsul.api.call import Call
from pyconsul.net.http.response import Response
from pyconsul.net.loop import loop_factory
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import META
from tests.kit.virtual_time import until
from tests.unit.net.http.wire import DEADLINE_S, Peer, http_port


async def test_response_is_delivered_after_the_client_half_closes() -> None:
    async with http_port() as here:
        peer = await here.connect()
        peer.writer.write(b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n1")
        peer.writer.write_eof()
        assert (await peer.answer())[2] == b"true"
        assert await peer.rest() == b""


async def test_response_that_waits_for_the_leader_is_delivered_after_the_client_half_closes() -> None:
    async with http_port() as here:
        consensus, asked = here.backend.consensus, asyncio.get_running_loop().create_future()
        consensus.is_leader = False
        consensus.read_then = lambda mode, done: asked.set_result(done)  # type: ignore[method-assign]
        peer = await here.connect()
        peer.writer.write(b"GET /v1/catalog/nodes HTTP/1.1\r\nHost: x\r\n\r\n")
        peer.writer.write_eof()
        tell = await asked
        [connection] = here.server.connections
        await until(lambda: connection._eof, "the server knows of the end")
        tell(META)
        assert (await peer.answer())[0] == 200


async def test_stopping_server_finishes_a_partly_received_request() -> None:
    async with http_port() as here:
        writes, idle = await here.connect(), await here.connect()
        writes.writer.write(b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n1")
        await until(lambda: len(here.server.reading) == 1 and len(here.server.connections) == 2, "it has begun")
        closing = asyncio.create_task(here.server.close(DEADLINE_S))
        assert await idle.rest() == b""
        writes.writer.write(b"2")
        status, head, body = await writes.answer()
        assert (status, head["Connection"], body) == (200, "close", b"true")
        await closing


async def test_started_write_request_completes_after_its_client_disconnects() -> None:
    async with http_port() as here:
        begun, goes_on, left = asyncio.Event(), asyncio.Event(), asyncio.Event()

        async def leave() -> None:
            begun.set()
            await goes_on.wait()
            left.set()

        here.backend.agent.leave = leave  # type: ignore[method-assign]
        peer = await here.connect()
        peer.writer.write(b"PUT /v1/agent/leave HTTP/1.1\r\nHost: x\r\n\r\n")
        await begun.wait()
        peer.writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        peer.writer.transport.abort()
        await until(lambda: not here.server.connections, "the connection is gone")
        goes_on.set()
        async with asyncio.timeout(DEADLINE_S):
            await left.wait()


async def test_idle_connection_releases_the_last_request_body() -> None:
    async with http_port() as here:
        peer = await here.connect()
        body = b"x" * 100_000
        assert (await peer.ask(b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 100000\r\n\r\n" + body))[0] == 200
        [connection] = here.server.connections
        assert not connection._http.request.body and not connection._http._data


async def test_large_request_head_is_freed_when_idle_and_budgeted_during_a_blocking_query() -> None:
    async with http_port() as here:
        peer = await here.connect()
        long = b"x" * 1_000_000
        await peer.ask(b"GET /v1/kv/%b HTTP/1.1\r\nHost: x\r\n\r\n" % long)
        await peer.ask(b"GET /v1/kv/a HTTP/1.1\r\nHost: x\r\nX-Large: %b\r\n\r\n" % long[:900_000])
        [connection] = here.server.connections
        held = connection._http
        assert (
            not held._data and not held.request.target and not held._tail.headers and not here.server.unfinished.bytes
        )
        peer.writer.write(b"GET /v1/kv/%b?index=99 HTTP/1.1\r\nHost: x\r\n\r\n" % long)
        await until(lambda: here.server.unfinished.bytes > 900_000, "what a waiting read holds is counted")


async def test_large_body_counts_against_the_buffer_budget_until_the_response() -> None:
    async with http_port() as here:
        consensus, writes = here.backend.consensus, []
        submit = consensus.submit
        consensus.submit = lambda *write: writes.append(write)  # type: ignore[method-assign]
        peer = await here.connect()
        body = b'{"Node":"n","Address":"1.2.3.4","Check":{"Name":"c","Output":"%b"}}' % (b"x" * 1_000_000)
        put = b"PUT /v1/catalog/register HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n" % len(body)
        peer.writer.write(put + body)
        await until(lambda: bool(writes), "the write waits")
        assert here.server.unfinished.bytes > 1_000_000
        submit(*writes.pop())
        assert (await peer.answer())[0] == 200
        await until(lambda: not here.server.unfinished.bytes, "an answered one is not held")


async def test_resetting_the_connection_early_does_not_bypass_allow_write_http_from() -> None:
    async with http_port(agent_config(http_config={"allow_write_http_from": ["192.0.2.0/24"]})) as here:
        for _ in range(20):
            with socket.create_connection(("127.0.0.1", here.port)) as client:
                client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                client.sendall(b"PUT /v1/kv/x HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n1")
        assert (await (await here.connect()).ask(b"GET /v1/kv/x HTTP/1.1\r\nHost: x\r\n\r\n"))[0] == 404


async def test_upload_completes_after_the_client_half_closes(monkeypatch: pytest.MonkeyPatch) -> None:
    goes_on = asyncio.Event()

    async def counted(call: Call) -> Response:
        await goes_on.wait()
        return Response(200, str(sum([len(piece) async for piece in call.pieces()])).encode())

    async with http_port() as here:
        assert isinstance(here.server.app, App)
        route, _ = here.server.app._router.find(b"/v1/snapshot") or (None, 0)
        assert route is not None
        monkeypatch.setattr(route.endpoints[b"PUT"], "respond", lambda call: in_task(counted(call)))
        peer = await here.connect()
        peer.writer.write(b"PUT /v1/snapshot HTTP/1.1\r\nHost: x\r\nContent-Length: 30000\r\n\r\n" + b"x" * 30_000)
        peer.writer.write_eof()
        await until(lambda: any(each._eof for each in here.server.connections), "the server knows of the end")
        goes_on.set()
        assert (await peer.answer())[2] == b"30000"


async def test_all_requests_pipelined_before_a_half_close_are_answered() -> None:
    async with http_port() as here:
        peer = await here.connect()
        peer.writer.write(b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n1" * 1000)
        peer.writer.write_eof()
        assert (await peer.rest()).count(b"\r\n\r\ntrue") == 1000


async def test_blocking_query_releases_its_watch_when_the_client_disconnects() -> None:
    async with http_port() as here:
        peer = await here.connect()
        peer.writer.write(b"GET /v1/kv/a?index=99&wait=5m HTTP/1.1\r\nHost: x\r\n\r\n")
        watches = here.backend.consensus.store.watches
        await until(lambda: len(watches) == 1, "the read waits")
        await peer.close()
        await until(lambda: not here.server.connections, "the connection is gone")
        assert len(watches) == 0


async def test_query_that_starts_blocking_after_a_half_close_releases_its_watch_and_connection() -> None:
    async with http_port() as here:
        consensus, asked = here.backend.consensus, asyncio.get_running_loop().create_future()
        consensus.is_leader = False
        consensus.read_then = lambda mode, done: asked.set_result(done)  # type: ignore[method-assign]
        peer = await here.connect()
        peer.writer.write(b"GET /v1/kv/a?index=99&wait=5m HTTP/1.1\r\nHost: x\r\n\r\n")
        peer.writer.write_eof()
        tell_index = await asked
        await until(lambda: bool(here.server.half_closed), "the server knows of the end")
        here.server.sweep(asyncio.get_running_loop().time())
        assert here.server.connections  # it may have news for a client that still reads
        tell_index(META)
        assert len(consensus.store.watches) == 1
        here.server.sweep(asyncio.get_running_loop().time())
        assert await peer.rest() == b""
        await until(lambda: not here.server.connections, "the connection is gone")
        assert len(consensus.store.watches) == 0 and not here.server.half_closed


async def test_shutdown_answers_blocking_queries_and_refuses_new_connections() -> None:
    async with http_port() as here:
        idle, waiting = await here.connect(), await here.connect()
        waiting.writer.write(b"GET /v1/kv/a?index=99&wait=5m HTTP/1.1\r\nHost: x\r\n\r\n")
        await until(lambda: len(here.backend.consensus.store.watches) == 1, "the read waits")
        await until(lambda: len(here.server.connections) == 2, "both are connected")
        await here.server.close()
        status, headers, _ = await waiting.answer()
        assert (status, headers["Connection"]) == (404, "close")
        assert await waiting.rest() == b""
        assert await idle.rest() == b""
        with pytest.raises(OSError):
            await here.connect()


async def test_unix_sockets_and_ipv6_are_served(tmp_path: Path) -> None:
    async with http_port() as here:
        path = str(tmp_path / "http.sock")
        await here.server.start(unix_sockets=[path])
        peer = Peer(*await asyncio.open_unix_connection(path))
        here.peers.append(peer)
        assert (await peer.ask(b"GET /v1/kv/a HTTP/1.1\r\nHost: x\r\n\r\n"))[0] == 404
        try:
            [(_, port)] = await here.server.start(["::1"], 0)
        except OSError:
            pytest.skip("no IPv6 on this machine")
        six = Peer(*await asyncio.open_connection("::1", port))
        here.peers.append(six)
        assert (await six.ask(b"GET /v1/kv/a HTTP/1.1\r\nHost: x\r\n\r\n"))[0] == 404


async def test_a_port_in_use_is_an_error_and_leaves_nothing_open() -> None:
    async with http_port() as here:
        with pytest.raises(OSError):
            await here.server.start(["127.0.0.2", "127.0.0.1"], here.port)
        with pytest.raises(OSError):
            await asyncio.open_connection("127.0.0.2", here.port)


async def test_listening_on_a_unix_socket_in_use_raises_os_error(tmp_path: Path) -> None:
    path = str(tmp_path / "http.sock")
    async with http_port() as here, http_port() as there:
        await here.server.start(unix_sockets=[path])
        with pytest.raises(OSError):
            await there.server.start(unix_sockets=[path])


@pytest.mark.parametrize("iterations", range(1, 6))
def test_a_connection_that_is_accepted_while_the_server_stops_is_closed(iterations: int) -> None:
    async def stop_while_accepting() -> None:
        async with http_port() as here:
            with socket.create_connection(("127.0.0.1", here.port)) as client:
                for _ in range(iterations):
                    await asyncio.sleep(0)
                await here.server.close(grace_s=0)
                client.setblocking(False)
                with contextlib.suppress(ConnectionResetError):
                    async with asyncio.timeout(DEADLINE_S):
                        assert await asyncio.get_running_loop().sock_recv(client, 1) == b""

    with asyncio.Runner(loop_factory=loop_factory()) as runner:
        runner.run(stop_while_accepting())
