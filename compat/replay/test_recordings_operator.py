"""Plays the conversations about autopilot, Raft peers and keys, recorded from Consul 1.16.1, against real agents."""

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from compat.replay.replaying import HERE, Results, judge, play, summary
from pyconsul.testing.local_thread import running_in_thread
from tests.kit.processes import Cluster, wait_until_healthy

pytestmark = pytest.mark.consensus

RECORDINGS = HERE / "recordings" / "operator"

KEY = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s="
"""The one with which the conversations about keys begin."""


TRANSFER = "/v1/operator/raft/transfer-leader"
"""Consul has only POST for it, pyconsul also PUT."""


def scenarios(file: str) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = json.loads((RECORDINGS / f"{file}.json").read_text())
    for scenario in found:
        scenario["steps"] = [
            step
            for step in scenario["steps"]
            if (step.get("path"), step.get("expect", {}).get("status")) != (TRANSFER, 405)
        ]
    return found


def replay(files: Sequence[str], nodes: Sequence[str]) -> Results:
    """One by one: most change what the others look at."""
    results = {(file, one["name"]): play(nodes, one) for file in files for one in scenarios(file)}
    print(f"{summary(results)} on {len(nodes)} servers")
    return results


def named(cluster: Cluster, names: Sequence[str]) -> None:
    """The recordings know their servers by name."""
    for agent, name in zip(cluster.agents, names, strict=True):
        agent.arguments[agent.arguments.index("-node") + 1] = agent.name = name


def test_operator_endpoints_on_one_server_match_consuls_recordings(tmp_path: Path) -> None:
    with Cluster(tmp_path, size=1) as cluster:
        named(cluster, ["op-single"])
        cluster.start()
        wait_until_healthy(cluster.agents[0])
        judge(
            replay(
                [
                    "single/autopilot",
                    "single/keyring",
                    "single/raft",
                    "single/transfer-leader",
                    "single/metrics",
                ],
                [cluster.agents[0].http_url],
            )
        )
    cluster.assert_no_tracebacks()


def test_snapshot_endpoints_match_consuls_recordings() -> None:
    """Over a store in memory: a leader registers its own servers at once after a restore, which raises indexes that are
    compared here."""
    with running_in_thread() as site:
        judge(replay(["single/snapshot"], [f"http://{site.address}"]))


def test_prometheus_metrics_endpoint_matches_consuls_recordings(tmp_path: Path) -> None:
    with Cluster(tmp_path, size=1, extra=["-config-file", str(RECORDINGS / "telemetry" / "agent.json")]) as cluster:
        named(cluster, ["op-telemetry"])
        cluster.start()
        judge(replay(["telemetry/prometheus"], [cluster.agents[0].http_url]))
    cluster.assert_no_tracebacks()


def test_keyring_endpoints_with_gossip_encryption_match_consuls_recordings(tmp_path: Path) -> None:
    with Cluster(tmp_path, size=1, extra=["-encrypt", KEY]) as cluster:
        named(cluster, ["op-keyring"])
        cluster.start()
        judge(replay(["keyring/keyring", "keyring/usage"], [cluster.agents[0].http_url]))
    cluster.assert_no_tracebacks()


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_operator_endpoints_on_three_servers_match_consuls_recordings(tmp_path: Path) -> None:
    with Cluster(tmp_path, size=3, failover=True) as cluster:
        named(cluster, ["op-1", "op-2", "op-3"])
        cluster.start()
        wait_until_healthy(cluster.agents[0])
        judge(replay(["cluster/cluster", "cluster/transfer-leader"], [agent.http_url for agent in cluster.agents]))
    cluster.assert_no_tracebacks()
