"""Certificates and settings of ``tls.internal_rpc``, each with each: who may do what, and whom a caller trusts."""

import asyncio
import datetime
import logging
from pathlib import Path

import pytest
from msgspec.structs import replace

from pyconsul.agent.rpc_tls import configure_incoming_tls, configure_outgoing_tls
from pyconsul.config.build import load
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.config.tls_context import outgoing_context
from pyconsul.errors import RpcError
from pyconsul.formats import FORMAT_1
from pyconsul.net.connection import FrameConnection
from pyconsul.net.dial import Dialer
from pyconsul.net.frames import CERTIFICATE_PROTOCOL, RPC_PROTOCOL
from pyconsul.net.listener import Listener
from pyconsul.net.method import Method
from pyconsul.net.rpc import RpcServer
from pyconsul.net.rpc_client import RpcClient
from pyconsul.server.connect.certificates import certify, new_csr, new_key, new_root
from pyconsul.system.clock import SystemClock
from pyconsul_cli import certificates

pytestmark = pytest.mark.access_control

NOTHING, READS, ALL = "nothing", "reads", "all"
READ, WRITE = (Method[bytes, bytes](name, FORMAT_1) for name in ("read", "write"))
IN_TURN = ["", "verify_incoming = true", "verify_incoming = true verify_server_hostname = true"]
CALLERS = {
    "": (ALL, NOTHING, NOTHING),  # without TLS
    "server": (ALL, ALL, ALL),
    "client": (ALL, ALL, READS),
    "elsewhere": (ALL, ALL, READS),
    "stranger": (ALL, NOTHING, NOTHING),
    "expired": (ALL, NOTHING, NOTHING),
    "future": (ALL, NOTHING, NOTHING),
}
"""What callers may do by their certificate, for each of IN_TURN at the server."""

TRUSTED = {
    "server": (True, True),
    "client": (True, False),
    "elsewhere": (True, False),
    "stranger": (False, False),
    "expired": (False, False),
    "future": (False, False),
}
"""Whether callers accept a server with this certificate, with verify_outgoing and with verify_server_hostname."""


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("certificates")
    ca, other = (certificates.create_ca(9, "consul", name, "", []) for name in ("ca", "other"))
    (folder / "ca.pem").write_bytes(ca.certificate_pem)
    day = datetime.timedelta(days=1)
    with pytest.MonkeyPatch.context() as patch:
        for name, signer, subject, begins, days in (
            ("server", ca, "server.dc1.consul", -day, 1),
            ("client", ca, "client.dc1.consul", -day, 1),
            ("elsewhere", ca, "server.dc2.consul", -day, 1),
            ("stranger", other, "server.dc1.consul", -day, 1),
            ("expired", ca, "server.dc1.consul", -2 * day, -1),
            ("future", ca, "server.dc1.consul", day, 2),
        ):
            patch.setattr(certificates, "CLOCK_SKEW", -begins)
            names = [subject, subject]
            made = certificates.create_certificate(signer.certificate_pem, signer.key_pem, days, names, [], True)
            (folder / f"{name}.pem").write_bytes(made.certificate_pem + made.key_pem)
    return folder


def settings(folder: Path, name: str, rules: str) -> RuntimeConfig:
    files = f'cert_file = "{folder}/{name}.pem" key_file = "{folder}/{name}.pem"' if name else ""
    part = f'ca_file = "{folder}/ca.pem" {files} {rules}'
    return load(["-server", "-data-dir=x", "-bind=127.0.0.1", "-hcl", f"tls {{ internal_rpc {{ {part} }} }}"])


def listener() -> Listener:
    rpc, made = RpcServer(), Listener(logging.getLogger("test"), handshake_seconds=60.0)
    rpc.register(WRITE, lambda argument, reply: reply(None, argument))
    rpc.register_for_clients(READ, lambda argument, reply: reply(None, argument))
    made.protocols[RPC_PROTOCOL] = rpc.accept
    return made


async def may_do(port: int, config: RuntimeConfig) -> str:
    dialler = Dialer()
    configure_outgoing_tls(dialler, config)
    client = RpcClient(f"127.0.0.1:{port}", dialler)
    may = NOTHING
    try:
        await client.invoke(READ, b"", None)
        may = READS
        await client.invoke(WRITE, b"", None)
        may = ALL
    except RpcError:
        pass
    client.close()
    return may


async def test_rpc_access_follows_the_tls_settings_and_the_callers_certificate(folder: Path) -> None:
    server = listener()
    port = await server.start("127.0.0.1", 0)
    found: dict[str, list[str]] = {}
    for caller in CALLERS:
        how = settings(folder, caller, "verify_outgoing = true" if caller else "")
        found[caller] = []
        for rules in IN_TURN:
            configure_incoming_tls(server, settings(folder, "server", rules), "")
            found[caller].append(await may_do(port, how))
    await server.stop()
    assert found == {caller: list(may) for caller, may in CALLERS.items()}


def test_world_readable_private_key_file_gives_a_warning(folder: Path) -> None:
    key = folder / "client.pem"
    key.chmod(0o600)
    assert settings(folder, "client", "").warnings == settings(folder, "", "").warnings
    key.chmod(0o644)
    assert f"run chmod 600 {key}" in settings(folder, "client", "").warnings[-1]


@pytest.mark.parametrize("rules", IN_TURN[1:])
async def test_auto_encrypt_certificate_does_not_grant_server_only_rpcs(folder: Path, rules: str) -> None:
    """Everybody may get one of these (``auto_encrypt``), so they must not count for more, whatever is set."""
    now = SystemClock.wall()
    root = new_root("cluster.consul", new_key("ec", 256), now, 3600)
    key, request = new_csr()
    made = certify(root, request, "spiffe://cluster.consul/agent/client/dc/dc1/id/docker1", now, 600)
    (folder / "agent.pem").write_text(made.chain + key)
    config = settings(folder, "server", rules)
    config = replace(config, tls=replace(config.tls, auto_encrypt_allow=True))
    server = listener()
    port = await server.start("127.0.0.1", 0)
    configure_incoming_tls(server, config, root.certificate)
    assert await may_do(port, settings(folder, "agent", "verify_outgoing = true")) == READS
    assert await may_do(port, settings(folder, "server", "verify_outgoing = true")) == ALL
    await server.stop()


@pytest.mark.parametrize("caller", ["expired", "stranger", "server"])
async def test_auto_encrypt_connection_is_accepted_as_a_non_server_whatever_its_client_certificate(
    folder: Path, caller: str
) -> None:
    """It would show the one that it has to replace. Nor does a good one make it a server there."""
    server = listener()
    configure_incoming_tls(server, settings(folder, "server", IN_TURN[2]), "")
    _, writer = await asyncio.open_connection("127.0.0.1", await server.start("127.0.0.1", 0))
    came: asyncio.Future[FrameConnection] = asyncio.get_running_loop().create_future()
    server.protocols[CERTIFICATE_PROTOCOL] = lambda: came.set_result(RpcServer().accept()) or came.result()
    writer.write(bytes([CERTIFICATE_PROTOCOL]))
    await writer.start_tls(outgoing_context(settings(folder, caller, "verify_outgoing = true").tls.internal_rpc))
    writer.write(b"\0")
    async with asyncio.timeout(30):
        assert not (await came).from_server
    writer.transport.abort()
    await server.stop()


async def test_outgoing_tls_settings_decide_which_servers_are_trusted(folder: Path) -> None:
    server = listener()
    port = await server.start("127.0.0.1", 0)
    found = {}
    for name in TRUSTED:
        configure_incoming_tls(server, settings(folder, name, ""), "")
        found[name] = tuple(
            [
                await may_do(port, settings(folder, "server", f"{rule} = true")) == ALL
                for rule in ("verify_outgoing", "verify_server_hostname")
            ]
        )
    await server.stop()
    assert found == TRUSTED
