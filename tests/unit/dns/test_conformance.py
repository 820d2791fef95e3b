"""Answers obey the RFCs byte by byte, and one odd instance does not spoil them for the others."""

import asyncio

import dns.flags
import dns.message
import dns.opcode
import dns.rcode
import pytest

from pyconsul.dns import wire
from pyconsul.dns.settings import DnsSettings
from pyconsul.errors import DecodeError
from pyconsul.model.catalog import Node, Service
from pyconsul.state.fsm.commands import Register
from tests.kit.memory import MemoryAgent
from tests.support.odd_instances import ODD_ADDRESSES, ODD_METADATA, ODD_NODE_NAMES

SHUFFLES = 12


class Agent(MemoryAgent):
    def add(self, node, address, service="web", meta=None):
        instance = Service(node, service, service, port=80)
        self.backend.consensus.apply(Register(Node("", node, address, "dc1", meta=meta), instance, [], False))

    def add_many(self, count, service="web"):
        for number in range(count):
            self.add(f"{service}{number}", f"10.1.{number // 256}.{number % 256}", service)

    async def answer_to(self, message, over_tcp=False):
        answer = asyncio.get_running_loop().create_future()
        self.dns.respond(message, over_tcp, answer.set_result)
        return await answer

    async def ask(self, kind="SRV", name="web.service.consul", payload=None, **options):
        query = dns.message.make_query(name, kind, payload=payload, **options)
        self.sent = await self.answer_to(query.to_wire())
        assert len(self.sent) <= (payload or 512)
        return dns.message.from_wire(self.sent, one_rr_per_rrset=True)

    async def found(self, *question, **options):
        return sorted(str(record).split()[-1] for [record] in (await self.ask(*question, **options)).answer)


@pytest.fixture
async def agent():
    return Agent()


async def test_srv_targets_are_written_in_full_and_additional_records_point_to_them(agent):
    agent.add_many(3)
    assert len((await agent.ask()).additional) == 3
    assert [agent.sent.count(wire.name_bytes(f"web{number}.node.dc1.consul")) for number in range(3)] == [1, 1, 1]


@pytest.mark.parametrize(("payload", "size"), [(1232, 1232), (8192, 8192), (65_535, 65_467)])
async def test_a_udp_answer_fills_the_size_that_the_client_advertises(agent, payload, size):
    for number in range(size // 250):
        agent.add(f"n{number}", f"{'.'.join(['x' * 59] * 4)}.n{number}")
    await agent.ask(payload=payload)
    assert size - 270 < len(agent.sent) <= size


@pytest.mark.parametrize("address", ODD_ADDRESSES, ids=lambda address: repr(address[:20]))
async def test_an_instance_with_an_unusable_address_does_not_displace_usable_instances(agent, address):
    agent.add("odd", address)
    agent.add("named", "web.example.com")
    for _ in range(SHUFFLES):
        assert await agent.found("A") == ["web.example.com."]
    agent.add_many(2)
    for _ in range(SHUFFLES):
        assert await agent.found() == ["web.example.com.", "web0.node.dc1.consul.", "web1.node.dc1.consul."]


async def test_an_invalid_host_name_is_returned_if_the_service_has_no_other_instance(agent):
    agent.add("odd", "web:80")
    assert await agent.found() == await agent.found("A") == ["web:80."]


@pytest.mark.parametrize("name", ODD_NODE_NAMES, ids=lambda name: name[:20])
async def test_a_node_with_an_invalid_dns_name_gets_an_addr_name_as_srv_target(agent, name):
    agent.add(name, "10.0.0.7")
    assert await agent.found() == ["0a000007.addr.dc1.consul."]
    agent.add("zzz", "10.0.0.7")
    assert await agent.found("PTR", "7.0.0.10.in-addr.arpa") == ["zzz.node.dc1.consul."]


@pytest.mark.parametrize("meta", ODD_METADATA, ids=min)
async def test_unusual_node_metadata_neither_drops_an_instance_nor_sets_the_tc_flag(agent, meta):
    agent.dns.settings = DnsSettings(enable_truncate=True)
    agent.add("odd", "10.0.0.7", meta=meta)
    agent.add_many(2)
    answer = await agent.ask()
    assert len(answer.answer) == 3 and not answer.flags & dns.flags.TC
    assert await agent.found("A", "odd.node.consul") == ["10.0.0.7"]


async def test_dropping_instances_because_srv_targets_are_uncompressed_warns_once(agent, caplog):
    agent.add("odd", "a..b")
    assert await agent.found() == []
    agent.add_many(80)
    assert [len(await agent.found(payload=size)) for size in (None, 8192)] == [3, 80]
    assert "Not all instances fit" not in caplog.text
    for _ in range(2):
        assert len(await agent.found(payload=4096)) < 80
    assert caplog.text.count("Not all instances fit") == 1


async def test_an_instance_that_is_left_out_for_its_address_causes_one_warning(agent, caplog):
    agent.add("container", "123456789012")
    assert len(await agent.found()) == 1 and "is left out" not in caplog.text
    agent.add("regular", "10.0.0.7")
    for _ in range(2):
        assert len(await agent.found()) == 1
    assert [record.pairs["address"] for record in caplog.records if "is left out" in record.msg] == ["123456789012"]


@pytest.mark.gate
@pytest.mark.parametrize(("count", "warnings"), [(300, 0), (900, 1)])
async def test_srv_target_addresses_that_do_not_fit_into_a_tcp_answer_cause_one_warning(agent, caplog, count, warnings):
    agent.add_many(count)
    query = dns.message.make_query("web.service.consul", "SRV").to_wire()
    for _ in range(2):
        answer = dns.message.from_wire(await agent.answer_to(query, over_tcp=True), one_rr_per_rrset=True)
        assert len(answer.answer) == count and (len(answer.additional) < count) == bool(warnings)
    assert caplog.text.count("Not all addresses of the targets fit") == warnings


async def test_an_srv_target_with_many_addresses_does_not_push_other_instances_out_of_the_answer(agent):
    agent.add_many(60, "db")
    agent.add("alias", "db.service.consul")
    agent.add_many(10)
    answer = await agent.ask(payload=1232)
    assert len(answer.answer) == len(answer.additional) == 11


async def test_an_oversized_record_is_left_out_and_the_other_records_are_returned(agent):
    long = ".".join(["x" * 62] * 4)
    agent.dns.settings = DnsSettings(domain=long[:230])
    agent.add("long", long)
    agent.add("short", "example.com")
    for _ in range(SHUFFLES):
        assert await agent.found(name=f"web.service.{long[:230]}") == ["example.com."]
    assert (await agent.ask(name=f"no.service.{long[:230]}")).rcode() == dns.rcode.NXDOMAIN


async def test_an_ipv4_mapped_address_gives_an_a_record_and_no_aaaa_record(agent):
    agent.add("dual", "::ffff:10.0.0.9")
    assert (await agent.found("A"), await agent.found("AAAA")) == (["10.0.0.9"], [])
    assert await agent.found("PTR", "9.0.0.10.in-addr.arpa") == ["dual.node.dc1.consul."]


@pytest.mark.parametrize("name", ["local.node.consul", "nobody.node.consul", "example.com"])
async def test_an_answer_echoes_the_opcode_and_the_flags_rd_and_cd(agent, name):
    status = dns.opcode.to_flags(dns.opcode.STATUS)
    for flags in (0, dns.flags.CD, dns.flags.RD, status):
        assert (await agent.ask("A", name, flags=flags)).flags & (dns.flags.CD | dns.flags.RD | status) == flags


@pytest.mark.parametrize(("last", "code"), [(61, dns.rcode.REFUSED), (62, dns.rcode.FORMERR)])
async def test_a_query_name_above_255_bytes_gives_formerr(agent, last, code):
    root = wire.write_question("", wire.A)
    labels = b"".join(bytes([size]) + b"x" * size for size in (63, 63, 63, last))
    assert dns.message.from_wire(await agent.answer_to(root[:12] + labels + root[12:])).rcode() == code


def written(*records):
    writer = wire.MessageWriter(wire.read_question(wire.write_question("web", wire.ANY)), True)
    writer.add(records)
    return writer.end(0)


def test_a_record_without_a_target_from_an_older_server_is_left_out():
    assert written(wire.srv_record("", 0, 1, 80, ""), wire.Record("", wire.CNAME, 0)) == written()


def test_an_a_record_of_the_wrong_length_from_a_recursor_is_dropped():
    good = wire.Record("web", wire.A, 0, bytes(4))
    assert wire.read_records(written(wire.Record("web", wire.A, 0, bytes(5)), good)) == [good]


def test_a_long_chain_of_compression_pointers_is_refused():
    first = len(written())
    data = bytearray(written(*[wire.Record("", wire.A, 0, bytes(4))] * 200))
    for at in range(first + 16, len(data), 16):
        data[at : at + 2] = (wire.POINTER | at - 16).to_bytes(2)
    with pytest.raises(DecodeError, match="more pointers"):
        wire.read_records(bytes(data))
