"""Who may do what at the server port, by certificate and setting."""

import asyncio
import logging
import socket
import ssl
import threading
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from pyconsul.agent.rpc_tls import trust_agent_roots
from pyconsul.errors import RpcError
from pyconsul.formats import FORMAT_1
from pyconsul.net.dial import Dialer
from pyconsul.net.frames import CERTIFY_PROTOCOL, RAFT_PROTOCOL, RPC_PROTOCOL, TLS_PROTOCOL
from pyconsul.net.listener import Listener
from pyconsul.net.method import Method
from pyconsul.net.raft_transport import RaftTransport
from pyconsul.net.rpc import RpcServer
from pyconsul.net.rpc_client import RpcClient
from pyconsul.net.tls import HANDSHAKE_RECORD, TlsServer
from pyconsul.server.peer_rpc.rpc_methods import RpcPool
from pyconsul.system.clock import SystemClock
from pyconsul.system.time_slices import TimeSlices
from pyconsul_cli.certificates import KeyPair, create_ca, create_certificate
from tests.kit.virtual_time import until
from tests.support.cycles import freed_without_collector

pytestmark = pytest.mark.access_control

SERVER_NAME = "server.dc1.consul"
PLAIN = "plain"
READ, WRITE_LOG = (Method[bytes, bytes](name, FORMAT_1) for name in ("read", "write-log"))


class Certificates:
    """``server`` and ``client`` are of the cluster's authority, ``stranger`` claims to be a server with another."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        for authority, names in (
            ("ca", {"server": SERVER_NAME, "client": "client.dc1.consul", "any": "*.dc1.consul"}),
            ("other", {"stranger": SERVER_NAME}),
        ):
            made = create_ca(1, "consul", authority, "", [])
            (folder / f"{authority}.pem").write_bytes(made.certificate_pem)
            for name, subject in names.items():
                self._write(
                    name, create_certificate(made.certificate_pem, made.key_pem, 1, [subject, subject], [], True)
                )

    def _write(self, name: str, made: KeyPair) -> None:
        (self._folder / f"{name}.pem").write_bytes(made.certificate_pem + made.key_pem)

    def pem(self, authority: str) -> str:
        return (self._folder / f"{authority}.pem").read_text()

    def context(self, name: str, *, accepts: bool = False, authority: str = "ca") -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if accepts else ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        if name:
            context.load_cert_chain(self._folder / f"{name}.pem")
        context.load_verify_locations(self._folder / f"{authority}.pem")
        return context


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Certificates:
    return Certificates(tmp_path_factory.mktemp("certificates"))


class Port:
    """A server port. ``received``: what came as Raft messages."""

    def __init__(self, listener: Listener) -> None:
        self.listener = listener
        self.address = ""
        self.received: asyncio.Queue[bytes] = asyncio.Queue()


@pytest.fixture
async def port(certificates: Certificates) -> AsyncIterator[Port]:
    listener = Listener(logging.getLogger("test"))
    found = Port(listener)
    rpc = RpcServer()
    rpc.register(WRITE_LOG, lambda argument, reply: reply(None, argument))
    rpc.register_for_clients(READ, lambda argument, reply: reply(None, argument))

    def take(payloads: list[bytes]) -> None:
        for payload in payloads:
            found.received.put_nowait(payload)

    raft = partial(RaftTransport(logging.getLogger("test")).accept, take)
    listener.protocols.update({RPC_PROTOCOL: rpc.accept, RAFT_PROTOCOL: raft, CERTIFY_PROTOCOL: rpc.accept})
    context = certificates.context("server", accepts=True)
    listener.tls = TlsServer(context, TimeSlices(SystemClock()), listener.refusals, 30.0, for_agents=True)
    found.address = f"127.0.0.1:{await listener.start('127.0.0.1', 0)}"
    yield found
    await listener.stop()


def dialler(certificates: Certificates, who: str) -> Dialer:
    made = Dialer()
    if who != PLAIN:
        made.context = certificates.context(who)
    return made


async def may(port: Port, dialer: Dialer, method: Method[bytes, bytes], protocol: int = RPC_PROTOCOL) -> bool:
    client = RpcClient(port.address, dialer, protocol)
    try:
        return await client.invoke(method, b"x", None) == b"x"
    except RpcError:
        return False
    finally:
        client.close()


async def may_speak_raft(port: Port, dialer: Dialer) -> bool:
    """A message that is refused tells so by the lost connection."""
    transport = RaftTransport(logging.getLogger("test"), dialer)
    lost = asyncio.Event()
    transport.on_lost = lambda address: lost.set()
    transport.send(port.address, b"vote")
    waits = {asyncio.ensure_future(port.received.get()), asyncio.ensure_future(lost.wait())}
    done, pending = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
    for each in pending:
        each.cancel()
    transport.close()
    return b"vote" in {each.result() for each in done}


@pytest.mark.parametrize(
    ("who", "reads", "writes"),
    [
        (PLAIN, False, False),
        ("", False, False),
        ("stranger", False, False),
        ("client", True, False),
        ("server", True, True),
        ("any", True, True),
    ],
)
async def test_raft_and_server_methods_need_a_server_certificate(
    port: Port, certificates: Certificates, who: str, reads: bool, writes: bool
) -> None:
    """Otherwise whoever has a certificate of a client could write to the log (CVE-2021-37219 in Consul)."""
    assert port.listener.tls is not None
    port.listener.tls.context.verify_mode = ssl.CERT_REQUIRED
    port.listener.only_tls, port.listener.server_name = True, SERVER_NAME
    asking = dialler(certificates, who)
    assert await may(port, asking, READ) is reads
    assert await may(port, asking, WRITE_LOG) is writes
    assert await may_speak_raft(port, asking) is writes


async def test_a_ca_for_client_agents_cannot_certify_a_server(port: Port, certificates: Certificates) -> None:
    """Whoever may configure the authority for services could make any certificate of it."""
    assert port.listener.tls is not None
    port.listener.tls.context.verify_mode = ssl.CERT_REQUIRED
    port.listener.only_tls, port.listener.server_name = True, SERVER_NAME
    stranger, server = dialler(certificates, "stranger"), dialler(certificates, "server")
    assert not await may(port, stranger, READ)
    for _ in range(2):  # the second of them is configured, too: its servers stay servers
        trust_agent_roots(port.listener, port.listener.tls.context, certificates.pem("other") + certificates.pem("ca"))
    assert await may(port, stranger, READ)
    assert not await may(port, stranger, WRITE_LOG) and not await may_speak_raft(port, stranger)
    assert await may(port, server, WRITE_LOG)


@pytest.mark.parametrize(
    ("who", "reads", "certified"),
    [(PLAIN, False, False), ("", False, True), ("stranger", False, False), ("client", True, True)],
)
async def test_a_peer_without_a_certificate_may_use_only_the_protocol_for_requesting_a_certificate(
    port: Port, certificates: Certificates, who: str, reads: bool, certified: bool
) -> None:
    assert port.listener.tls is not None
    port.listener.tls.context.verify_mode = ssl.CERT_OPTIONAL
    port.listener.only_tls, port.listener.server_name = True, SERVER_NAME
    asking = dialler(certificates, who)
    assert await may(port, asking, READ) is reads
    assert await may(port, asking, READ, CERTIFY_PROTOCOL) is certified
    assert not await may(port, asking, WRITE_LOG) and not await may_speak_raft(port, asking)


@pytest.mark.parametrize("who", [PLAIN, "", "client", "server"])
async def test_optional_tls_admits_plaintext_and_tls_peers_to_raft_and_server_methods(
    port: Port, certificates: Certificates, who: str
) -> None:
    asking = dialler(certificates, who)
    assert await may(port, asking, WRITE_LOG) and await may_speak_raft(port, asking)


@pytest.mark.parametrize(
    ("name", "authority", "served"),
    [(SERVER_NAME, "ca", True), ("server.dc2.consul", "ca", False), (SERVER_NAME, "other", False)],
)
async def test_a_caller_verifies_the_certificate_of_the_server(
    port: Port, certificates: Certificates, name: str, authority: str, served: bool
) -> None:
    asking = Dialer()
    asking.context, asking.server_name = certificates.context("server", authority=authority), name
    asking.context.check_hostname = True
    assert await may(port, asking, READ) is served


async def test_peer_that_closes_at_once_fails_the_dial_without_an_unhandled_exception(
    certificates: Certificates,
) -> None:
    """As one does that has too many connections. A callback that failed would be logged as unexpected."""
    failed: list[dict[str, Any]] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: failed.append(context))
    with socket.create_server(("127.0.0.1", 0)) as refusing:

        def refuse() -> None:
            for _ in range(50):
                refusing.accept()[0].close()

        threading.Thread(target=refuse, daemon=True).start()
        for _ in range(50):
            with pytest.raises(RpcError, match="failed to get conn") as caught:
                await dialler(certificates, "server").dial(
                    f"127.0.0.1:{refusing.getsockname()[1]}", RPC_PROTOCOL, lambda *_: None, lambda *_: None
                )
            assert not caught.value.sent
    assert not failed


async def test_large_frames_pass_through_tls_in_both_directions(port: Port, certificates: Certificates) -> None:
    client = RpcClient(port.address, dialler(certificates, "server"))
    data = bytes(range(256)) * 20_000
    assert await client.invoke(READ, data, None) == data
    client.close()


async def test_stricter_tls_settings_replace_open_connections_without_failing_calls(
    port: Port, certificates: Certificates
) -> None:
    """Requests on their way are answered, and later ones come by a new connection."""
    listener = port.listener
    assert listener.tls is not None
    pool = RpcPool(dialler(certificates, "server"))
    old = pool.client(port.address)
    assert await old.invoke(WRITE_LOG, b"1", None) == b"1"
    [before] = listener.accepted
    listener.tls.context.verify_mode = ssl.CERT_REQUIRED
    listener.only_tls, listener.server_name = True, SERVER_NAME
    listener.apply_rules()
    assert await old.invoke(WRITE_LOG, b"2", None) == b"2"
    await until(lambda: before not in listener.accepted)
    assert await pool.client(port.address).invoke(WRITE_LOG, b"3", None) == b"3"
    assert pool.client(port.address) is not old
    pool.close()


async def test_a_raft_peers_tls_handshake_bypasses_the_queue_of_other_handshakes(
    port: Port, certificates: Certificates
) -> None:
    assert port.listener.tls is not None
    port.listener.tls.first_steps.hold()
    port.listener.is_peer_host = lambda host: True
    client = RpcClient(port.address, dialler(certificates, "server"))
    assert await client.invoke(READ, b"1", None) == b"1"
    client.close()


@pytest.mark.virtual_time
async def test_tls_handshake_timeout_excludes_time_queued_at_the_server(port: Port, certificates: Certificates) -> None:
    tls = port.listener.tls
    tls.later_steps.hold()
    connection = await dialler(certificates, "client").dial(port.address, RPC_PROTOCOL, Mock(), Mock())
    await asyncio.sleep(2 * tls.handshake_seconds)
    tls.later_steps.release()
    await asyncio.sleep(1)
    assert not connection.closed
    connection.close()


@pytest.mark.virtual_time
async def test_an_unfinished_handshake_is_closed_and_logged(port: Port, caplog: pytest.LogCaptureFixture) -> None:
    reader, writer = await asyncio.open_connection(*port.address.split(":"))
    writer.write(bytes([TLS_PROTOCOL, HANDSHAKE_RECORD]))
    assert await reader.read() == b""
    assert "no TLS handshake in time" in str([vars(record) for record in caplog.records])
    writer.close()


@pytest.mark.gate
async def test_a_closed_tls_connection_is_freed_without_the_garbage_collector(
    port: Port, certificates: Certificates
) -> None:
    client = RpcClient(port.address, dialler(certificates, "server"))
    await client.invoke(READ, b"1", None)
    async with freed_without_collector(port.listener):
        client.close()


@pytest.mark.parametrize("who", [PLAIN, "client"])
async def test_delivered_bytes_excludes_bytes_still_buffered_in_the_transport(
    port: Port, certificates: Certificates, who: str
) -> None:
    client, data = RpcClient(port.address, dialler(certificates, who)), bytes(4_000_000)
    await client.invoke(READ, b"", None)
    connection, replies = client.connection, []
    connection._transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 200_000)
    client.call(READ, data, lambda *reply: replies.append(reply))
    connection._flush()  # the server has had no turn to read
    at_first = connection.delivered_bytes
    await until(lambda: replies, "the reply")
    at_last = connection.delivered_bytes
    client.close()
    assert at_first < len(data) / 2 and at_last >= len(data)
