"""Replacing, removing, renaming and moving servers, as docs/operate/agents.md describes them."""

import re
import shlex
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.kit.processes import (
    MANAGEMENT,
    AgentProcess,
    Cluster,
    acl_flags,
    call_api,
    command_output,
    create_certificates,
    new_token,
    run_command,
    wait_for,
    whole_cluster,
)
from tests.process.procedures.bystander import DNS, KINDS, WRITE, Bystander
from tests.support.procedure import Procedure

pytestmark = [pytest.mark.consensus, pytest.mark.slow, pytest.mark.explore, pytest.mark.timeout(900)]

PAGE = "operate/agents.md"
DEADLINE_SECONDS = 240


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Three servers and a client agent."""
    with whole_cluster(tmp_path, 3, failover=True) as cluster:
        cluster.start_client(9)
        cluster.wait_until_whole()
        yield cluster


def add_server(cluster: Cluster, name: str, address: str, beside: AgentProcess) -> AgentProcess:
    """Starts a server with the page's command. The flags that it adds stand in for a host of its own."""
    new = AgentProcess(name, address, cluster.folder, [])
    placeholders = {"/var/lib/pyconsul": new.data_dir, "10.0.0.4": address, "10.0.0.1": beside.address}
    with Procedure(PAGE, "Add a server or a client agent", cluster.folder, placeholders) as page:
        new.arguments = [*shlex.split(page.command("pyconsul agent"))[2:], f"-node={name}", f"-client={address}"]
        cluster.add(new).start()
        wait_for(f"{name} votes", lambda: is_voter(new, page.run("list-peers", at=beside)), DEADLINE_SECONDS)
    return new


def is_voter(server: AgentProcess, peers: str) -> bool:
    """``peers``: the output of ``list-peers``."""
    node_id = (server.data_dir / "node-id").read_text().strip()
    return bool(re.search(rf"(?m)^{server.name} +{node_id} +{server.address}:8300 +\w+ +true", peers))


def wait_until_doctor_is_content(server: AgentProcess) -> None:
    def is_content() -> bool:
        done = run_command("doctor", address=server.address)
        assert done.returncode == 0, done.stdout
        return True

    wait_for("doctor finds no problem", is_content, DEADLINE_SECONDS)


def test_the_running_leader_is_replaced_without_an_interruption(cluster: Cluster) -> None:
    old, (other, third) = cluster.leader(), cluster.followers()
    page = Procedure(PAGE, "Replace a server", cluster.folder, {"NODE": old.name})
    with page, Bystander(cluster.clients[0], page, server=other) as bystander:
        page.says("Programs at other agents notice nothing")
        bystander.step(1)
        page.leave_out("force-leave", because="the old server runs")
        bystander.step(2)
        new = add_server(cluster, "new", cluster.block.address(4), other)
        assert is_voter(new, page.run("list-peers", at=other))
        bystander.step(3)
        page.run("pyconsul leave", at=old)
        assert old.wait_exit() == 0
        page.run("force-leave", at=other)
        wait_for("three servers vote", lambda: other.voters() == {other.name, third.name, new.name})
        wait_for("the old server is forgotten", lambda: old.name not in other.members())
        wait_until_doctor_is_content(other)


def test_a_dead_server_is_replaced_under_its_name_and_address_without_an_interruption(cluster: Cluster) -> None:
    other, (old, _) = cluster.leader(), cluster.followers()
    old.kill9()
    shutil.rmtree(old.data_dir)
    page = Procedure(PAGE, "Replace a server", cluster.folder, {"NODE": old.name})
    wait_for("the client agent is served", lambda: cluster.clients[0].request("PUT", "/v1/kv/a").status == 200)
    with page, Bystander(cluster.clients[0], page, server=other) as bystander:
        bystander.step(1)
        page.run("force-leave", at=other)
        bystander.step(2)
        new = add_server(cluster, old.name, old.address, other)
        assert is_voter(new, page.run("list-peers", at=other))
        bystander.step(3)
        page.leave_out("pyconsul leave", because="the old server is dead")
        page.leave_out("force-leave", because="the old server is dead")
        wait_until_doctor_is_content(other)


def test_a_server_votes_again_after_changing_its_name_and_then_its_address(cluster: Cluster) -> None:
    server, (other, third) = cluster.leader(), cluster.followers()
    page = Procedure(PAGE, "Change an address or a node name", cluster.folder, {"OLD_NAME": server.name})
    with page, Bystander(cluster.clients[0], page, server=other) as bystander:
        bystander.step(1)
        page.says("Only programs at that agent notice")
        page.run("pyconsul leave", at=server)
        assert server.wait_exit() == 0
        page.run("force-leave", at=other)
        settings = f'{page.span("node_name")} = "renamed" {page.span("retry_join")} = ["{other.address}"]'
        common = ["-server", f"-data-dir={server.data_dir}", "-hcl", settings]
        server.arguments = [*common, f"-bind={server.address}", f"-client={server.address}"]
        server.start()
        voters = {"renamed", other.name, third.name}
        wait_for("it votes under its new name", lambda: other.voters() == voters, DEADLINE_SECONDS)
        wait_until_doctor_is_content(other)

        bystander.step(2)
        bystander.allow([DNS, WRITE], "Requests that are passing through a server when it stops can fail")
        server.terminate()
        server.address = cluster.block.address(4)
        server.arguments = [*common, "-hcl", f'{page.span("bind_addr")} = "{server.address}"']
        server.arguments.append(f"-client={server.address}")
        bystander.wait_until_served()
        bystander.step(3)
        server.start()

        def has_moved() -> bool:
            return f"{server.address}:8300" in other.request("GET", "/v1/status/peers").json()

        wait_for("it votes at its new address", lambda: has_moved() and other.voters() == voters, DEADLINE_SECONDS)
        wait_until_doctor_is_content(other)
        assert other.catalog() == {*voters, cluster.clients[0].name}


def test_five_servers_become_three_without_an_interruption(tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 5, failover=True) as cluster:
        client = cluster.start_client(9)
        client.kv_put("before", b"1")
        command_output(client, "operator", "autopilot", "set-config", "-min-quorum=5")
        leader, (follower, *kept) = cluster.leader(), cluster.followers()
        page = Procedure(PAGE, "Shrink from five servers to three", tmp_path)
        with page, Bystander(client, page, server=kept[0]) as bystander:
            bystander.step(1)
            for old in (follower, leader):
                page.placeholders["NODE"] = old.name
                page.run("pyconsul leave", at=old)
                assert old.wait_exit() == 0
                page.run("force-leave", at=kept[0])
            bystander.step(2)
            page.run("set-config", at=kept[0])
            page.says("Neither needs a restart now")
            wait_until_doctor_is_content(kept[0])
            assert client.voters() == {server.name for server in kept}
        for server in kept[1:]:
            server.arguments[server.arguments.index("-bootstrap-expect") + 1] = page.span("expect = 3")[-1]
            server.restart()
            cluster.wait_until_whole()
        assert client.kv_get("before") == b"1"


def tls_flags(folder: Path, name: str) -> list[str]:
    files = f'ca_file = "{folder}/consul-agent-ca.pem" cert_file = "{folder}/{name}.pem"'
    files += f' key_file = "{folder}/{name}-key.pem"'
    verify = "verify_incoming = true verify_outgoing = true verify_server_hostname = true"
    return ["-hcl", f"tls {{ internal_rpc {{ {files} {verify} }} }}"]


def test_renaming_a_datacenter_with_tls_and_acls_keeps_its_keys_and_ca_root(tmp_path: Path) -> None:
    create_certificates(tmp_path)
    flags = [*acl_flags(), *tls_flags(tmp_path, "dc1-server-consul-0"), "-hcl", 'primary_datacenter = "dc1"']
    with whole_cluster(tmp_path, 3, flags, MANAGEMENT) as cluster:
        server, client = cluster.agents[0], cluster.start_client(9, tls_flags(tmp_path, "dc1-client-consul-0"))
        everyone = [*cluster.agents, client]
        dns = new_token(server, "dns", 'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }')
        limited = new_token(server, "limited", 'key_prefix "" { policy = "read" }', Datacenters=["dc1"])
        own = call_api(server, "PUT", "/v1/acl/token", {"NodeIdentities": [{"NodeName": "db", "Datacenter": "dc1"}]})
        call_api(server, "PUT", "/v1/catalog/register", external := {"Node": "db", "Address": "192.0.2.1"})
        server.kv_put("before", b"1")
        root = call_api(server, "GET", "/v1/connect/ca/roots")["ActiveRootID"]
        for agent in everyone:
            call_api(agent, "PUT", "/v1/agent/token/default", {"Token": dns})
            agent.arguments += ["-hcl", f'acl {{ tokens {{ default = "{dns}" }} }}']
        page = Procedure(PAGE, "Rename a datacenter", tmp_path, {"ID": own["AccessorID"], "NODE": "db"})
        with page, Bystander(client, page, server=server) as bystander:
            bystander.allow(KINDS, "requests and DNS fail, and locks can be lost", steps=(2, 3))
            bystander.step(1)
            page.run("token update", at=server)
            bystander.step(2)
            for agent in everyone:
                agent.signal(signal.SIGTERM)
            for agent in everyone:
                agent.wait_exit()
            page.run("cert create")
            bystander.step(3)
            for agent in everyone:
                agent.arguments += ["-datacenter=paris", "-hcl", f'{page.span("primary_datacenter")} = "paris"']
                agent.arguments += [] if agent is client else tls_flags(tmp_path, "paris-server-consul-0")
                agent.start()
            bystander.wait_until_served()
            bystander.step(4)
        assert (client.kv_get("before"), call_api(client, "GET", "/v1/catalog/datacenters")) == (b"1", ["paris"])
        assert client.request("GET", "/v1/kv/before", token=limited).status == 403
        assert call_api(client, "GET", "/v1/catalog/node/db")["Node"]["Datacenter"] == "dc1"
        call_api(client, "PUT", "/v1/catalog/register", external, own["SecretID"])
        assert call_api(client, "GET", "/v1/connect/ca/roots")["ActiveRootID"] == root
        assert "/dc/paris/" in call_api(client, "GET", "/v1/agent/connect/ca/leaf/web")["ServiceURI"]
