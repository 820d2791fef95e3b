"""During an upgrade, a write with a TTL is refused with its remedy, and does not close the way back."""

import pytest

from tests.kit.processes import PYCONSUL, Cluster, call_api, run_command, wait_for
from tests.releases.released import RELEASES

pytestmark = [pytest.mark.slow, pytest.mark.storage]

BEFORE_TTLS = next(each for each in RELEASES if each.version == "0.10.0")
WRITES = {"/v1/expiring/t?ttl=1h": b"v", "/v1/txn": b'[{"KV": {"Verb": "set", "Key": "t", "TTL": "1h"}}]'}


def test_a_ttl_is_refused_until_all_servers_are_upgraded_and_the_delay_is_over(tmp_path):
    old = BEFORE_TTLS.program(tmp_path / "release")
    with Cluster(tmp_path, 3, failover=True) as cluster:
        for server in cluster.agents:
            server.command = [*old, "agent"]
        cluster.start()
        first = cluster.agents[0]

        def state():
            return run_command("operator", "autopilot", "state", address=first.address).stdout

        def write_everywhere():
            return [each.request("PUT", *write) for each in cluster.agents for write in WRITES.items()]

        def restart(server):
            server.restart()
            wait_for("three servers vote", lambda: "Failure Tolerance:            1" in state())

        wait_for("format 9", lambda: "closed to versions before 0.10.0" in state())
        for program in (PYCONSUL, old, PYCONSUL):
            for server in cluster.agents:
                server.command = [*program, "agent"]
                restart(server)
                assert all(each.status >= 400 for each in write_everywhere())
                call_api(server, "PUT", "/v1/txn", [{"KV": {"Verb": "set", "Key": "plain"}}])
        wait_for("the remedy", lambda: all(b'format_upgrade_delay = "0s"' in each.body for each in write_everywhere()))
        assert first.kv_get("t") is None
        for server in cluster.agents:
            server.arguments += ["-hcl", 'format_upgrade_delay = "0s"']
            restart(server)
        assert [each.status for each in write_everywhere()] == [200] * 6
        assert "Expires" in call_api(first, "GET", "/v1/kv/t")[0]
        wait_for(
            "equal states", lambda: run_command("operator", "raft", "verify", address=first.address).returncode == 0
        )
    cluster.assert_no_tracebacks()
