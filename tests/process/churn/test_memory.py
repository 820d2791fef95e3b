"""Once every bounded buffer is full, churn makes no agent grow. ``pytest -s`` shows the figures."""

import asyncio
import json
import signal
from contextlib import closing

import pytest

from tests.kit.processes import MANAGEMENT, Cluster, acl_flags, call_api, create_certificates, wait_for
from tests.process.churn.census import BLOCKS, RSS, growing
from tests.process.churn.examined import make_small, report_of
from tests.process.churn.workload import Workload, fill_address_cache
from tests.support.soak import scaled

CENSUSES, WARM_UP_CENSUSES = 12, 3
OPERATIONS_MIN = 120_000
"""Enough for a leak to exceed the noise of a census, as the test with the planted leak shows."""
SETTINGS = f"""
acl {{ tokens {{ default = "{MANAGEMENT}" }} }}
encrypt = "{"A" * 43}="
key_history {{ max_size = 65536 }}
log_level = "warn"
performance {{ raft_multiplier = 10 rpc_hold_timeout = "60s" }}
raft_snapshot_interval = "1s"
raft_snapshot_threshold = 256
raft_trailing_logs = 256
gossip_lan {{ suspicion_mult = 100 }}
session_ttl_min = "1s"
"""
"""On an overloaded machine, a slow agent must not look like a failed one."""


def start(cluster, plant_leak):
    """Returns the agents by role."""
    client, folder = cluster.new_client(4), create_certificates(cluster.folder)
    for agent in (*cluster.agents, client):
        make_small(agent, f"PLANT_LEAK={plant_leak or ''}")
        own = folder / f"dc1-{'client' if agent is client else 'server'}-consul-0"
        files = f'ca_file = "{folder}/consul-agent-ca.pem" cert_file = "{own}.pem" key_file = "{own}-key.pem"'
        agent.arguments += [
            "-hcl",
            f"tls {{ internal_rpc {{ {files} verify_incoming = true verify_outgoing = true }} }}",
        ]
    cluster.start()
    client.start()
    cluster.wait_until_whole()
    followers = {f"follower {number}": each for number, each in enumerate(cluster.followers(), 1)}
    return {"leader": cluster.leader(), **followers, "client agent": client}


def growth_under_churn(folder, servers, operations, plant_leak=False):
    """The growing counts, by the role of the agent."""
    with closing(Cluster(folder, servers, [*acl_flags(), "-hcl", SETTINGS], token=MANAGEMENT)) as cluster:
        agents = start(cluster, plant_leak)
        for agent in agents.values():
            fill_address_cache(agent.address)
        workload, censuses = Workload(list(agents.values())), {role: [] for role in agents}
        for number in range(1, CENSUSES + 1):
            asyncio.run(workload.run_until(operations * number // CENSUSES))
            wait_for("the sessions expire", lambda: not call_api(agents["leader"], "GET", "/v1/session/list"))
            for role, agent in agents.items():
                censuses[role].append(counts := report_of(agent, signal.SIGWINCH))
                print(f"{workload.operations:,} operations, {role}: {counts[BLOCKS]:,} blocks, RSS {counts[RSS]:,} KiB")
            (folder / "censuses.json").write_text(json.dumps(censuses))
    cluster.assert_no_tracebacks()
    return {role: found for role, each in censuses.items() if (found := growing(each[WARM_UP_CENSUSES:]))}


@pytest.mark.soak
@pytest.mark.timeout(7200)
def test_no_agent_grows_under_churn(tmp_path):
    growth = growth_under_churn(tmp_path, 3, scaled(1_000_000, at_least=OPERATIONS_MIN))
    assert not growth, "\n".join(f"{role}, {name}: {each[name]}" for role, each in growth.items() for name in each)


@pytest.mark.soak
@pytest.mark.timeout(1800)
def test_a_planted_leak_of_lock_delays_is_found(tmp_path):
    growth = growth_under_churn(tmp_path, 1, OPERATIONS_MIN, plant_leak=True)
    assert "items of pyconsul.server.leadership.lock_delays.LockDelays._ends" in growth["leader"]
