"""Plays the conversations recorded from Consul 1.16.1 against real agents: one server, and three.

By default the files that do not wait for much; the slow run plays all of them, and the special set-ups: no leader yet,
a lost quorum, a configured HTTP layer, development mode.
"""

from pathlib import Path

import pytest

from compat.replay.replaying import AGENT, AGENT_FILES, KV, OWN_SERVICES, files, judge, play_all, scenarios_of, summary
from pyconsul.system.clock import SystemClock
from tests.kit.processes import AgentProcess, Cluster, wait_for

pytestmark = pytest.mark.consensus

SPECIAL = {"dev-mode", "http-config", "lost-quorum", "no-leader"}
WHOLE = [name for name in files(KV) if name not in SPECIAL]
FAST = [
    "kv-basic",
    "kv-cas",
    "kv-list",
    "kv-locks",
    "session-create",
    "txn-kv",
    "txn-http",
    "status",
]
OF_THREE = ["cluster", "kv-basic", "kv-cas", "txn-kv"]
PARALLEL = 16

LOST_QUORUM_AFTER_S = 15.0

HTTP_CONFIG = """
http_config {
  block_endpoints  = ["/v1/event", "/v1/kv/sec"]
  response_headers { "Access-Control-Allow-Origin" = "*"  "x-lower" = "1" }
}
limits {
  kv_max_value_size = 100
  txn_max_req_len   = 300
}
disable_http_unprintable_char_filter = true
"""


def urls(cluster: Cluster) -> list[str]:
    """The leader's first."""
    leader = cluster.leader()
    others = [agent for agent in cluster.agents if agent is not leader and agent.running]
    return [leader.http_url, *(agent.http_url for agent in others)]


def check(names: list[str], nodes: list[str], tags: set[str]) -> None:
    results = play_all(names, nodes, tags, PARALLEL)
    print(f"{summary(results)} on {len(nodes)} servers")
    judge(results)


def test_one_server_responds_as_consul_did_in_the_quick_recorded_scenarios(shared_server: Cluster) -> None:
    check([*FAST, *OWN_SERVICES], urls(shared_server), {"plain"})


def test_three_servers_respond_as_consul_did_in_the_quick_recorded_scenarios(shared_servers: Cluster) -> None:
    check(OF_THREE, urls(shared_servers), {"plain"})


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_one_server_responds_as_consul_did_in_the_full_set_of_recorded_scenarios(shared_server: Cluster) -> None:
    check([*WHOLE, *AGENT_FILES], urls(shared_server), {"plain"})


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_three_servers_respond_as_consul_did_in_the_full_set_of_recorded_scenarios(shared_servers: Cluster) -> None:
    check([*WHOLE, *AGENT_FILES, "agent-cluster", "catalog-cluster"], urls(shared_servers), {"plain"})


@pytest.mark.slow
def test_responses_before_the_first_election_match_consuls_recordings(tmp_path: Path) -> None:
    with Cluster(tmp_path, size=1, expect=3) as cluster:
        cluster.agents[0].start()
        check(["no-leader"], [cluster.agents[0].http_url], {"no-leader"})
    cluster.assert_no_tracebacks()


@pytest.mark.slow
@pytest.mark.timeout(240)
def test_responses_after_quorum_loss_match_consuls_recordings(tmp_path: Path) -> None:
    with Cluster(tmp_path, size=3, failover=True) as cluster:
        cluster.start()
        cluster.agents[0].kv_put("quorum/kept", b"v")
        last = cluster.agents[2]
        wait_for("the last server has the key", lambda: last.kv_get("quorum/kept", "stale") == b"v")
        for agent in cluster.agents[:2]:
            agent.kill9()
        clock = SystemClock()
        killed = clock.monotonic()
        wait_for("the last server knows no leader", lambda: last.leader_address() == "")
        wait_for("the others have been gone for long enough", lambda: clock.monotonic() - killed > LOST_QUORUM_AFTER_S)
        check(["lost-quorum"], [last.http_url], {"lost-quorum"})
    cluster.assert_no_tracebacks()


@pytest.mark.slow
def test_agent_with_custom_http_config_matches_consuls_recordings(tmp_path: Path) -> None:
    config = tmp_path / "http.hcl"
    config.write_text(HTTP_CONFIG)
    with Cluster(tmp_path, size=1, extra=["-config-file", str(config)]) as cluster:
        cluster.agents[0].start()
        cluster.agents[0].wait_for_leader()
        check(["http-config"], [cluster.agents[0].http_url], {"http-config"})
    cluster.assert_no_tracebacks()


@pytest.mark.slow
def test_agent_in_dev_mode_matches_consuls_recordings(tmp_path: Path) -> None:
    with Cluster(tmp_path, size=0) as cluster:
        address = cluster.block.address(1)
        agent = cluster.add(AgentProcess("dev", address, tmp_path, ["-dev", "-bind", address, "-client", address]))
        agent.start()
        agent.wait_for_leader()
        check(["dev-mode"], [agent.http_url], {"dev"})
    cluster.assert_no_tracebacks()


def test_kv_recordings_need_at_most_three_servers_and_listed_agent_recordings_exist() -> None:
    """No file, and no scenario of one, is left out of the runs above without being named."""
    tags = {"plain", "dev", "no-leader", "lost-quorum", "http-config"}
    for name in files(KV):
        shown = scenarios_of(name, tags, 3)
        assert len(shown) == len(scenarios_of(name, tags, 99)), f"{name} needs a set-up that no test has"
    assert set(AGENT_FILES) <= set(files(AGENT))
