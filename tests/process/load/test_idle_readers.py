"""Ten thousand waiting readers of one agent: what they cost while nothing happens, and that a write wakes them all."""

import resource
import selectors
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.kit.processes import HTTP_PORT, AgentProcess, Cluster, cpu_seconds, memory_bytes, wait_for

READERS = 10_000
FILES_WANTED = READERS + 500
MEMORY_MAX_BYTES = 200 * 1024 * 1024
IDLE_S = 5.0
IDLE_CPU_MORE_S = 1.0
CLOSED_AT_ONCE = 500


@pytest.fixture
def many_files() -> Iterator[None]:
    """The limit of open files, which the agent inherits, is raised for the test."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard != resource.RLIM_INFINITY and hard < FILES_WANTED:
        pytest.skip(f"only {hard} files may be open here, {FILES_WANTED} are needed")
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, FILES_WANTED), hard))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@pytest.mark.slow
@pytest.mark.timeout(400)
def test_ten_thousand_idle_blocking_queries_take_little_memory_and_cpu(tmp_path: Path, many_files: None) -> None:
    config = tmp_path / "limits.json"
    config.write_text('{"limits": {"http_max_conns_per_client": 0}}')
    with Cluster(tmp_path, size=1, extra=["-config-file", str(config)]) as cluster:
        cluster.start()
        agent = cluster.agents[0]
        agent.kv_put("watched", b"1")
        index = agent.request("GET", "/v1/kv/watched").headers["x-consul-index"]
        alone = cpu_within(agent, [], IDLE_S)
        before = memory_bytes(agent)
        request = f"GET /v1/kv/watched?raw&index={index}&wait=10m HTTP/1.1\r\nHost: x\r\n\r\n".encode()
        readers = [socket.create_connection((agent.address, HTTP_PORT), 30.0) for _ in range(READERS)]
        try:
            for reader in readers:
                reader.sendall(request)

            def is_idle() -> bool:
                """Not before it has taken all readers in, however long that takes."""
                used = cpu_within(agent, readers, IDLE_S)
                print(f"{used:.2f} s of processor time in {IDLE_S:.0f} s, {alone:.2f} s without readers")
                return used < 2 * alone + IDLE_CPU_MORE_S

            wait_for("the agent is idle", is_idle, 120.0)
            agent.kv_put("other", b"1")
            grown = memory_bytes(agent) - before
            print(f"{READERS} readers: {grown / 1024 / 1024:.0f} MiB more, {grown / READERS:.0f} bytes each")
            assert grown < MEMORY_MAX_BYTES
            assert not woken(readers, 1.0), "nobody waits for that key"
            agent.kv_put("watched", b"2")
            for reader in readers:
                reader.settimeout(60.0)
                answer = b""
                while not answer.endswith(b"\r\n\r\n2"):
                    piece = reader.recv(4096)
                    assert piece, f"closed after {answer!r}"
                    answer += piece
                assert answer.startswith(b"HTTP/1.1 200 OK\r\n"), answer
            # An agent that had to wait for a processor would find them all closed, in one long iteration of its loop.
            for first in range(0, READERS, CLOSED_AT_ONCE):
                for reader in readers[first : first + CLOSED_AT_ONCE]:
                    reader.close()
                assert agent.kv_get("watched") == b"2"
        finally:
            for reader in readers:
                reader.close()
        agent.kv_put("afterwards", b"1")
        cluster.assert_no_tracebacks()


def cpu_within(agent: AgentProcess, readers: list[socket.socket], seconds: float) -> float:
    """Processor time that the agent takes within a time in which no reader is woken."""
    began = cpu_seconds(agent)
    assert not woken(readers, seconds), "nobody has a reason to wake"
    return cpu_seconds(agent) - began


def woken(readers: list[socket.socket], seconds: float) -> bool:
    """Whether anything comes for one of them within the time."""
    with selectors.DefaultSelector() as selector:
        for reader in readers:
            selector.register(reader, selectors.EVENT_READ)
        return bool(selector.select(seconds))
