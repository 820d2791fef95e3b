"""The container image as a service of Docker Swarm, which acts on its health check."""

from pathlib import Path

import pytest

from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.engine import engine_with
from tests.kit.processes import wait_for

pytestmark = pytest.mark.soak


def test_servers_in_a_swarm_service_form_a_cluster_by_joining_the_service_name(image: Path, tmp_path: Path) -> None:
    """Swarm resolves it to healthy containers only, and no server is ready alone."""
    with engine_with(image, tmp_path, package.fetched_engine("current")) as swarm:
        swarm.docker("swarm", "init", f"--advertise-addr={swarm.host.address}")
        swarm.docker("network", "create", "--driver=overlay", "servers")
        service = "--no-resolve-image --name=consul --network=servers --replicas=2 --endpoint-mode=dnsrr"
        servers = "agent -server -bootstrap-expect=2 -retry-join=consul -retry-interval=1s"
        swarm.docker(*f"service create {service} -e CONSUL_BIND_INTERFACE=eth0 pyconsul {servers}".split())
        first, second = swarm.docker("ps", "--quiet").split()
        assert swarm.docker("exec", first, "consul", "ready", "-wait=50s") == "Ready"
        swarm.docker("exec", second, "sh", "-c", "kill -STOP $(pidof consul)")
        wait_for("it passes without a leader", lambda: "Swarm" in swarm.docker("exec", first, "docker-healthcheck"))
