"""The fleet benchmark at a small size. It asserts counts, and says nothing about speed."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from compat import downloads
from compat.bench.fleet.plan import GOSSIP_PHASES, Plan, node_name
from compat.bench.fleet.player import playing
from compat.bench.fleet.servers import COUNT, Servers, ask
from tests.support.paths import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

PROMETHEUS = '-hcl=telemetry { prometheus_retention_time = "1h" }'
SLACK = 2
"""A change that is sent again after a timeout is applied twice."""


@pytest.fixture(scope="module")
def built() -> None:
    downloads.fleet_player()


def total(servers: Servers, counter: str) -> float:
    """Of all servers."""
    pages = [server.request("GET", "/v1/agent/metrics?format=prometheus")[1].decode() for server in servers.servers]
    return sum(float(value) for page in pages for value in re.findall(rf"(?m)^consul_{counter} (\S+)$", page))


@pytest.mark.usefixtures("built")
@pytest.mark.parametrize(
    ("protocol", "secure", "counter"),
    [
        ("streaming", True, "subscriptions_encoded"),
        ("blocking", False, "blocking_query_evaluated"),
        ("default-views", True, "subscriptions_encoded"),
        ("forwarding", False, "blocking_query_evaluated"),
    ],
)
def test_each_server_encodes_a_change_once_for_all_its_watchers(
    tmp_path: Path, protocol: str, secure: bool, counter: str
) -> None:
    """60 watchers follow the only service. A phase finishes when each of them has the last change."""
    servers = Servers(tmp_path, secure=secure, flags=[PROMETHEUS])
    with servers.running(COUNT):
        plan = servers.admit(Plan(protocol, agents=20, per_agent=1, instances=20, watches=3, rate=10, seconds=1))
        with playing(plan, quick_build=True) as play:
            for phase in ("register", "follow"):
                assert (tally := play(phase)).finished, tally
            before = total(servers, counter)
            assert (tally := play("changes")).finished, tally
            assert tally.delivered >= plan.agents * plan.watches
            assert 0 < total(servers, counter) - before <= SLACK * COUNT * plan.changes
            assert (tally := play("rollout")).finished, tally
            closed = servers.closed_connections(plan)
    assert servers.closed_connections(plan) >= closed + plan.agents, "the benchmark notices closed connections"


@pytest.mark.usefixtures("built")
def test_simulated_gossip_members_enter_the_catalog_and_a_failed_member_turns_critical(tmp_path: Path) -> None:
    servers = Servers(tmp_path)
    with servers.running(COUNT):
        plan = servers.admit(Plan("gossip", agents=9, seconds=0.1))
        with playing(plan, quick_build=True) as play:
            for phase in GOSSIP_PHASES:
                assert (tally := play(phase)).finished, tally
            checks = ask(servers.servers[0], "GET", "/v1/health/state/any")
    statuses = {check["Node"]: check["Status"] for check in checks}
    assert set(statuses) >= set(map(node_name, range(plan.agents)))
    assert statuses[node_name(plan.agents - 1)] == "critical"


def test_fleet_benchmark_with_kill_leader_reports_watch_latency_after_the_kill() -> None:
    command = [sys.executable, "-m", "compat.bench", "fleet", "views", "--agents=10", "--seconds=0.2"]
    command += ["--secure", "--kill-leader"]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    assert "| 10 agents, views, TLS and ACLs | pyconsul |" in ended.stdout
    assert "| leader killed: p99 until a watcher knows |" in ended.stdout


def test_fleet_plan_rejects_server_addresses_outside_loopback() -> None:
    with pytest.raises(ValueError, match="not a loopback address"):
        Plan("streaming", agents=1, servers=("192.0.2.1",))
