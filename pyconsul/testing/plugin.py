"""The pytest plugin, whose fixtures give each test a Consul, in memory or as a cluster of processes.

While a fixture is in use, ``CONSUL_HTTP_ADDR`` points to its server, so that any client finds it, and the environment
variables for tokens and TLS are unset. With ``--consul=env``, ``consul_server`` keeps the user's own variables.
"""

import os
from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

from pyconsul.testing import isolation
from pyconsul.testing.isolation import ADDRESS as ADDRESS

if TYPE_CHECKING:  # A lazy import would not do: pytest reads every name of a plugin, in each run of every project.
    from pyconsul.testing.killable_cluster import TestCluster
    from pyconsul.testing.memory_server import TestServer


def pytest_addoption(parser: pytest.Parser) -> None:
    """Adds the option ``--consul``, which selects the kind of server behind the fixture ``consul_server``."""
    parser.getgroup("pyconsul").addoption(
        "--consul",
        choices=("memory", "cluster", "env"),
        default="memory",
        help="What consul_server is: a server in memory, a cluster of three processes, or the Consul that "
        f"{ADDRESS} names, which must hold no keys.",
    )


def pytest_configure(config: pytest.Config) -> None:
    """Rejects options with which tests would fail or interfere with each other."""
    if config.getoption("consul") == "env":
        if not os.environ.get(ADDRESS):
            raise pytest.UsageError(f"--consul=env needs the address of a Consul in {ADDRESS}")
        if config.getoption("numprocesses", None):
            raise pytest.UsageError("--consul=env: tests that run at once would meet in one store, so use -n 0")


@pytest.fixture(autouse=True)
def _pyconsul_environment(request: pytest.FixtureRequest) -> Iterator[None]:
    with isolation.for_test(request.fixturenames):
        yield


@pytest.fixture
def consul_server(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[TestServer]:
    """Provides an empty ``TestServer`` for each test.

    By default, it runs in memory, with a movable clock and fault injection.
    """
    kind = request.config.getoption("consul")
    if kind == "memory":
        from pyconsul.testing.memory_server import server

        running = server()
    else:
        from pyconsul.testing.outside_server import emptied

        if kind == "env":
            isolation.replace(monkeypatch, isolation.users_variables())
        running = emptied(
            os.environ[ADDRESS] if kind == "env" else request.getfixturevalue("shared_consul_cluster").address
        )
    with running as found:
        if kind != "env":
            isolation.replace(monkeypatch, {ADDRESS: found.address})
        yield found


@pytest.fixture
def consul_cluster(monkeypatch: pytest.MonkeyPatch, tmp_path_factory: pytest.TempPathFactory) -> Iterator[TestCluster]:
    """Provides a new ``TestCluster`` of three server processes for each test.

    The servers can be killed, partitioned and restarted.
    """
    from pyconsul.testing.killable_cluster import cluster

    with cluster(within=tmp_path_factory.getbasetemp()) as found:
        isolation.replace(monkeypatch, {ADDRESS: found.address})
        yield found


@pytest.fixture(scope="session")
def shared_consul_server() -> Iterator[TestServer]:
    """Provides one in-memory ``TestServer`` for the whole test session. Tests see each other's writes."""
    from pyconsul.testing.memory_server import server

    with server() as found, isolation.serving("shared_consul_server", found.address):
        yield found


@pytest.fixture(scope="session")
def shared_consul_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TestCluster]:
    """Provides one ``TestCluster`` of three servers for the whole test session. Tests see each other's writes."""
    from pyconsul.testing.killable_cluster import cluster

    with (
        cluster(within=tmp_path_factory.getbasetemp()) as found,
        isolation.serving("shared_consul_cluster", found.address),
    ):
        yield found
