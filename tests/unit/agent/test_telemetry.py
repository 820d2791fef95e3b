"""Metrics are sent to statsd, statsite and Datadog's agent."""

import asyncio
import logging
import os
import socket
import threading
from pathlib import Path

import pytest

from pyconsul.agent import sinks
from pyconsul.agent.telemetry import Telemetry, naming_of
from pyconsul.config.sections import TelemetryConfig
from pyconsul.system.clock import SystemClock
from pyconsul.telemetry.names import RAFT_APPLY, RAFT_PEERS

LOGGER = logging.getLogger("test.telemetry")
DEADLINE_S = 10


def config(**given: object) -> TelemetryConfig:
    fields: dict[str, object] = {
        "metrics_prefix": "consul",
        "disable_hostname": False,
        "filter_default": False,
        "prefix_filter": ("+consul.raft",),
        "prometheus_retention_seconds": 0.0,
        "statsd_address": "",
        "statsite_address": "",
        "dogstatsd_address": "",
        "dogstatsd_tags": (),
    }
    return TelemetryConfig(**{**fields, **given})  # type: ignore[arg-type]


async def end_interval(settings: TelemetryConfig) -> None:
    telemetry = Telemetry(settings, SystemClock(), LOGGER)
    metrics = telemetry.metrics
    metrics.naming = naming_of(settings, lambda: "host1")
    metrics.count(RAFT_APPLY).total += 2
    metrics.set(RAFT_PEERS, 3)
    await telemetry.end_interval()


class Datagrams(asyncio.DatagramProtocol):
    def __init__(self) -> None:
        self.received: asyncio.Queue[bytes] = asyncio.Queue()

    def datagram_received(self, data: bytes, addr: object) -> None:
        self.received.put_nowait(data)


@pytest.mark.parametrize(
    ("receiver", "expected"),
    [
        ("statsd_address", b"consul.host1.raft.peers:3.000000|g\nconsul.raft.apply:2.000000|c\n"),
        ("dogstatsd_address", b"consul.raft.peers:3.000000|g|#a:b\nconsul.raft.apply:2.000000|c|#a:b\n"),
    ],
)
async def test_metrics_are_sent_over_udp(receiver: str, expected: bytes) -> None:
    loop = asyncio.get_running_loop()
    transport, server = await loop.create_datagram_endpoint(Datagrams, local_addr=("127.0.0.1", 0))
    host, port = transport.get_extra_info("sockname")
    await end_interval(config(**{receiver: f"{host}:{port}", "dogstatsd_tags": ("a:b",)}))
    assert await asyncio.wait_for(server.received.get(), DEADLINE_S) == expected
    transport.close()


async def test_metrics_are_sent_to_a_unix_socket_or_an_address_with_only_a_port(tmp_path: Path) -> None:
    loop = asyncio.get_running_loop()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as receiver:
        receiver.bind(f"{tmp_path}/dsd.socket")
        await end_interval(config(dogstatsd_address=f"unix://{tmp_path}/dsd.socket"))
        receiver.settimeout(DEADLINE_S)
        assert receiver.recv(2000).startswith(b"consul.raft.peers:3")
    transport, server = await loop.create_datagram_endpoint(Datagrams, local_addr=("127.0.0.1", 0))
    await end_interval(config(statsd_address=f":{transport.get_extra_info('sockname')[1]}"))
    assert await asyncio.wait_for(server.received.get(), DEADLINE_S)
    transport.close()


async def test_metrics_are_sent_over_tcp() -> None:
    received: asyncio.Queue[bytes] = asyncio.Queue()

    async def take(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        received.put_nowait(await reader.read())
        writer.close()

    server = await asyncio.start_server(take, "127.0.0.1", 0)
    host, port = server.sockets[0].getsockname()
    await end_interval(config(statsite_address=f"{host}:{port}", disable_hostname=True))
    expected = b"consul.raft.peers:3.000000|g\nconsul.raft.apply:2.000000|c\n"
    assert await asyncio.wait_for(received.get(), DEADLINE_S) == expected
    server.close()


async def test_an_unreachable_sink_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    server = await asyncio.start_server(lambda reader, writer: None, "127.0.0.1", 0)
    host, port = server.sockets[0].getsockname()
    server.close()
    await server.wait_closed()
    await end_interval(config(statsite_address=f"{host}:{port}"))
    assert [record.message for record in caplog.records] == ["Failed to send metrics"]


async def test_a_sink_that_times_out_is_logged_with_that_cause(caplog, monkeypatch) -> None:
    monkeypatch.setattr(sinks, "SEND_SECONDS_MAX", 0)
    monkeypatch.setattr(sinks, "_send_stream", lambda *_: asyncio.Event().wait())
    await end_interval(config(statsite_address="127.0.0.1"))
    assert [record.pairs["error"] for record in caplog.records] == ["i/o timeout"]


def test_gauge_names_include_the_hostname_only_if_an_external_sink_is_configured() -> None:
    assert naming_of(config(), lambda: "host1").name_with_host(RAFT_PEERS) == "consul.raft.peers"
    shared = config(prometheus_retention_seconds=60.0)
    assert naming_of(shared, lambda: "host1").name_with_host(RAFT_PEERS) == "consul.host1.raft.peers"


async def test_metrics_dump_covers_the_last_minute_and_does_not_block_on_a_full_pipe() -> None:
    telemetry = Telemetry(config(), SystemClock(), LOGGER)
    for number in range(8):
        telemetry.metrics.set(RAFT_PEERS, number)
        await telemetry.end_interval()
    reading, writing = os.pipe()
    os.set_blocking(writing, False)
    filled = os.write(writing, bytes(10_000_000))
    os.set_blocking(writing, True)
    telemetry.dump(writing)
    telemetry.dump(writing)
    (thread,) = (thread for thread in threading.enumerate() if thread.name == "metrics-dump")
    with os.fdopen(reading, "rb") as pipe:
        pipe.read(filled)
        thread.join(DEADLINE_S)
        os.close(writing)
        assert [line.split()[-1] for line in pipe] == [b"3.000", b"4.000", b"5.000", b"6.000", b"7.000"]
