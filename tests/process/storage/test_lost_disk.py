"""Servers whose data was moved away, as the manual says for damaged ones."""

import json
from pathlib import Path

import pytest

from pyconsul.server.replication.withheld_votes import MESSAGE
from tests.kit.processes import AgentProcess, wait_for, wait_for_log, whole_cluster

pytestmark = pytest.mark.storage

KEYS = 20


def count(agent: AgentProcess) -> int:
    answer = agent.request("GET", "/v1/kv/k/?keys&stale")
    return len(answer.json()) if answer.status == 200 else 0


def unhealthy(agent: AgentProcess) -> set[str]:
    servers = agent.request("GET", "/v1/operator/autopilot/health").json()["Servers"]
    return {server["Name"] for server in servers if not server["Healthy"]}


def lose_log(agent: AgentProcess) -> None:
    (agent.data_dir / "raft").rename(agent.data_dir / "raft.away")


def test_a_server_without_its_log_gets_it_from_the_leader(tmp_path: Path) -> None:
    with whole_cluster(tmp_path, failover=True) as cluster:
        leader, (damaged, other) = cluster.leader(), cluster.followers()
        for number in range(KEYS):
            leader.kv_put(f"k/{number}", b"x")
        wait_for("all have them", lambda: count(damaged) == count(other) == KEYS)
        damaged.terminate()
        lose_log(damaged)
        damaged.start()
        wait_for("it has them again, and nobody wrote anything", lambda: count(damaged) == KEYS)
        wait_for("all are healthy", lambda: not unhealthy(leader))
        leader.kill9()
        assert damaged.kv_get("k/1") == b"x"


@pytest.mark.gate
@pytest.mark.slow
def test_without_the_data_of_a_majority_nobody_leads_until_an_operator_decides(tmp_path: Path) -> None:
    with whole_cluster(tmp_path, failover=True) as cluster:
        leader = cluster.leader()
        lost = cluster.followers()
        leader.kv_put("k/1", b"x")
        for agent in cluster.agents:
            agent.terminate()
        for agent in lost:
            lose_log(agent)
        for agent in cluster.agents:
            agent.start(wait=False)
        for agent in lost:
            wait_for_log(agent, MESSAGE)
        assert leader.request("GET", "/v1/status/leader").json() == ""
        leader.terminate()
        server = {"id": (leader.data_dir / "node-id").read_text().strip(), "address": f"{leader.address}:8300"}
        (leader.data_dir / "raft" / "peers.json").write_text(json.dumps([server]))
        leader.start()
        wait_for("all have the data", lambda: all(count(agent) == 1 for agent in cluster.agents))
