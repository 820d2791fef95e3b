"""The tutorial's way from ``--cluster-store`` to the plugin, step by step, up to the next version of Docker."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.engine import Engine
from compat.platforms.docker_engine.plugin import NAME_SERVER, PluginHost, ping_by_name
from compat.platforms.docker_engine.tutorial_steps import register
from tests.kit.processes import wait_for

pytestmark = pytest.mark.slow

FOR_EACH = "for c in $(docker ps -q --filter network=prod_net); do docker network {} $c; done"


@pytest.fixture
def hosts(engines: list[Engine], tmp_path: Path) -> Iterator[list[PluginHost]]:
    """Two, with a container each in a network by ``--cluster-store``."""
    register(engines[:2], tmp_path / "image.tar")
    made = [PluginHost(engine, tmp_path) for engine in engines[:2]]
    made[0].docker("network", "create", "--driver=overlay", "prod_net")
    for host in made:
        host.run_container("prod_net")
    yield made
    for host in made:
        host.close()


def test_containers_stay_reachable_when_migrating_from_cluster_store_to_the_plugin(hosts: list[PluginHost]) -> None:
    newer = package.fetched_engine("ordinary")
    for host in hosts:
        host.start_helper()
        host.engine.config = {**host.engine.config, "dns": [NAME_SERVER]}
        host.restart("engine")
    ping_by_name(hosts)

    hosts[0].create_network("prod_net2")
    for host in hosts:
        wait_for("the network is there", partial(host.has_network, "prod_net2"))
        host.shell(FOR_EACH.format("connect prod_net2"))
    ping_by_name(hosts)
    for host in hosts:
        host.shell(FOR_EACH.format("disconnect prod_net"))
    hosts[0].docker("network", "rm", "prod_net")
    ping_by_name(hosts)

    for host in hosts:
        host.engine.config = {"dns": [NAME_SERVER]}
        host.engine.path = newer
        host.restart("engine")
    ping_by_name(hosts)
