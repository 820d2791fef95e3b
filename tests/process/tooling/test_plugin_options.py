"""One file of tests against each kind of Consul, in a pytest of its own as other projects run it."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from pyconsul.testing import server

TESTS = """
import os

import pyconsul
import pytest


def test_each_starts_empty(consul_server):
    client = pyconsul.Client()
    assert client.kv.keys() == []
    client.kv["a"] = "1"
    client.services.register("web", port=80)
    with client.lock("deploy"):
        assert client.kv["a"] == b"1"


def test_and_so_does_the_next(consul_server):
    client = pyconsul.Client()
    assert client.kv.keys() == []
    assert list(client.services.names()) == ["consul"]
    assert client.lock("deploy").acquire(0)


@pytest.mark.anyio
async def test_with_anyio(consul_server):
    async with pyconsul.AsyncClient() as client:
        await client.kv.put("a", "1")
        assert await client.kv.get("a") == b"1"


@pytest.fixture
def anyio_backend():
    return "asyncio"


def test_time_can_be_moved(consul_server):
    consul_server.advance(10)
"""

ISOLATED = """
import os

import pyconsul
import pytest
from pyconsul.testing.fixtures import one_server, shared_server

os.environ.update(CONSUL_HTTP_TOKEN="secret", CONSUL_HTTP_SSL="true", CONSUL_CACERT="missing.pem")


def variables():
    return {name: value for name, value in os.environ.items() if name.startswith("CONSUL_")}


USERS = variables()


@pytest.fixture(scope="session")
def built_on_it(shared_consul_server):
    pyconsul.Client().kv["set-up"] = "1"
    yield
    pyconsul.Client().kv["torn-down"] = "1"


def test_in_memory(consul_server):
    assert variables() == {"CONSUL_HTTP_ADDR": consul_server.address}


def test_process(monkeypatch, one_server):
    assert variables() == {"CONSUL_HTTP_ADDR": f"{one_server.agents[0].address}:8500"}
    monkeypatch.setenv("CONSUL_HTTP_ADDR", "changed")


def test_without_a_fixture():
    assert variables() == USERS


def test_shared(built_on_it, shared_consul_server):
    assert variables() == {"CONSUL_HTTP_ADDR": shared_consul_server.address}


def test_another_shared(shared_server):
    assert variables() == {"CONSUL_HTTP_ADDR": f"{shared_server.agents[0].address}:8500"}


def test_the_first_again(shared_consul_server):
    assert pyconsul.Client().kv.keys() == ["set-up"]
"""


def run(folder: Path, *flags: str, address: str = "", tests: str = TESTS) -> str:
    (folder / "test_mine.py").write_text(tests)
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("CONSUL_", "PYTEST_"))}
    environment["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"  # a quarter of the time
    if address:
        environment["CONSUL_HTTP_ADDR"] = address
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--rootdir", str(folder)]
    command += ["-p", "pyconsul.testing.plugin", "-p", "anyio.pytest_plugin", "-p", "xdist.plugin", *flags]
    done = subprocess.run(
        [*command, "test_mine.py"], cwd=folder, env=environment, capture_output=True, text=True, check=False
    )
    return done.stdout + done.stderr


@pytest.mark.slow
def test_the_default_in_memory_fixtures_work_with_parallel_xdist_workers(tmp_path: Path) -> None:
    assert "4 passed" in run(tmp_path, "-n", "2")


@pytest.mark.slow
def test_consul_env_option_uses_an_external_server_but_refuses_a_non_empty_store(tmp_path: Path) -> None:
    with server() as other:
        assert "3 passed, 1 skipped" in run(tmp_path, "--consul=env", address=other.address)
        assert other.client.kv.keys() == []
        other.client.kv["precious"] = "x"
        assert "holds some (precious)" in run(tmp_path, "--consul=env", address=other.url)
        assert other.client.kv["precious"] == b"x"
    assert "needs the address" in run(tmp_path, "--consul=env")
    assert "use -n 0" in run(tmp_path, "--consul=env", "-n", "2", address="127.0.0.1:1")


@pytest.mark.slow
def test_the_fixtures_work_with_a_cluster_of_processes(tmp_path: Path) -> None:
    assert "3 passed, 1 skipped" in run(tmp_path, "--consul=cluster")


@pytest.mark.slow
def test_fixtures_hide_the_address_and_the_credentials_of_the_users_agent(tmp_path: Path) -> None:
    with server() as users:
        assert "6 passed in" in run(tmp_path, address=users.address, tests=ISOLATED)
        assert users.asked == []
