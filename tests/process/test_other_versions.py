"""A client agent of one version works with servers of another, whichever is newer."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from pyconsul.testing.processes import PYCONSUL, Cluster, sees, wait_for
from tests.process.forwarded_requests import Everything
from tests.releases.released import RELEASES, Release, each_release
from tests.support import acl_cluster
from tests.support.rpc_tls import flags_with_certificates_from_servers, make_files

pytestmark = pytest.mark.slow

GUARDED = [*acl_cluster.FLAGS, "-hcl", f'acl {{ tokens {{ default = "{acl_cluster.MANAGEMENT}" }} }}']
"""Names are asked for without a token."""

PLAIN = RELEASES[0]
"""Has neither access control nor TLS between agents."""


@pytest.mark.parametrize("newer", ["server", "client"])
@each_release
def test_a_client_agent(tmp_path: Path, release: Release, newer: str) -> None:
    older = release.program(tmp_path / "release")
    plain = release is PLAIN
    flags = flags_with_certificates_from_servers(make_files(tmp_path / "tls"))
    with Cluster(tmp_path, 1, () if plain else GUARDED, token="" if plain else acl_cluster.MANAGEMENT) as cluster:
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
