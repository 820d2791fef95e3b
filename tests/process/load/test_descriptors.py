"""Connections that take all file descriptors: the agent goes on, and the disk is not taken for broken."""

import socket
from pathlib import Path

import msgspec
import pytest

from pyconsul.net.frames import RPC_PROTOCOL, frame
from pyconsul.server.peer_rpc.rpc_methods import LINEAGE
from tests.kit.processes import HTTP_PORT, Cluster, wait_for_log

pytestmark = pytest.mark.storage

RPC_PORT = 8300
SOFT, HARD = 230, 300
VALUE = b"x" * 500_000
VALUES_OF_A_SEGMENT = 36


@pytest.mark.slow
def test_idle_http_clients_leave_room_for_other_servers(tmp_path: Path) -> None:
    """A new leader must reach this one to lead it."""
    with Cluster(tmp_path, size=1, extra=["-hcl", "limits { http_max_conns_per_client = 0 }"]) as cluster:
        agent = cluster.agents[0]
        agent.command = ["prlimit", f"--nofile={SOFT}:{HARD}", *agent.command]
        cluster.start()
        idle = [socket.create_connection((agent.address, HTTP_PORT), 30.0) for _ in range(HARD)]
        try:
            wait_for_log(agent, "too many open files")
            with socket.create_connection((agent.address, RPC_PORT), 30.0) as peer:
                peer.sendall(bytes([RPC_PROTOCOL]) + frame(msgspec.msgpack.encode([1, LINEAGE.name, b""])))
                assert peer.recv(4096)
        finally:
            for connection in idle:
                connection.close()


def test_idle_connections_leave_file_descriptors_for_the_log(tmp_path: Path) -> None:
    with Cluster(tmp_path, size=1, extra=["-hcl", "limits { rpc_max_conns_per_client = 0 }"]) as cluster:
        agent = cluster.agents[0]
        agent.command = ["prlimit", f"--nofile={SOFT}:{HARD}", *agent.command]
        cluster.start()
        kept = socket.create_connection((agent.address, HTTP_PORT), 30.0)
        idle = [socket.create_connection((agent.address, RPC_PORT), 30.0) for _ in range(2 * HARD)]
        try:
            for number in range(VALUES_OF_A_SEGMENT):
                head = f"PUT /v1/kv/large/{number} HTTP/1.1\r\nHost: x\r\nContent-Length: {len(VALUE)}\r\n\r\n"
                kept.sendall(head.encode() + VALUE)
                assert kept.recv(4096).startswith(b"HTTP/1.1 200 OK\r\n")
            segments = list((agent.data_dir / "raft").glob("*.wal"))
            assert len(segments) > 1, "the log has begun a new file"
        finally:
            for connection in [kept, *idle]:
                connection.close()
        assert agent.running
        log = wait_for_log(agent, "too many open files")
        assert log.count("too many open files") < 20, "it is not told for each connection"
        agent.kv_put("afterwards", b"1")
        cluster.assert_no_tracebacks()
