"""Whatever is asked in many variations, by HTTP and DNS, pyconsul answers as Consul does."""

import json
import re
from ipaddress import ip_address

import dns.message
import dns.query
import dns.rcode
import pytest

from compat.real_consul.beside import call, compare
from compat.real_consul.variations import THEMES
from tests.kit.processes import AgentProcess
from tests.support.markers import marked
from tests.support.soak import scaled

pytestmark = pytest.mark.timeout(2400)  # Consul may have to be built

SEEDS = [
    pytest.param(range(12), marks=pytest.mark.slow, id="some"),
    pytest.param(range(12, 12 + scaled(28)), marks=pytest.mark.soak, id="more"),
]
KNOWN = {
    "cannot unmarshal": "Consul takes some values of a wrong type for none",
    "/intentions/match.* want None, got \\[\\]": "an empty list instead of null",
    "/intentions/.*Descriptionx": "unknown fields are ignored",
    "intentions/.*\\$\\{NS\\}": "a destination is found only as it was written",
    "/catalog/services.*want '.', got": "Consul's order of tags is random",
    "Node: want '\\$\\{(ns|NS)\\}-x', got": "of several ways to write a node's name, the last is shown everywhere",
    "PUT /v1/acl/(policy|role)/.*-[pr]'": "names of policies and roles may change to other letters only in case",
    "/event/list": "an event may arrive a moment after the request has its answer",
    "does not have associated TTL": "in Consul, a check that had a TTL before can still be set",
    "want 301, got 400 \\(Nothing was done": "a write to a path with a doubled slash is refused, not redirected",
    "GET /v1/acl/policy/name/.*want 403, got 404": "Consul 1.12 has 403 for an unknown policy, and 1.16.1 has 404",
    "^limited.*/health/connect/.*want 200, got 500 .Failed to create boolean": (
        "if a token may not read the service, Consul 1.12 returns an empty list before it checks the filter"
    ),
}
"""Differences that remain, with the reason."""


def register_own_node_again(agent: AgentProcess) -> None:
    """In one write. The order of its indexes would depend on who was first at the start, its agent or the leader."""
    [own] = agent.request("GET", "/v1/health/service/consul").json()
    node = {name: own["Node"][name] for name in ("ID", "Node", "Address", "TaggedAddresses")}
    node["NodeMeta"] = own["Node"]["Meta"]
    for path, body in (("deregister", {"Node": agent.name}), ("register", own | node)):
        call(agent.http_url, "PUT", f"/v1/catalog/{path}", json.dumps(body).encode())


@pytest.mark.parametrize("seeds", SEEDS)
@pytest.mark.parametrize("theme", marked(sorted(THEMES), access_control=["access", "limited"]))
def test_generated_requests_get_the_same_responses_as_from_consul(
    pair: tuple[AgentProcess, AgentProcess], theme: str, seeds: range
) -> None:
    for agent in pair:
        register_own_node_again(agent)
    found = list(compare(theme, seeds, pair[0].http_url, pair[1].http_url))
    new = [difference for difference in found if not any(re.search(known, difference, re.DOTALL) for known in KNOWN)]
    assert not new, "\n".join(new)


REGISTERED = (
    {"Node": "n1", "Address": "10.0.0.1", "Service": {"Service": "web", "Tags": ["v1", "Main"], "Port": 80}},
    {"Node": "N-2.x", "Address": "host.example.com", "Service": {"ID": "w2", "Service": "ext", "Port": 443}},
    {"Node": "n6", "Address": "fe80::1", "Service": {"ID": "six", "Service": "six", "Address": "2001:db8::1"}},
)
NAMES = """web.service.consul v1.web.service.consul MAIN.web.service.consul none.web.service.consul
    _web._tcp.service.consul _web._v1.service.consul _web._udp.service.consul web.service.dc1.consul
    web.service.dc9.consul n1.node.consul n1.node.dc1.consul n6.node.consul n-2.x.node.consul none.node.consul
    ext.service.consul six.service.consul q1.query.consul none.query.consul consul.service.consul consul
    service.consul node.consul foo.consul ns.consul 0a000001.addr.consul xyz.addr.consul 1.0.0.10.in-addr.arpa
    a.b.c.web.service.consul web.connect.consul"""


@pytest.mark.slow
def test_dns_queries_get_the_same_records_as_from_consul(pair: tuple[AgentProcess, AgentProcess]) -> None:
    query = {"Name": "q1", "Service": {"Service": "web"}, "DNS": {"TTL": "7s"}}
    for agent in pair:
        for body in REGISTERED:
            call(agent.http_url, "PUT", "/v1/catalog/register", json.dumps(body).encode())
        call(agent.http_url, "POST", "/v1/query", json.dumps(query).encode())
    different = []
    for name in NAMES.split():
        for kind in ("A", "AAAA", "SRV", "ANY", "TXT", "SOA", "NS"):
            if (name.endswith(".arpa"), kind) == (True, "SOA"):
                continue  # Consul sends its own SOA with the PTR that was not asked for
            if (name, kind) == ("consul.service.consul", "SRV"):
                continue  # It has the node's metadata, in which Consul 1.12 does not state its version.
            consul, pyconsul = (records(agent, name, kind) for agent in pair)
            if consul != pyconsul:
                different.append(f"{name} {kind}: want {consul}, got {pyconsul}")
    assert not different, "\n".join(different)


def records(agent: AgentProcess, name: str, kind: str) -> list[str]:
    """All that an answer has, without what is the agent's own, and without serial numbers."""
    answer = dns.query.tcp(dns.message.make_query(name, kind), agent.address, 30, 8600)
    lines = [
        line for rrset in answer.answer + answer.authority + answer.additional for line in rrset.to_text().split("\n")
    ]
    own = re.compile(rf"{agent.name}|{re.escape(agent.address)}|{ip_address(agent.address).packed.hex()}|\b\d{{9,}}\b")
    return [dns.rcode.to_text(answer.rcode()), *sorted(own.sub("…", line) for line in lines)]
