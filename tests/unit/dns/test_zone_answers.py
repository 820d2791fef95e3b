"""Answers about the catalog: those that are kept follow its changes, and only as many as fit are made."""

import asyncio
from collections import Counter
from ipaddress import IPv4Address

import dns.flags
import dns.message
import pytest

from pyconsul.dns.settings import DnsSettings
from pyconsul.model.catalog import CRITICAL, Node, Service
from pyconsul.model.prepared_query import PreparedQuery, ServiceQuery
from pyconsul.state.fsm.commands import Deregister, PreparedQuerySet, Register
from tests.unit.dns.web_zone import INSTANCES, WebZone


@pytest.fixture
async def zone() -> WebZone:
    return WebZone()


def test_domain_and_ptr_queries_are_counted_in_the_metrics(zone: WebZone) -> None:
    for name in ("n1.node", "n1.node", "web.service", "nobody.node"):
        zone.ask(name)
    reverse = dns.message.make_query("1.0.0.10.in-addr.arpa", "PTR")
    outside = dns.message.make_query("example.com", "A")
    for query in (reverse, outside):
        zone.responder.respond(query.to_wire(), False, lambda answer: None)
    counts = {metric.name: sample.totals[0] for (metric, labels), sample in zone.metrics.samples.items() if labels}
    assert counts == {"dns.domain_query": 4, "dns.ptr_query": 1}, "also what is answered from memory"


async def test_a_cached_node_answer_is_updated_when_the_node_or_the_ttl_setting_changes(zone: WebZone) -> None:
    for address in ("10.0.0.1", "10.1.0.1", "10.1.0.2"):
        zone.register(1, address)
        assert [zone.addresses("n1.node") for _ in range(2)] == [[address]] * 2
    zone.consensus.apply(Deregister("n1", "", ""))
    assert zone.addresses("n1.node") == []
    zone.responder.settings = DnsSettings(node_ttl=7)
    assert zone.ask("n2.node").answer[0].ttl == 7
    zone.responder.settings = DnsSettings(node_ttl=8)
    assert zone.ask("n2.node").answer[0].ttl == 8


async def test_dual_stack_nodes_and_services_have_both_a_and_aaaa_records(zone: WebZone) -> None:
    node = Node("", "dual", "10.0.0.200", "dc1", {"lan_ipv4": "10.0.0.200", "lan_ipv6": "fd00::200"})
    tagged = {"lan_ipv6": {"Address": "fd00::201", "Port": 80}}
    for service in (
        Service("dual", "plain", "plain"),
        Service("dual", "own", "own", address="10.0.0.201", tagged_addresses=tagged),
        Service("dual", "old", "old", address="10.0.0.202"),
    ):
        zone.consensus.apply(Register(node, service, [], False))
    zone.consensus.apply(PreparedQuerySet(PreparedQuery("q", "q", service=ServiceQuery("own")), True))
    for name, four, six in (
        ("dual.node", ["10.0.0.200"], ["fd00::200"]),
        ("plain.service", ["10.0.0.200"], ["fd00::200"]),
        ("own.service", ["10.0.0.201"], ["fd00::201"]),
        ("old.service", ["10.0.0.202"], []),
        ("_q._tcp.query", ["10.0.0.201"], ["fd00::201"]),
    ):
        assert (zone.addresses(name), zone.addresses(name, "AAAA")) == (four, six), name
        assert sorted(zone.addresses(name, "ANY")) == four + six, name


async def test_service_answers_are_shuffled_and_omit_critical_instances(zone: WebZone) -> None:
    query, answers = dns.message.make_query("web.service.consul", "A").to_wire(), list[bytes]()
    for _ in range(20 * INSTANCES):
        zone.responder.respond(query, False, answers.append)
    # Parsing each answer with dnspython would take ten times as long as making it.
    addresses = [answer[answer.index(b"\x00\x04\x0a\x00\x00", len(query)) + 2 :][:4] for answer in answers]
    assert str(dns.message.from_wire(answers[0]).answer[0][0]) == str(IPv4Address(addresses[0]))
    first = Counter(addresses)
    assert len(first) == INSTANCES
    assert max(first.values()) < 3 * 20
    for number in range(2, INSTANCES):
        zone.register(number, status=CRITICAL)
    assert sorted(zone.addresses("web.service")) == ["10.0.0.0", "10.0.0.1"]
    zone.register(0, status=CRITICAL)
    assert zone.addresses("web.service") == ["10.0.0.1"]


async def test_a_large_service_is_looked_up_asynchronously_and_then_cached(
    zone: WebZone, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Changes meanwhile do no harm, and what was found is kept."""
    monkeypatch.setattr("pyconsul.system.time_slices.BATCH_ROWS", 10)
    zone.consensus.apply(PreparedQuerySet(PreparedQuery("q", "q", service=ServiceQuery("web")), True))
    for name in ("web.service.consul", "q.query.consul"):
        query = dns.message.make_query(name, "A").to_wire()
        for again in (False, True):
            answer = asyncio.get_running_loop().create_future()
            zone.responder.respond(query, False, answer.set_result)
            assert answer.done() is again
            assert len(dns.message.from_wire(await answer).answer[0]) == 3
    zone.register(1, status=CRITICAL)
    answer = asyncio.get_running_loop().create_future()
    zone.responder.respond(query, False, answer.set_result)
    zone.consensus.apply(Deregister(f"n{INSTANCES - 1}", "", ""))
    assert len(dns.message.from_wire(await answer).answer[0]) == 3


async def test_domain_and_alt_domain_both_resolve_when_nested(zone: WebZone) -> None:
    for settings in (DnsSettings(alt_domain="test.consul"), DnsSettings(domain="test.consul", alt_domain="consul")):
        zone.responder.settings = settings
        assert zone.addresses("n1.node.test") == zone.addresses("n1.node") == ["10.0.0.1"]


async def test_large_node_metadata_does_not_set_the_tc_flag_on_an_empty_answer(zone: WebZone) -> None:
    zone.register(1, meta="x" * 250)
    zone.consensus.apply(Register(Node("", "n1", "10.0.0.1", "dc1", meta={str(at): "x" * 60 for at in range(10)})))
    answer = zone.ask("n1.node", "AAAA")
    assert (answer.rcode(), answer.answer, answer.flags & dns.flags.TC) == (0, [], 0)


@pytest.mark.parametrize("payload", [0, 600, 1232, 4096])
@pytest.mark.parametrize("kind", ["A", "SRV"])
async def test_an_answer_has_as_many_instances_as_fit_its_size_limit(zone: WebZone, kind: str, payload: int) -> None:
    zone.responder.settings = DnsSettings(enable_truncate=True)
    for number in range(0, INSTANCES, 3):
        zone.register(number, meta="x" * 200)
    answer = zone.ask("web.service", kind, payload)
    count = len(answer.answer[0])
    if not payload:
        assert count == 3
        return
    is_whole = count == INSTANCES
    assert is_whole or answer.flags & dns.flags.TC
    size = len(answer.to_wire())
    one = 16 if kind == "A" else 60  # an SRV record with its target, and the target's address
    assert is_whole or size + one > payload
    assert len(answer.additional) >= (count if kind == "SRV" else 0)
