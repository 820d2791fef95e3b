"""A client agent of one version works with servers of another, whichever is newer."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import pyconsul
from pyconsul.formats import FORMAT_3
from tests.kit.processes import MANAGEMENT, PYCONSUL, Cluster, acl_flags, create_certificates, sees, wait_for
from tests.process.upgrades.forwarded_requests import Everything
from tests.releases.released import RELEASES, Release, each_release_and_last_in_gate
from tests.support.rpc_tls import flags_with_certificates_from_servers

pytestmark = pytest.mark.slow

GUARDED = ["-log-level=trace", *acl_flags(), "-hcl", f'acl {{ tokens {{ default = "{MANAGEMENT}" }} }}']
"""Names are asked for without a token."""

PLAIN = RELEASES[0]
"""Has neither access control nor TLS between agents."""


@pytest.mark.parametrize("newer", ["server", "client"])
@each_release_and_last_in_gate
def test_a_client_agent_works_with_a_server_of_another_version(tmp_path: Path, release: Release, newer: str) -> None:
    older = release.program(tmp_path / "release")
    plain = release is PLAIN
    flags = flags_with_certificates_from_servers(create_certificates(tmp_path / "tls"))
    with Cluster(tmp_path, 1, () if plain else GUARDED, token="" if plain else MANAGEMENT) as cluster:
        [server] = cluster.agents
        client = cluster.new_client(9)
        for agent, kind in ((server, "server"), (client, "client")):
            agent.arguments += [] if plain else flags[kind]
            agent.command = [*(PYCONSUL if newer == kind else older), "agent"]
        cluster.start()
        client.start()
        wait_for("the client knows the server", lambda: sees(client, {server.name}))
        Everything(client, "x").run(release.format)

        def cached() -> list[str]:
            found = client.request("GET", "/v1/health/service/followed?cached").json()
            return [each["Node"]["Node"] for each in found]

        assert cached() == []
        instance = {"Node": "far", "Address": "10.0.0.1", "Service": {"Service": "followed"}}
        assert server.request("PUT", "/v1/catalog/register", json.dumps(instance).encode()).status == 200
        wait_for("a cached read follows the change", lambda: cached() == ["far"])
    cluster.assert_no_tracebacks()


def test_a_stream_via_a_client_agent_uses_the_only_upgraded_server_and_survives_its_restart(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    without_streams = next(each for each in RELEASES if each.format == FORMAT_3).program(tmp_path / "release")
    with Cluster(tmp_path, 3, failover=True) as cluster:
        for server in cluster.agents:
            server.command = [*without_streams, "agent"]
        older, _, upgraded = cluster.agents
        cluster.start()
        agent = cluster.add(cluster.new_client(9))
        agent.start()
        agent.wait_for_leader()
        upgraded.terminate()
        agent.wait_for_leader()  # from now on, it uses an older server
        upgraded.command = [*PYCONSUL, "agent"]
        upgraded.start()
        search = "/v1/internal/ui/instance-search"
        wait_for("a route of the newer server", lambda: agent.request("GET", search).status == 200)
        with ThreadPoolExecutor(1) as pool, pyconsul.Client(agent.http_url) as client:
            events = client.follow("app/")
            assert next(events).kind == "end-of-snapshot"
            following = pool.submit(next, events)
            upgraded.kill9()
            wait_for("the reader is refused", lambda: following.done() or "has no /v1/stream" in caplog.text)
            older.kv_put("app/a", b"1")
            upgraded.start()
            event = following.result(60)
            assert (event.kind, event.keys[0].key) == ("change", "app/a")
    cluster.assert_no_tracebacks()
