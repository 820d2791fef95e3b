"""``pyconsul migrate -agents`` tries the new servers with the agents' TLS and gossip key."""

import os
import socket
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from socketserver import BaseRequestHandler, BaseServer, TCPServer, UDPServer
from typing import Any

import pytest

from pyconsul.errors import DecodeError
from pyconsul.gossip.keyring import Keyring, format_key
from pyconsul.gossip.messages import Ack, Ping
from pyconsul.gossip.packet import Security, decode_packet, encode_packet
from pyconsul.net.frames import CERTIFICATE_PROTOCOL, TLS_PROTOCOL
from pyconsul.rpc.wire.calls import pack
from pyconsul_cli.certificates import create_ca, create_certificate
from pyconsul_cli.migration import agent_probe
from pyconsul_cli.migration.agent_probe import AgentFiles, RpcProbe, silent_members
from pyconsul_cli.migration.cluster import ClusterMember, ClusterView
from pyconsul_cli.migration.settings import RPC_TLS

SERVER = "server.dc1.consul"
Serve = Callable[[type[TCPServer], Callable[[Any, Any], None], int], int]


@pytest.fixture
def serve() -> Iterator[Serve]:
    """``serve(kind, handle, port)`` returns the port."""
    with ExitStack() as stack:

        def start(kind: type[TCPServer], handle: Callable[[Any, Any], None], port: int) -> int:
            class Handler(BaseRequestHandler):
                def handle(self) -> None:
                    with suppress(OSError, DecodeError):  # a refusal, which the probe has to report
                        handle(self.request, self.client_address)

            server = stack.enter_context(kind(("127.0.0.1", port), Handler))
            threading.Thread(target=BaseServer.serve_forever, args=(server, 0.005), daemon=True).start()
            stack.callback(server.shutdown)
            return server.server_address[1]

        yield start


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The CAs "a", "b" and "ab", and certificates with their keys, named after their CA."""
    folder = tmp_path_factory.mktemp("tls")
    for name in "ab":
        ca = create_ca(1, "consul", "Agent CA", "", ())  # only their keys differ
        (folder / name).write_bytes(ca.certificate_pem)
        for kind, host, days in (("server", SERVER, 1), ("client", "client.dc1.consul", 1), ("expired", SERVER, 0)):
            pair = create_certificate(ca.certificate_pem, ca.key_pem, days, [host, host], (), True)
            (folder / f"{name}-{kind}").write_bytes(pair.certificate_pem + pair.key_pem)
    (folder / "ab").write_bytes((folder / "a").read_bytes() + (folder / "b").read_bytes())
    return folder


def cluster(serve: Serve, certificate: Path, trusted: Path, shown: str) -> ClusterView:
    """One server with ``verify_incoming``. ``shown``: the path that it reports as its ``ca_file``."""

    def handle(plain: socket.socket, _: Any) -> None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate)
        context.load_verify_locations(trusted)
        first = plain.recv(1)[0]
        assert first in (TLS_PROTOCOL, CERTIFICATE_PROTOCOL)
        context.verify_mode = ssl.CERT_REQUIRED if first == TLS_PROTOCOL else ssl.CERT_NONE
        with context.wrap_socket(plain, server_side=True) as secure:
            if secure.recv(1) and secure.recv(4096):
                secure.sendall(pack({"Seq": 1, "Error": ""}) + pack("127.0.0.1:8300"))

    member = ClusterMember("127.0.0.1", 0, serve(TCPServer, handle, 0), "1.16.1")
    settings = {"datacenter": "dc1", f"{RPC_TLS}verify_incoming": True, f"{RPC_TLS}ca_file": shown}
    return ClusterView("", "one", True, True, member, {}, settings, {"one": member})


@pytest.mark.parametrize(
    ("certificate", "trusted", "are_here", "agent_ca", "agent", "blocker", "loss"),
    [
        ("a-server", "ab", True, "", "", "", ""),
        ("a-server", "ab", False, "", "", "", "it is unknown whether"),
        ("a-server", "ab", False, "", "b-client", "", ""),
        ("a-server", "a", False, "", "b-client", "does not accept the agent's certificate", ""),
        ("a-server", "a", True, "", "", "the new servers' ca_file lacks", ""),
        ("b-server", "ab", True, "", "a-client", "of another CA", ""),
        ("b-server", "ab", False, "", "a-client", "of another CA", ""),
        ("b-server", "ab", False, "ab", "a-client", "", ""),
        ("b-server", "ab", False, "a", "a-client", "certificate verify failed", ""),
        ("a-client", "ab", False, "", "a-client", "not valid for 'server.dc1.consul'", ""),
        ("a-expired", "ab", False, "", "a-client", "certificate has expired", ""),
        ("a-expired", "ab", True, "", "a-client", "certificate has expired", ""),
    ],
)
def test_rpc_probe_reports_a_certificate_that_agent_or_new_server_would_reject(
    serve: Serve, files: Path, certificate: str, trusted: str, are_here: bool, agent_ca: str, agent: str, blocker: str,
    loss: str,
) -> None:  # fmt: skip
    """``are_here``: the servers' CA files can be read where the command runs."""
    folder = files if are_here else files / "elsewhere"
    old = cluster(serve, files / "a-server", files / "ab", str(folder / "ab"))
    new = cluster(serve, files / certificate, files / trusted, str(folder / trusted))
    given = AgentFiles(*(name and str(files / name) for name in (agent_ca, agent, agent)))
    verdict = RpcProbe(old, new, given, []).run("")
    for lines, expected in ((verdict.blockers, blocker), (verdict.losses, loss)):
        assert [expected in line for line in lines] == [True] * bool(expected), lines


def test_rpc_port_that_does_not_answer_blocks_the_migration(serve: Serve) -> None:
    member = ClusterMember("127.0.0.1", 0, serve(TCPServer, lambda *_: None, 0), "1.16.1")
    both = ClusterView("", "one", True, True, member, {}, {}, {"one": member})
    [line] = RpcProbe(both, both, AgentFiles(), []).run("").blockers
    assert line.startswith(f"agents could not call one at {member.rpc_address}: ")


def test_gossip_probe_reports_members_that_do_not_ack_with_the_given_key(
    serve: Serve, monkeypatch: pytest.MonkeyPatch
) -> None:
    security = Security(os.urandom, Keyring([bytes(16)]))

    def answer(request: tuple[bytes, socket.socket], sender: Any) -> None:
        [ping] = decode_packet(request[0], security).messages
        assert isinstance(ping, Ping)
        request[1].sendto(encode_packet([Ack(ping.seq).encode()], security, False, False), sender)

    port = serve(TCPServer, lambda *_: None, 0)
    members = {"web": ClusterMember("127.0.0.1", serve(UDPServer, answer, port), 0, "")}
    assert silent_members(members, format_key(bytes(16))) == []
    monkeypatch.setattr(agent_probe, "PING_TIMEOUT_SECONDS", 0.001)
    assert silent_members(members, format_key(b"k" * 16)) == silent_members(members, "") == ["web"]
