"""A server with the data of another one at a new address: a clone while the original lives, else the same server."""

import shutil
from pathlib import Path

import pytest

from tests.kit.processes import AgentProcess, Cluster, wait_for, wait_for_log, whole_cluster

pytestmark = [pytest.mark.slow, pytest.mark.consensus]


def start_copy(cluster: Cluster, original: AgentProcess, number: int) -> AgentProcess:
    copy = cluster.add(cluster.new_agent(number, ["-node", original.name]))
    shutil.copytree(original.data_dir, copy.data_dir, dirs_exist_ok=True)
    copy.start()
    return copy


def voter_hosts(agent: AgentProcess) -> set[str]:
    servers = agent.request("GET", "/v1/operator/raft/configuration").json()["Servers"]
    return {server["Address"].rpartition(":")[0] for server in servers if server["Voter"]}


def test_a_moved_server_votes_and_the_clone_of_a_paused_one_does_not(tmp_path: Path) -> None:
    with whole_cluster(tmp_path, extra=["-hcl", "autopilot { min_quorum = 3 }"], failover=True) as cluster:
        leader, (first, second) = cluster.leader(), cluster.followers()
        first.terminate()
        moved = start_copy(cluster, first, 4)
        accepted = f"{first.name} has moved to {moved.address}:"
        wait_for_log(leader, accepted)
        wait_for_log(second, accepted)
        voters = {leader.address, second.address, moved.address}
        wait_for("Raft has its new address", lambda: voter_hosts(leader) == voters)

        second.pause()
        clone = start_copy(cluster, second, 5)
        wait_for_log(leader, "its old address accepts connections")
        moved.kv_put("key", b"committed by the leader and the moved server")
        assert voter_hosts(leader) == voters and not clone.leader_address()
