"""Archives of whole clusters: through any agent, and while servers die."""

import http.client
import os
import threading
from functools import partial
from pathlib import Path

import pytest

from tests.kit.processes import AgentProcess, wait_for, whole_cluster
from tests.support.seeds import seeded_random

pytestmark = pytest.mark.storage

KEYS = 40
RESTORES = 20


def write(agent: AgentProcess, value: bytes) -> None:
    for number in range(KEYS):
        agent.kv_put(f"all/{number:02}", value)


def values(agent: AgentProcess) -> list[str]:
    """The values of all keys there are."""
    answer = agent.request("GET", "/v1/kv/all?recurse&consistent")
    assert answer.status == 200, answer.body  # a server that has just started may not know the leader yet
    return [entry["Value"] for entry in answer.json()]


def save(agent: AgentProcess) -> bytes:
    answer = agent.request("GET", "/v1/snapshot")
    assert answer.status == 200, answer.body
    return answer.body


@pytest.mark.gate
@pytest.mark.slow
def test_followers_and_client_agents_save_and_restore(tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 3) as cluster:
        client = cluster.start_client(4)
        write(cluster.leader(), b"1")
        for agent in (cluster.followers()[0], client):
            before, archive = values(agent), save(agent)
            write(agent, b"2")
            answer = agent.request("PUT", "/v1/snapshot", archive)
            assert (answer.status, answer.body) == (200, b"")
            for each in cluster.agents:
                assert values(each) == before
        cluster.assert_no_tracebacks()


@pytest.mark.gate
@pytest.mark.slow
@pytest.mark.timeout(600)
def test_a_snapshot_restore_is_atomic_while_servers_are_killed(tmp_path: Path) -> None:
    chance = seeded_random(7)
    with whole_cluster(tmp_path, 3, failover=True) as cluster:
        write(cluster.leader(), os.urandom(300))  # so that the log leaves the pieces on the disk
        old, old_archive = values(cluster.leader()), save(cluster.leader())
        write(cluster.leader(), os.urandom(300))
        new, new_archive = values(cluster.leader()), save(cluster.leader())
        for number in range(RESTORES):
            asked, victim = chance.choice(cluster.agents), chance.choice(cluster.agents)
            killer = threading.Timer(chance.uniform(0, 0.15), victim.kill9)
            killer.start()
            try:
                answer = asked.request("PUT", "/v1/snapshot", (old_archive, new_archive)[number % 2]).status
            except OSError, http.client.HTTPException:
                answer = 0  # it was the victim
            killer.join()
            victim.start()
            found = [wait_for("an answer", partial(values, agent)) for agent in cluster.agents]
            assert found in ([old] * 3, [new] * 3)
            if answer == 200:
                assert found[0] == (old, new)[number % 2]
