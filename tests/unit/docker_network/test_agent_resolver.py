"""Which server answers a container's query for a service: the host's resolver, or the host's agent."""

import asyncio
import logging
import socket
from contextlib import AsyncExitStack

import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset
import pytest

from pyconsul.dns.server import DnsListener
from pyconsul.docker_network import agent_answers, agent_resolver, host_resolver
from pyconsul.docker_network.agent_resolver import PATIENCE_SECONDS, AgentResolver, DnsInterface
from pyconsul.docker_network.host_resolver import TIMEOUT_SECONDS, HostResolver
from pyconsul.system.clock import SystemClock
from tests.kit.virtual_time import elapsed
from tests.support.seeds import seeded_random

pytestmark = [pytest.mark.loopback_addresses, pytest.mark.virtual_time]

WEB, DB = "web.service.consul", "db.service.consul"
OWN_WEB, OWN_DB, OTHER_WEB = "10.1.0.1", "10.1.0.2", "10.2.0.1"
FIRST, SECOND, AGENT = "127.0.42.1", "127.0.42.2", "127.0.42.3"


class Server:
    """A name server with the ``addresses`` of some names. It denies all others, with the SOA record of their zone.

    ``zones`` are the zones below its ``root`` that it leads to. Like an agent, it answers a query for the SOA record of
    any name in them. A server that ``drops_soa`` leaves that record out of its denials.
    """

    def __init__(self, addresses=(), zones=()):
        self.addresses, self.zones = dict(addresses), zones
        self.root = ""
        self.drops_soa = self.is_down = self.refuses = False
        self.delay_seconds = 0.0
        self.asked = []

    def respond(self, message, over_tcp, send, client="", size_max=0):
        query = dns.message.from_wire(message)
        (question,) = query.question
        name = question.name.to_text(omit_final_dot=True).lower()
        self.asked.append((name, over_tcp))
        zone = next((zone for zone in self.zones if name.endswith(f".{zone}")), "")
        soa = dns.rrset.from_text(f"{zone or self.root}.", 0, "IN", "SOA", "ns. admin. 1 1 1 1 0")
        response = dns.message.make_response(query)
        if self.refuses:
            response.set_rcode(dns.rcode.REFUSED)
        elif question.rdtype == dns.rdatatype.SOA and zone:
            response.answer = [soa]
        elif address := self.addresses.get(name):
            response.answer = [dns.rrset.from_text(question.name, 0, "IN", "A", address)]
        else:
            response.set_rcode(dns.rcode.NXDOMAIN)
            response.authority = [] if self.drops_soa else [soa]
        if not self.is_down:
            asyncio.get_running_loop().call_later(self.delay_seconds, send, response.to_wire())

    async def stop(self):
        self.is_down = True


class Site:
    """A host with an agent and two name servers, which at first do not know the agent's domains."""

    def __init__(self, port, resolv_conf):
        self.first, self.second = Server({"example.org": "192.0.2.7"}), Server()
        self.agent = Server({WEB: OWN_WEB, DB: OWN_DB, "web.service.corp.test": OWN_WEB}, ("consul", "corp.test"))
        self.dns = DnsInterface(f"{AGENT}:{port}", ("consul", "corp.test"))
        resolv_conf.write_text(f"nameserver {FIRST}\nnameserver {SECOND}\n")
        random = seeded_random(1)
        self.resolver = AgentResolver(HostResolver(random, "169.254.53.53", resolv_conf), lambda: self.dns, random)

    def forward_to_another_cluster(self, zone="consul"):
        self.first.addresses[WEB], self.first.zones = OTHER_WEB, (zone,)

    async def look_up(self, name, over_tcp=False):
        """Returns the address, or else the response code, or None without a response."""
        query = dns.message.make_query(name, "A")
        if (data := await self.resolver.ask(query.to_wire(), over_tcp)) is None:
            return None
        response = dns.message.from_wire(data)
        assert query.is_response(response)
        return response.answer[0][0].address if response.answer else dns.rcode.to_text(response.rcode())


@pytest.fixture
async def site(tmp_path, monkeypatch):
    async with AsyncExitStack() as stack:
        with socket.create_server((FIRST, 0)) as probe:
            port = probe.getsockname()[1]
        monkeypatch.setattr(host_resolver, "PORT", port)
        made = Site(port, tmp_path / "resolv.conf")
        for address, server in ((FIRST, made.first), (SECOND, made.second), (AGENT, made.agent)):
            listener = DnsListener(server, SystemClock(), logging.getLogger("test"))
            stack.push_async_callback(listener.stop)
            await listener.serve_tcp(host=address, port=port)
            datagrams = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            datagrams.bind((address, port))
            await listener.serve_udp(datagrams)
        stack.push_async_callback(made.resolver.stop)
        yield made


@pytest.mark.parametrize("over_tcp", [False, True], ids=["udp", "tcp"])
@pytest.mark.parametrize("name", [WEB, "Web.Service.CONSUL", "web.service.corp.test"])
async def test_name_in_a_domain_that_the_hosts_resolver_lacks_is_answered_by_the_agent(site, name, over_tcp):
    assert await site.look_up(name, over_tcp) == OWN_WEB
    assert site.agent.asked == [(name.lower(), over_tcp)]


async def test_agent_is_asked_for_its_domain_although_the_hosts_resolver_has_the_parent_zone(site):
    site.first.root = "test"
    assert await site.look_up("web.service.corp.test") == OWN_WEB


@pytest.mark.parametrize("name", ["example.org", "none.example.org", "web.service.notconsul", "consul"])
async def test_name_outside_the_agents_domains_costs_one_query_to_the_hosts_resolver(site, name):
    assert await site.look_up(name) == site.first.addresses.get(name, "NXDOMAIN")
    assert (len(site.first.asked), site.agent.asked) == (1, [])


async def test_agent_is_not_asked_any_more_once_its_dns_is_switched_off(site):
    assert await site.look_up(WEB) == OWN_WEB
    site.dns = DnsInterface()
    assert await site.look_up(WEB) == "NXDOMAIN"


@pytest.mark.parametrize("zone", ["consul", "service.consul"])
@pytest.mark.parametrize("drops_soa", [False, True], ids=["with-soa", "without-soa"])
async def test_answers_of_another_cluster_are_final_even_for_a_service_that_it_lacks(site, zone, drops_soa):
    site.forward_to_another_cluster(zone)
    site.first.drops_soa = drops_soa
    assert [await site.look_up(name) for name in (WEB, DB)] == [OTHER_WEB, "NXDOMAIN"]
    assert (len(site.first.asked), site.agent.asked) == (2 + drops_soa, [])


async def test_denial_of_the_second_name_server_does_not_lead_to_the_agent_while_the_first_one_is_down(site):
    """The first one may be the way to another cluster."""
    site.first.is_down = True
    assert await site.look_up(WEB) == "NXDOMAIN"
    assert (len(site.first.asked), site.agent.asked) == (1, [])


async def test_only_names_that_have_resolved_before_resolve_while_the_hosts_resolver_is_down(site):
    await site.look_up(WEB)
    site.first.is_down = site.second.is_down = True
    began = elapsed()
    assert await site.look_up(WEB) == OWN_WEB
    assert elapsed() - began == pytest.approx(PATIENCE_SECONDS)
    assert await site.look_up(DB) is None
    assert await site.look_up(WEB) == OWN_WEB


async def test_one_late_answer_of_another_cluster_ends_the_agents_answers_for_all_names(site):
    """The host has begun to forward the domain over a slow VPN."""
    assert [await site.look_up(name) for name in (WEB, DB)] == [OWN_WEB, OWN_DB]
    site.forward_to_another_cluster()
    site.first.delay_seconds = 2 * PATIENCE_SECONDS
    assert await site.look_up(WEB) == OWN_WEB
    await asyncio.sleep(site.first.delay_seconds)
    assert [await site.look_up(name) for name in (DB, WEB)] == ["NXDOMAIN", OTHER_WEB]


async def test_oldest_name_is_forgotten_when_too_many_are_remembered(site, monkeypatch):
    monkeypatch.setattr(agent_resolver, "NAMES_MAX", 1)
    await site.look_up(WEB)
    await site.look_up(DB)
    site.first.is_down = site.second.is_down = True
    assert [await site.look_up(name) for name in (WEB, DB)] == [None, OWN_DB]


async def test_query_fails_before_dockers_timeout_if_the_agent_does_not_answer(site):
    site.agent.is_down = True
    assert await site.look_up(WEB) is None
    assert elapsed() == pytest.approx(TIMEOUT_SECONDS)


@pytest.mark.parametrize("fault", ["is_down", "refuses"])
async def test_last_answer_stands_in_for_a_failing_agent_for_a_minute(site, fault):
    await site.look_up(WEB)
    setattr(site.agent, fault, True)
    assert [await site.look_up(WEB) for _ in range(20)] == [OWN_WEB] * 20
    assert elapsed() == pytest.approx(agent_answers.PATIENCE_SECONDS if fault == "is_down" else 0)
    assert await site.look_up(DB) is None
    await asyncio.sleep(agent_answers.STALE_SECONDS + 1)
    assert await site.look_up(WEB) is None


async def test_last_answer_does_not_stand_in_for_an_agent_that_answers_in_time(site):
    await site.look_up(WEB)
    site.agent.is_down = True
    await site.look_up(WEB)
    site.agent.is_down, site.agent.delay_seconds = False, agent_answers.PATIENCE_SECONDS * 0.8
    assert await site.look_up(DB) == OWN_DB
    await asyncio.sleep(TIMEOUT_SECONDS)
    del site.agent.addresses[WEB]
    assert await site.look_up(WEB) == "NXDOMAIN"


async def test_oldest_answer_is_forgotten_when_the_answers_take_too_much_memory(site, monkeypatch):
    monkeypatch.setattr(agent_answers, "BYTES_MAX", 80)
    for name in (WEB, DB, DB):
        await site.look_up(name)
    site.agent.is_down = True
    assert [await site.look_up(name) for name in (WEB, DB)] == [None, OWN_DB]


@pytest.mark.parametrize(
    ("domain", "was_forwarded", "expected"),
    [("consul.local", False, OWN_WEB), ("consul.local", True, None), ("corp.test", False, None)],
)
async def test_refusal_of_the_hosts_resolver_leads_to_the_agent_only_for_an_unforwarded_domain_under_local(
    site, domain, was_forwarded, expected
):
    name, site.dns = f"web.service.{domain}", DnsInterface(site.dns.address, (domain,))
    site.agent.addresses[name], site.first.addresses[name] = OWN_WEB, OTHER_WEB
    if was_forwarded:
        assert await site.look_up(name) == OTHER_WEB
    site.first.refuses = site.second.refuses = True
    assert await site.look_up(name) == expected


async def test_name_of_the_greatest_length_gets_the_answer_of_the_hosts_resolver(site):
    assert await site.look_up(".".join(["a" * 63] * 3 + ["b" * 54, "consul"])) == "NXDOMAIN"


@pytest.mark.parametrize(
    ("listed", "address"),
    [
        (["tcp://127.0.0.1:8600", "udp://127.0.0.1:8600"], "127.0.0.1:8600"),
        (["udp://192.0.2.1:53", "udp://127.0.0.1:53"], "192.0.2.1:53"),
        (["udp://0.0.0.0:8653"], "127.0.0.1:8653"),
        (["udp://[::]:8600"], "[::1]:8600"),
    ],
)
def test_agents_settings_give_an_address_to_connect_to_and_domains_in_lower_case(listed, address):
    config = {"DNSAddrs": listed, "DNSDomain": "Corp.Test.", "DNSAltDomain": ""}
    assert DnsInterface.of(config) == DnsInterface(address, ("corp.test",))
    assert DnsInterface.of({**config, "DNSAltDomain": "sd."}).domains == ("corp.test", "sd")


@pytest.mark.parametrize("config", [{}, {"DNSAddrs": None}, {"DNSAddrs": [], "DNSDomain": "consul."}])
def test_agent_without_a_dns_address_has_no_domains(config):
    assert DnsInterface.of(config) == DnsInterface()
