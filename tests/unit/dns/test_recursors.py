"""What only other DNS servers know: addresses of host names, and of whom an address is."""

import asyncio
from collections.abc import AsyncIterator

import dns.flags
import dns.message
import dns.rcode
import dns.rrset
import pytest

from pyconsul.dns import wire
from pyconsul.dns.settings import DnsSettings
from pyconsul.model.catalog import Node, Service
from pyconsul.state.fsm.commands import Register
from tests.kit.memory import MemoryAgent

KNOWN = {
    ("both.example.com.", "A"): "192.0.2.1",
    ("both.example.com.", "AAAA"): "2001:db8::1",
    ("six.example.com.", "AAAA"): "2001:db8::6",
    ("1.2.0.192.in-addr.arpa.", "PTR"): "both.example.com.",
}
CHAINS = {
    "chain.example.com.": [f"hop{number}.example.com." for number in range(4)],
    "long.example.com.": [f"{letter * 60}.{letter * 60}.example.com." for letter in "abcd"],
}
"""The CNAMEs that lead from a name to its addresses."""


class NameServer(asyncio.DatagramProtocol):
    """Knows KNOWN, and remembers what it was asked."""

    def __init__(self) -> None:
        self.asked: list[str] = []

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport

    def datagram_received(self, data, addr) -> None:  # type: ignore[no-untyped-def]
        asked = dns.message.from_wire(data)
        name, kind = str(asked.question[0].name), dns.rdatatype.to_text(asked.question[0].rdtype)
        self.asked.append(f"{name} {kind}")
        made = dns.message.make_response(asked, recursion_available=True)
        if name in CHAINS:
            for target in CHAINS[name]:
                made.answer.append(dns.rrset.from_text(name, 300, "IN", "CNAME", target))
                name = target
            made.answer.append(dns.rrset.from_text(name, 300, "IN", "A", "192.0.2.7", "192.0.2.8"))
        elif (name, kind) in KNOWN:
            made.answer.append(dns.rrset.from_text(name, 300, "IN", kind, KNOWN[name, kind]))
        elif name not in {known for known, _ in KNOWN}:
            made.set_rcode(dns.rcode.NXDOMAIN)
        self.transport.sendto(made.to_wire(), addr)  # type: ignore[attr-defined]


class RefusingNameServer(NameServer):
    """Refuses with a bare header, as unbound does for a client outside its ``access-control``."""

    def datagram_received(self, data: bytes, addr: object) -> None:
        self.transport.sendto(data[:2] + b"\x81\x05" + bytes(8), addr)  # type: ignore[attr-defined]


class ZoneWithRecursor:
    """Nodes and services whose addresses are names."""

    def __init__(self) -> None:
        self.other = NameServer()
        agent = MemoryAgent()
        self.responder = agent.dns
        for name in ("both", "six", "chain", "long"):
            node = Node("", name, f"{name}.example.com", "dc1")
            agent.apply(Register(node, Service(name, name, name, port=80), [], False))
        inside = Node("", "inside", "10.0.0.1", "dc1", tagged_addresses={"lan_ipv6": "2001:db8::2"})
        alias = Service("inside", "alias", "alias", address="inside.node.consul")
        agent.apply(Register(inside, alias, [], False))

    async def ask(self, name: str, kind: str = "A", recurse: bool = True) -> dns.message.Message:
        flags = dns.flags.RD if recurse else 0
        answer: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        self.responder.respond(dns.message.make_query(name, kind, flags=flags).to_wire(), False, answer.set_result)
        return dns.message.from_wire(await answer)

    async def records(self, name: str, kind: str) -> list[str]:
        answer = await self.ask(name, kind)
        return [f"{dns.rdatatype.to_text(rrset.rdtype)} {record}" for rrset in answer.answer for record in rrset]


@pytest.fixture
async def zone() -> AsyncIterator[ZoneWithRecursor]:
    found = ZoneWithRecursor()
    loop = asyncio.get_running_loop()
    transport, _ = await loop.create_datagram_endpoint(lambda: found.other, local_addr=("127.0.0.1", 0))
    port = transport.get_extra_info("sockname")[1]
    found.responder.settings = DnsSettings(recursors=(f"127.0.0.1:{port}",))
    yield found
    await found.responder.stop()
    transport.close()


@pytest.mark.parametrize("name", ["both.service.consul", "both.node.consul"])
async def test_an_external_cname_target_is_resolved_for_the_queried_address_family(
    zone: ZoneWithRecursor, name: str
) -> None:
    assert await zone.records(name, "A") == ["CNAME both.example.com.", "A 192.0.2.1"]
    assert await zone.records(name, "AAAA") == ["CNAME both.example.com.", "AAAA 2001:db8::1"]


async def test_an_answer_without_edns_has_a_whole_chain_of_cnames_and_an_address(zone: ZoneWithRecursor) -> None:
    """The C library neither uses EDNS nor follows a CNAME by itself."""
    *chain, address = await zone.records("chain.service.consul", "A")
    assert len(chain) == 5 and address.startswith("A 192.0.2.")


async def test_a_chain_of_cnames_that_exceeds_a_datagram_sends_the_client_to_tcp(zone: ZoneWithRecursor) -> None:
    assert (await zone.ask("long.service.consul")).flags & dns.flags.TC


async def test_an_ipv6_only_host_has_no_a_record_behind_its_cname(zone: ZoneWithRecursor) -> None:
    assert await zone.records("six.service.consul", "A") == ["CNAME six.example.com."]
    assert await zone.records("six.service.consul", "AAAA") == ["CNAME six.example.com.", "AAAA 2001:db8::6"]


async def test_an_in_zone_cname_target_is_resolved_for_the_queried_address_family(zone: ZoneWithRecursor) -> None:
    assert await zone.records("alias.service.consul", "A") == ["CNAME inside.node.consul.", "A 10.0.0.1"]
    assert await zone.records("alias.service.consul", "AAAA") == ["CNAME inside.node.consul.", "AAAA 2001:db8::2"]


async def test_unknown_ptr_queries_go_to_a_recursor_only_if_recursion_is_desired(zone: ZoneWithRecursor) -> None:
    """Other servers are asked only by those who want that. What nobody knows does not exist."""
    own, others, nobodys = (f"{digits}.in-addr.arpa" for digits in ("1.0.0.10", "1.2.0.192", "9.9.9.9"))
    assert await zone.records(own, "PTR") == ["PTR inside.node.dc1.consul."]
    assert not zone.other.asked
    assert await zone.records(others, "PTR") == ["PTR both.example.com."]
    assert (await zone.ask(nobodys, "PTR")).rcode() == dns.rcode.NXDOMAIN
    assert zone.other.asked == [f"{others}. PTR", f"{nobodys}. PTR"]
    assert (await zone.ask(others, "PTR", recurse=False)).rcode() == dns.rcode.NXDOMAIN
    assert len(zone.other.asked) == 2
    zone.responder.settings = DnsSettings()
    for unknown in (others, "8.b.d.0.1.0.0.2.ip6.arpa", "in-addr.arpa"):
        assert (await zone.ask(unknown, "PTR")).rcode() == dns.rcode.NXDOMAIN


async def test_the_next_recursor_is_asked_at_once_after_a_refusal_without_the_question(zone: ZoneWithRecursor) -> None:
    loop = asyncio.get_running_loop()
    transport, _ = await loop.create_datagram_endpoint(RefusingNameServer, local_addr=("127.0.0.1", 0))
    recursors = (f"127.0.0.1:{transport.get_extra_info('sockname')[1]}", *zone.responder.settings.recursors)
    zone.responder.settings = DnsSettings(recursors=recursors, recursor_timeout=3600)
    try:
        async with asyncio.timeout(10):
            assert await zone.records("both.example.com", "A") == ["A 192.0.2.1"]
    finally:
        transport.close()


@pytest.mark.parametrize(
    "start",
    [b"\0\1\x81\x05", b"\0\0\x81\x00", b"\0\0\x81\x03", b"\0\0\x01\x05"],
    ids=["another ID", "NOERROR", "NXDOMAIN", "not a response"],
)
def test_a_message_without_the_question_is_ignored_unless_it_reports_the_failure_of_this_query(start: bytes) -> None:
    """Otherwise a forger could supply an answer without knowing which name was asked for."""
    assert not wire.is_answer(start + bytes(8), wire.write_question("example.com", wire.A))
