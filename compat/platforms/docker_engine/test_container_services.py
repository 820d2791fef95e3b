"""With real Engines, no dead container is offered as a service, and no living one is lost."""

import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.plugin import CONFIG, PluginHost, plugin_hosts
from pyconsul.local import last_run
from tests.kit.processes import wait_for
from tests.support import tutorial

pytestmark = pytest.mark.slow

SERVER = ("busybox", "httpd", "-f")
PLACES = {"shared": "--network=prod_net", "inner": "--network=inner", "published": "--publish=8080:80"}
"""A container for each kind of address. The host cannot probe the one in the internal network."""


@pytest.fixture
def hosts(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[list[PluginHost]]:
    """The second host runs a passing container for each of PLACES."""
    path = package.fetched_engine(getattr(request, "param", "current"))
    package.write_image(tmp_path / "image.tar")
    with plugin_hosts(tmp_path, path, tmp_path / "image.tar") as made:
        wait_for("all three vote", partial(tutorial.all_vote, made[0].host))
        made[1].create_network("prod_net")
        made[1].create_network("inner", "--internal")
        for name, place in PLACES.items():
            run(made[1], name, place, "--stop-signal=KILL", *SERVER)
        expect(made, *PLACES)
        yield made


def run(host: PluginHost, name: str, *arguments: str) -> None:
    host.docker("run", "--detach", f"--name={name}", "--label=pyconsul.service.web=80", *arguments)


def instances(host: PluginHost, query: str = "") -> set[str]:
    """The containers that the catalog has as instances of ``web``."""
    answer = host.engine.run("curl", "-fsS", f"http://127.0.0.1:8500/v1/health/service/web?{query}").stdout
    return {row["Service"]["Meta"]["docker-container"] for row in json.loads(answer)}


def expect(hosts: list[PluginHost], *passing: str) -> None:
    wait_for(f"exactly {passing} pass", lambda: instances(hosts[0], "passing") == set(passing))


@pytest.mark.parametrize("hosts", ["ordinary", "current"], indirect=True)
def test_a_service_follows_health_pause_stop_and_crash_and_uninstall_removes_the_rest(hosts) -> None:
    host = hosts[1]
    health = ("--health-cmd=test -e /ok", "--health-interval=1s", "--health-retries=1")
    run(host, "app", "--network=prod_net", "--restart=always", *health, *SERVER)
    wait_for("the health check fails", lambda: "critical: Docker's health check says: unhealthy" in host.status())
    host.docker("exec", "app", "sh", "-c", ">/ok")
    expect(hosts, *PLACES, "app")
    host.docker("pause", "app")
    expect(hosts, *PLACES)
    host.docker("unpause", "app")
    for _ in range(3):
        expect(hosts, *PLACES, "app")
        before = registered_process(host)
        host.crash("app")
        wait_for("the new process is registered", lambda before=before: registered_process(host) not in ("", before))

    expect(hosts, *PLACES, "app")
    stop = host.start_docker("stop", "-t", "600", "app")  # As a container's first process, httpd ignores SIGTERM.
    expect(hosts, *PLACES)
    host.restart("helper")
    run(host, "later", "--network=prod_net", *SERVER)
    expect(hosts, *PLACES, "later")
    assert "critical: The container has got its stop signal" in host.status()
    host.docker("rm", "--force", "app", "later", "shared", "inner")
    stop.wait(20)
    wait_for("the removed containers are gone", lambda: instances(hosts[0]) == {"published"})

    host.uninstall()
    wait_for("no service is left", lambda: not instances(hosts[0]))


def registered_process(host: PluginHost) -> str:
    """That of the container ``app``, or "" if the agent lacks its service."""
    services = json.loads(host.engine.run("curl", "-fsS", "http://127.0.0.1:8500/v1/agent/services").stdout)
    return services["app:web"]["Meta"]["docker-process"] if "app:web" in services else ""


def test_services_outlast_restarts_of_the_plugin_the_agent_and_the_engine_but_not_their_containers(hosts) -> None:
    host = hosts[1]
    host.host.agent.kill9()
    tutorial.start(host.host)
    expect(hosts, *PLACES)

    host.stop_helper()
    host.crash("shared")
    expect(hosts, "inner", "published")
    host.engine.stop()  # With live-restore, the containers run on.
    host.start_helper()
    wait_for("the dead container is removed", lambda: instances(hosts[0]) == {"inner", "published"})
    assert "inner" in instances(hosts[0], "passing")
    host.engine.start()
    host.engine.wait_until_serving()
    host.docker("start", "shared")
    expect(hosts, *PLACES)

    host.engine.config = {**CONFIG, "live-restore": False}
    host.restart("engine")
    wait_for("the services have ended with their containers", lambda: not instances(hosts[0]))


def test_a_healthy_service_needs_no_further_probe_after_a_commit_or_a_restart_of_docker(hosts) -> None:
    host = hosts[1]
    health = ("--health-cmd=:", "--health-interval=1h", "--health-start-period=1m", "--health-start-interval=1s")
    for name in ("committed", "restored"):
        run(host, name, "--network=prod_net", *health, *SERVER)
    expect(hosts, *PLACES, "committed", "restored")
    host.docker("pause", "committed")
    expect(hosts, *PLACES, "restored")
    host.docker("unpause", "committed")
    expect(hosts, *PLACES, "committed", "restored")
    host.restart("engine")
    run(host, "later", "--network=prod_net", *SERVER)
    expect(hosts, *PLACES, "committed", "restored", "later")


def test_no_service_passes_after_a_power_cut_even_without_the_plugin(hosts) -> None:
    host = hosts[1]
    host.docker("pause", "inner")  # Recovering from a fault must not leave a status that the agent restores.
    expect(hosts, "shared", "published")
    host.docker("unpause", "inner")
    expect(hosts, *PLACES)
    host.lose_power()
    record = Path(host.host.agent.data_dir, last_run.NAME)  # The simulated hosts have the real machine's boot ID.
    record.write_text(record.read_text().replace(last_run.boot_id(), "an earlier boot"))
    host.engine.boot_machine()
    tutorial.start(host.host)
    host.host.succeed("join", hosts[0].host.address)
    wait_for("the host is back", partial(tutorial.all_alive, hosts[0].host))
    checks = json.loads(host.engine.run("curl", "-fsS", "http://127.0.0.1:8500/v1/agent/checks").stdout)
    assert [checks[f"{name}:web:container"]["Status"] for name in PLACES] == ["critical"] * len(PLACES)
    expect(hosts)
    host.start_helper()
    wait_for("the services are removed before the engine starts", lambda: not instances(hosts[0]))
