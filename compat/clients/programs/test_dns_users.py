"""HAProxy, dnsmasq and unbound find services by DNS."""

import csv
import json
import socketserver
import threading
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import dns.dnssectypes
import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.query
import dns.rcode
import dns.rdatatype
import dns.rrset
import dns.zone
import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from compat.clients.programs.use_with import example, needs
from tests.kit.processes import AgentProcess, running, wait_for

pytestmark = pytest.mark.slow

PORT = 8080
DNS_PORT = 5353


@needs("haproxy", "haproxy")
def test_haproxy_adds_and_removes_backends_as_service_instances_register_and_deregister(
    agent: AgentProcess, start_instance: Callable[[str], str], tmp_path: Path
) -> None:
    first, second = start_instance("web1"), start_instance("web2")
    config = tmp_path / "haproxy.cfg"
    places = {"127.0.0.1:8600": f"{agent.address}:8600", "127.0.0.1:8080": f"{agent.address}:{PORT}"}
    config.write_text(example("haproxy", "haproxy", places))

    def answering() -> set[str]:
        """Who answers twenty requests."""
        found = set()
        for _ in range(20):
            try:
                with urllib.request.urlopen(f"http://{agent.address}:{PORT}/", timeout=5) as answer:
                    found.add(answer.read().decode().split()[-1])
            except urllib.error.HTTPError as error:
                error.close()
                return set()
            except urllib.error.URLError:
                return set()
        return found

    with running(["haproxy", "-db", "-f", str(config)], tmp_path / "haproxy.log"):
        wait_for("both instances", lambda: answering() == {first, second})
        third = start_instance("web3")
        wait_for("the third instance", lambda: answering() == {first, second, third})
        assert agent.request("PUT", "/v1/agent/service/deregister/web1").status == 200
        wait_for("the first one gone", lambda: answering() == {second, third})


@needs("haproxy", "haproxy")
def test_haproxy_discovers_all_120_instances_of_a_service_from_one_srv_response(agent, tmp_path):
    addresses = {f"{agent.address.rpartition('.')[0]}.{100 + number}" for number in range(120)}
    for address in addresses:
        service = {"ID": address, "Service": "web", "Address": address, "Port": PORT}
        body = json.dumps({"Node": "host", "Address": agent.address, "Service": service}).encode()
        assert agent.request("PUT", "/v1/catalog/register", body).status == 200
    changes = {
        "127.0.0.1:8600": f"{agent.address}:8600",
        "127.0.0.1:8080": f"{agent.address}:{PORT}\n    stats uri /stats\n    stats show-legends",
        "hold obsolete 5s": "",  # so that every instance has to be in one answer
        "web 10": "web 120",
        " check": "",
    }
    config = tmp_path / "haproxy.cfg"
    config.write_text(example("haproxy", "haproxy", changes))

    def in_use():
        with suppress(OSError), urllib.request.urlopen(f"http://{agent.address}:{PORT}/stats;csv", timeout=5) as page:
            rows = csv.DictReader(page.read().decode().splitlines())
            return {row["addr"].partition(":")[0] for row in rows if row["status"] == "no check"}
        return set()

    with running(["haproxy", "-db", "-f", str(config)], tmp_path / "haproxy.log"):
        wait_for("all instances", lambda: in_use() == addresses)
    assert "removed from SRV record" not in (tmp_path / "haproxy.log").read_text()


@needs("dnsmasq", "dnsmasq-base")
def test_dnsmasq_resolves_a_service_name_by_forwarding_the_query_to_the_agent(
    agent: AgentProcess, start_instance: Callable[[str], str], tmp_path: Path
) -> None:
    host = start_instance("web1").partition(":")[0]
    config = tmp_path / "dnsmasq.conf"
    config.write_text(example("dnsmasq", "dnsmasq", {"127.0.0.1#8600": f"{agent.address}#8600"}))
    flags = [
        "--keep-in-foreground", "--no-resolv", "--no-hosts", "--bind-interfaces", f"--listen-address={agent.address}",
        f"--port={DNS_PORT}", f"--conf-file={config}", "--log-facility=-", "--user=root", "--pid-file",
    ]  # fmt: skip

    with running(["dnsmasq", *flags], tmp_path / "dnsmasq.log"):
        assert wait_for("an answer", lambda: found_by_resolver(agent.address)) == host


@needs("unbound", "unbound")
@pytest.mark.filterwarnings("ignore:DSA is deprecated")
def test_unbound_resolves_services_although_the_dnssec_root_has_no_consul_zone(
    agent: AgentProcess, start_instance: Callable[[str], str], tmp_path: Path
) -> None:
    host = start_instance("web1").partition(":")[0]
    with signed_root(agent.address) as (port, anchor):
        (tmp_path / "anchor").write_text(anchor)
        config = tmp_path / "unbound.conf"
        config.write_text(
            UNBOUND.format(address=agent.address, port=DNS_PORT, folder=tmp_path, root=f"{agent.address}@{port}")
            + example("dnsmasq", "unbound", {"127.0.0.1@8600": f"{agent.address}@8600"})
        )
        with running(["unbound", "-d", "-c", str(config)], tmp_path / "unbound.log"):
            assert wait_for("an answer", lambda: found_by_resolver(agent.address)) == host


def found_by_resolver(server: str) -> str | None:
    question = dns.message.make_query("web.service.consul", "A")
    try:
        answer = dns.query.udp(question, server, port=DNS_PORT, timeout=2)
    except dns.exception.Timeout, OSError:
        return None
    return str(answer.answer[0][0]) if answer.answer else None


UNBOUND = """
server:
  interface: {address}
  port: {port}
  directory: "{folder}"
  trust-anchor-file: "anchor"
  pidfile: "unbound.pid"
  username: ""
  chroot: ""
  use-syslog: no

remote-control:
  control-enable: no

stub-zone:
  name: "."
  stub-addr: {root}

"""


@contextmanager
def signed_root(address: str) -> Iterator[tuple[int, str]]:
    """A name server for the root of DNS, in which there is nothing else. Its port, and what resolvers trust."""
    import dns.dnssec  # warns of an algorithm that it still knows

    private = ec.generate_private_key(ec.SECP256R1())
    key = dns.dnssec.make_dnskey(private.public_key(), dns.dnssectypes.Algorithm.ECDSAP256SHA256, flags=257)
    zone = dns.zone.from_text("@ 60 SOA . . 1 60 60 60 60\n@ 60 NS .\n", origin=".", relativize=False)
    with zone.writer() as change:
        dns.dnssec.sign_zone(zone, txn=change, keys=[(private, key)], lifetime=3600, add_dnskey=True)

    def signed(kind: int) -> list[dns.rrset.RRset]:
        found = []
        for rdataset in zone.nodes[dns.name.root].rdatasets:
            if kind in (rdataset.rdtype, rdataset.covers):
                found.append(dns.rrset.from_rdata_list(dns.name.root, rdataset.ttl, list(rdataset)))
        return found

    class Root(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            data, sender = self.request
            question = dns.message.from_wire(data)
            answer = dns.message.make_response(question)
            answer.flags |= dns.flags.AA
            (asked,) = question.question
            if asked.name == dns.name.root:
                answer.answer = signed(asked.rdtype)
            else:
                answer.set_rcode(dns.rcode.NXDOMAIN)
            if not answer.answer:
                answer.authority = signed(dns.rdatatype.SOA) + signed(dns.rdatatype.NSEC)
            sender.sendto(answer.to_wire(), self.client_address)

    with socketserver.ThreadingUDPServer((address, 0), Root) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield server.server_address[1], f". IN DNSKEY {key}\n"
        server.shutdown()
