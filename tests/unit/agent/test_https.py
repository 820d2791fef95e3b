"""HTTPS: who is let in, what others are told, and that everything HTTP can works over it."""

import asyncio
import contextlib
import logging
import os
import re
import ssl
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from pyconsul.agent.http_listeners import PLAINTEXT_RESPONSE, HttpListeners
from pyconsul.config.addresses import ListenAddress
from pyconsul.config.build import load
from pyconsul.config.tls_context import incoming_context, outgoing_context
from pyconsul.errors import ConfigError
from pyconsul.net.tls import RECORD_BYTES_MAX, TlsConnection
from pyconsul.testing.local_backend import local_server
from pyconsul.testing.processes import AddressBlock
from tests.kit.virtual_time import until
from tests.support.https_port import GET, Files, Start, files, https_port

__all__ = ["files", "https_port"]


async def test_writes_are_applied_even_if_the_client_disconnects_right_after_sending(
    https_port: Start, files: Files
) -> None:
    """Requests wait for their turn, but a connection with TLS ends with its client's last word."""
    async with https_port(files.part("server")) as here:
        clients = [await here.connect() for _ in range(4)]
        for reader, writer in clients:
            writer.write(GET)
            await reader.readuntil(b"value")
        for _ in range(50):
            here.time_slices.later(here.time_slices.end)  # work of others, which takes a turn each
        for number, (_, writer) in enumerate(clients):
            writer.write(b"PUT /v1/kv/left/%d HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n1" % number)
            writer.close()
        for _, writer in clients:
            with contextlib.suppress(OSError):
                await writer.wait_closed()
        reader, writer = await here.connect()
        writer.write(b"GET /v1/kv/left/?keys HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        assert (await reader.read()).endswith(b'["left/0","left/1","left/2","left/3"]')
        writer.close()


@pytest.mark.parametrize(
    ("verifies", "client", "serves"),
    [
        (False, "", True),
        (False, "stranger", True),
        (True, "client", True),
        (True, "", False),
        (True, "stranger", False),
    ],
)
async def test_client_certificates_are_verified_as_configured(
    https_port: Start, files: Files, verifies: bool, client: str, serves: bool
) -> None:
    async with https_port(files.part("server", verify_incoming=verifies)) as here:
        if serves:
            assert await here.ask(client) == b"value"
        else:
            with contextlib.suppress(ssl.SSLError, ConnectionError):
                assert await here.ask(client) == b""
            assert here.tls.refusals.count == 1


async def test_plain_http_on_the_https_port_gets_a_plaintext_error_response(https_port: Start, files: Files) -> None:
    async with https_port(files.part("server")) as here:
        reader, writer = await asyncio.open_connection("127.0.0.1", here.port)
        writer.write(GET)
        assert await reader.read() == PLAINTEXT_RESPONSE
        writer.close()


async def test_large_bodies_and_pipelined_requests_are_served_intact(https_port: Start, files: Files) -> None:
    value = bytes(range(256)) * 2000
    async with https_port(files.part("server")) as here:
        reader, writer = await here.connect()
        writer.write(b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%b" % (len(value), value))
        writer.write(GET * 20)
        assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 200 OK")
        assert await reader.readexactly(4) == b"true"
        for _ in range(20):
            await reader.readuntil(b"\r\n\r\n")
            assert await reader.readexactly(len(value)) == value
        writer.close()


@pytest.mark.virtual_time
async def test_stalled_tls_handshake_times_out_while_other_clients_are_served(https_port: Start, files: Files) -> None:
    async with https_port(files.part("server"), handshake_seconds=0.5) as here:
        reader, writer = await asyncio.open_connection("127.0.0.1", here.port)
        writer.write(b"\x16\x03\x01")
        while not here.tls.handshakes._open:
            await asyncio.sleep(0)
        here.tls.handshake_seconds = 60.0
        assert await here.ask() == b"value"
        with contextlib.suppress(ConnectionResetError):
            assert await reader.read() == b""
        writer.close()


@pytest.mark.virtual_time
async def test_trickled_bytes_do_not_extend_the_handshake_timeout(https_port: Start, files: Files) -> None:
    async with https_port(files.part("server"), handshake_seconds=0.3) as here:
        reader, writer = await asyncio.open_connection("127.0.0.1", here.port)
        answer = asyncio.ensure_future(reader.read())
        writer.write(b"\x16\x03\x01\x02\x00")
        while not answer.done():
            writer.write(b"\x00")
            await asyncio.wait([answer], timeout=0.05)
        assert isinstance(answer.exception(), ConnectionResetError) or answer.result() == b""
        writer.close()


@pytest.mark.gate
async def test_concurrent_tls_clients_are_all_served(https_port: Start, files: Files) -> None:
    async with https_port(files.part("server")) as here:
        context = outgoing_context(files.part(""))
        assert await asyncio.gather(*(here.ask(context=context) for _ in range(100))) == [b"value"] * 100


async def test_old_tls_versions_are_refused_unless_configured(https_port: Start, files: Files) -> None:
    old = outgoing_context(files.part("", tls_min_version="TLSv1_0"))
    with pytest.deprecated_call():
        old.maximum_version = ssl.TLSVersion.TLSv1_1
    async with https_port(files.part("server")) as here:
        with pytest.raises((ssl.SSLError, ConnectionError)):
            await here.ask(context=old)
    async with https_port(files.part("server", tls_min_version="TLSv1_0")) as here:
        assert await here.ask(context=old) == b"value"


async def test_concurrent_handshakes_are_limited_per_address(https_port: Start, files: Files) -> None:
    async with https_port(files.part("server"), handshakes_max=2) as here:
        for _ in range(3):
            assert await here.ask() == b"value", "those that are done do not count"
        begun = [await asyncio.open_connection("127.0.0.1", here.port) for _ in range(3)]
        assert await asyncio.wait_for(begun[2][0].read(), 10) == b""
        assert here.tls.refusals.count == 1
        for _, writer in begun:
            writer.close()


async def test_server_pauses_reading_while_its_handshake_is_queued_and_then_serves_the_request(
    https_port: Start, files: Files, monkeypatch: pytest.MonkeyPatch
) -> None:
    accepted: list[TlsConnection] = []
    made = TlsConnection.connection_made

    def note(connection: TlsConnection, transport: asyncio.BaseTransport) -> None:
        accepted.append(connection)
        made(connection, transport)

    monkeypatch.setattr(TlsConnection, "connection_made", note)
    async with https_port(files.part("server")) as here:
        here.tls.later_steps.hold()
        reader, writer = await here.connect()  # with TLS 1.3, the client is done before the server's last step
        writer.write(b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 500000\r\n\r\n" + b"x" * 500_000)
        await until(lambda: not accepted[0]._below.is_reading(), "the server has stopped reading", seconds=10)
        here.tls.later_steps.release()
        assert (await reader.readuntil(b"true")).startswith(b"HTTP/1.1 200 OK")
        writer.close()


class MeasuredBuffer:
    """Wraps one of OpenSSL's memory buffers, and notes the most that it has held."""

    def __init__(self, buffer: ssl.MemoryBIO) -> None:
        self._buffer = buffer
        self.peak = 0

    @property
    def pending(self) -> int:
        self.peak = max(self.peak, self._buffer.pending)
        return self._buffer.pending

    def read(self) -> bytes:
        self.peak = max(self.peak, self._buffer.pending)
        return self._buffer.read()

    def write(self, data: bytes) -> int:
        count = self._buffer.write(data)
        self.peak = max(self.peak, self._buffer.pending)
        return count


async def test_large_request_and_response_do_not_grow_the_buffers_of_openssl(
    https_port: Start, files: Files, monkeypatch: pytest.MonkeyPatch
) -> None:
    """These buffers never shrink, so each of thousands of idle connections would keep the size of its largest write."""
    value, buffers, made = b"x" * 500_000, [], TlsConnection.connection_made

    def measure(connection: Any, transport: asyncio.BaseTransport) -> None:
        buffers.extend(map(MeasuredBuffer, (connection._incoming, connection._outgoing)))
        connection._incoming, connection._outgoing = buffers
        made(connection, transport)

    monkeypatch.setattr(TlsConnection, "connection_made", measure)
    async with https_port(files.part("server")) as here:
        reader, writer = await here.connect()
        writer.write(b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%b%b" % (len(value), value, GET))
        await reader.readuntil(b"true")
        await reader.readuntil(b"\r\n\r\n")
        assert await reader.readexactly(len(value)) == value
        writer.close()
    assert [0 < each.peak <= 2 * RECORD_BYTES_MAX for each in buffers] == [True, True]


async def test_configured_cipher_suite_is_negotiated(https_port: Start, files: Files) -> None:
    suite = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"
    client = outgoing_context(files.part(""))
    client.maximum_version = ssl.TLSVersion.TLSv1_2
    async with https_port(files.part("server", tls_cipher_suites=suite)) as here:
        _, writer = await here.connect(context=client)
        assert writer.get_extra_info("cipher")[0] == "ECDHE-ECDSA-AES256-GCM-SHA384"
        writer.close()


@pytest.mark.parametrize(
    ("changes", "text"),
    [
        ({"cert_file": "none.pem"}, "Failed to load cert/key pair: open none.pem: no such file or directory"),
        ({"key_file": "client-key"}, "Failed to load cert/key pair: tls: private key does not match public key"),
        ({"cert_file": "client-key"}, "Failed to load cert/key pair: tls: failed to find any PEM data in certificate"),
        ({"tls_cipher_suites": "RC4"}, 'tls_cipher_suites: unsupported cipher "RC4"'),
        ({"ca_file": "client-key", "verify_incoming": True}, "Error loading CA File: Couldn't parse PEM in: "),
    ],
)
def test_unusable_certificate_files_are_refused_with_the_cause(
    files: Files, changes: dict[str, object], text: str
) -> None:
    given = {name: files[value] if value == "client-key" else value for name, value in changes.items()}
    with pytest.raises(ConfigError) as caught:
        incoming_context(files.part("server", **given))
    assert str(caught.value).startswith(text)


def test_ca_files_may_have_comments(files: Files, tmp_path: Path) -> None:
    file = tmp_path / "ca.pem"
    file.write_bytes("# gültig\n".encode() + Path(files.part("server").ca_file).read_bytes())
    assert incoming_context(files.part("server", verify_incoming=True, ca_file=str(file))).get_ca_certs()
    file.write_bytes(b"")
    with pytest.raises(ConfigError, match="Couldn't parse PEM"):
        incoming_context(files.part("server", verify_incoming=True, ca_file=str(file)))


async def test_reload_serves_a_new_certificate_but_keeps_the_old_if_the_key_is_invalid(tmp_path: Path) -> None:
    files, block = Files(tmp_path), AddressBlock()
    address = block.address(1)
    part = f'ca_file = "{files["ca"]}" cert_file = "{files["server"]}" key_file = "{files["server-key"]}"'
    argv = ["-data-dir=x", f"-bind={address}", f"-client={address}", "-http-port=-1", "-https-port=8501"]
    config = load([*argv, "-hcl", f"tls {{ defaults {{ {part} }} }}"])
    server = await local_server()
    addresses = HttpListeners(server, logging.getLogger("test"))
    addresses.configure(config)
    await addresses.open(config)

    async def shown() -> bytes:
        context = outgoing_context(files.part(""))
        _, writer = await asyncio.open_connection(address, 8501, ssl=context, server_hostname="localhost")
        try:
            certificate: bytes = writer.get_extra_info("ssl_object").getpeercert(True)
            return certificate
        finally:
            writer.close()

    first = await shown()
    files.make("server", "ca")
    assert await shown() == first
    addresses.configure(config)
    second = await shown()
    assert second != first
    Path(files["server-key"]).write_text("half a k")
    with pytest.raises(ConfigError) as caught:
        addresses.configure(config)
    assert str(caught.value).startswith("Failed to load cert/key pair: tls: failed")
    assert await shown() == second
    await server.close(0)
    block.release()


async def ask_socket(path: Path) -> bytes:
    reader, writer = await asyncio.open_unix_connection(path)
    writer.write(GET.replace(b"Host", b"Connection: close\r\nHost"))
    answer = await reader.read()
    writer.close()
    return answer


async def test_unix_sockets_get_the_configured_owner(tmp_path: Path) -> None:
    path = tmp_path / "consul.sock"
    path.write_text("left by somebody else")
    argv = ["-data-dir=x", "-bind=127.0.0.1", "-hcl", f'addresses {{ http = "unix://{path}" }}']
    server = await local_server()
    addresses = HttpListeners(server, logging.getLogger("test"))
    await addresses.open(load([*argv, "-hcl", f'unix_sockets {{ mode = "0620" group = "{os.getgid()}" }}']))
    assert (path.stat().st_mode & 0o777, path.stat().st_gid) == (0o620, os.getgid())
    assert (await ask_socket(path)).startswith(b"HTTP/1.1 404 Not Found")
    await server.close(0)
    assert not path.exists()
    for setting, text in (
        ('user = "nobody-here"', "failed to look up user nobody-here: user: unknown user nobody-here"),
        ('mode = "rw"', "invalid mode specified: rw"),
    ):
        server = await local_server()
        with pytest.raises(ConfigError, match=f"^Failed setting up socket: {text}$"):
            await HttpListeners(server, logging.getLogger("test")).open(
                load([*argv, "-hcl", f"unix_sockets {{ {setting} }}"])
            )
        await server.close(0)


async def test_the_log_names_a_working_url_of_the_web_ui(caplog: pytest.LogCaptureFixture) -> None:
    config = load(["-data-dir=x", "-bind=127.0.0.1", "-client=0.0.0.0", "-ui"])
    anywhere = replace(config.addresses, http=(ListenAddress("0.0.0.0", 0),))
    server = await local_server()
    with caplog.at_level(logging.INFO):
        await HttpListeners(server, logging.getLogger("agent")).open(replace(config, addresses=anywhere))
    url = next(each.__dict__["pairs"]["url"] for each in caplog.records if each.message == "Serving the web page")
    assert re.fullmatch(r"http://127\.0\.0\.1:\d{4,5}/ui/", url)
    await server.close(0)
