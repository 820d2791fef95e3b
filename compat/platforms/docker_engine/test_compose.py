"""``packaging/compose.yaml`` with real Compose."""

import json
from functools import partial

import pytest

from compat.platforms.docker_engine.engine import Engine
from tests.kit.processes import wait_for
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

PORTS = {"server1": 8500, "server2": 8510, "server3": 8520}


def compose(engine: Engine, *arguments: str) -> str:
    done = engine.run("docker-compose", f"--file={ROOT}/packaging/compose.yaml", *arguments)
    print("$ docker compose", *arguments, f"\n{done.stderr}{done.stdout}", end="")
    assert done.returncode == 0
    return done.stdout.strip()


def ask(engine: Engine, server: str, path: str, *options: str) -> str:
    """By its published port. Raises AssertionError unless the status is 200."""
    done = engine.run("curl", "-sS", "--fail-with-body", *options, f"http://127.0.0.1:{PORTS[server]}{path}")
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def peers(engine: Engine) -> list[dict[str, str]]:
    return list(json.loads(ask(engine, "server1", "/v1/operator/raft/configuration"))["Servers"])


@pytest.mark.consensus
def test_compose_cluster_keeps_its_data_after_a_leader_crash_and_container_recreation(engine: Engine) -> None:
    compose(engine, "up", "--wait")
    compose(engine, "exec", "server1", "consul", "kv", "put", "before", "1")
    assert "<html" in ask(engine, "server1", "/ui/")
    assert len(json.loads(compose(engine, "exec", "server2", "curl", "-sS", "consul:8500/v1/status/peers"))) == 3

    (leader,) = (each["Node"] for each in peers(engine) if each["Leader"])
    survivor = next(name for name in PORTS if name != leader)
    # As a crash does: after "docker kill", the restart policy would not apply.
    process = engine.docker("inspect", "--format={{.State.Pid}}", f"pyconsul-{leader}-1")
    print(f"$ kill -9 {process}  # {leader}, the leader")
    assert engine.run("sh", "-c", f"kill -9 {process}").returncode == 0
    wait_for("a write succeeds", partial(ask, engine, survivor, "/v1/kv/after", "-XPUT", "-d2"))
    assert wait_for(f"{leader} is back", partial(ask, engine, leader, "/v1/kv/after?raw")) == "2"
    assert engine.docker("inspect", "--format={{.RestartCount}}", f"pyconsul-{leader}-1") == "1"

    compose(engine, "down")
    compose(engine, "up", "--wait")
    compose(engine, "ps", "--format=table {{.Service}}\t{{.Status}}")
    assert compose(engine, "exec", "server3", "consul", "kv", "get", "-recurse") == "after:2\nbefore:1"
    assert [each["Voter"] for each in peers(engine)] == [True] * 3
    compose(engine, "down", "--volumes")
