"""Three hosts with an engine each, and one whose engine has pyconsul's image."""

import os
from collections.abc import Iterator
from contextlib import ExitStack, nullcontext
from pathlib import Path

import pytest

from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.engine import Engine, engine_with, engines_on, with_cluster_store
from compat.platforms.real_links.link import RealLinks
from tests.support import netns, tutorial
from tests.support.packages import built


@pytest.fixture
def real_links(monkeypatch: pytest.MonkeyPatch) -> Iterator[RealLinks]:
    """Between the three hosts of the fixtures that come after it."""
    if reason := netns.reason_against():
        pytest.skip(reason)
    with netns.three_hosts() as namespaces, ExitStack() as stack:
        monkeypatch.setattr(netns, "three_hosts", lambda: nullcontext(namespaces))
        yield RealLinks(stack, namespaces, "ens33")


@pytest.fixture
def engines(tmp_path: Path) -> Iterator[list[Engine]]:
    """As the tutorial says for ``--cluster-store``. The agents are joined, the engines not started yet."""
    path = package.fetched_engine("old")
    with tutorial.hosts_in_namespaces(tmp_path) as hosts, engines_on(hosts, tmp_path, path, with_cluster_store) as made:
        tutorial.start_and_join(hosts)
        yield made


@pytest.fixture(scope="session")
def image() -> Path:
    """What ``dev.py image`` writes, unless PYCONSUL_TEST_IMAGE names another archive."""
    return Path(os.environ.get("PYCONSUL_TEST_IMAGE") or built("image"))


@pytest.fixture(scope="module")
def engine(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Engine]:
    """A current engine, with Compose. It runs, and has the image ``pyconsul``."""
    path = package.fetched_engine("current")
    with engine_with(request.getfixturevalue("image"), tmp_path_factory.mktemp("engine"), path) as made:
        yield made
