"""``agent/monitor``, ``agent/host``, ``agent/metrics``, ``operator/usage`` over real connections."""

import asyncio
import io
import json
import logging
from collections.abc import AsyncIterator
from typing import Any

import pytest

from pyconsul.api.app import App
from pyconsul.config.sections import LogConfig
from pyconsul.logs.agent_log import AgentLog
from pyconsul.net.http.server import HttpServer
from pyconsul.telemetry.names import API_HTTP, CLIENT_RPC, RAFT_PEERS
from pyconsul.testing.local_backend import LocalBackend, local_server
from tests.kit.memory import DEFAULT_CONFIG
from tests.kit.virtual_time import until

ROOT = "agent.monitored"
DEADLINE_S = 10
CONFIG = LogConfig(
    level="INFO",
    json=False,
    file="",
    rotate_bytes=0,
    rotate_seconds=86400.0,
    rotate_max_files=0,
    syslog=False,
    syslog_facility="LOCAL0",
)


class MonitoredAgent:
    """A server with a log, and connections to it."""

    def __init__(self, server: HttpServer, host: str, port: int, log: AgentLog) -> None:
        self.server, self.host, self.port, self.log = server, host, port, log
        assert isinstance(server.app, App)
        self.api = server.app.api
        self.api.logs = log
        self.logger = logging.getLogger(ROOT)

    async def ask(self, target: str, version: str = "1.1") -> tuple[bytes, asyncio.StreamReader, asyncio.StreamWriter]:
        """The head of the answer, and the connection."""
        reader, writer = await asyncio.open_connection(self.host, self.port)
        writer.write(f"GET {target} HTTP/{version}\r\nHost: a\r\n\r\n".encode())
        head = await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), DEADLINE_S)
        return head, reader, writer

    async def json(self, target: str) -> Any:
        head, reader, writer = await self.ask(target)
        size = next(int(line.split(b":")[1]) for line in head.split(b"\r\n") if line.startswith(b"Content-Length"))
        body = await reader.readexactly(size)
        writer.close()
        assert head.startswith(b"HTTP/1.1 200"), body
        return json.loads(body)


@pytest.fixture
async def site() -> AsyncIterator[MonitoredAgent]:
    server = await local_server(DEFAULT_CONFIG, LocalBackend("s1", "dc1", "127.0.0.1"))
    bound = await server.start(["127.0.0.1"], 0)
    log = AgentLog(CONFIG, io.BytesIO(), root=ROOT)
    yield MonitoredAgent(server, *bound[0], log)
    await server.close(0)
    log.stop()


async def chunk(reader: asyncio.StreamReader) -> bytes:
    size = int(await asyncio.wait_for(reader.readline(), DEADLINE_S), 16)
    return (await asyncio.wait_for(reader.readexactly(size + 2), DEADLINE_S))[:-2]


async def test_monitor_streams_log_lines_as_they_are_written(site: MonitoredAgent) -> None:
    head, reader, writer = await site.ask("/v1/agent/monitor")
    assert head.startswith(b"HTTP/1.1 200 OK\r\n") and b"\r\nTransfer-Encoding: chunked\r\n" in head
    site.logger.debug("not of this level")
    site.logger.warning("first")
    line = await chunk(reader)
    assert line.endswith(b"[WARN]  agent.monitored: first\n")
    site.logger.info("second")
    assert (await chunk(reader)).endswith(b"[INFO]  agent.monitored: second\n")
    writer.close()


async def test_a_debug_monitor_enables_debug_logging_only_while_it_is_connected(site: MonitoredAgent) -> None:
    _, reader, writer = await site.ask("/v1/agent/monitor?loglevel=debug&logjson=true")
    assert site.logger.isEnabledFor(logging.DEBUG)
    site.logger.debug("small")
    assert json.loads(await chunk(reader))["@message"] == "small"
    writer.close()
    await until(lambda: not site.logger.isEnabledFor(logging.DEBUG))


async def test_server_shutdown_flushes_and_ends_the_monitor_stream(site: MonitoredAgent) -> None:
    _, reader, writer = await site.ask("/v1/agent/monitor")
    site.logger.info("last words")
    await asyncio.gather(site.server.close(5), ended(reader))
    assert not site.logger.isEnabledFor(logging.DEBUG)
    writer.close()


async def ended(reader: asyncio.StreamReader) -> None:
    assert b"last words" in await chunk(reader)
    assert await asyncio.wait_for(reader.read(), DEADLINE_S) == b"0\r\n\r\n"


async def test_http_1_0_clients_get_log_lines_without_chunking(site: MonitoredAgent) -> None:
    head, reader, writer = await site.ask("/v1/agent/monitor", "1.0")
    assert head.startswith(b"HTTP/1.0 200 OK\r\n") and b"chunked" not in head
    site.logger.info("plain")
    assert (await asyncio.wait_for(reader.readline(), DEADLINE_S)).endswith(b" agent.monitored: plain\n")
    writer.close()


async def test_a_stalled_monitor_misses_lines_and_costs_bounded_memory(site: MonitoredAgent) -> None:
    _, reader, writer = await site.ask("/v1/agent/monitor")
    writer.transport.pause_reading()  # type: ignore[attr-defined]
    connection = next(iter(site.server.connections))
    await fill(site, lambda: connection in site.server.stuck)
    for number in range(2000):
        site.logger.info("missed %d", number)
    writer.transport.resume_reading()  # type: ignore[attr-defined]
    received = b""
    while b"missed 1999\n" not in received:
        received += await chunk(reader)
    assert b"missed 0\n" not in received
    writer.close()


async def fill(site: MonitoredAgent, full: Any) -> None:
    while not full():
        for _ in range(50):
            site.logger.info("x" * 10_000)
        await asyncio.sleep(0)


async def test_an_unknown_log_level_is_refused(site: MonitoredAgent) -> None:
    head, reader, writer = await site.ask("/v1/agent/monitor?loglevel=loud")
    assert head.startswith(b"HTTP/1.1 400 ")
    assert await reader.readexactly(23) == b"Unknown log level: loud"
    writer.close()


@pytest.mark.linux
async def test_agent_host_reports_memory_cpu_disk_and_host_information(site: MonitoredAgent) -> None:
    found = await site.json("/v1/agent/host")
    assert found["Memory"]["total"] > found["Memory"]["free"] > 0
    assert len(found["CPU"]) >= 1
    assert found["Disk"]["total"] >= found["Disk"]["used"]
    assert found["Host"]["hostname"] and found["Host"]["uptime"] > 0
    assert found["CollectionTime"] > 10**18 and found["Errors"] is None


async def test_http_requests_appear_in_the_metrics_by_path(site: MonitoredAgent) -> None:
    for path in ("kv/?keys", "kv/a?keys", "agent/host", "status/leader"):
        _, _, writer = await site.ask(f"/v1/{path}")
        writer.close()
    found = await site.json("/v1/agent/metrics")
    times = {sample["Labels"]["path"]: sample["Count"] for sample in found["Samples"]}
    assert times == {"v1_kv_": 2, "v1_agent_host": 1, "v1_status_leader": 1}
    counts = {count["Name"]: count["Count"] for count in found["Counters"]}
    assert counts == {"consul.client.rpc": 3, "consul.rpc.query": 3}, "what only concerns the agent does not count"
    assert found["Timestamp"].endswith("0 +0000 UTC")


async def test_requests_with_deferred_responses_appear_in_the_metrics(site: MonitoredAgent) -> None:
    reader, writer = await asyncio.open_connection(site.host, site.port)
    writer.write(b"PUT /v1/kv/a HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\nx")
    await reader.readuntil(b"true")
    writer.close()
    assert site.api.metrics.sample(API_HTTP, "PUT", "v1_kv_").totals[0] == 1
    assert site.api.metrics.count(CLIENT_RPC).total == 1


async def test_prometheus_format_is_empty_without_a_retention_time(site: MonitoredAgent) -> None:
    head, _, writer = await site.ask("/v1/agent/metrics?format=prometheus")
    assert head.startswith(b"HTTP/1.1 200 ") and b"\r\nContent-Length: 0\r\n" in head
    assert b"\r\nX-Consul-Reason: Prometheus is not enabled since its retention time is not positive\r\n" in head
    writer.close()


async def test_metrics_are_served_in_prometheus_format(site: MonitoredAgent) -> None:
    site.api.metrics.retention_seconds = 60
    head, reader, writer = await site.ask("/v1/agent/metrics?format=prometheus")
    assert b"\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\n" in head
    assert await reader.readuntil(b"# TYPE consul_raft_apply counter\nconsul_raft_apply 0\n")
    writer.close()


async def test_the_metrics_stream_sends_one_summary_per_interval(site: MonitoredAgent) -> None:
    metrics = site.api.metrics
    _, reader, writer = await site.ask("/v1/agent/metrics/stream")
    await until(lambda: metrics.watchers)
    for number in (1, 2):
        metrics.set(RAFT_PEERS, number)
        metrics.end_interval(number * 10.0)
        assert json.loads(await chunk(reader))["Gauges"] == [
            {"Name": "consul.raft.peers", "Labels": {}, "Value": number}
        ]
    await asyncio.gather(site.server.close(5), reader.readuntil(b"0\r\n\r\n"))
    assert not metrics.watchers
    writer.close()


async def test_operator_usage_counts_nodes_services_and_instances(site: MonitoredAgent) -> None:
    found = await site.json("/v1/operator/usage")
    assert found["Usage"]["dc1"] == {
        "Nodes": 1,
        "Services": 1,
        "ServiceInstances": 1,
        "ConnectServiceInstances": dict.fromkeys(
            (
                "api-gateway",
                "connect-native",
                "connect-proxy",
                "ingress-gateway",
                "mesh-gateway",
                "terminating-gateway",
            ),
            0,
        ),
        "BillableServiceInstances": 0,
    }
    assert found["KnownLeader"] is True
