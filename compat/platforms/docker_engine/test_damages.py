"""What Docker's damages do to real engines, and that ``pyconsul docker check -fix`` cures them."""

import subprocess

import pytest

from compat.platforms.docker_engine import store
from compat.platforms.docker_engine.engine import Engine
from tests.kit.processes import wait_for, wait_for_log

DAMAGED = 2
FLAGS = "-flags=3304740253564472344"


def check(engine: Engine, *flags: str) -> subprocess.CompletedProcess[str]:
    return engine.host.pyconsul("docker", "check", *flags)


def start(engine: Engine) -> None:
    engine.start()
    engine.wait_until_serving()


@pytest.mark.slow
def test_dockerd_crashes_on_a_half_deleted_network_and_starts_after_docker_check_fix(engines: list[Engine]) -> None:
    running, other = engines[:2]
    start(running)
    for key, value in store.saved_networks("half-deleted").items():
        running.host.succeed("kv", "put", FLAGS, key, value)

    other.start()
    assert wait_for("it crashes", other.ended) == 2
    wait_for_log(other, "panic: runtime error")
    assert running.networks() == set()
    assert "prod_net was removed only halfway" in check(running).stdout

    assert check(running, "-fix", "-yes").returncode == 0
    start(other)
    assert store.read_networks(running.host) == store.saved_networks("empty")


@pytest.mark.slow
def test_check_fix_repairs_a_wrong_endpoint_count_so_the_network_can_be_removed(engines: list[Engine]) -> None:
    engine = engines[0]
    start(engine)
    network = engine.docker("network", "create", "-d", "overlay", "prod_net")
    engine.host.succeed("kv", "put", FLAGS, f"{store.NETWORKS}endpoint_count/{network}/", '{"Count":1}')
    assert "has active endpoints" in engine.try_docker("network", "rm", "prod_net").stderr

    found = check(engine)
    assert found.returncode == DAMAGED
    assert "prod_net has 0 endpoints, but Docker counts 1" in found.stdout
    assert check(engine, "-fix", "-yes").returncode == 0
    engine.docker("network", "rm", "prod_net")
    assert store.read_networks(engine.host) == store.saved_networks("empty")
