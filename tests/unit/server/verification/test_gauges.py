"""The metrics of verifications."""

from types import SimpleNamespace

import pytest

from pyconsul.agent.gauges import ServerGauges
from pyconsul.config.sections import RaftVerification
from pyconsul.config.setting import default
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.system.clock import SystemClock
from pyconsul.telemetry.metrics import Metrics
from tests.kit.cluster import Cluster
from tests.unit.server.verification.harness import NO_REPAIR, corrupt, repaired, start_with_key

pytestmark = pytest.mark.virtual_time


PREFIX = "raft.verification."


def gauges(server: ConsensusServer) -> dict[str, float]:
    metrics = Metrics()
    ServerGauges(metrics, server, SystemClock().monotonic).set()
    named = {metric.name: value for (metric, _), value in metrics.gauges.items()}
    return {name.removeprefix(PREFIX): value for name, value in named.items() if name.startswith(PREFIX)}


async def test_verification_gauges_show_a_diverged_server_and_then_its_repair(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyconsul.agent.gauges.time", SimpleNamespace(time=SystemClock().wall))
    leader, follower, other = await start_with_key(cluster)
    assert gauges(follower) == {"out_of_service": 0, "repairs": 0}
    follower.verifier.settings = NO_REPAIR
    corrupt(follower)
    await leader.operators.verify()
    for server in (leader, follower, other):
        found = gauges(server)
        assert (found["differing_servers"], found["unverified_servers"]) == (1, 0)
        assert found["out_of_service"] == (server is follower)
        assert 0 <= found["age_seconds"] < 60 and 0 <= found["hash_seconds"] < 60
    follower.verifier.settings = default(RaftVerification)
    await leader.operators.verify()
    await repaired(follower)
    await leader.operators.verify()
    found = gauges(follower)
    assert (found["differing_servers"], found["out_of_service"], found["repairs"]) == (0, 0, 1)
