from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.unit.server.replication.kit import Cluster


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Every test with it also shows that no server has stopped or raised, unless the test has fetched that error."""
    cluster = Cluster()
    yield cluster
    servers = cluster.servers.values()
    for server in servers:
        server.process.kill()
    assert [error for server in servers for error in server.failures + server.unhandled] == []
