"""What agents tell of each other: members and their tags, who failed, left or is refused, events, coordinates."""

import base64
import json
import re
import shutil
import threading
import time
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

import pytest

from pyconsul.gossip.member import FAILED
from tests.kit.processes import (
    AgentProcess,
    Cluster,
    command_output,
    run_command,
    sees,
    wait_for,
    wait_for_log,
    whole_cluster,
)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A server and two clients that stay."""
    with whole_cluster(tmp_path_factory.mktemp("members"), 1) as cluster:
        for number in (8, 9):
            cluster.start_client(number)
        for agent in [cluster.agents[0], *cluster.clients]:
            wait_for("all know each other", lambda agent=agent: sees(agent, {"docker1", "client8", "client9"}))  # type: ignore[misc]
        yield cluster


@pytest.fixture
def server(cluster: Cluster) -> AgentProcess:
    return cluster.agents[0]


def test_the_members_command_shows_details(server: AgentProcess) -> None:
    rows = {line.split()[0]: line.split() for line in command_output(server, "members", "-detailed").splitlines()}
    assert rows["Node"] == ["Node", "Address", "Status", "Tags"]
    name, address, status, tags = rows["docker1"]
    assert (name, address, status) == ("docker1", f"{server.address}:8301", "alive")
    assert [tag.partition("=")[0] for tag in tags.split(",")] == [
        "acls", "ap", "bootstrap", "build", "dc", "format", "ft_fs", "ft_si", "id", "port", "pyconsul", "raft_vsn",
        "role", "segment", "vsn", "vsn_max", "vsn_min", "wan_join_port",
    ]  # fmt: skip
    assert "segment=<all>" in tags
    assert [tag.partition("=")[0] for tag in rows["client9"][3].split(",")] == [
        "acls", "ap", "build", "dc", "format", "id", "pyconsul", "role", "segment", "vsn", "vsn_max", "vsn_min",
    ]  # fmt: skip
    assert command_output(server, "members", "-status=alive").count("client") == 4
    assert run_command("members", "-status=failed", address=server.address).returncode == 2


@pytest.mark.slow
def test_a_failed_member_is_forced_to_leave(cluster: Cluster, server: AgentProcess) -> None:
    gone = [cluster.start_client(number) for number in (21, 22)]
    for agent in gone:
        agent.kill9()
    names = {agent.name for agent in gone}
    wait_for("both failed", lambda: {server.members()[name] for name in names} == {4}, 60)

    def health() -> list[tuple[str, str]]:
        checks = server.request("GET", "/v1/health/node/client21").json()
        return [(check["CheckID"], check["Status"]) for check in checks]

    wait_for("the catalog knows it", lambda: health() == [("serfHealth", "critical")])

    assert command_output(server, "force-leave", "client21") == ""
    wait_for("it has left", lambda: server.members()["client21"] == 3)
    assert command_output(server, "force-leave", "-prune", "client22") == ""
    wait_for("it is forgotten", lambda: "client22" not in server.members())
    wait_for("both are out of the catalog", lambda: not names & server.catalog())
    others = [each for each in cluster.clients if each.name in ("client8", "client9")]
    wait_for("the others agree", lambda: all(each.members().get("client21") == 3 for each in others))
    # Gossip spends some of its few transmissions on the dead, and no push/pull repeats a prune that an agent missed.
    wait_for("another agent forgets it", lambda: any("client22" not in each.members() for each in others))
    unknown = run_command("force-leave", "nosuch", address=server.address)
    assert (unknown.returncode, "agent: No node found with name 'nosuch'" in unknown.stderr) == (1, True)
    assert command_output(server, "force-leave", "-wan", "docker1.dc1") == ""
    unknown = run_command("force-leave", "-wan", "docker1", address=server.address)
    assert (unknown.returncode, "agent: No node found with name 'docker1'" in unknown.stderr) == (1, True)


def test_a_living_member_refutes_that_it_left(cluster: Cluster, server: AgentProcess) -> None:
    command_output(server, "force-leave", "client8")
    wait_for("it is alive", lambda: server.members()["client8"] == 1)
    assert "client8" in server.catalog()


def test_a_client_that_lost_its_data_takes_its_old_name(cluster: Cluster, server: AgentProcess) -> None:
    agent = cluster.new_client(23)

    def registered_id() -> str:
        nodes = server.request("GET", "/v1/catalog/nodes").json()
        return next((str(node["ID"]) for node in nodes if node["Node"] == agent.name), "")

    agent.start()
    first = wait_for("it is registered", registered_id)
    agent.kill9()
    shutil.rmtree(agent.data_dir)
    agent.start()
    second = agent.request("GET", "/v1/agent/self").json()["Config"]["NodeID"]
    assert second != first
    wait_for("its new ID is registered", lambda: registered_id() == second)


def test_an_event_reaches_the_agents_that_match_its_filter(cluster: Cluster, server: AgentProcess) -> None:
    client8, client9 = cluster.clients[:2]
    everyone = command_output(client8, "event", "-name=deploy", "1.2.3").split()[-1]
    some = command_output(server, "event", "-name=restart", "-node=client9").split()[-1]

    def ids(agent: AgentProcess) -> list[str]:
        return [event["ID"] for event in agent.request("GET", "/v1/event/list").json()]

    wait_for("client9 has both", lambda: sorted(ids(client9)) == sorted([everyone, some]))
    for agent in (server, client8):
        wait_for("the others have one", lambda agent=agent: ids(agent) == [everyone])  # type: ignore[misc]
    event = client8.request("GET", "/v1/event/list?name=deploy").json()[0]
    assert (event["Name"], base64.b64decode(event["Payload"])) == ("deploy", b"1.2.3")


def test_a_join_with_another_datacenter_or_a_duplicate_id_or_name_is_refused(
    cluster: Cluster, server: AgentProcess
) -> None:
    own_id = server.request("GET", "/v1/agent/self").json()["Config"]["NodeID"]
    other = cluster.new_client(31, ["-datacenter", "dc2"])
    twin = cluster.new_client(32, ["-node-id", own_id])
    namesake = cluster.new_client(33, name="client9")
    for agent in (other, twin, namesake):
        agent.folder = cluster.folder / agent.address
        agent.folder.mkdir()
        agent.log_path = agent.folder / "log"
        agent.arguments[1] = str(agent.folder / "data")
        agent.start()
    refused = other.request("PUT", f"/v1/agent/join/{server.address}")
    assert refused.status == 500
    assert re.search(rb"Member '\w+' part of wrong datacenter 'dc1'", refused.body), refused
    refused = twin.request("PUT", f"/v1/agent/join/{server.address}")
    assert refused.status == 500
    assert f"Member 'docker1' has conflicting node ID '{own_id}' with this agent's ID".encode() in refused.body
    wait_for_log(server, "Conflicting address for client9")
    joined = run_command("join", server.address, address=namesake.address)
    assert (joined.returncode, joined.stdout) == (0, "Successfully joined cluster by contacting 1 nodes.\n")
    warnings = namesake.request("PUT", f"/v1/agent/join/{server.address}").headers["x-pyconsul-warnings"]
    assert "has the node name client9, too. Start one of the two with another -node" in warnings
    members = {one["Name"]: one["Addr"] for one in server.request("GET", "/v1/agent/members").json()}
    assert members["client9"] == cluster.clients[1].address
    assert "client31" not in members
    for agent in (other, twin, namesake):
        agent.close()


def test_a_member_paused_for_three_seconds_is_not_marked_failed(cluster: Cluster, server: AgentProcess) -> None:
    client = cluster.clients[0]

    def stands_still() -> float:
        """For how long, at most: this process may stand still, too."""
        began = time.monotonic()
        client.pause()
        threading.Event().wait(3.0)  # the length is what is tested
        client.resume()
        seconds = time.monotonic() - began
        wait_for("it answers", lambda: client.request("GET", "/v1/agent/self").status == 200)
        for agent in (server, *cluster.clients[:2]):
            wait_for("it is taken for alive", lambda agent=agent: agent.members()["client8"] == 1)  # type: ignore[misc]
        return seconds

    before = len(server.log())
    while stands_still() > 3.5:
        before = len(server.log())
    assert "EventMemberFailed: client8" not in server.log()[before:]
    assert "client8" in server.catalog()


def coordinate(place: float) -> bytes:
    vector = [place, 0, 0, 0, 0, 0, 0, 0]
    return json.dumps({"Node": "far", "Coord": {"Vec": vector, "Error": 1.5, "Adjustment": 0, "Height": 0}}).encode()


@pytest.mark.slow
def test_a_coordinate_is_set_by_request(cluster: Cluster, server: AgentProcess) -> None:
    """Servers gather them for 5 s."""
    body = b'{"Node": "far", "Address": "192.0.2.1"}'
    assert server.request("PUT", "/v1/catalog/register", body).status == 200
    client = cluster.clients[0]
    assert client.request("GET", "/v1/coordinate/node/far").status == 404
    assert client.request("PUT", "/v1/coordinate/update", coordinate(0.5)).status == 200
    assert client.request("PUT", "/v1/coordinate/update", coordinate(0.25)).status == 200
    wait_for("it is written", lambda: client.request("GET", "/v1/coordinate/node/FAR").status == 200)
    found = client.request("GET", "/v1/coordinate/node/FAR").json()
    assert [(one["Node"], one["Coord"]["Vec"][0]) for one in found] == [("FAR", 0.25)]
    assert command_output(server, "rtt", "far", "far").startswith("Estimated far <-> far rtt: 0.000 ms (using LAN")
    assert server.request("PUT", "/v1/catalog/deregister", b'{"Node": "far"}').status == 200
    wait_for("it goes with its node", lambda: client.request("GET", "/v1/coordinate/node/far").status == 404)


@pytest.mark.slow
def test_agents_send_their_coordinates_to_the_servers(cluster: Cluster, server: AgentProcess) -> None:
    """Each sends its own 15 to 30 s after its start; they are gathered for 5 s."""

    def nodes() -> set[str]:
        return {one["Node"] for one in server.request("GET", "/v1/coordinate/nodes").json()}

    wait_for("all have sent theirs", lambda: nodes() >= {"docker1", "client8", "client9"}, 90)
    shown = re.compile(r"Estimated client9 <-> docker1 rtt: \d+\.\d{3} ms \(using LAN coordinates\)\n")
    assert shown.fullmatch(command_output(cluster.clients[1], "rtt", "client9", "docker1"))
    wan = command_output(server, "rtt", "-wan", "docker1.dc1", "docker1.dc1")
    assert wan.endswith("(using WAN coordinates)\n")
    unknown = run_command("rtt", "nosuch", address=server.address)
    assert (unknown.returncode, 'Could not find a coordinate for node "nosuch"' in unknown.stderr) == (1, True)


@pytest.mark.gate
@pytest.mark.consensus
def test_a_third_server_becomes_a_voter_without_waiting_for_the_stabilization_time(tmp_path: Path) -> None:
    """A newcomer waits for the stabilization time, here an hour. But two servers alone cannot lose one."""
    settings = ["-hcl", 'autopilot { server_stabilization_time = "1h" }']
    with Cluster(tmp_path, size=2, extra=settings, failover=True) as cluster:
        cluster.start()
        third = cluster.new_agent(3, ["-retry-join", cluster.agents[0].address])
        cluster.agents.append(third)
        third.start()
        cluster.wait_until_whole()
        leader = cluster.leader()
        leader.kill9()

        def writes(agent: AgentProcess) -> bool:
            agent.kv_put("after", b"1")
            return True

        for agent in cluster.agents:
            if agent is not leader:
                wait_for(f"{agent.name} takes a write", lambda agent=agent: writes(agent))  # type: ignore[misc]


@pytest.mark.storage
@pytest.mark.slow
def test_a_bootstrap_server_with_a_wiped_disk_rejoins_its_cluster_and_gets_the_data(tmp_path: Path) -> None:
    """It was told to start a cluster, and still is."""
    with Cluster(tmp_path, size=1) as cluster:
        first = cluster.agents[0]
        first.arguments += ["-retry-join", cluster.block.address(2)]
        cluster.start()
        for number in (2, 3):
            other = cluster.new_agent(number, ["-retry-join", first.address])
            at = other.arguments.index("-bootstrap-expect")
            del other.arguments[at : at + 2]
            cluster.agents.append(other)
            other.start()
        cluster.wait_until_whole()
        first.kv_put("precious", b"1")
        first.kill9()
        other = cluster.agents[1]
        wait_for("docker1 has failed", lambda: other.members().get("docker1") == FAILED)
        shutil.rmtree(first.data_dir)
        first.start()
        cluster.wait_until_whole()
        assert first.kv_get("precious") == b"1"


def combined_log(servers: Sequence[AgentProcess]) -> str:
    return "".join(server.log() for server in servers)


@pytest.mark.consensus
@pytest.mark.slow
def test_two_clusters_that_are_joined_by_mistake_keep_their_data(tmp_path: Path) -> None:
    with Cluster(tmp_path, size=4, expect=2) as cluster:
        pairs = cluster.agents[:2], cluster.agents[2:]
        for first, second in pairs:
            first.start()
            second.start()
            assert second.request("PUT", f"/v1/agent/join/{first.address}").status == 200
            first.wait_for_leader()
            first.kv_put("whose", first.name.encode())
        assert pairs[1][0].request("PUT", f"/v1/agent/join/{pairs[0][0].address}").status == 200
        for pair in pairs:
            wait_for_log(partial(combined_log, pair), "A server of another cluster has joined")
            for agent in pair:
                assert agent.kv_get("whose", "consistent") == pair[0].name.encode()
                assert agent.voters() == {one.name for one in pair}
    cluster.assert_no_tracebacks()
