"""Three hosts with an engine each."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from compat.docker_engine import package
from compat.docker_engine.engine import Engine, engines_on, with_cluster_store
from tests.support import tutorial


@pytest.fixture
def engines(tmp_path: Path) -> Iterator[list[Engine]]:
    """As the tutorial says for ``--cluster-store``. The agents are joined, the engines not started yet."""
    path = package.fetched_engine(*package.OLD)
    with tutorial.hosts_in_namespaces(tmp_path) as hosts, engines_on(hosts, tmp_path, path, with_cluster_store) as made:
        tutorial.start_and_join(hosts)
        yield made
