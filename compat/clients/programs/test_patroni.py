"""Debian's Patroni keeps a PostgreSQL server available through three agents, of which one dies too."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from compat.clients.programs.use_with import example, needs
from tests.kit.processes import Cluster, request, running, wait_for

POSTGRES_BIN = next(iter(sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)), Path("/none"))

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(400),
    needs("patroni", "patroni"),
    pytest.mark.skipif(not (POSTGRES_BIN / "initdb").exists(), reason="needs Debian's package postgresql"),
    pytest.mark.skipif(os.geteuid() != 0, reason="PostgreSQL does not run as root, so this test gives up its rights"),
]


@pytest.fixture
def folder() -> Iterator[Path]:
    """One that the user postgres can reach."""
    with TemporaryDirectory(prefix="patroni-") as made:
        shutil.chown(made, "postgres", "postgres")
        yield Path(made)


def configure(folder: Path, name: str, agent: str, own: str) -> Path:
    places = {
        "name: db1  ": f"name: {name}  ",
        "127.0.0.1:8500": f"{agent}:8500",
        "10.0.0.11": own,
        "10.0.0.0/24": "127.0.0.0/8",
        "ttl: 30": "ttl: 20",  # the least that Patroni takes: the test waits for its end
        "loop_wait: 10": "loop_wait: 1",
        "retry_timeout: 10": "retry_timeout: 5",
        "/var/lib/postgresql/main": str(folder / name),
        "/usr/lib/postgresql/15/bin": str(POSTGRES_BIN),
        "data_dir:": "parameters: {unix_socket_directories: ''}\n  data_dir:",
    }
    file = folder / f"{name}.yml"
    file.write_text(example("patroni", "yaml", places))
    file.chmod(0o644)
    return file


def roles(hosts: dict[str, str]) -> dict[str, str]:
    """What each Patroni that answers says of its PostgreSQL server."""
    found = {}
    for name, host in hosts.items():
        try:
            state = request(host, "GET", "/patroni", port=8008).json()
        except OSError:
            continue
        if state["state"] == "running":
            found[name] = state["role"]
    return found


def sql(host: str, statement: str) -> str:
    done = subprocess.run(
        ["psql", "-h", host, "-U", "postgres", "-At", "-c", statement],
        env={**os.environ, "PGPASSWORD": "change-me"}, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def test_patroni_promotes_the_replica_when_the_primary_and_one_server_are_killed(
    three_servers: Cluster, folder: Path
) -> None:
    agents = three_servers.agents
    hosts = {f"db{number}": three_servers.agents[number].address for number in (1, 2)}
    # Patroni's web server would ask the machine's resolver for the name of its address.
    (folder / "sitecustomize.py").write_text("import socket\nsocket.getfqdn = str\n")
    with ExitStack() as stack:
        patronis = {}
        for name, host in hosts.items():
            environment = ["-u", "CONSUL_HTTP_ADDR", f"HOME={folder}"]  # its client prefers that to the configured host
            command = ["env", *environment, f"PYTHONPATH={folder}", "patroni", str(configure(folder, name, host, host))]
            patronis[name] = stack.enter_context(running(command, folder / f"{name}.log", user="postgres"))
            if name == "db1":
                wait_for("the first primary", lambda: roles(hosts).get("db1") == "master", 120)
        wait_for("a replica", lambda: roles(hosts) == {"db1": "master", "db2": "replica"}, 120)
        sql(hosts["db1"], "CREATE TABLE t (x int); INSERT INTO t VALUES (1)")
        wait_for("the row at the replica", lambda: sql(hosts["db2"], "SELECT x FROM t") == "1")
        tags = {name: agents[0].request("GET", f"/v1/catalog/service/main?tag={name}").json() for name in ("master",)}
        assert [each["Address"] for each in tags["master"]] == [hosts["db1"]]

        agents[0].kill9()  # a server of the store, and the primary's host
        postmaster = int((folder / "db1" / "postmaster.pid").read_text().split()[0])
        patronis["db1"].kill()
        os.kill(postmaster, 9)
        wait_for("the replica takes over", lambda: roles(hosts) == {"db2": "master"}, 120)
        sql(hosts["db2"], "INSERT INTO t VALUES (2)")
        assert sql(hosts["db2"], "SELECT count(*) FROM t") == "2"
