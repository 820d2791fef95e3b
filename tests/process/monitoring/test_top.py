"""``pyconsul top`` with real agents: it finds the cause of an incident by every route, also without a leader."""

import itertools
import json
import re
import select
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import dns.message
import dns.query
import pytest

from tests.kit.processes import (
    HTTP_PORT,
    agent_at,
    call_api,
    command_output,
    run_command,
    wait_for,
    wan_members,
    whole_cluster,
)

pytestmark = pytest.mark.slow

DURATION = "-duration=500ms"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    """The three servers of dc1, a client agent, and a server of dc2."""
    folder = tmp_path_factory.mktemp("top")
    with whole_cluster(folder) as cluster:
        servers, client = list(cluster.agents), cluster.new_client(4, name="worker")
        flags = "-server", "-bootstrap", "-datacenter=dc2", f"-retry-join-wan={servers[0].address}"
        remote = cluster.add(agent_at("far", cluster.block.address(5), folder, *flags))
        for agent in (client, remote):
            agent.start()
            agent.wait_for_leader()
        for server in servers:
            wait_for("all have joined", lambda at=server: len(wan_members(at)) == len(at.members()) == 4)
        yield servers, client, remote


@contextmanager
def repeating(request):
    """Calls ``request`` with 0, 1, 2 and so on during the block."""
    stop = threading.Event()

    def repeat():
        for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
            request(number)

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(repeat)
        try:
            yield
        finally:
            stop.set()
        running.result()


def report_of(agent, *flags):
    return json.loads(command_output(agent, "top", "-format=json", DURATION, *flags))


def busiest(report):
    return max(report["By"]["All"], key=lambda row: row["Requests"])


def test_top_sorted_by_errors_lists_a_failing_retry_loop_behind_a_client_agent_first(fleet):
    servers, client, _ = fleet
    with repeating(lambda _: client.request("PUT", "/v1/kv/locks/db?acquire=expired", b"")):
        output = command_output(client, "top", DURATION, "-sort=errors")
    of_servers, of_requests, *_ = (table.splitlines()[1:] for table in output.split("\n\n"))
    assert [line.split()[0] for line in of_servers] == [server.name for server in servers]
    assert re.search(rf"\(500\) .* rpc {client.address} \(worker\) +PUT /v1/kv/{{key}} +key locks/db$", of_requests[0])


def test_top_shows_a_growing_key_prefix_although_other_prefixes_are_larger(fleet):
    (first, second, _), *_ = fleet
    for number in range(8):
        first.kv_put(f"large{number}/a", b"x" * 400_000)
    with repeating(lambda number: second.kv_put(f"jobs/queue/{number}", b"x")):
        output = command_output(first, "top", DURATION)
    assert re.findall(r"(?m)^\S+ +\+\S+ +\S+ +(\S+)$", output) == ["jobs/queue/"], output


def test_top_attributes_requests_from_a_remote_datacenter_to_its_node_and_datacenter(fleet):
    *_, remote = fleet
    with repeating(lambda _: call_api(remote, "GET", "/v1/health/service/web?dc=dc1")):
        row = busiest(report_of(remote, "-datacenter=dc1"))
    assert row["Client"] == {"Protocol": "rpc", "Address": remote.address, "Node": "far", "Datacenter": "dc2"}
    assert row["Resource"] == {"Kind": "service", "Name": "web"}


def test_top_counts_dns_queries_sent_to_a_server_or_through_a_client_agent(fleet):
    servers, client, _ = fleet

    def ask(number):
        dns.query.udp(dns.message.make_query("db.node.consul", "A"), (servers[1], client)[number % 2].address, 30, 8600)

    with repeating(ask):
        rows = [row for row in report_of(servers[0])["By"]["All"] if row["Route"] == "DNS node"]
    assert {(row["Client"]["Protocol"], row["Resource"]["Name"]) for row in rows} == {("dns", "db"), ("rpc", "db")}


def test_top_with_the_server_flag_reports_only_that_server(fleet):
    (first, second, third), *_ = fleet
    with repeating(lambda _: third.kv_get("only-there", "stale")):
        quiet, busy = (report_of(first, f"-server={server.name}") for server in (second, third))
    assert [server["Node"] for server in quiet["Servers"]] == [second.name]
    assert quiet["Tables"] and "only-there" not in json.dumps(quiet)
    assert busiest(busy)["Resource"]["Name"] == "only-there"


@pytest.mark.parametrize("route", ["server", "client agent", "other datacenter"])
def test_a_measurement_ends_at_all_servers_when_its_client_leaves(fleet, route):
    (first, *_), client, remote = fleet
    agent = {"server": first, "client agent": client, "other datacenter": remote}[route]

    def refusals():
        return [bool(each["Error"]) for each in call_api(first, "GET", "/v1/operator/top?duration=10ms")["Servers"]]

    with ExitStack() as stack:
        sockets = []

        def is_one_answered():
            sockets.append(stack.enter_context(socket.create_connection((agent.address, HTTP_PORT))))
            sockets[-1].sendall(b"GET /v1/operator/top?duration=30s&dc=dc1 HTTP/1.1\r\nHost: localhost\r\n\r\n")
            return select.select(sockets, [], [], 0)[0]

        wait_for("all servers refuse a further measurement", is_one_answered)
        assert all(refusals())
    wait_for("they measure again, long before 30 s are over", lambda: not any(refusals()), 15)


@pytest.mark.consensus
def test_top_without_a_quorum_measures_the_surviving_server_and_names_unreachable_servers(three_servers):
    dead, (last, frozen) = three_servers.leader(), three_servers.followers()
    frozen.pause()
    dead.kill9()
    done = run_command("top", DURATION, address=last.address)
    frozen.kill9()
    assert done.returncode == 2, done
    assert re.search(rf"(?m)^{last.name} +follower", done.stdout)
    assert set(re.findall(r"(\S+) was not measured: \S", done.stderr)) == {dead.name, frozen.name}


def test_the_buffers_of_a_server_include_the_instances_that_dns_has_answered_with(fleet):
    server = fleet[0][0]

    def size():
        reports = call_api(server, "GET", "/v1/operator/top?duration=100ms")["Servers"]
        return sum(each["Buffers"]["dns-instances"] for each in reports)

    before = size()
    for number in range(20):
        service = {"Service": "counted", "ID": str(number)}
        call_api(server, "PUT", "/v1/catalog/register", {"Node": "external", "Address": "10.0.0.1", "Service": service})
    call_api(server, "GET", "/v1/catalog/service/counted?consistent")
    dns.query.udp(dns.message.make_query("counted.service.consul", "A"), server.address, 10, 8600)
    assert size() - before > 20 * 100
