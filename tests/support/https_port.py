"""An HTTPS port with an API in memory behind it, and certificates for it and its clients."""

import asyncio
import contextlib
import logging
import ssl
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest

from pyconsul.agent.http_listeners import PLAINTEXT_RESPONSE
from pyconsul.config.sections import TlsProtocolConfig
from pyconsul.config.tls_context import incoming_context, outgoing_context
from pyconsul.net.admission import RefusalLog
from pyconsul.net.tls import TlsServer
from pyconsul.state.fsm.commands import KVSet
from pyconsul.system.time_slices import TimeSlices
from pyconsul.testing.local_backend import LocalBackend, local_server
from pyconsul_cli.certificates import KeyPair, create_ca, create_certificate
from tests.kit.memory import DEFAULT_CONFIG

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


class HttpsPort:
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


Start = Callable[..., contextlib.AbstractAsyncContextManager[HttpsPort]]


@pytest.fixture
def https_port(files: Files) -> Start:
    @contextlib.asynccontextmanager
    async def start(
        part: TlsProtocolConfig, handshake_seconds: float = 30.0, handshakes_max: int = 0
    ) -> AsyncIterator[HttpsPort]:
        backend = LocalBackend()
        backend.consensus.apply(KVSet(b"a", b"value"))
        server = await local_server(DEFAULT_CONFIG, backend)
        refusals = RefusalLog(logging.getLogger("test"), "refused")
        tls = TlsServer(incoming_context(part), server.app.time_slices, refusals, handshake_seconds, PLAINTEXT_RESPONSE)
        tls.handshakes.maximum = handshakes_max
        [(_, port)] = await server.start(["127.0.0.1"], tls=tls)
        try:
            yield HttpsPort(port, tls, server.app.time_slices, files)
        finally:
            await server.close(0)
            backend.consensus.close()

    return start
