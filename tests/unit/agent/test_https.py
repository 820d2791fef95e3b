"""HTTPS: who is let in, what others are told, and that everything HTTP can works over it."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import re
import shutil
import ssl
from asyncio.subprocess import PIPE, STDOUT
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest
from msgspec.structs import replace

from pyconsul.agent.http_listeners import PLAINTEXT_RESPONSE, HttpListeners
from pyconsul.config.addresses import ListenAddress
from pyconsul.config.build import load
from pyconsul.config.sections import TlsProtocolConfig
from pyconsul.config.tls_context import incoming_context, outgoing_context
from pyconsul.errors import ConfigError
from pyconsul.net.admission import ClientLimit, RefusalLog
from pyconsul.net.tls import TlsServer
from pyconsul.state.fsm.commands import KVSet
from pyconsul.system.time_slices import TimeSlices
from pyconsul.testing.local_backend import LocalBackend, local_server
from pyconsul.testing.processes import AddressBlock
from pyconsul_cli.certificates import KeyPair, create_ca, create_certificate

GET = b"GET /v1/kv/a?raw HTTP/1.1\r\nHost: x\r\n\r\n"


class Files:
    """Certificates in a folder: ``server`` and ``client`` of one authority, ``stranger`` of another."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._authorities = {name: create_ca(1, "consul", name, "", []) for name in ("ca", "other-ca")}
        for name, authority in self._authorities.items():
            (folder / f"{name}.pem").write_bytes(authority.certificate_pem)
        for name in ("server", "client"):
            self.make(name, "ca")
        self.make("stranger", "other-ca")

    def make(self, name: str, authority: str) -> None:
        signer = self._authorities[authority]
        made: KeyPair = create_certificate(
            signer.certificate_pem, signer.key_pem, 1, [f"{name}.dc1.consul", "localhost"], ["127.0.0.1"], True
        )
        (self._folder / f"{name}.pem").write_bytes(made.certificate_pem)
        (self._folder / f"{name}-key.pem").write_bytes(made.key_pem)

    def __getitem__(self, name: str) -> str:
        return str(self._folder / f"{name}.pem") if name else ""

    def part(self, name: str, **changes: object) -> TlsProtocolConfig:
        values: dict[str, object] = {
            "ca_file": self["ca"], "ca_path": "", "cert_file": self[name],
            "key_file": self[f"{name}-key"] if name else "", "tls_min_version": "TLSv1_2", "tls_cipher_suites": "",
            "verify_incoming": False, "verify_outgoing": True,
        }  # fmt: skip
        return TlsProtocolConfig(**{**values, **changes})  # type: ignore[arg-type]


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Files:
    return Files(tmp_path_factory.mktemp("certificates"))


class Site:
    """An HTTPS server with the key a, and its clients."""

    def __init__(self, port: int, tls: TlsServer, time_slices: TimeSlices, files: Files) -> None:
        self.port, self.tls, self.time_slices, self._files = port, tls, time_slices, files

    async def connect(
        self, name: str = "", context: ssl.SSLContext | None = None
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        context = context or outgoing_context(self._files.part(name))
        return await asyncio.open_connection("127.0.0.1", self.port, ssl=context, server_hostname="localhost")

    async def ask(self, name: str = "", context: ssl.SSLContext | None = None) -> bytes:
        reader, writer = await self.connect(name, context)
        try:
            writer.write(GET.replace(b"Host", b"Connection: close\r\nHost"))
            return (await reader.read()).partition(b"\r\n\r\n")[2]
        finally:
            writer.close()
            with contextlib.suppress(OSError):
                await writer.wait_closed()


Start = Callable[..., contextlib.AbstractAsyncContextManager[Site]]


@pytest.fixture
def site(files: Files) -> Start:
    @contextlib.asynccontextmanager
    async def start(
        part: TlsProtocolConfig, handshake_seconds: float = 30.0, handshakes_max: int = 0
    ) -> AsyncIterator[Site]:
        backend = LocalBackend()
        backend.consensus.apply(KVSet(b"a", b"value"))
        server = await local_server(None, backend)
        refusals = RefusalLog(logging.getLogger("test"), "refused")
        tls = TlsServer(
            incoming_context(part), server.app.time_slices, refusals, handshake_seconds, PLAINTEXT_RESPONSE,
            handshakes=ClientLimit(handshakes_max),
        )  # fmt: skip
        [(_, port)] = await server.start(["127.0.0.1"], tls=tls)
        try:
            yield Site(port, tls, server.app.time_slices, files)
        finally:
            await server.close(0)
            backend.consensus.close()

    return start


async def test_writes_are_carried_out_for_clients_that_leave_at_once(site: Start, files: Files) -> None:
    """Requests wait for their turn, but a connection with TLS ends with its client's last word."""
    async with site(files.part("server")) as here:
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
async def test_whose_certificate_is_wanted(
    site: Start, files: Files, verifies: bool, client: str, serves: bool
) -> None:
    async with site(files.part("server", verify_incoming=verifies)) as here:
        if serves:
            assert await here.ask(client) == b"value"
        else:
            with contextlib.suppress(ssl.SSLError, ConnectionError):
                assert await here.ask(client) == b""
            assert here.tls.refusals.count == 1


async def test_plain_http_is_told_what_is_wrong(site: Start, files: Files) -> None:
    async with site(files.part("server")) as here:
        reader, writer = await asyncio.open_connection("127.0.0.1", here.port)
        writer.write(GET)
        assert await reader.read() == PLAINTEXT_RESPONSE
        writer.close()


async def test_large_bodies_and_pipelined_requests(site: Start, files: Files) -> None:
    value = bytes(range(256)) * 2000
    async with site(files.part("server")) as here:
        reader, writer = await here.connect()
        writer.write(b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%b" % (len(value), value))
        writer.write(GET * 20)
        assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 200 OK")
        assert await reader.readexactly(4) == b"true"
        for _ in range(20):
            await reader.readuntil(b"\r\n\r\n")
            assert await reader.readexactly(len(value)) == value
        writer.close()


async def test_a_handshake_that_stalls_is_given_up_and_others_are_served(site: Start, files: Files) -> None:
    async with site(files.part("server"), handshake_seconds=0.5) as here:
        reader, writer = await asyncio.open_connection("127.0.0.1", here.port)
        writer.write(b"\x16\x03\x01")
        while not here.tls.handshakes._open:
            await asyncio.sleep(0)
        here.tls.handshake_seconds = 60.0
        assert await here.ask() == b"value"
        with contextlib.suppress(ConnectionResetError):
            assert await reader.read() == b""
        writer.close()


async def test_one_byte_at_a_time_does_not_make_a_handshake_longer(site: Start, files: Files) -> None:
    async with site(files.part("server"), handshake_seconds=0.3) as here:
        reader, writer = await asyncio.open_connection("127.0.0.1", here.port)
        answer = asyncio.ensure_future(reader.read())
        writer.write(b"\x16\x03\x01\x02\x00")
        while not answer.done():
            writer.write(b"\x00")
            await asyncio.wait([answer], timeout=0.05)
        assert isinstance(answer.exception(), ConnectionResetError) or answer.result() == b""
        writer.close()


async def test_nobody_can_ask_for_another_handshake(site: Start, files: Files) -> None:
    """Renegotiation would cost the server far more than the client."""
    if shutil.which("openssl") is None:
        pytest.skip("openssl is not on this machine")
    async with site(files.part("server")) as here:
        command = ["openssl", "s_client", "-tls1_2", "-connect", f"127.0.0.1:{here.port}"]
        client = await asyncio.create_subprocess_exec(*command, stdin=PIPE, stdout=PIPE, stderr=STDOUT)
        assert client.stdin is not None and client.stdout is not None
        while b"Verify return code" not in await client.stdout.readline():
            pass
        client.stdin.write(b"R\n")  # asks for it
        said = await client.stdout.read()
        assert b"no renegotiation" in said.lower(), said
        await client.wait()


async def test_many_at_once(site: Start, files: Files) -> None:
    async with site(files.part("server")) as here:
        context = outgoing_context(files.part(""))
        assert await asyncio.gather(*(here.ask(context=context) for _ in range(100))) == [b"value"] * 100


async def test_old_versions_need_permission(site: Start, files: Files) -> None:
    old = outgoing_context(files.part("", tls_min_version="TLSv1_0"))
    with pytest.deprecated_call():
        old.maximum_version = ssl.TLSVersion.TLSv1_1
    async with site(files.part("server")) as here:
        with pytest.raises((ssl.SSLError, ConnectionError)):
            await here.ask(context=old)
    async with site(files.part("server", tls_min_version="TLSv1_0")) as here:
        assert await here.ask(context=old) == b"value"


async def test_one_address_begins_only_so_many_handshakes(site: Start, files: Files) -> None:
    async with site(files.part("server"), handshakes_max=2) as here:
        for _ in range(3):
            assert await here.ask() == b"value", "those that are done do not count"
        begun = [await asyncio.open_connection("127.0.0.1", here.port) for _ in range(3)]
        assert await asyncio.wait_for(begun[2][0].read(), 10) == b""
        assert here.tls.refusals.count == 1
        for _, writer in begun:
            writer.close()


async def test_the_cipher_suite_is_the_one_that_is_allowed(site: Start, files: Files) -> None:
    suite = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"
    client = outgoing_context(files.part(""))
    client.maximum_version = ssl.TLSVersion.TLSv1_2
    async with site(files.part("server", tls_cipher_suites=suite)) as here:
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
def test_files_of_no_use(files: Files, changes: dict[str, object], text: str) -> None:
    given = {name: files[value] if value == "client-key" else value for name, value in changes.items()}
    with pytest.raises(ConfigError) as caught:
        incoming_context(files.part("server", **given))
    assert str(caught.value).startswith(text)


def test_comments_in_files_of_authorities(files: Files, tmp_path: Path) -> None:
    file = tmp_path / "ca.pem"
    file.write_bytes("# gültig\n".encode() + Path(files.part("server").ca_file).read_bytes())
    assert incoming_context(files.part("server", verify_incoming=True, ca_file=str(file))).get_ca_certs()
    file.write_bytes(b"")
    with pytest.raises(ConfigError, match="Couldn't parse PEM"):
        incoming_context(files.part("server", verify_incoming=True, ca_file=str(file)))


async def test_a_reload_takes_new_certificates_and_leaves_the_old_ones_if_they_are_of_no_use(tmp_path: Path) -> None:
    files, block = Files(tmp_path), AddressBlock()
    address = block.address(1)
    part = f'ca_file = "{files["ca"]}" cert_file = "{files["server"]}" key_file = "{files["server-key"]}"'
    argv = ["-data-dir=x", f"-bind={address}", f"-client={address}", "-http-port=-1", "-https-port=8501"]
    config = load([*argv, "-hcl", f"tls {{ defaults {{ {part} }} }}"])
    server = await local_server()
    addresses = HttpListeners(server, logging.getLogger("test"))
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


async def test_unix_sockets_belong_to_whom_they_are_given(tmp_path: Path) -> None:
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


async def test_the_log_names_an_address_of_the_page_that_works(caplog: pytest.LogCaptureFixture) -> None:
    config = load(["-data-dir=x", "-bind=127.0.0.1", "-client=0.0.0.0", "-ui"])
    anywhere = replace(config.addresses, http=(ListenAddress("0.0.0.0", 0),))
    server = await local_server()
    with caplog.at_level(logging.INFO):
        await HttpListeners(server, logging.getLogger("agent")).open(replace(config, addresses=anywhere))
    url = next(each.__dict__["pairs"]["url"] for each in caplog.records if each.message == "Serving the web page")
    assert re.fullmatch(r"http://127\.0\.0\.1:\d{4,5}/ui/", url)
    await server.close(0)
