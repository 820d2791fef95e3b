"""An agent that speaks HTTPS and lets in only who shows a certificate."""

import asyncio
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

import pyconsul
from pyconsul.client.remedies import NAME_IT, with_notes
from pyconsul_cli.certificates import create_ca, create_certificate

pytestmark = pytest.mark.access_control


@pytest.fixture
async def address(tmp_path: Path) -> AsyncIterator[str]:
    authority = create_ca(1, "consul", "test", "", [])
    (tmp_path / "ca.pem").write_bytes(authority.certificate_pem)
    signed = authority.certificate_pem, authority.key_pem
    made = create_certificate(*signed, 1, ["server.dc1.consul", "localhost"], ["127.0.0.1"], True)
    (tmp_path / "agent.pem").write_bytes(made.certificate_pem + made.key_pem)
    (tmp_path / "certificate.pem").write_bytes(made.certificate_pem)
    (tmp_path / "key.pem").write_bytes(made.key_pem)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "agent.pem")
    context.load_verify_locations(tmp_path / "ca.pem")
    context.verify_mode = ssl.CERT_REQUIRED

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b'HTTP/1.1 200 OK\r\nContent-Length: 15\r\nConnection: close\r\n\r\n"10.0.0.1:8300"')
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", ssl=context) as server:
        yield "https://{}:{}".format(*server.sockets[0].getsockname())


@pytest.mark.parametrize(
    "names", [{"client_cert": "agent.pem"}, {"client_cert": "certificate.pem", "client_key": "key.pem"}]
)
async def test_sync_and_async_clients_connect_with_ca_and_client_certificate_files(
    address: str, tmp_path: Path, names: dict[str, str]
) -> None:
    files: dict[str, Any] = {argument: tmp_path / name for argument, name in {"ca_file": "ca.pem", **names}.items()}
    async with pyconsul.AsyncClient(address, **files) as client:
        assert await client.leader() == "10.0.0.1:8300"
    with pyconsul.Client(address, **files) as blocking:
        assert await asyncio.to_thread(blocking.leader) == "10.0.0.1:8300"


async def test_unknown_ca_error_has_a_note_on_how_to_specify_the_ca(address: str) -> None:
    async with pyconsul.AsyncClient(address, retry_s=0) as client:
        with pytest.raises(pyconsul.RequestError) as failed:
            await client.leader()
        assert failed.value.__notes__ == [NAME_IT]
    with pyconsul.Client(address, retry_s=0) as blocking:
        with pytest.raises(pyconsul.RequestError, match="unknown authority") as failed:
            await asyncio.to_thread(blocking.leader)
        assert failed.value.__notes__ == [NAME_IT]


def test_missing_ca_file_raises_settings_error_with_its_path(tmp_path: Path) -> None:
    with pytest.raises(pyconsul.SettingsError, match=r"Error loading CA File: open .*/none.pem: no such file"):
        pyconsul.Client("https://127.0.0.1:1", ca_file=tmp_path / "none.pem")


@pytest.mark.parametrize(("host", "is_named"), [("0.0.0.0", True), ("127.0.0.1", False)])
async def test_connection_error_mentions_the_unused_http_proxy_except_for_loopback(
    monkeypatch: pytest.MonkeyPatch, host: str, is_named: bool
) -> None:
    monkeypatch.setenv("HTTP_PROXY", "127.0.0.1:2")
    monkeypatch.setenv("NO_PROXY", "other")
    async with pyconsul.AsyncClient(f"{host}:1", retry_s=0) as client:
        with pytest.raises(pyconsul.RequestError, match="connection refused") as failed:
            await client.leader()
    assert ("HTTP_PROXY is set" in with_notes(failed.value)) == is_named
