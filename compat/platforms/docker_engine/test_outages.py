"""Containers come back after an outage of the store, and a host that is also a server is replaced."""

import re
import shutil
from functools import partial

import pytest

from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.plugin import ping_by_name, plugin_hosts
from tests.kit.processes import wait_for
from tests.support import tutorial
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

RESTARTS = ("--restart=always", "--stop-signal=KILL")


@pytest.fixture
def hosts(request, tmp_path):
    """Each runs a container in the network ``prod_net``, which has IPv6 too."""
    package.write_image(tmp_path / "image.tar")
    path = package.fetched_engine(getattr(request, "param", "current"))
    with plugin_hosts(tmp_path, path, tmp_path / "image.tar") as made:
        made[0].create_network("prod_net", "--ipv6", "--subnet=fd00:5::/64")
        for host in made:
            wait_for("the network is shared", partial(host.has_network, "prod_net"))
            host.run_container("prod_net")
        ping_by_name(made)
        wait_for("all three vote", partial(tutorial.all_vote, made[0].host))
        yield made


@pytest.mark.parametrize("hosts", ["ordinary", "current"], indirect=True)
def test_without_its_agent_a_crashed_container_restarts_and_status_has_one_command_for_the_other_starts(hosts):
    client, host, _ = hosts
    for name in ("one", "two"):
        host.engine.run_container(name, "prod_net", "--network-alias=web", *RESTARTS)
    client.engine.run_container("three", "prod_net", "--network-alias=web", *RESTARTS)
    lookup = partial(client.engine.try_docker, "exec", "three", "nslookup", "-type=a", "tasks.web")
    wait_for("all replicas have the name", lambda: lookup().stdout.count("Address: 10.77.") == 3)

    host.host.agent.kill9()
    host.crash(host.container)
    state = partial(host.docker, "inspect", "--format={{.RestartCount}} {{.State.Status}}", host.container)
    wait_for("the container runs again", lambda: state() == "1 running")
    for family in ("-4", "-6"):
        client.ping(host.container, family)
    for name in ("one", "two"):
        assert host.engine.try_docker("restart", name).returncode != 0

    tutorial.start(host.host)
    command = wait_for("status has the remedy", lambda: re.search("`(docker start .*)`", host.status()))
    assert command[1] == "docker start one two"
    wait_for("the containers start", lambda: host.engine.run(*command[1].split()).returncode == 0)
    wait_for("all is well", lambda: "All is well" in host.status())


@pytest.mark.parametrize("is_dead", [False, True], ids=["running", "dead"])
def test_the_manuals_commands_replace_a_host_that_is_also_a_server(hosts, is_dead, tmp_path):
    """There are only three machines, so the old host goes before the new one comes."""
    first, _, replaced = hosts
    page = (ROOT / "docs/docker/plugin.md").read_text().partition("## Replacing a host")[2]
    commands = {
        name: re.findall(rf"^ +{name}\$ pyconsul (.*)$", page, re.MULTILINE)
        for name in ("docker1", "docker3", "docker4")
    }
    if not is_dead:
        assert commands["docker3"] == ["docker-network uninstall", "leave"]
        replaced.docker("rm", "--force", replaced.container)
        replaced.uninstall()
        replaced.host.succeed("leave")
        wait_for("status misses the server", lambda: "only two servers" in first.status())
    replaced.lose_power(has_agent=is_dead)

    agent, new = replaced.host.agent, replaced
    for folder in (agent.data_dir, tmp_path / "docker3-disk"):
        shutil.rmtree(folder)
    new.engine.boot_machine()
    new.shell("ip address flush dev ens33; ip address add 192.168.10.83/24 dev ens33")
    (start,) = commands["docker4"]
    agent.arguments = start.removeprefix("agent ").replace("/var/lib/pyconsul", str(agent.data_dir)).split()
    tutorial.start(new.host)
    wait_for(
        "the new server votes",
        lambda: re.search("docker4 .* true", first.host.succeed("operator", "raft", "list-peers")),
    )
    new.start_helper()
    new.engine.start()
    new.engine.wait_until_serving()
    new.engine.import_image(tmp_path / "image.tar")
    wait_for("the network is shared", partial(new.has_network, "prod_net"))
    new.run_container("prod_net")

    for command in commands["docker1"]:
        run = partial(first.engine.run, *tutorial.console_script(), *command.split())
        wait_for(command, lambda run=run: run().returncode == 0)
    assert tutorial.all_alive(first.host) and tutorial.all_vote(first.host)
    assert re.findall(r"^on-\w+ +(\w+)", first.status("-containers"), re.MULTILINE) == ["docker1", "docker2", "docker4"]
    ping_by_name(hosts)
