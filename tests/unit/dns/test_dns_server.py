"""The DNS port: questions that come slowly, together or in floods."""

import asyncio
import itertools
import logging
from collections.abc import AsyncIterator

import dns.asyncquery
import dns.message
import dns.rcode
import pytest

from pyconsul.config.interfaces import has_ipv6
from pyconsul.dns import responder, wire
from pyconsul.dns import server as module
from pyconsul.dns.backend import DnsRequest, LocalDnsBackend, OnLookup
from pyconsul.dns.recursors import Recursors
from pyconsul.dns.server import LARGE_ANSWERS_MAX, PIPELINED_MAX, DnsServer, ResponseRateLimit
from pyconsul.dns.settings import DnsSettings
from pyconsul.dns.wildcard_udp import IS_SUPPORTED
from pyconsul.dns.zone import Item, Reply
from pyconsul.system.clock import SystemClock
from pyconsul.system.time_slices import SLICE_SECONDS
from pyconsul.testing.local_backend import LocalBackend
from tests.support.faults import raise_once
from tests.support.seeds import seeded_random

HOST = "127.0.0.1"
QUESTION = dns.message.make_query("local.node.consul", "A").to_wire()


def framed(message: bytes) -> bytes:
    return len(message).to_bytes(2, "big") + message


class SlowDirectory:
    """Answers when it is told to."""

    def __init__(self) -> None:
        backend = LocalBackend()
        self.inner = LocalDnsBackend(backend.consensus, "dc1", SystemClock(), seeded_random(1))
        self.is_slow = False
        self.waiting: list[tuple[DnsRequest, OnLookup]] = []

    def version_of_nodes(self, settings: DnsSettings) -> None:
        return None

    def ask(self, asked: DnsRequest, done: OnLookup) -> None:
        if self.is_slow:
            self.waiting.append((asked, done))
        else:
            self.inner.ask(asked, done)

    def answer(self) -> None:
        for asked, done in self.waiting:
            self.inner.ask(asked, done)
        self.waiting.clear()


@pytest.fixture
async def directory() -> SlowDirectory:
    return SlowDirectory()


@pytest.fixture
async def server(directory: SlowDirectory) -> AsyncIterator[DnsServer]:
    found = DnsServer(directory, SystemClock(), seeded_random(1), logging.getLogger("dns"))
    yield found
    await found.stop()


@pytest.fixture
async def port(server: DnsServer) -> int:
    found = await server.start_tcp(HOST, 0)
    await server.start_udp(HOST, found)
    return found


async def read_message(reader: asyncio.StreamReader) -> dns.message.Message:
    return dns.message.from_wire(await reader.readexactly(int.from_bytes(await reader.readexactly(2), "big")))


async def test_a_valid_query_is_answered_after_truncated_and_garbage_datagrams(port: int) -> None:
    loop = asyncio.get_running_loop()
    transport, _ = await loop.create_datagram_endpoint(asyncio.DatagramProtocol, remote_addr=(HOST, port))
    for length in range(len(QUESTION)):
        transport.sendto(QUESTION[:length])
    transport.sendto(bytes(65_000))
    answer = await dns.asyncquery.udp(dns.message.from_wire(QUESTION), HOST, 10, port)
    assert answer.rcode() == dns.rcode.NOERROR
    transport.close()


@pytest.mark.skipif(not IS_SUPPORTED, reason="only Linux tells which address was asked")
async def test_a_wildcard_udp_listener_replies_from_the_address_that_the_query_was_sent_to(server: DnsServer) -> None:
    """Also with a socket for each family on the same port."""
    port = await server.start_tcp("0.0.0.0", 0)
    await server.start_udp("0.0.0.0", port)
    asked = {"127.0.0.5": "127.0.0.1"}
    if has_ipv6():
        await server.start_udp("::", port)
        asked["::1"] = "::1"
    for address, own in asked.items():
        answer = await dns.asyncquery.udp(dns.message.from_wire(QUESTION), address, 10, port, source=own)
        assert len(answer.answer) == 1


async def test_pipelined_tcp_queries_run_with_limited_concurrency_and_are_all_answered(
    port: int, directory: SlowDirectory
) -> None:
    """Of one connection only some wait at a time; all are answered."""
    directory.is_slow = True
    reader, writer = await asyncio.open_connection(HOST, port)
    writer.write(framed(QUESTION) * PIPELINED_MAX * 3)
    for _ in range(3):
        while len(directory.waiting) < PIPELINED_MAX:
            await asyncio.sleep(0)
        assert len(directory.waiting) == PIPELINED_MAX
        directory.answer()
        for _ in range(PIPELINED_MAX):
            assert len((await read_message(reader)).answer) == 1
    writer.close()


async def test_an_idle_connection_is_closed(port: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "IDLE_SECONDS", 0.01)
    reader, writer = await asyncio.open_connection(HOST, port)
    writer.write(framed(QUESTION)[:-1])
    with pytest.raises((asyncio.IncompleteReadError, ConnectionResetError)):
        await reader.readexactly(1)
    writer.close()


async def test_a_client_that_half_closes_gets_its_answer(server, port, directory):
    directory.is_slow = True
    reader, writer = await asyncio.open_connection(HOST, port)
    writer.write(framed(QUESTION))
    writer.write_eof()
    while not any(connection._half_closed for connection in server.connections):
        await asyncio.sleep(0)
    directory.answer()
    assert len((await read_message(reader)).answer) == 1
    assert await reader.read() == b""
    writer.close()


async def test_the_response_rate_limit_also_truncates_answers_of_slow_lookups(server, port, directory, monkeypatch):
    monkeypatch.setattr(SystemClock, "monotonic", lambda self: 1.0)
    directory.is_slow = True
    query = dns.message.make_query("local.node.consul", "TXT", use_edns=0, payload=65_535)
    asking = asyncio.create_task(dns.asyncquery.udp(query, HOST, 10, port))
    while not directory.waiting:
        await asyncio.sleep(0)
    server.large_answers.count(HOST, 4096 * LARGE_ANSWERS_MAX)
    [(_, done)] = directory.waiting
    done(Reply(items=[Item(wire.txt_record("", 0, "x" * 60_000))]))
    answer = await asking
    assert not answer.answer and answer.flags & wire.TRUNCATED


class SetClock(SystemClock):
    now = 5.5

    def monotonic(self) -> float:
        return self.now


@pytest.mark.parametrize(("size", "allowed"), [(513, 1000), (4096, 1000), (4097, 500), (65_000, 63)])
def test_large_answers_are_rate_limited_per_client_address_weighted_by_size(size: int, allowed: int) -> None:
    clock = SetClock()
    large = ResponseRateLimit(clock)
    for _ in range(allowed):
        assert large.size_max("10.0.0.1") == wire.MESSAGE_MAX
        large.count("10.0.0.1", size)
    assert large.size_max("10.0.0.1") == wire.PLAIN_MAX
    assert large.size_max("10.0.0.2") == wire.MESSAGE_MAX
    clock.now = 6.0
    assert large.size_max("10.0.0.1") == wire.MESSAGE_MAX


@pytest.mark.parametrize("size", [5000, 65_000])
def test_a_client_that_stays_rate_limited_gets_answers_of_4096_bytes_instead_of_512(size: int) -> None:
    large = ResponseRateLimit(clock := SetClock())

    def one_second(questions: int) -> list[int]:
        clock.now += 1
        sizes = []
        for _ in range(questions):
            sizes.append(min(size, large.size_max("10.0.0.1")))
            if sizes[-1] > wire.PLAIN_MAX:
                large.count("10.0.0.1", sizes[-1])
        return sizes

    assert min(one_second(900)) == wire.PLAIN_MAX
    for _ in range(3):
        sizes = one_second(900)
        assert min(sizes) == 4096 and sum(sizes) <= 4096 * LARGE_ANSWERS_MAX
    modest = LARGE_ANSWERS_MAX * 4096 // size // 2
    one_second(modest)
    assert one_second(modest) == modest * [size]


async def test_a_flood_of_tcp_queries_yields_to_the_event_loop(
    server: DnsServer, port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(server.time_slices, "_now", itertools.count(step=SLICE_SECONDS / 20).__next__)
    reader, writer = await asyncio.open_connection(HOST, port)
    count, answered, rounds = 500, 0, 0
    writer.write(framed(QUESTION) * count)
    writer.write_eof()
    taken = server.time_slices.began_seconds
    while answered < count:
        await reader.readexactly(int.from_bytes(await asyncio.wait_for(reader.readexactly(2), 30), "big"))
        answered += 1
        rounds += server.time_slices.began_seconds != taken
        taken = server.time_slices.began_seconds
    assert rounds > 5
    writer.close()


@pytest.mark.parametrize(
    "place",
    [
        (SlowDirectory, "ask"),
        (LocalDnsBackend, "_lookup"),
        (responder, "encode_reply"),
        (Recursors, "ask"),
    ],
    ids=["directory", "lookup", "encoding", "recursor"],
)
async def test_an_unexpected_exception_is_logged_and_answered_with_servfail(
    server: DnsServer, port: int, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture,
    place: tuple[object, str],
) -> None:  # fmt: skip
    raise_once(monkeypatch, *place)
    server.answers.settings = DnsSettings(recursors=(f"{HOST}:{port}",))
    name = "example.org" if place[0] is Recursors else "local.node.consul"
    for question, code in ((name, dns.rcode.SERVFAIL), ("local.node.consul", dns.rcode.NOERROR)):
        answer = await dns.asyncquery.udp(dns.message.make_query(question, "A"), HOST, 30, port)
        assert answer.rcode() == code
    assert [record.exc_info[0] for record in caplog.records if record.exc_info] == [MemoryError]
