"""Sends metrics to statsd, statsite and DogStatsD at the end of each interval.

Each interval uses a new socket, so that host names are resolved again, and no reconnect logic is needed.
"""

import asyncio
import logging
import socket
from collections.abc import Callable, Iterable, Iterator

import msgspec

from pyconsul.config.sections import TelemetryConfig
from pyconsul.errors import PeerError
from pyconsul.gossip.pool.resolve import with_default_port
from pyconsul.net.resolver import try_addresses
from pyconsul.net.stream import close
from pyconsul.system.log import pairs
from pyconsul.telemetry.formats import as_dogstatsd, as_statsd
from pyconsul.telemetry.metrics import Interval
from pyconsul.telemetry.naming import Naming

STATSD_PORT = 8125
UNIX = "unix://"
DATAGRAM_BYTES_MAX = 1400
SEND_SECONDS_MAX = 5.0


class Sink(msgspec.Struct, frozen=True):
    """A receiver of metrics."""

    address: str
    lines: Callable[[Interval, Naming], Iterable[str]]
    by_tcp: bool = False

    async def send(self, interval: Interval, naming: Naming, logger: logging.Logger) -> None:
        """Sends one interval's metrics to this sink. A failure is logged, and those metrics are not sent again."""
        lines = (f"{line}\n".encode() for line in self.lines(interval, naming))
        try:
            async with asyncio.timeout(SEND_SECONDS_MAX):
                if self.address.startswith(UNIX):
                    await asyncio.to_thread(_send_unix, self.address.removeprefix(UNIX), lines)
                    return
                local = f"127.0.0.1{self.address}" if self.address.rfind(":") == 0 else self.address
                host, port = with_default_port(local, STATSD_PORT)
                await (_send_stream if self.by_tcp else _send_datagrams)(host, port, lines)
        except (OSError, TimeoutError, UnicodeError, PeerError) as error:
            cause = str(error) or "i/o timeout"
            logger.warning("Failed to send metrics", extra=pairs(address=self.address, error=cause))


def sinks_of(config: TelemetryConfig) -> list[Sink]:
    """Returns the configured statsd, statsite and DogStatsD sinks."""
    sinks = []
    if config.statsd_address:
        sinks.append(Sink(config.statsd_address, as_statsd))
    if config.statsite_address:
        sinks.append(Sink(config.statsite_address, as_statsd, by_tcp=True))
    if config.dogstatsd_address:
        tags = config.dogstatsd_tags
        sinks.append(Sink(config.dogstatsd_address, lambda interval, naming: as_dogstatsd(interval, naming, tags)))
    return sinks


async def _send_stream(host: str, port: int, lines: Iterable[bytes]) -> None:
    _, writer = await try_addresses(host, lambda address: asyncio.open_connection(address, port))
    try:
        writer.writelines(lines)
        await writer.drain()
    finally:
        await close(writer)


async def _send_datagrams(host: str, port: int, lines: Iterable[bytes]) -> None:
    loop = asyncio.get_running_loop()
    transport, _ = await try_addresses(
        host, lambda address: loop.create_datagram_endpoint(asyncio.DatagramProtocol, remote_addr=(address, port))
    )
    try:
        for datagram in _datagrams(lines):
            transport.sendto(datagram)
    finally:
        transport.close()


def _send_unix(path: str, lines: Iterable[bytes]) -> None:
    """Sends lines of metrics to a Unix datagram socket, such as DogStatsD's."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
        sender.settimeout(SEND_SECONDS_MAX)
        sender.connect(path)
        for datagram in _datagrams(lines):
            sender.send(datagram)


def _datagrams(lines: Iterable[bytes]) -> Iterator[bytes]:
    datagram = b""
    for line in lines:
        if datagram and len(datagram) + len(line) > DATAGRAM_BYTES_MAX:
            yield datagram
            datagram = b""
        datagram += line
    if datagram:
        yield datagram
