"""gRPC and H2PING checks, against a server that speaks HTTP/2."""

import asyncio
import os
import socket
import ssl
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import DataReceived, RequestReceived, StreamEnded

from pyconsul.codec.duration import SECOND
from pyconsul.local import check_http2
from pyconsul.local.check_http2 import decode_response, encode_request, run_grpc, run_h2ping
from pyconsul.local.definitions import CheckDefinition
from pyconsul.model.catalog import CRITICAL, PASSING
from pyconsul.net.loop import loop_factory
from tests.unit.local.listening import Serve, listening

LONG_S = 60.0
SERVICES = {b"": 1, b"db": 1, b"cache": 2}
"""Serving statuses of the server below, by the name of the service."""


async def health_server(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, authorities: list[str] | None = None
) -> None:
    """Answers gRPC's health question, and pings."""
    h2 = H2Connection(H2Configuration(client_side=False, header_encoding="utf-8"))
    h2.initiate_connection()
    writer.write(h2.data_to_send())
    asked, path = b"", ""
    while data := await reader.read(65_536):
        for event in h2.receive_data(data):
            if isinstance(event, RequestReceived):
                path = next(str(value) for name, value in event.headers if str(name) == ":path")
                if authorities is not None:
                    authorities += [str(value) for name, value in event.headers if str(name) == ":authority"]
            elif isinstance(event, DataReceived):
                asked += event.data
            elif isinstance(event, StreamEnded):
                assert path == "/grpc.health.v1.Health/Check"
                _answer(h2, event.stream_id, SERVICES.get(asked[7:]))
        writer.write(h2.data_to_send())
    writer.close()


def _answer(h2: H2Connection, stream: int, status: int | None) -> None:
    head = [(":status", "200"), ("content-type", "application/grpc")]
    if status is None:
        h2.send_headers(stream, [*head, ("grpc-status", "5"), ("grpc-message", "unknown%20service")], end_stream=True)
        return
    h2.send_headers(stream, head)
    h2.send_data(stream, b"\x00\x00\x00\x00\x02\x08" + bytes([status]))
    h2.send_headers(stream, [("grpc-status", "0")], end_stream=True)


async def silent(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    await reader.read()
    writer.close()


async def other_language(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n" + bytes(100))
    writer.close()


@asynccontextmanager
async def serving(kind: Serve = health_server, context: ssl.SSLContext | None = None) -> AsyncIterator[str]:
    async with listening(kind, context) as port:
        yield f"127.0.0.1:{port}"


@pytest.mark.parametrize(
    ("service", "status", "output"),
    [
        ("", PASSING, "gRPC check {}: success"),
        ("/db", PASSING, "gRPC check {}: success"),
        ("/cache", CRITICAL, "gRPC {} serving status: NOT_SERVING"),
        ("/none", CRITICAL, "rpc error: code = NotFound desc = unknown service"),
    ],
)
async def test_the_grpc_health_status_decides_the_status_of_the_check(service: str, status: str, output: str) -> None:
    async with serving() as address:
        target = address + service
        assert await run_grpc(CheckDefinition(grpc=target), LONG_S) == (status, output.format(target))


async def test_a_grpc_check_reaches_a_unix_socket_in_the_working_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    definition, authorities = CheckDefinition(grpc="unix:app.sock/db"), []
    missing = "rpc error: code = Unavailable desc = connection error: dial unix app.sock: connect: no such file"
    status, output = await run_grpc(definition, LONG_S)
    assert status == CRITICAL and output.startswith(missing)
    async with asyncio.TaskGroup() as connections:
        serve = partial(health_server, authorities=authorities)
        async with await asyncio.start_unix_server(lambda *ends: connections.create_task(serve(*ends)), "app.sock"):
            assert await run_grpc(definition, LONG_S) == (PASSING, "gRPC check unix:app.sock/db: success")
    assert authorities == ["localhost"]


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has abstract sockets")
@pytest.mark.parametrize("new_loop", [None, loop_factory()], ids=["asyncio", "the agent's loop"])
def test_a_grpc_check_reaches_an_abstract_socket(new_loop: Callable[[], asyncio.AbstractEventLoop] | None) -> None:
    name = f"app-{os.urandom(8).hex()}"
    definition = CheckDefinition(grpc=f"unix:@{name}/db")

    async def check() -> None:
        status, output = await run_grpc(definition, LONG_S)
        assert status == CRITICAL and output.endswith(f"dial unix @{name}: connect: connection refused")
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(f"\0{name}")
            async with (
                asyncio.TaskGroup() as tasks,
                await asyncio.start_unix_server(lambda *ends: tasks.create_task(health_server(*ends)), sock=listener),
            ):
                assert await run_grpc(definition, LONG_S) == (PASSING, f"gRPC check unix:@{name}/db: success")

    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(check())


@pytest.mark.parametrize(
    ("given", "dialled"), [("[::1%25lo]:1", "[::1%lo]:1"), ("[::1%25]:1", "[::1%25]:1"), ("unix:1", "unix:1")]
)
async def test_grpc_check_decodes_an_escaped_ipv6_zone_and_reads_unix_colon_number_as_host_and_port(
    monkeypatch: pytest.MonkeyPatch, given: str, dialled: str
) -> None:
    monkeypatch.setattr(check_http2, "connected", connected := Mock(side_effect=ConnectionRefusedError))
    await run_grpc(CheckDefinition(grpc=given), LONG_S)
    assert connected.call_args.args[0] == dialled


async def test_h2ping_check_passes_when_the_server_answers() -> None:
    async with serving() as address:
        definition = CheckDefinition(h2ping=address, h2ping_use_tls=False)
        assert await run_h2ping(definition, LONG_S) == (PASSING, "HTTP2 ping was successful")


@pytest.mark.virtual_time
async def test_a_refused_connection_or_a_timeout_is_critical() -> None:
    async with serving(silent) as address:
        definition = CheckDefinition(grpc=address, h2ping=address, h2ping_use_tls=False, timeout_ns=SECOND)
        told = "rpc error: code = DeadlineExceeded desc = context deadline exceeded"
        assert await run_grpc(definition, 0.05) == (CRITICAL, told)
        assert await run_h2ping(definition, 0.05) == (CRITICAL, f"HTTP2 ping failed: dial tcp {address}: i/o timeout")
    status, output = await run_grpc(definition, LONG_S)
    assert status == CRITICAL and output.endswith("connection refused")
    assert (await run_h2ping(definition, LONG_S))[0] == CRITICAL


async def test_a_server_that_does_not_speak_http2_is_critical() -> None:
    async with serving(other_language) as address:
        status, output = await run_grpc(CheckDefinition(grpc=address), LONG_S)
        assert status == CRITICAL and output.startswith("rpc error: code = Unavailable")
        status, _ = await run_h2ping(CheckDefinition(h2ping=address, h2ping_use_tls=False), LONG_S)
        assert status == CRITICAL


async def test_an_http2_check_trusts_a_private_ca_of_the_system(home_made: ssl.SSLContext) -> None:
    home_made.set_alpn_protocols(["h2"])
    async with serving(context=home_made) as address:
        for run in (run_grpc, run_h2ping):
            status, output = await run(CheckDefinition(grpc=address, grpc_use_tls=True, h2ping=address), LONG_S)
            assert status == PASSING, output


async def test_tls_is_verified_unless_told_otherwise(untrusted: ssl.SSLContext) -> None:
    untrusted.set_alpn_protocols(["h2"])
    async with serving(context=untrusted) as address:
        strict = CheckDefinition(grpc=address, grpc_use_tls=True, h2ping=address)
        for run in (run_grpc, run_h2ping):
            status, output = await run(strict, LONG_S)
            assert status == CRITICAL and "certificate verify failed" in output
        trusting = CheckDefinition(grpc=address, grpc_use_tls=True, h2ping=address, tls_skip_verify=True)
        assert (await run_grpc(trusting, LONG_S))[0] == PASSING
        assert (await run_h2ping(trusting, LONG_S))[0] == PASSING


def test_grpc_health_messages_are_encoded_and_decoded() -> None:
    assert encode_request("") == bytes(5)
    assert encode_request("a" * 200) == b"\x00\x00\x00\x00\xcb\x0a\xc8\x01" + b"a" * 200
    assert decode_response(bytes(5)) == "UNKNOWN"
    assert decode_response(b"") == "UNKNOWN"
    assert decode_response(b"\x00\x00\x00\x00\x02\x08\x09") == "9"


async def test_grpc_authority_header_is_the_target_address_or_the_configured_tls_server_name(
    untrusted: ssl.SSLContext,
) -> None:
    authorities: list[str] = []
    serve = partial(health_server, authorities=authorities)
    async with listening(serve) as port:
        await run_grpc(CheckDefinition(grpc=f":{port}"), LONG_S)
    async with serving(serve, untrusted) as address:
        definition = CheckDefinition(grpc=address, grpc_use_tls=True, tls_skip_verify=True, tls_server_name="web")
        await run_grpc(definition, LONG_S)
    assert authorities == [f"localhost:{port}", "web"]
