"""``enable_agent_tls_for_checks``: checks present the agent's certificate, and trust its authority."""

import asyncio
import ssl
from pathlib import Path

import pytest

from pyconsul.errors import ConfigError
from pyconsul.local.check_http import run_http
from pyconsul.local.check_sockets import run_tcp
from pyconsul.local.check_tls import CheckTls
from pyconsul.local.definitions import CheckDefinition
from pyconsul.system.pem import use_pem
from pyconsul.testing.config import agent_config
from pyconsul_cli.certificates import KeyPair, create_ca, create_certificate
from tests.unit.local.listening import listening


def issue(authority: KeyPair, name: str) -> str:
    made = create_certificate(authority.certificate_pem, authority.key_pem, 1, [name, name], [], True)
    return (made.certificate_pem + made.key_pem).decode()


async def tell_the_client_its_name(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    await reader.readuntil(b"\r\n\r\n")
    writer.write(b"HTTP/1.1 200 OK\r\n\r\n" + writer.get_extra_info("peercert")["subjectAltName"][0][1].encode())


async def test_https_check_presents_the_agents_current_certificate_after_reload_or_renewal(tmp_path: Path) -> None:
    authority, ca, own = create_ca(1, "consul", "", "", []), tmp_path / "ca.pem", tmp_path / "own.pem"
    ca.write_bytes(authority.certificate_pem)
    own.write_text(issue(authority, "first"))
    files = {"ca_file": str(ca), "cert_file": str(own), "key_file": str(own)}
    settings = {"tls": {"internal_rpc": files}, "auto_encrypt": {"tls": True}, "server": False}
    config = agent_config(enable_agent_tls_for_checks=True, **settings)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_verify_locations(ca)
    use_pem(context, issue(authority, config.node_name))
    tls = CheckTls()

    async def output(name: str = "") -> str:
        definition = CheckDefinition(http=f"https://127.0.0.1:{port}", tls_server_name=name)
        return (await run_http(definition, 60, tls))[1]

    async with listening(tell_the_client_its_name, context) as port:
        await tls.configure(config)
        assert (await output()).endswith("Output: first")
        assert (await output("web")).endswith(f"the certificate is valid for {config.node_name}, not web")
        own.write_text("half written")
        with pytest.raises(ConfigError):
            await tls.configure(config)
        assert (await output()).endswith("Output: first")
        own.write_text(issue(authority, "second"))
        await tls.configure(config)
        assert (await output()).endswith("Output: second")
        tls.use_issued(issue(authority, "issued"))
        assert (await output()).endswith("Output: issued")
        await tls.configure(config)
        assert (await output()).endswith("Output: issued")
        await tls.configure(agent_config(**settings))
        assert "certificate verify failed" in await output(config.node_name)
        connect_ca = create_ca(1, "consul", "", "", [])
        use_pem(context, issue(connect_ca, config.node_name))
        await tls.configure(config)
        assert "certificate verify failed" in await output()
        tls.trust_roots(connect_ca.certificate_pem.decode())
        assert (await output()).endswith("Output: issued")


async def test_a_tcp_check_with_tls_passes_only_after_a_handshake_with_a_trusted_certificate() -> None:
    async def status(port: int, **more: bool) -> str:
        return (await run_tcp(CheckDefinition(tcp=f"127.0.0.1:{port}", tcp_use_tls=True, **more), 60))[0]

    async def greet(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"220 ready for mail\r\n")

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    use_pem(context, issue(create_ca(1, "consul", "", "", []), "db"))
    async with listening(greet, context) as with_tls, listening(greet) as plain:
        assert await status(with_tls, tls_skip_verify=True) == "passing"
        assert await status(with_tls) == await status(plain, tls_skip_verify=True) == "critical"
