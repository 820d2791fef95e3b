"""Messages of many packets on each path between two agents, plain and with TLS."""

import socket
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

import pytest

import pyconsul
from compat.platforms.real_links.link import BYTES_PER_SECOND, ROUND_TRIP_SECONDS, RealLinks, real_loopback
from compat.real_consul.conftest import Start, consul, start
from tests.kit.processes import (
    CLOCK,
    MANAGEMENT,
    PYCONSUL,
    AddressBlock,
    AgentProcess,
    acl_flags,
    agent_at,
    call_api,
    create_certificates,
    new_token,
    raft_stats,
    wait_for,
    wait_for_log,
    whole_cluster,
)
from tests.support import netns
from tests.support.seeds import seed, seeded_random

__all__ = ["consul", "start"]

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built

INSTANCES, TOKENS, READS = 100, 100, 10
VALUE = seeded_random(seed()).randbytes(300_000)
"""Larger than a window of yamux or HTTP/2, also when it is compressed."""
REPLICATION = f'-hcl=primary_datacenter = "dc1" acl {{ tokens {{ replication = "{MANAGEMENT}" }} }}'
HTTPS_PORT = 8501
TLS = """
ports {{ https = {port} }}
tls {{
  defaults {{
    ca_file = "{folder}/consul-agent-ca.pem"
    cert_file = "{folder}/{name}-consul-0.pem"
    key_file = "{folder}/{name}-consul-0-key.pem"
  }}
  internal_rpc {{ verify_incoming = true verify_outgoing = true verify_server_hostname = true }}
}}
"""


class Transport:
    """``folder``: with the certificates; None without TLS."""

    def __init__(self, folder: Path | None) -> None:
        self._folder = folder

    def agent_flags(self, certificate: str = "dc1-server") -> list[str]:
        return ["-hcl", TLS.format(port=HTTPS_PORT, folder=self._folder, name=certificate)] if self._folder else []

    def environment(self, agent: AgentProcess) -> dict[str, str]:
        """For the clients of an agent."""
        if self._folder is None:
            return {"CONSUL_HTTP_ADDR": agent.http_url}
        return {
            "CONSUL_HTTP_ADDR": f"https://{agent.address}:{HTTPS_PORT}",
            "CONSUL_CACERT": str(self._folder / "consul-agent-ca.pem"),
            "CONSUL_TLS_SERVER_NAME": "localhost",
        }


@pytest.fixture(scope="module", autouse=True)
def links() -> Iterator[RealLinks]:
    if reason := netns.reason_against():
        pytest.skip(reason)
    with real_loopback() as links:
        yield links


@pytest.fixture(scope="module", params=["plain", "TLS"])
def transport(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Transport:
    if request.param == "plain":
        return Transport(None)
    return Transport(create_certificates(tmp_path_factory.mktemp("tls"), "-server", "-server -dc=dc2", "-client"))


@contextmanager
def receiving(links: RealLinks, agent: AgentProcess, packets: int) -> Iterator[None]:
    """Fails unless the links carry that many full packets to the agent meanwhile."""
    before = links.full_packets(agent.address)
    yield
    assert links.full_packets(agent.address) - before >= packets


def register_instances(agent: AgentProcess, port: int = 80, at_once: int = 50) -> None:
    """Consul 1.12 takes at most 64 operations in a transaction."""
    node = {"Node": {"Verb": "set", "Node": {"Node": "external", "Address": "127.0.0.1"}}}
    services = [{"ID": f"web{number}", "Service": "web", "Port": port} for number in range(INSTANCES)]
    operations = [{"Service": {"Verb": "set", "Node": "external", "Service": each}} for each in services]
    for first in range(0, INSTANCES, at_once):
        call_api(agent, "PUT", "/v1/txn", [node, *operations[first : first + at_once]])


def ports(agent: AgentProcess, query: str) -> list[int]:
    return [each["Service"]["Port"] for each in call_api(agent, "GET", f"/v1/health/service/web?{query}")]


def read_and_write(links: RealLinks, agent: AgentProcess, query: str = "") -> None:
    """Requests that the agent forwards. None is retried."""
    with receiving(links, agent, 10 * READS):
        for _ in range(READS):
            assert ports(agent, f"consistent&{query}") == [80] * INSTANCES
    assert call_api(agent, "PUT", f"/v1/kv/large?{query}", VALUE)
    with receiving(links, agent, 150):
        assert agent.kv_get("large", query) == VALUE


def save_and_restore(links: RealLinks, transport: Transport, agent: AgentProcess, datacenter: str = "dc1") -> None:
    """With the command, through an agent that is not the leader. The key ``large`` must have VALUE."""
    environment = {"CONSUL_HTTP_TOKEN": agent.token, **transport.environment(agent)}
    arguments = [f"-datacenter={datacenter}", agent.folder / "backup"]
    subprocess.run([*PYCONSUL, "snapshot", "save", *arguments], env=environment, check=True)
    call_api(agent, "DELETE", f"/v1/kv/large?dc={datacenter}")
    with receiving(links, agent, 150):
        subprocess.run([*PYCONSUL, "snapshot", "restore", *arguments], env=environment, check=True)
    assert agent.kv_get("large", f"dc={datacenter}") == VALUE


def test_emulated_link_enforces_its_mtu_bandwidth_and_latency(links: RealLinks) -> None:
    """Only lower bounds of time, which hold on a busy machine, too."""
    data = VALUE * 10
    with AddressBlock() as block, socket.create_server((block.address(1), 0)) as listener:
        began = CLOCK.monotonic()
        with socket.create_connection(listener.getsockname()) as sender:
            assert (CLOCK.monotonic() - began) / ROUND_TRIP_SECONDS >= 1
            with listener.accept()[0] as receiver, ThreadPoolExecutor() as threads:
                threads.submit(lambda: (sender.sendall(data), sender.shutdown(socket.SHUT_WR)))
                reads = list(iter(partial(receiver.recv, len(data)), b""))
    assert len(data) / (CLOCK.monotonic() - began) / BYTES_PER_SECOND <= 1
    assert b"".join(reads) == data
    assert max(links.directions["127.0.0.1", block.address(1)].sizes) == 1500
    assert sum(len(read) < 1500 for read in reads) > 10, "packets arrive one by one"


@pytest.mark.access_control
@pytest.mark.parametrize("primary_is_real", [True, False], ids=["Consul is primary", "pyconsul is primary"])
def test_federation_with_consul_replicates_acls_and_forwards_in_both_directions(
    links: RealLinks, transport: Transport, start: Start, primary_is_real: bool
) -> None:
    def server(dc: str, real: bool, *more: str) -> AgentProcess:
        flags = [f"-datacenter={dc}", REPLICATION, *acl_flags(enable_token_replication=True)]
        return start(*flags, *transport.agent_flags(f"{dc}-server"), *more, real=real)

    def secrets(agent: AgentProcess) -> set[str]:
        return {token["SecretID"] for token in call_api(agent, "GET", "/v1/acl/tokens")}

    primary = server("dc1", primary_is_real)
    secondary = server("dc2", not primary_is_real, f"-retry-join-wan={primary.address}")
    with receiving(links, secondary, 30), ThreadPoolExecutor(20) as threads:
        secret = new_token(primary, "jobs", "\n".join(f'key "job/{n}" {{ policy = "write" }}' for n in range(500)))
        list(threads.map(partial(call_api, primary, "PUT", "/v1/acl/token"), [{}] * TOKENS))
        wait_for("all tokens are replicated", lambda: secrets(secondary) == secrets(primary))
        wait_for("the policy is replicated", lambda: call_api(secondary, "GET", "/v1/acl/policy/name/jobs"))
    assert call_api(secondary, "PUT", "/v1/kv/job/499", b"1", secret)

    for near, far, datacenter in ((primary, secondary, "dc2"), (secondary, primary, "dc1")):
        register_instances(far)
        read_and_write(links, near, f"dc={datacenter}")
    save_and_restore(links, transport, secondary, "dc1")


@pytest.mark.parametrize("is_real", [True, False], ids=["Consul's", "pyconsul's"])
def test_client_agent_forwards_large_requests_streams_and_snapshots(
    links: RealLinks, transport: Transport, consul: str, tmp_path: Path, is_real: bool
) -> None:
    with whole_cluster(tmp_path, 1, transport.agent_flags()) as cluster:
        (server,) = cluster.agents
        flags = [
            f"-retry-join={server.address}",
            "-hcl=disable_update_check = true",
            *transport.agent_flags("dc1-client"),
        ]
        program = [consul] if is_real else PYCONSUL
        agent = cluster.add(agent_at("client", cluster.block.address(2), tmp_path, *flags, program=program))
        agent.start()
        agent.wait_for_leader()
        register_instances(agent)
        read_and_write(links, agent)
        with receiving(links, agent, 10):
            first = agent.request("GET", "/v1/health/service/web?cached&index=1")
            assert (len(first.json()), first.headers["x-consul-query-backend"]) == (INSTANCES, "streaming")
            register_instances(server, 81, at_once=INSTANCES)
            assert ports(agent, f"cached&index={first.headers['x-consul-index']}") == [81] * INSTANCES
        save_and_restore(links, transport, agent)


def test_large_kv_change_events_reach_the_python_client_through_a_client_agent(
    links: RealLinks, transport: Transport, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with whole_cluster(tmp_path, 1, transport.agent_flags()) as cluster:
        server, agent = cluster.leader(), cluster.start_client(2)
        for name, value in transport.environment(agent).items():
            monkeypatch.setenv(name, value)
        server.kv_put("app/0", VALUE)
        with (
            receiving(links, agent, 600),
            pyconsul.Client(retry_s=0) as client,
            closing(client.follow("app/")) as events,
        ):
            changes = ((key, entry.value) for event in events for key, entry in event.keys)
            assert next(changes) == ("app/0", VALUE)
            written = [(f"app/{number}", VALUE[number:]) for number in (1, 2, 3)]
            for key, value in written:
                server.kv_put(key, value)
            assert [next(changes) for _ in written] == written


@pytest.mark.consensus
def test_a_new_server_installs_a_snapshot_and_forwards_to_the_leader(
    links: RealLinks, transport: Transport, tmp_path: Path
) -> None:
    snapshots_soon = '-hcl=raft_snapshot_threshold = 5 raft_snapshot_interval = "1ms" raft_trailing_logs = 1'
    values = {f"ballast/{number}": seeded_random(seed() + number).randbytes(len(VALUE)) for number in range(8)}
    with whole_cluster(tmp_path, 1, [snapshots_soon, *transport.agent_flags()]) as cluster:
        leader = cluster.leader()
        register_instances(leader)
        for key, value in values.items():
            leader.kv_put(key, value)
        written = int(raft_stats(leader)["applied_index"])

        def has_snapshot() -> bool:
            leader.kv_put("small", b"1")
            return int(raft_stats(leader)["last_snapshot_index"]) > written

        wait_for("the leader has a snapshot of all values", has_snapshot)
        flags = ["-server", f"-retry-join={leader.address}", *cluster.extra]
        follower = cluster.add(agent_at("follower", cluster.block.address(2), tmp_path, *flags))
        with receiving(links, follower, 1500):
            follower.start()
            wait_for_log(follower, "Installed remote snapshot")
        cluster.wait_until_whole()  # while it is behind, it forwards even stale reads
        assert {key: follower.kv_get(key, "stale") for key in values} == values
        call_api(follower, "DELETE", "/v1/kv/ballast?recurse")
        follower.kv_put("large", VALUE)
        save_and_restore(links, transport, follower)


@pytest.mark.consensus
def test_large_writes_that_fill_the_leaders_link_cause_no_election(transport: Transport, tmp_path: Path) -> None:
    def write(agent: AgentProcess) -> int:
        return agent.request("PUT", "/v1/kv/large", 5 * VALUE, 60).status

    def all_succeed() -> bool:
        term = raft_stats(cluster.leader())["term"]
        return set(pool.map(write, cluster.agents)) == {200} and raft_stats(cluster.leader())["term"] == term

    # Two values of the default limit take too long as well, but only if they happen to share a message.
    flags = ["-hcl=limits { kv_max_value_size = 2000000 }", *transport.agent_flags()]
    with whole_cluster(tmp_path, 3, flags, failover=True) as cluster, ThreadPoolExecutor(3) as pool:
        assert all_succeed() or all_succeed()  # measured again: a busy machine may pause the links' own threads
