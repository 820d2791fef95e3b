"""Fixtures for pytest that provide clusters of agent processes, for a ``conftest.py`` to import by name.

The ``shared_*`` fixtures have module scope, so tests must leave their clusters as they found them. While a fixture is
active, ``CONSUL_HTTP_ADDR`` points to its first server, and the environment variables for tokens and TLS are unset.
"""

from collections.abc import Iterator
from pathlib import Path

import pytest

from pyconsul.testing import isolation
from pyconsul.testing.processes import HTTP_PORT, Cluster, whole_cluster


def _isolated(fixture: str, folder: Path, size: int) -> Iterator[Cluster]:
    with whole_cluster(folder, size) as cluster, isolation.serving(fixture, f"{cluster.agents[0].address}:{HTTP_PORT}"):
        yield cluster


@pytest.fixture
def one_server(tmp_path: Path) -> Iterator[Cluster]:
    """Provides a new cluster of one server process for each test."""
    yield from _isolated("one_server", tmp_path, 1)


@pytest.fixture
def three_servers(tmp_path: Path) -> Iterator[Cluster]:
    """Provides a new cluster of three server processes for each test."""
    yield from _isolated("three_servers", tmp_path, 3)


@pytest.fixture(scope="module")
def shared_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Provides a cluster of one server process, which all tests of a module share."""
    yield from _isolated("shared_server", tmp_path_factory.mktemp("server"), 1)


@pytest.fixture(scope="module")
def shared_servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Provides a cluster of three server processes, which all tests of a module share."""
    yield from _isolated("shared_servers", tmp_path_factory.mktemp("servers"), 3)
