"""DNS gives Consul's records for a table of names, datacenters and address settings, at servers and client agents."""

import json
from collections.abc import Iterator
from contextlib import ExitStack
from itertools import product
from pathlib import Path
from typing import Any

import dns.message
import dns.query
import dns.rcode
import dns.rdatatype
import pytest

from compat.real_consul.conftest import Start
from compat.real_consul.federation import DNS_PORT
from compat.real_consul.fleet import client_agent
from tests.kit.processes import MANAGEMENT, PYCONSUL, AgentProcess, call_api, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built

DATACENTERS = ("dc1", "dc2")
NODE_TAGS = {
    "plain": {},
    "wan": {"wan": "192.0.{}.1"},
    "agent": {"lan": "10.0.{}.1", "lan_ipv4": "10.0.{}.1", "wan": "192.0.{}.2", "wan_ipv4": "192.0.{}.2"},
    "lanonly": {"lan_ipv4": "10.0.{}.1", "wan": "192.0.{}.3"},
}
SERVICE_TAGS = {
    "own": {},
    "ownwan": {"wan": "192.0.{}.4"},
    "ownwan4": {"lan_ipv4": "10.0.{}.2", "wan_ipv4": "192.0.{}.5"},
    "ownname": {"wan": "plain.node.dc{}.consul"},
}
TARGETS = [
    f"{name}{suffix}.consul"
    for name in ("agent.service", "agent.node", "ownwan.service", "only2.query", "none.service")
    for suffix in ("", ".dc1", ".dc2")
] + ["plain.service.dc3.consul", "0a000009.addr.consul", "example.invalid"]
ALIASES = {f"alias{number}": target for number, target in enumerate(TARGETS)} | {"chain": "alias2.service.dc1.consul"}
GATEWAYS = {
    "ingress-gateway": {"Listeners": [{"Port": 81, "Services": [{"Name": "plain"}]}]},
    "terminating-gateway": {"Services": [{"Name": "plain"}]},
}


def registrations(dc: str) -> Iterator[dict[str, Any]]:
    at = dc[-1]
    for name, tags in NODE_TAGS.items():
        tagged = {tag: address.format(at) for tag, address in tags.items()}
        service = {"Service": name, "Port": 80, "Tags": ["v1"]}
        yield {"Node": name, "Address": f"10.0.{at}.1", "TaggedAddresses": tagged, "Service": service}
    host = {"Node": "host", "Address": f"10.0.{at}.9"}
    for name, tags in SERVICE_TAGS.items():
        addresses = {tag: {"Address": address.format(at), "Port": 8080} for tag, address in tags.items()}
        yield host | {"Service": {"Service": name, "Port": 80, "Address": f"10.0.{at}.2", "TaggedAddresses": addresses}}
    for port, kind in enumerate(GATEWAYS, 8443):
        yield host | {"Service": {"Service": kind, "Kind": kind, "Port": port}}
    for name, target in ALIASES.items():
        yield host | {"Service": {"Service": name, "Port": 80, "Address": target}}
    yield {"Node": "named", "Address": "agent.service.dc2.consul", "Service": {"Service": "named", "Port": 80}}
    only = {"Node": "only", "Address": f"10.0.{at}.7", "TaggedAddresses": {"wan": f"192.0.{at}.7"}}
    yield only | {"Service": {"Service": f"only{at}"}}


def questions() -> Iterator[tuple[str, str]]:
    names = [f"{name}.service" for name in (*NODE_TAGS, *SERVICE_TAGS, *ALIASES, "named", "v1.agent", "_agent._v1")]
    names += [f"{name}.node" for name in (*NODE_TAGS, "named")] + ["only1.query", "only2.query"]
    names += ["plain.ingress", "plain.connect", "wan.ingress"]
    for name, suffix, kind in product(names, ("", ".dc1", ".dc2"), ("A", "SRV")):
        yield f"{name}{suffix}.consul.", kind


def records(agent: AgentProcess, name: str, kind: str) -> tuple[str, list[str]]:
    """Without TTLs and TXT records, which other tests compare."""
    reply = dns.query.tcp(dns.message.make_query(name, kind), agent.address, 60, DNS_PORT)
    sets = [each for each in reply.answer + reply.additional if each.rdtype != dns.rdatatype.TXT]
    return dns.rcode.to_text(reply.rcode()), sorted(f"{each.name} {record}" for each in sets for record in each)


def test_dns_records_across_datacenters_match_consuls(start: Start, consul: str, tmp_path: Path) -> None:
    def server(dc: str, real: bool, **config: Any) -> AgentProcess:
        file = tmp_path / f"{dc}-{real}.json"
        file.write_text(json.dumps({"datacenter": dc, **config}))
        return start(f"-config-file={file}", real=real)

    with ExitStack() as stack:
        asked_agents: dict[bool, list[tuple[str, bool, AgentProcess]]] = {}
        for real in (True, False):
            two = server("dc2", real)
            one = server("dc1", real, retry_join_wan=[two.address], translate_wan_addrs=True)
            for dc, agent in zip(DATACENTERS, (one, two), strict=True):
                for given in registrations(dc):
                    call_api(agent, "PUT", "/v1/catalog/register", given)
                for kind, fields in GATEWAYS.items():
                    call_api(agent, "PUT", "/v1/config", {"Kind": kind, "Name": kind, **fields})
                for name in ("only1", "only2"):
                    query = {"Name": name, "Service": {"Service": name, "Failover": {"Datacenters": DATACENTERS}}}
                    call_api(agent, "POST", "/v1/query", query)
            found = asked_agents[real] = [("dc1", True, one), ("dc2", False, two)]
            # The setting of each client agent is the opposite of its server's.
            for (dc, translates, its_server), cached in product(found[:2], (False,) if real else (False, True)):
                client = client_agent(
                    stack, [consul] if real else PYCONSUL, tmp_path, f"{dc}-{real}-{cached}", MANAGEMENT, datacenter=dc,
                    retry_join=[its_server.address], translate_wan_addrs=not translates,
                    dns_config={"use_cache": cached},
                )  # fmt: skip
                found.append((dc, not translates, client))
        for (_, _, agent), dc in product(asked_agents[True] + asked_agents[False], DATACENTERS):
            path = f"/v1/catalog/nodes?dc={dc}"
            wait_for(f"{agent.name} reaches {dc}", lambda: agent.request("GET", path, token="").status == 200)  # noqa: B023

        theirs = {(dc, translates): agent for dc, translates, agent in asked_agents[True]}
        assert "agent.service.dc2.consul. 192.0.2.2" in records(theirs["dc1", True], "alias2.service.consul.", "A")[1]
        differences = [
            f"{agent.name} in {dc}, translates: {translates}, {question}:\n  {ours}\n  {expected} from Consul"
            for (dc, translates, agent), question in product(asked_agents[False], questions())
            if (ours := records(agent, *question)) != (expected := records(theirs[dc, translates], *question))
        ]
        assert not differences, "\n".join(differences)

        # The cache outlasts the loss of the other datacenter, and then of the own server.
        (_, _, one), (_, _, two), _, (_, _, cached), *_ = asked_agents[False]
        name, path = "alias2.service.dc2.consul.", "/v1/health/service/agent?cached&dc=dc2"
        before = records(cached, name, "A")
        bodies = [agent.request("GET", path, token="").body for agent in (one, cached)]
        two.kill9()
        assert [agent.request("GET", path, token="").body for agent in (one, cached)] == bodies
        one.kill9()
        assert (records(cached, name, "A"), cached.request("GET", path, token="").body) == (before, bodies[1])
        assert [b'"192.0.2.2","Datacenter"' in body for body in bodies] == [True, False]
