from collections.abc import Iterator

import pytest

from tests.unit.server.replication.kit import ReplicaSet


@pytest.fixture
def cluster() -> Iterator[ReplicaSet]:
    """Every test with it also shows that no server has stopped or raised, unless the test has fetched that error."""
    cluster = ReplicaSet()
    yield cluster
    servers = cluster.servers.values()
    for server in servers:
        server.process.kill()
    assert [error for server in servers for error in server.failures + server.unhandled] == []
