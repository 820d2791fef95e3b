"""Agents that refuse to start or to go on, where the documentation says so: exit code 1, and the reason."""

import json
import os
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyconsul.raft.messages import NOOP, Entry, HardState
from pyconsul.storage.raft_storage import RaftStorage
from tests.kit.processes import AgentProcess, Cluster, run_command, whole_cluster

pytestmark = [pytest.mark.gate, pytest.mark.slow, pytest.mark.consensus]


@pytest.fixture
def server(tmp_path: Path) -> Iterator[AgentProcess]:
    """A single server that is not started."""
    with Cluster(tmp_path, size=1) as cluster:
        yield cluster.agents[0]


def refusal(agent: AgentProcess, exit_code: int = 1) -> str:
    """What an agent prints whose start ends with this exit code."""
    before = len(agent.log())
    agent.start(wait=False)
    assert agent.wait_exit() == exit_code
    assert "Traceback" not in agent.log()
    return agent.log()[before:]


def test_a_log_that_is_truncated_after_a_clean_stop_is_refused_until_the_loss_is_accepted(server: AgentProcess) -> None:
    server.start()
    server.wait_for_leader()
    server.kv_put("first", b"kept")
    server.kv_put("last", b"is cut off")
    server.terminate()
    raft = server.data_dir / "raft"
    assert run_command("debug", "wal", str(server.data_dir)).returncode == 0
    [segment] = raft.glob("*.wal")
    os.truncate(segment, segment.read_bytes().index(b"is cut off"))
    assert run_command("debug", "wal", str(server.data_dir)).returncode == 1
    said = refusal(server)
    assert f"{segment} is damaged" in said and f"create the file {raft / 'accept-loss'}" in said
    (raft / "accept-loss").touch()
    server.start()
    server.wait_for_leader()
    assert (server.kv_get("first"), server.kv_get("last")) == (b"kept", None)


def test_a_server_whose_recovered_log_contradicts_the_leaders_exits_and_names_the_remedy(tmp_path: Path) -> None:
    with whole_cluster(tmp_path, failover=True) as cluster:
        *others, late = cluster.agents
        peers = [
            {"id": (agent.data_dir / "node-id").read_text().strip(), "address": f"{agent.address}:8300"}
            for agent in cluster.agents
        ]
        for agent in cluster.agents:
            agent.kill9()
            (agent.data_dir / "raft" / "peers.json").write_text(json.dumps(peers))
        storage = RaftStorage.open(late.data_dir / "raft")
        term, last = storage.recovered.hard_state.term + 1, storage.last_index
        storage.save(HardState(term), [Entry(term, last + 1 + number, NOOP, b"") for number in range(100)])
        storage.close()
        for agent in others:
            agent.start()
        cluster.leader().kv_put("after", b"1")
        said = refusal(late, exit_code=70)
        assert "this server's log contradicts the leader's" in said and "Move the folder raft" in said
        assert "if the recovery was a mistake, keep that folder" in said


def test_a_server_does_not_start_with_an_invalid_peers_json(server: AgentProcess) -> None:
    peers = server.data_dir / "raft" / "peers.json"
    peers.parent.mkdir(parents=True)
    peers.write_text("{}")
    assert f"{peers}: Expected `array`" in refusal(server)
    assert peers.read_text() == "{}"


def test_an_agent_does_not_start_if_another_program_has_the_port_of_dns(server: AgentProcess) -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as other:
        other.bind((server.address, 0))
        port = other.getsockname()[1]
        server.arguments.append(f"-dns-port={port}")
        assert f"{server.address}:{port}: bind: address already in use" in refusal(server)
