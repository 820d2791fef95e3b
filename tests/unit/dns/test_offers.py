"""A list knows which record types its instances offer. That changes no answer, and spares a futile scan."""

from random import Random

import pytest

from pyconsul.dns import search, zone
from pyconsul.model.catalog import Node, Service
from pyconsul.model.prepared_query import PreparedQuery, ServiceQuery
from pyconsul.state.fsm.commands import Deregister, PreparedQuerySet, Register
from tests.unit.dns.web_zone import INSTANCES, WebZone

ADDRESSES = (
    "10.1.0.1",
    "10.1.0.2",
    "2001:db8::1",
    "::ffff:10.1.0.3",
    "db.example.com",
    "web.service.consul",
    "a b",
    "",
)


@pytest.mark.parametrize("name", ["web.service", "v1.web.service", "q.query"])
@pytest.mark.parametrize(
    ("address", "kind", "answers"),
    [
        ("10.1.0.{}", "AAAA", 0),
        ("10.1.0.{}", "HTTPS", 0),
        ("10.1.0.{}", "MX", 0),
        ("2001:db8::{}", "A", 0),
        ("host-{}.example.com", "AAAA", 1),
    ],
)
async def test_a_question_without_an_address_does_not_scan_the_service(name, address, kind, answers, monkeypatch):
    web, looked_at, original = WebZone(), [], zone._address
    web.consensus.apply(PreparedQuerySet(PreparedQuery("q", "q", service=ServiceQuery("web")), True))
    for number in range(INSTANCES):
        service = Service("", "web", "web", ["v1"], address=address.format(number))
        web.consensus.apply(Register(Node("", f"n{number}", "10.0.0.1", "dc1"), service))
    monkeypatch.setattr(zone, "_address", lambda *arguments: looked_at.append(1) or original(*arguments))
    assert len(web.addresses(name, kind)) == answers
    assert len(looked_at) <= 1


@pytest.mark.parametrize("seed", range(6))
async def test_an_answer_is_the_same_as_after_a_scan(seed, monkeypatch):
    random, quick, scanning = Random(seed), WebZone(), WebZone()
    monkeypatch.setattr(search, "SHORT_ROWS_MAX", 0)
    monkeypatch.setattr(search, "ROWS_PER_UPDATE", 1)
    for number in range(INSTANCES):
        for each in (quick, scanning):
            each.consensus.apply(Deregister(f"n{number}", "", ""))

    def answer(web, kind):
        found = web.ask("web.service", kind, 4096)
        # Which of several host names becomes the CNAME is random.
        return found.rcode(), {(rrset.rdtype, rrset.rdtype == 5 or len(rrset)) for rrset in found.answer[:1]}

    for _ in range(60):
        usual, name = random.choice(ADDRESSES[:3]), f"n{random.randrange(2)}"
        tagged = {tag: random.choice(ADDRESSES) for tag in random.sample(["lan_ipv4", "lan_ipv6", "wan"], seed % 3)}
        node = Node("", name, random.choice([usual, "host.example.com"]), "dc1", tagged if seed < 3 else None)
        own = {tag: {"Address": address} for tag, address in tagged.items() if seed >= 3}
        service = Service("", "web", "web", address=random.choice(ADDRESSES), tagged_addresses=own)
        command = Register(node, service) if random.random() < 0.7 else Deregister(name, "", "")
        for each in (quick, scanning):
            each.consensus.apply(command)
        for kind in ("A", "AAAA", "ANY", "MX"):
            expected = answer(quick, kind)
            with monkeypatch.context() as patch:
                patch.setattr(search, "offers_of", lambda instances: zone.ALL_OFFERS)
                assert answer(scanning, kind) == expected, (kind, command)
