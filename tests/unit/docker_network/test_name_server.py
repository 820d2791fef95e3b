"""The answers to Docker's own DNS server."""

import asyncio
import logging
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from ipaddress import ip_address
from pathlib import Path

import dns.message
import pytest

from pyconsul.dns import wire
from pyconsul.dns.server import DnsListener
from pyconsul.docker_network import host_resolver
from pyconsul.docker_network.agent_resolver import AgentResolver, DnsInterface
from pyconsul.docker_network.host_resolver import HostResolver
from pyconsul.docker_network.name_server import PAUSES, NameServer
from pyconsul.system.clock import SystemClock
from tests.support.seeds import seeded_random

pytestmark = pytest.mark.loopback_addresses

NAMES = {
    "db": ["10.77.0.3"],
    "six": ["10.77.0.4", "fd00:5::4"],
    "all": [*(f"10.77.0.{number}" for number in range(2, 200)), *(f"fd00:5::{number}" for number in range(2, 200))],
}
POINTERS = {"10.77.0.3": "db.prod", "fd00:5::4": "six.prod", "10.77.0.8": f"{'long' * 20}.prod"}
Asking = Callable[[str, int], bytes]


@asynccontextmanager
async def served(host: HostResolver | None = None, may_ask_it: bool = True) -> AsyncIterator[tuple[str, int]]:
    """Where it answers, by UDP and TCP."""
    server = NameServer(
        lambda _, name: NAMES.get(name),
        lambda _, address: POINTERS.get(address),
        seeded_random(1),
        host and AgentResolver(host, DnsInterface, seeded_random(1)),
        lambda _: may_ask_it,
    )
    port = DnsListener(server, SystemClock(), logging.getLogger("test"))
    listening = await port.serve_tcp(host="127.0.41.1", port=0)
    address: tuple[str, int] = listening.sockets[0].getsockname()
    datagrams = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    datagrams.bind(address)
    await port.serve_udp(datagrams)
    yield address
    await port.stop()


async def ask(address: tuple[str, int], question: bytes, over_tcp: bool = False) -> bytes:
    if over_tcp:
        reader, writer = await asyncio.open_connection(*address)
        writer.write(len(question).to_bytes(2, "big") + question)
        answer = await reader.readexactly(int.from_bytes(await reader.readexactly(2), "big"))
        writer.close()
        return answer
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.connect(address)
        client.setblocking(False)
        client.send(b"no question")
        client.send(question)
        return await asyncio.get_running_loop().sock_recv(client, 4096)


@pytest.mark.parametrize("over_tcp", [False, True], ids=["udp", "tcp"])
@pytest.mark.parametrize(
    ("name", "kind", "code", "count"),
    [
        ("db", wire.A, wire.NOERROR, 1),
        ("db", wire.AAAA, wire.NOERROR, 0),
        ("six", wire.A, wire.NOERROR, 1),
        ("six", wire.AAAA, wire.NOERROR, 1),
        ("other", wire.A, wire.REFUSED, 0),
    ],
)
async def test_a_dns_answer_has_the_right_code_and_fits_into_a_datagram(
    name: str, kind: int, code: int, count: int, over_tcp: bool
) -> None:
    async with served() as address:
        answer = await ask(address, wire.write_question(name, kind), over_tcp)
    assert answer[3] & 0xF == code
    records = wire.read_records(answer)
    assert len(records) == count
    assert {record.type for record in records} <= {kind}
    assert {str(ip_address(record.data)) for record in records} <= set(NAMES.get(name, []))
    assert len(answer) <= wire.PLAIN_MAX


@pytest.mark.parametrize(
    ("kind", "payload", "over_tcp", "count"),
    [
        ("A", None, True, 198),
        ("AAAA", None, True, 198),
        ("A", 4096, False, 198),
        ("A", 1232, False, 75),
        ("A", None, False, 30),
    ],
)
async def test_an_answer_has_all_addresses_that_fit_and_says_if_there_are_more(kind, payload, over_tcp, count):
    async with served() as address:
        answer = await ask(address, dns.message.make_query("all", kind, payload=payload).to_wire(), over_tcp)
    response = dns.message.from_wire(answer)
    assert (len(response.answer[0]), bool(response.flags & wire.TRUNCATED)) == (count, count < 198)
    assert over_tcp or len(answer) <= (payload or wire.PLAIN_MAX)


@pytest.mark.parametrize(
    ("name", "code", "targets"),
    [
        ("3.0.77.10.IN-ADDR.ARPA", wire.NOERROR, ["db.prod"]),
        (ip_address("fd00:5::4").reverse_pointer, wire.NOERROR, ["six.prod"]),
        ("9.0.77.10.in-addr.arpa", wire.REFUSED, []),
        ("8.0.77.10.in-addr.arpa", wire.REFUSED, []),
        ("77.10.in-addr.arpa", wire.REFUSED, []),
        ("a.b.c.d.in-addr.arpa", wire.REFUSED, []),
    ],
)
async def test_a_reverse_lookup_is_answered_for_known_addresses_only(name, code, targets):
    async with served() as address:
        answer = await ask(address, wire.write_question(name, wire.PTR))
    assert answer[3] & 0xF == code
    assert [str(record)[:-1] for records in dns.message.from_wire(answer).answer for record in records] == targets


class Host(asyncio.DatagramProtocol):
    """A resolver that knows everything. ``before``: what it does first with each question."""

    def __init__(self, known: str) -> None:
        self.known = known
        self.asked = 0
        self.before: Callable[[bytes], object] = lambda question: None
        self.transport: asyncio.DatagramTransport

    async def start(self, address: str, port: int) -> None:
        where = {"local_addr": (address, port)}
        self.transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(lambda: self, **where)  # type: ignore[arg-type]

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        self.asked += 1
        self.before(data)
        writer = wire.MessageWriter(wire.read_question(data), compress=True)
        record = wire.address_record("", 60, self.known)
        assert record is not None
        writer.add([record])
        self.transport.sendto(writer.end(0), addr)


@pytest.fixture
async def hosts(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[dict[str, Host]]:
    """By their addresses. All have the same port."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.41.2", 0))
        port = probe.getsockname()[1]
    monkeypatch.setattr(host_resolver, "PORT", port)
    found = {"127.0.41.2": Host("10.9.9.2"), "127.0.41.3": Host("10.9.9.3")}
    for address, host in found.items():
        await host.start(address, port)
    yield found
    for host in found.values():
        host.transport.close()


def addresses(answer: bytes) -> list[str]:
    return [str(ip_address(record.data)) for record in wire.read_records(answer)]


async def test_non_container_names_are_forwarded_to_the_current_resolver_of_the_host(
    hosts: dict[str, Host], tmp_path: Path
) -> None:
    resolv_conf = tmp_path / "resolv.conf"
    question = wire.write_question("vpn.example", wire.A)
    async with served(HostResolver(seeded_random(1), "127.0.41.1", resolv_conf)) as address:
        for server, known in (("127.0.41.2", "10.9.9.2"), ("127.0.41.3", "10.9.9.3")):
            resolv_conf.write_text(f"# by DHCP\nnameserver 127.0.41.1\nnameserver {server}\n")
            assert addresses(await ask(address, question)) == [known]
        resolv_conf.unlink()  # it is being written anew
        assert addresses(await ask(address, question)) == ["10.9.9.3"]
        assert addresses(await ask(address, wire.write_question("db", wire.A))) == ["10.77.0.3"]
    async with served(HostResolver(seeded_random(1), "127.0.41.1", resolv_conf), may_ask_it=False) as address:
        assert (await ask(address, question))[3] & 0xF == wire.REFUSED


@pytest.mark.virtual_time
async def test_a_dns_forwarding_loop_ends_after_one_round(
    hosts: dict[str, Host], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The host's resolver is a container, which asks Docker's DNS, which asks us."""
    resolv_conf = tmp_path / "resolv.conf"
    resolv_conf.write_text("nameserver 127.0.41.2\n")
    resolver = HostResolver(seeded_random(1), "127.0.41.1", resolv_conf)
    async with served(resolver) as address:
        container = hosts["127.0.41.2"]

        def ask_docker(data: bytes, where: tuple[str, int]) -> None:
            container.asked += 1
            container.transport.sendto(b"\x12\x34" + data[2:], address)

        monkeypatch.setattr(container, "datagram_received", ask_docker)
        answer = await ask(address, wire.write_question("nobody.example", wire.A))
        assert answer[3] & 0xF == wire.SERVFAIL
        assert container.asked <= 2  # the question, and perhaps already our answer to its own one


def test_the_answer_for_a_long_name_fits_into_512_bytes():
    answers = []
    server = NameServer(
        lambda client, name: NAMES["all"], lambda *_: None, seeded_random(1), None, lambda client: False
    )
    server.respond(wire.write_question(f"{'c' * 63}.{'n' * 63}", wire.AAAA), False, answers.append)
    assert len(answers[0]) <= 512
    assert len(wire.read_records(answers[0])) == 13


@pytest.mark.virtual_time
@pytest.mark.parametrize("waits", [3, 1000], ids=["decided-soon", "never-decided"])
async def test_query_for_a_name_that_may_still_change_waits_a_bounded_time_for_the_latest_address(waits):
    asked, answers = [], asyncio.Queue()

    def is_undecided(client, name):
        asked.append(name)
        return len(asked) < waits

    def find(client, name):
        return [f"10.77.0.{len(asked)}"]

    server = NameServer(find, lambda *_: None, seeded_random(1), None, bool, is_undecided)
    server.respond(dns.message.make_query("api", "A").to_wire(), False, answers.put_nowait)
    (record,) = dns.message.from_wire(await answers.get()).answer[0]
    assert record.address == f"10.77.0.{min(waits, PAUSES + 1)}"
