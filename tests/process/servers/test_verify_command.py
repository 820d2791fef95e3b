"""``operator raft verify`` and ``doctor`` with real agents: with ACLs, at a client agent, and across datacenters."""

import json
from functools import partial
from pathlib import Path

import pytest

from tests.kit.processes import MANAGEMENT, Cluster, acl_flags, run_command, wait_for
from tests.process.servers import key_dropping_agent

pytestmark = [pytest.mark.slow, pytest.mark.consensus]

PATH = "/v1/operator/raft/verify"
METRICS = "/v1/agent/metrics"
NO_TIME = ["-hcl", 'limits { rpc_client_timeout = "5ms" }']
"""Less than any verification takes."""

verify = partial(run_command, "operator", "raft", "verify")


def test_raft_verify_and_doctor_report_a_server_whose_state_has_diverged(tmp_path: Path) -> None:
    settings = tmp_path / "settings.json"
    settings.write_text(json.dumps({"raft_verification": {"interval": "0s", "repair": False}}))
    token = f"-token={MANAGEMENT}"
    with Cluster(tmp_path, size=3, extra=[f"-config-file={settings}", *acl_flags()], token=MANAGEMENT) as cluster:
        good, other, faulty = cluster.agents
        faulty.command = list(key_dropping_agent.COMMAND)
        cluster.start()
        client = cluster.start_client(4)
        refused = verify(address=client.address)
        assert refused.returncode == 1 and "operator:write" in refused.stderr
        assert verify(token, address=client.address).returncode == 0
        assert client.request("GET", PATH).json()["Status"] == "agrees"

        good.kv_put("dropped/key", b"x")
        found = verify(token, address=good.address)
        assert found.returncode == 2 and "The state of docker3 differs" in found.stdout
        found = run_command("doctor", token, address=other.address)
        assert found.returncode == 2 and found.stdout.startswith("1. The state of docker3 differs")
        found = run_command("doctor", token, address=faulty.address)
        assert found.returncode == 2 and "is out of service, because its state differs" in found.stdout

        assert faulty.request("GET", METRICS).status == 200
        for secret, text in (("anonymous", b"lacks permission 'agent:read'"), ("unknown", b"ACL not found")):
            refusal = faulty.request("GET", METRICS, token=secret)
            assert refusal.status == 403 and text in refusal.body

        other.kill9()
        faulty.kill9()
        wait_for("there is no leader", lambda: not good.leader_address())
        assert good.request("GET", f"{PATH}?stale").json()["Status"] == "differs"


def test_a_verification_in_another_datacenter_has_no_timeout(tmp_path: Path) -> None:
    with (
        Cluster(tmp_path / "dc1", size=1, extra=NO_TIME) as near,
        Cluster(tmp_path / "dc2", size=1, extra=["-datacenter=dc2"]) as far,
    ):
        for cluster in (near, far):
            cluster.folder.mkdir(exist_ok=True)
            cluster.start()
        here, there = near.agents[0], far.agents[0]
        assert here.request("PUT", f"/v1/agent/join/{there.address}?wan=1").status == 200
        client = near.start_client(2)
        wait_for("the way to dc2", lambda: client.request("GET", f"{PATH}?dc=dc2").status == 200)
        found = verify("-datacenter=dc2", "-format=json", address=client.address)
        assert found.returncode == 0, found.stderr
        assert json.loads(found.stdout) == there.request("GET", PATH).json()
        assert here.request("GET", PATH).json()["Status"] == "none"
