"""``doctor`` names the servers of another cluster in the LAN or WAN pool, and no others."""

from collections.abc import Iterator
from typing import Any

import pytest

from pyconsul.gossip.member import ALIVE, FAILED
from pyconsul_cli import joined_clusters
from pyconsul_cli.diagnostics import AgentProbe
from pyconsul_cli.joined_clusters import MEMBERS, PEERS
from tests.support.refusing_port import refusing_port
from tests.unit.cli.canned_agent import CannedAgent, Run


def server(name: str, port: int = 1, status: int = ALIVE, dc: str = "dc1") -> dict[str, Any]:
    tags = {"role": "consul", "dc": dc, "id": name.partition(".")[0], "port": str(port)}
    return {"Name": name, "Addr": "127.0.0.1", "Status": status, "Tags": tags}


def peers(*ids: str, port: int = 1) -> dict[str, Any]:
    return {"Servers": [{"ID": each, "Address": f"127.0.0.1:{port}"} for each in ids]}


@pytest.fixture(autouse=True)
def lone_server(closed: CannedAgent, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(joined_clusters, "RECHECK_SECONDS", 0)
    monkeypatch.setattr("pyconsul_cli.cluster_facts.probe_agent", lambda *_: AgentProbe("a", "", None, {}, {}))
    stats = {"serf_lan": {"encrypted": "false"}, "serf_wan": {}}
    closed.says("GET /v1/agent/self", {"Member": {"Name": "a"}, "DebugConfig": {"Datacenter": "dc1"}, "Stats": stats})
    closed.says(f"GET {MEMBERS}", [server("a")])
    closed.says(f"GET {MEMBERS}?wan", [server("a.dc1")])
    closed.says(f"GET {PEERS}", peers("a"))


@pytest.fixture
def unused_port() -> Iterator[int]:
    with refusing_port() as port:
        yield port


def test_server_in_lan_and_wan_gossip_but_not_in_raft_is_reported_once(run: Run, agent: CannedAgent) -> None:
    agent.says(f"GET {MEMBERS}", [server("a"), server("b")])
    agent.says(f"GET {MEMBERS}?wan", [server("a.dc1"), server("b.dc1", agent.server.server_port)])
    code, stdout, _ = run("doctor", environ=agent.environ)
    assert code == 2 and "LAN gossip pool, but are no Raft peers of this cluster: b (127.0.0.1)." in stdout
    assert "\n2. " not in stdout


def test_a_server_behind_a_closed_port_is_not_taken_for_another_cluster(
    run: Run, agent: CannedAgent, unused_port: int
) -> None:
    agent.says(f"GET {MEMBERS}", [server("a", agent.server.server_port), server("b", unused_port)])
    code, stdout, _ = run("doctor", environ=agent.environ)
    assert code == 2 and f"not in Raft: port {unused_port} of b (127.0.0.1) is closed" in stdout
    assert "Two clusters" not in stdout


def test_doctor_reports_a_running_server_of_the_same_dc_that_is_in_wan_gossip_but_not_in_raft(
    run: Run, agent: CannedAgent
) -> None:
    agent.says(f"GET {MEMBERS}?wan", [server("a.dc1"), server("b.dc1", agent.server.server_port)])
    code, stdout, _ = run("doctor", environ=agent.environ)
    assert code == 2 and "WAN gossip pool, but are no Raft peers of this cluster: b.dc1 (127.0.0.1)." in stdout


@pytest.mark.parametrize("case", ["other datacenter", "failed", "stopped", "replaced at its address"])
def test_wan_member_that_is_down_replaced_or_of_another_datacenter_is_not_reported_as_a_cluster(
    run: Run, agent: CannedAgent, unused_port: int, case: str
) -> None:
    port = agent.server.server_port
    member = {
        "other datacenter": server("b.dc2", port, dc="dc2"),
        "failed": server("b.dc1", port, FAILED),
        "stopped": server("b.dc1", unused_port),
        "replaced at its address": server("b.dc1", port),
    }[case]
    agent.says(f"GET {MEMBERS}?wan", [server("a.dc1"), member])
    agent.says(f"GET {PEERS}", peers("a", port=port if case == "replaced at its address" else 1))
    code, stdout, _ = run("doctor", environ=agent.environ)
    assert code == 0 and "another cluster" not in stdout


def test_doctor_does_not_report_a_server_that_becomes_a_raft_peer_before_the_recheck(
    run: Run, agent: CannedAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    agent.says(f"GET {MEMBERS}", [server("a"), server("b")])
    monkeypatch.setattr(joined_clusters.time, "sleep", lambda _: agent.says(f"GET {PEERS}", peers("a", "b")))
    assert run("doctor", environ=agent.environ)[0] == 0
