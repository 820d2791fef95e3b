"""``pyconsul docker-network status`` shows the services, the settings in force, and when Compose cannot change them."""

from contextlib import closing
from http.client import HTTPConnection

import msgspec
import pytest

from pyconsul import Client
from pyconsul.docker_network import diagnosis, report
from pyconsul.docker_network.overlay.interfaces import EngineUnreachableError
from pyconsul.docker_network.overlay.options import ENCRYPTED, MTU
from pyconsul.docker_network.overlay.records import ContainerEndpoint, Endpoints, Host, Network, Networks
from pyconsul.docker_network.overlay.view import ENDPOINTS, HOSTS, NETWORKS
from pyconsul.docker_network.services.core import records
from pyconsul.testing.local_backend import LocalConsensus
from pyconsul_cli.commands import docker_network_status
from tests.kit.memory_thread import running_local_server

COMPOSE = {"com.docker.compose.project": "shop"}
LOCAL = {"Id": "here", "Name": "/here", "State": {"Running": False}}


def network(vni, name, **settings):
    return Network(vni, f"10.77.{vni}.0/24", f"10.77.{vni}.1", "docker1", name=name, **settings)


@pytest.fixture
def status(run, monkeypatch):
    """Runs the command on a healthy host that has the container ``here``. ``containers``: one for each network."""

    async def ask_plugin(socket):
        return report.Report()

    async def diagnose_containers(socket, view):
        return diagnosis.diagnose([LOCAL], view, {}, hashed={"created_here"})

    monkeypatch.setattr(docker_network_status, "ask_plugin", ask_plugin)
    monkeypatch.setattr(docker_network_status, "diagnose_containers", diagnose_containers)
    monkeypatch.setattr(docker_network_status, "is_dns_configured", lambda root: True)
    monkeypatch.setattr("os.geteuid", lambda: 1000)

    def run_status(networks, containers=(), requests=(), values=(), flags=()):
        values = {NETWORKS: Networks(networks), **dict(values)}
        for one, name in zip(networks, containers, strict=False):
            endpoint = ContainerEndpoint(f"host-{name}", name, [name])
            values[f"{ENDPOINTS}{one.vni}"] = Endpoints(by_address={f"10.77.{one.vni}.2": endpoint})
        with running_local_server() as address:
            environ = {"CONSUL_HTTP_ADDR": address}
            for key, value in values.items():
                assert run("kv", "put", key, msgspec.json.encode(value).decode(), environ=environ)[0] == 0
            for path, body in requests:
                with closing(HTTPConnection(address)) as connection:
                    connection.request("PUT", path, body and msgspec.json.encode(body))
                    assert connection.getresponse().status == 200
            with Client(address) as client, client.session() as session:
                assert session.put(f"{HOSTS}docker1", msgspec.json.encode(Host("192.0.2.1")))
                code, out, _ = run("docker-network", "status", *flags, environ=environ)
        return code, out.strip().split("\n\n")[1:]

    return run_status


def test_the_last_columns_of_a_network_show_encryption_internal_and_mtu(status):
    networks = [
        network(1, "inner", internal=True, options={ENCRYPTED: "false", MTU: "0"}),
        network(2, "vault", options={ENCRYPTED: "", MTU: "1400"}),
        network(3, ""),
    ]
    _, (table, _) = status(networks)
    assert table.splitlines() == [
        "Network       Subnet        Containers  Encrypted  Internal  MTU",
        "(being made)  10.77.3.0/24  0           -          -         -",
        "inner         10.77.1.0/24  0           no         yes       auto",
        "vault         10.77.2.0/24  0           yes        no        1400",
    ]


def test_compose_networks_used_by_other_hosts_get_a_note_and_status_exits_with_0(status):
    networks = [network(vni, name, labels=COMPOSE) for vni, name in enumerate(("front", "back", "created_here"))]
    networks += [network(3, "by_hand"), network(4, "unused", labels=COMPOSE)]
    code, (_, note, verdict) = status(networks, ["there", "there", "here", "there"])
    assert (code, verdict) == (0, "All is well")
    assert note == (
        "Note: Other hosts use back, front. A Compose network keeps its settings (encrypted, internal, subnet, MTU) "
        "while a container runs in it on any host, even if the Compose file declares other ones. To change them, stop "
        "its containers on all hosts, then run docker compose down and up on a host whose file declares it."
    )


def test_compose_network_copy_used_only_here_gets_a_note_to_run_compose_down_first(status):
    code, (_, note, _) = status([network(1, "copy", labels=COMPOSE)], ["here"])
    assert code == 0
    assert note == (
        "Note: On this host, docker compose up does not apply new settings, such as encrypted, to copy. To apply them, "
        "run docker compose down first."
    )


def test_a_stopped_docker_gets_a_note_and_status_exits_with_0(status, monkeypatch):
    async def diagnose_containers(socket, view):
        raise EngineUnreachableError("Docker is stopped")

    monkeypatch.setattr(docker_network_status, "diagnose_containers", diagnose_containers)
    assert status([]) == (0, ["Note: This host's containers were not examined: Docker is stopped.", "All is well"])


def test_the_services_of_containers_are_listed_with_their_ids_and_the_reason_of_a_failure(status):
    def service(id_, network, address, is_healthy=True):
        meta = {records.PROCESS_KEY: "1", records.NETWORK_KEY: network}
        definition = records.ServiceDefinition(id_.partition(":")[2], (), address, 80, meta, "")
        return records.register_service(id_, definition, is_healthy, True)

    requests = [
        service("b:web", "prod", "10.77.0.2"),
        service("a:web", "prod", "10.77.0.3", is_healthy=False),
        records.fail_container_check("a:web", "The container is paused"),
        service("c:admin", "host", ""),
        ("/v1/agent/service/maintenance/c:admin?enable=true&reason=new%0Adisk", None),
        ("/v1/agent/service/register", {"Name": "by-hand"}),
    ]
    code, (table, _) = status([], requests=requests)
    assert code == 0
    assert table.splitlines() == [
        "Service  ID       Network  Address         Health",
        "admin    c:admin  host     (this host):80  critical: Service Maintenance Mode: new disk",
        "web      a:web    prod     10.77.0.3:80    critical: The container is paused",
        "web      b:web    prod     10.77.0.2:80    passing",
    ]


def test_the_containers_of_all_hosts_are_listed_on_request_with_their_addresses_and_aliases(status):
    web, db = (
        ContainerEndpoint("docker2", "0a1", ["web-1", "0a1", "web", "www"]),
        ContainerEndpoint("docker1", "0b2", ["db"]),
    )
    front = {"10.77.1.2": web, "fd00::2": web, "10.77.1.3": ContainerEndpoint("docker3")}
    values = {
        f"{ENDPOINTS}1": Endpoints("", front),
        f"{ENDPOINTS}2": Endpoints("", {"10.77.2.2": web, "10.77.2.3": db}),
    }
    _, (_, table, *_) = status([network(1, "front"), network(2, "back")], values=values, flags=["-containers"])
    assert table.splitlines() == [
        "Container   Host     Network  Address            Other names",
        "(starting)  docker3  front    10.77.1.3          -",
        "db          docker1  back     10.77.2.3          -",
        "web-1       docker2  back     10.77.2.2          web, www",
        "web-1       docker2  front    10.77.1.2 fd00::2  web, www",
    ]


def test_a_cluster_of_two_servers_gets_a_note(status, monkeypatch):
    assert "only two servers" not in str(status([]))
    monkeypatch.setattr(LocalConsensus, "peer_addresses", lambda _: ["192.0.2.1:8300", "192.0.2.2:8300"])
    code, (*_, note, _) = status([])
    assert code == 0 and note.startswith("Note: The cluster has only two servers.")
