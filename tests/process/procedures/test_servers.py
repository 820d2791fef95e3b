"""Replacing, renaming and moving a server, as docs/reference/operator.md describes them."""

from __future__ import annotations

import re
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.kit.processes import AgentProcess, Cluster, run_command, wait_for, whole_cluster
from tests.process.procedures.bystander import DNS, WRITE, Bystander
from tests.process.procedures.page import Procedure

pytestmark = [pytest.mark.consensus, pytest.mark.slow, pytest.mark.explore, pytest.mark.timeout(900)]

PAGE = "reference/operator.md"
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
    with page, Bystander(cluster.clients[0], page) as bystander:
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
    with page, Bystander(cluster.clients[0], page) as bystander:
        bystander.step(1)
        page.run("force-leave", at=other)
        bystander.step(2)
        new = add_server(cluster, old.name, old.address, other)
        assert is_voter(new, page.run("list-peers", at=other))
        bystander.step(3)
        page.leave_out("pyconsul leave", because="the old server is dead")
        page.leave_out("force-leave", because="the old server is dead")
        wait_until_doctor_is_content(other)


def test_a_server_gets_another_name_and_then_another_address(cluster: Cluster) -> None:
    server, (other, third) = cluster.leader(), cluster.followers()
    page = Procedure(PAGE, "Change an address or a node name", cluster.folder, {"OLD_NAME": server.name})
    with page, Bystander(cluster.clients[0], page) as bystander:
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
