"""Three hosts with an engine each, and one whose engine has pyconsul's image."""

import fcntl
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from compat.docker_engine import package
from compat.docker_engine.engine import Engine, engine_with, engines_on, with_cluster_store
from tests.support import tutorial
from tests.support.packages import build


@pytest.fixture
def engines(tmp_path: Path) -> Iterator[list[Engine]]:
    """As the tutorial says for ``--cluster-store``. The agents are joined, the engines not started yet."""
    path = package.fetched_engine(*package.OLD)
    with tutorial.hosts_in_namespaces(tmp_path) as hosts, engines_on(hosts, tmp_path, path, with_cluster_store) as made:
        tutorial.start_and_join(hosts)
        yield made


@pytest.fixture(scope="session")
def image(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """What ``dev.py image`` writes. It is made once for all workers, unless PYCONSUL_TEST_IMAGE names one."""
    if given := os.environ.get("PYCONSUL_TEST_IMAGE"):
        return Path(given)
    own = tmp_path_factory.getbasetemp()
    path = (own.parent if "PYTEST_XDIST_WORKER" in os.environ else own) / "pyconsul-image.tar"
    with path.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not path.exists():
            build("image.py", path.with_suffix(".new"))
            path.with_suffix(".new").rename(path)
    return path


@pytest.fixture(scope="module")
def engine(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Engine]:
    """Debian's newest engine, with Compose. It runs, and has the image ``pyconsul``."""
    path = package.fetched_engine(*package.NEWEST)
    with engine_with(request.getfixturevalue("image"), tmp_path_factory.mktemp("engine"), path) as made:
        yield made
