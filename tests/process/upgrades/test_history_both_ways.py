"""The history of keys in a cluster that is upgraded from the last release, and goes back to it."""

from base64 import b64decode
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import pytest

from tests.kit.processes import PYCONSUL, AgentProcess, Cluster, call_api, json_or_none, raft_stats, wait_for
from tests.releases.released import RELEASES

pytestmark = [pytest.mark.slow, pytest.mark.storage]

SETTINGS = (
    'raft_snapshot_threshold = 50 raft_snapshot_interval = "1s" raft_trailing_logs = 10 '
    "autopilot { cleanup_dead_servers = false }"
)


def former_values(agent: AgentProcess) -> set[tuple[str, bytes]]:
    """Returns the former values of the keys in ``app/`` that this server has itself."""
    page = json_or_none(agent, "/v1/history/app/?recurse&stale&limit=1000") or {"Changes": []}
    assert all(each["Count"] for each in page["Changes"])
    return {(each["Key"], b64decode(each["Before"]["Value"])) for each in page["Changes"] if each["Before"]}


def write(agent: AgentProcess, stage: str) -> None:
    """Edits one key once, and leaves unfinished series of a busy key and of a lock that is created several times."""
    session = call_api(agent, "PUT", "/v1/session/create", {"NodeChecks": []})["ID"]
    for number in range(3):
        assert call_api(agent, "PUT", f"/v1/kv/app/lock-{stage}?acquire={session}", b"%d" % number)
        call_api(agent, "DELETE", f"/v1/kv/app/lock-{stage}")
    for number in range(15):
        agent.kv_put(f"app/busy-{stage}", b"%d" % number)
    agent.kv_put("app/edited", stage.encode())
    call_api(agent, "GET", "/v1/kv/app/edited?consistent")


def take_snapshots(cluster: Cluster) -> None:
    """Writes until each server has a snapshot with all earlier writes, so that its next start does not replay them."""
    leader = cluster.leader()
    index = int(raft_stats(leader)["last_log_index"])

    def all_have_one() -> bool:
        for _ in range(10):
            call_api(leader, "DELETE", "/v1/kv/nothing")
        return all(int(raft_stats(each)["last_snapshot_index"]) >= index for each in cluster.agents)

    wait_for("all servers have taken a snapshot", all_have_one)


def switch(cluster: Cluster, server: AgentProcess, program: Sequence[str]) -> None:
    """Restarts a server with this program, and checks that it has all former values that it had before."""

    def has_caught_up(index: int) -> bool:
        return int(raft_stats(server)["applied_index"]) >= index

    wait_for("the server has all writes", partial(has_caught_up, int(raft_stats(cluster.leader())["last_log_index"])))
    before = former_values(server)
    server.command = [*program, "agent"]
    server.restart()
    cluster.wait_until_whole()
    wait_for(f"{server.name} has its former values", lambda: former_values(server) >= before)


def test_each_server_keeps_its_former_values_through_a_rolling_upgrade_and_downgrade(tmp_path: Path) -> None:
    release = RELEASES[-1].program(tmp_path / "release")
    with Cluster(tmp_path, extra=["-hcl", SETTINGS], failover=True) as cluster:
        for server in cluster.agents:
            server.command = [*release, "agent"]
        cluster.start()
        wait_for("the history has begun", lambda: json_or_none(cluster.leader(), "/v1/history/app/") is not None)
        stages = []
        for direction, program in (("up", PYCONSUL), ("down", release)):
            for server in cluster.agents:
                stages.append(stage := f"{direction}-{server.name}")
                write(cluster.leader(), stage)
                take_snapshots(cluster)
                if direction == "down":
                    assert (f"app/busy-{stage}", b"13") in former_values(server)
                switch(cluster, server, program)
        for server in cluster.agents:
            assert former_values(server) >= {("app/edited", stage.encode()) for stage in stages[:-1]}
        busy = f"app/busy-{stages[3]}"  # All servers ran this version when it was written.
        call_api(cluster.leader(), "PUT", f"/v1/undo/{busy}")
        assert cluster.leader().request("GET", f"/v1/kv/{busy}?raw").body == b"13"
    cluster.assert_no_tracebacks()
