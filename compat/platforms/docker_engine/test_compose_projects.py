"""One Compose project on three hosts that share its networks by the plugin."""

import json
import random
import re
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import product

import pytest

from compat import downloads
from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.plugin import plugin_hosts
from pyconsul.docker_network.overlay.declarations import COMPOSE_RULE
from tests.kit.processes import wait_for, wait_for_log
from tests.support.seeds import first_seed

pytestmark = pytest.mark.slow

DRIVERS = {"driver": "pyconsul", "ipam": {"driver": "pyconsul"}}
SHARED = {
    "front": DRIVERS,
    # Without a declared gateway, Engine 26 reports an IPv6 one in a form that Compose 5 cannot read.
    "back": DRIVERS
    | {
        "enable_ipv6": True,
        "ipam": {"driver": "pyconsul", "config": [{"subnet": "fd00:5::/64", "gateway": "fd00:5::1"}]},
    },
    "data": DRIVERS | {"ipam": {"driver": "pyconsul", "config": [{"subnet": "10.9.0.0/24", "gateway": "10.9.0.9"}]}},
    "tools": DRIVERS | {"internal": True},
}
CHANGES = [
    {"internal": True},
    {"driver_opts": {"encrypted": "false"}},
    {"driver_opts": {"com.docker.network.driver.mtu": "1400"}},
    {"ipam": {"driver": "pyconsul", "config": [{"subnet": "10.8.0.0/24"}]}},
    {"labels": {"team": "shop"}},
]
each_compose = pytest.mark.parametrize("program", [downloads.older_compose, downloads.current_compose])


@pytest.fixture
def hosts(tmp_path):
    path = package.fetched_engine("current")
    package.write_image(tmp_path / "image.tar")
    with plugin_hosts(tmp_path, path, tmp_path / "image.tar") as made:
        yield made


def settings_of(host, network):
    """The network's row in ``status``: its subnet, whether it is encrypted and internal, and its MTU."""
    (row,) = (line.split() for line in host.status().splitlines() if line.startswith(f"{network} "))
    return [row[1], *row[-3:]]


class Project:
    """Each host runs a service that has its name. The first host's keeps the networks in use."""

    def __init__(self, hosts, program, name="shop"):
        self.hosts, self.program, self.name = hosts, program, name

    def compose(self, host, *commands, networks=SHARED, endpoints=None):
        """One after the other, without a pause. The host also has a network of its own.

        ``endpoints`` has the service's settings in some of the networks, such as aliases.
        """
        networks = networks | {host.host.name: DRIVERS}
        joined = {name: {} for name in networks} | (endpoints or {})
        service = {"image": "busybox", "command": "sleep 3600", "stop_signal": "SIGKILL", "networks": joined}
        file = json.dumps({"services": {host.host.name: service}, "networks": networks})
        lines = [f"{self.program} -f /run/shop.json -p {self.name} {command}" for command in commands]
        return host.engine.run("sh", "-ec", "\n".join(['echo "$1" >/run/shop.json', *lines]), "sh", file)

    def deploy(self, host, *commands, networks=SHARED):
        done = self.compose(host, *commands, "up -d", networks=networks)
        assert done.returncode == 0, done.stderr
        self.check(host)

    def check(self, host):
        for network in SHARED:
            self.check_name(host, self.hosts[0], network)

    def check_name(self, client, server, network):
        """The service of one host reaches that of another by its name in the network."""
        name = f"{server.host.name}.shop_{network}"
        wait_for(f"{name} is reached", partial(client.reaches, f"shop-{client.host.name}-1", name))

    def deploy_all(self):
        self.deploy(self.hosts[0])
        for host in self.hosts[1:]:
            for name in SHARED:
                wait_for("it has the networks", partial(host.has_network, f"shop_{name}"))
            self.deploy(host)

    def redeploy(self, chance):
        with ThreadPoolExecutor() as threads:
            list(
                threads.map(lambda host: self.deploy(host, "down"), chance.sample(self.hosts[1:], chance.randint(1, 2)))
            )

    def use_external_networks(self, chance):
        host, external = (
            chance.choice(self.hosts[1:]),
            {name: {"external": True, "name": f"shop_{name}"} for name in SHARED},
        )
        self.deploy(host, "down", networks=external)
        self.deploy(
            host,
            "down; docker network prune --force --filter=label=com.docker.compose.network=front",
            networks=external,
        )
        self.deploy(host, "down")

    def use_a_network_right_after_down(self, chance):
        host = chance.choice(self.hosts[1:])
        self.deploy(host, "down; docker run --rm --network=shop_front busybox sleep 0")

    def prune_beside_stopped_containers(self, chance):
        """Not the host's own network: as with Docker's bridge, a container would then miss it."""
        shared = "--filter=label=com.docker.compose.network=front"
        self.deploy(chance.choice(self.hosts[1:]), f"stop; docker network prune --force {shared}")

    def declare_another_setting(self, chance):
        """With the former file, the service then runs under its name, and the network has kept its settings."""
        host, before = chance.choice(self.hosts[1:]), settings_of(self.hosts[0], "shop_front")
        changed = SHARED | {"front": DRIVERS | chance.choice(CHANGES)}
        done = self.compose(host, *chance.choice(([], ["down"])), "up -d", networks=changed)
        assert done.returncode == 0 or COMPOSE_RULE in done.stderr, done.stderr
        self.deploy(host)
        self.check_name(self.hosts[0], host, "front")
        assert settings_of(host, "shop_front") == before

    def restore(self, chance):
        """A backup from before the networks were created again."""
        first = self.hosts[0]
        backup = str(first.engine.log_path.with_suffix(".snap"))
        first.host.succeed("snapshot", "save", backup)
        for host in self.hosts:
            assert self.compose(host, "down").returncode == 0
        for host in self.hosts:
            wait_for("the networks are gone", lambda host=host: not host.engine.networks())
        self.deploy_all()
        first.host.succeed("snapshot", "restore", backup)
        for host in self.hosts:
            self.check(host)
        host = chance.choice(self.hosts)
        host.docker("restart", f"shop-{host.host.name}-1")
        self.check(host)


@pytest.mark.parametrize("is_current", [False, True], ids=["debians-compose", "current-compose"])
def test_project_can_be_redeployed_while_another_host_uses_its_networks(hosts, is_current):
    project = Project(hosts, downloads.current_compose() if is_current else "docker-compose")
    chance = random.Random(first_seed())
    actions = [project.redeploy] * 2 + [project.use_external_networks, project.restore]
    actions += [project.use_a_network_right_after_down, project.prune_beside_stopped_containers]
    actions += [project.declare_another_setting] * 2
    project.deploy_all()
    for action in chance.sample(actions, len(actions)):
        action(chance)
    wait_for("all is well", lambda: "All is well" in hosts[0].status())


def test_changed_network_settings_apply_only_after_containers_on_all_hosts_stop(hosts):
    project, (creator, other, _) = Project(hosts, downloads.current_compose()), hosts
    plain, changed = DRIVERS | {"driver_opts": {"encrypted": "false"}}, DRIVERS | {"internal": True}

    def compose(host, *commands, front=changed):
        done = project.compose(host, *commands, networks={"front": front})
        assert done.returncode == 0, done.stderr

    compose(creator, "up -d", front=plain)
    wait_for("the network is shared", partial(other.has_network, "shop_front"))
    compose(other, "up -d", front=plain)
    for host in (other, creator):
        # After `down`, the plugin recognises `up` by its speed, which a busy host can spoil.
        wait_for(
            "up fails",
            lambda host=host: (
                COMPOSE_RULE in project.compose(host, "down", "up -d", networks={"front": changed}).stderr
            ),
        )
        compose(host, "up -d", front=plain)
        project.check_name(creator, other, "front")
        project.check_name(other, creator, "front")
        assert settings_of(host, "shop_front")[1:] == ["no", "no", "auto"]
    assert f"shop_front. {COMPOSE_RULE}.\n" in other.status()
    wait_for_log(other, f"the network shop_front stays: it has containers on docker1. {COMPOSE_RULE}")
    wait_for("the note is no problem", lambda: "All is well" in other.status())

    compose(creator, "stop")
    compose(other, "down", "up -d")
    inspect = partial(creator.engine.try_docker, "network", "inspect", "--format={{.Internal}}", "shop_front")
    wait_for("the new network is shared", lambda: inspect().stdout.strip() == "true")
    compose(creator, "up -d")
    project.check_name(other, creator, "front")
    assert settings_of(creator, "shop_front")[1:] == ["yes", "yes", "auto"]


@each_compose
def test_up_with_a_changed_network_fails_or_applies_it_and_keeps_the_addresses_of_a_service(hosts, program):
    """`up` fails while two hosts use the network, and applies the change when only a copy is in use."""
    project, (creator, other, third) = Project(hosts, program()), hosts
    changed = SHARED["data"] | {"driver_opts": {"com.docker.network.driver.mtu": "1400"}}
    addresses = {creator: "10.9.0.201", other: "10.9.0.202"}

    def compose(host, *commands, data=changed, error=""):
        endpoints = {"data": {"aliases": [f"alias-{host.host.name}"], "ipv4_address": addresses[host]}}
        done = project.compose(host, *commands, networks={"data": data}, endpoints=endpoints)
        assert done.returncode == bool(error) and error in done.stderr, done.stderr

    def check(host, mtu):
        wait_for("the settings are stored", lambda: "(being made)" not in host.status())
        assert settings_of(host, "shop_data")[-1] == mtu
        for name in (host.host.name, f"alias-{host.host.name}"):
            lookup = partial(third.engine.try_docker, "run", "--rm", "--network=shop_data", "busybox", "nslookup", name)
            wait_for(f"{name} has its address", lambda lookup=lookup: addresses[host] in lookup().stdout)
        assert "has lost" not in host.status()

    compose(creator, "up -d", data=SHARED["data"])
    wait_for("the network is shared", partial(other.has_network, "shop_data"))
    compose(other, "up -d", data=SHARED["data"])
    for host in (creator, other):
        for _ in range(2):
            compose(host, "up -d", error=f"{COMPOSE_RULE}. To keep them, restore the file")
        compose(host, "up -d", data=SHARED["data"])
        check(host, "auto")
    compose(creator, "down")
    compose(other, "up -d")
    check(other, "1400")


@each_compose
def test_a_refused_up_starts_none_of_its_services_and_the_next_one_with_the_former_file_starts_all(hosts, program):
    creator, other, _ = hosts
    service = {"image": "busybox", "command": "sleep 3600", "stop_signal": "SIGKILL", "networks": ["net"]}

    def up(host, declared):
        file = json.dumps({"services": {f"app{number}": service for number in range(6)}, "networks": {"net": declared}})
        return host.engine.run("sh", "-ec", f'echo "$1" | {program()} -f - -p shop up -d', "sh", file)

    assert up(creator, DRIVERS).returncode == 0
    wait_for("the network is shared", partial(other.has_network, "shop_net"))
    assert up(other, DRIVERS).returncode == 0
    assert COMPOSE_RULE in up(other, DRIVERS | {"internal": True}).stderr
    assert (
        other.docker("inspect", "--format={{.State.Running}}", *other.docker("ps", "-aq").split()).split()
        == ["false"] * 6
    )
    assert up(other, DRIVERS).returncode == 0
    assert len(other.docker("ps", "-q").split()) == 6


def test_service_returns_to_the_network_of_another_project_once_it_is_marked_as_external(hosts):
    """Compose 2 tries to replace a network that is declared differently, although it belongs to the other project."""
    shop, blog = (Project(hosts, downloads.older_compose(), name) for name in ("shop", "blog"))
    (creator, other, _), declared = hosts, DRIVERS | {"name": "shared"}
    assert shop.compose(creator, "up -d", networks={"net": declared | {"labels": {"team": "shop"}}}).returncode == 0
    wait_for("the network is shared", partial(other.has_network, "shared"))
    tries = [blog.compose(other, "up -d", networks={"net": declared}) for _ in range(2)]
    assert COMPOSE_RULE in tries[1].stderr  # On a busy host, the first one may succeed.
    done = blog.compose(other, "up -d", networks={"net": {"name": "shared", "external": True}})
    assert done.returncode == 0, done.stderr
    wait_for("the service is reached", partial(creator.reaches, "shop-docker1-1", "docker2.shared"))


def test_deployments_with_one_project_name_and_two_network_names_start_side_by_side(hosts):
    project, (staging, production, _) = Project(hosts, downloads.current_compose()), hosts
    assert project.compose(staging, "up -d", networks={"net": DRIVERS | {"name": "staging_net"}}).returncode == 0
    wait_for("the network is shared", partial(production.has_network, "staging_net"))
    done = project.compose(production, "up -d", "down", "up -d", networks={"net": DRIVERS | {"name": "prod_net"}})
    assert done.returncode == 0, done.stderr
    assert staging.reaches("shop-docker1-1", "docker1.staging_net")
    assert production.reaches("shop-docker2-1", "docker2.prod_net")


def network_that_answers(host, client):
    """The second number of its addresses; none if the answer mixes networks."""
    found = set(re.findall(r"Address: 10\.(\d+)\.", host.engine.try_docker("exec", client, "nslookup", "api").stdout))
    return found.pop() if len(found) == 1 else None


def test_alias_in_two_networks_resolves_with_the_same_priority_as_in_bridge_networks(hosts):
    here, there, _ = hosts
    numbers = {"a-inner": "1", "b": "2", "c": "3"}
    for (name, number), is_shared in product(numbers.items(), (False, True)):
        network, host = (f"shared-{name}", there) if is_shared else (f"bridge-{name}", here)
        options = [*host.DRIVER * is_shared, *["--internal"] * ("inner" in name)]
        host.docker("network", "create", *options, f"--subnet=10.{number}.{int(is_shared)}.0/24", network)
        host.engine.run_container(f"api-{network}", network, "--network-alias=api")
    for name in numbers:
        wait_for("the network is here", partial(here.has_network, f"shared-{name}"))
    for joined in (("c", "b"), ("b", "c"), ("a-inner", "c")):
        for kind in ("bridge", "shared"):
            here.engine.run_container(kind, f"{kind}-{joined[0]}")
            here.docker("network", "connect", f"{kind}-{joined[1]}", kind)
        for name in joined:
            wait_for("the network answers", partial(here.reaches, "shared", f"api.shared-{name}"))
        expected = network_that_answers(here, "bridge")
        assert expected and network_that_answers(here, "shared") == expected
        here.docker("rm", "--force", "bridge", "shared")

    here.engine.run_container("web", "shared-b")
    here.docker("network", "connect", "shared-c", "web")
    here.engine.run_container("local-api", "shared-c", "--network-alias=api")
    assert network_that_answers(here, "web") == numbers["c"]
    wait_for("status names the hidden container", lambda: "Use api.shared-b," in here.status())


def test_host_with_a_dead_agent_drops_a_dns_name_when_another_container_reuses_its_ip(hosts):
    one, other, _ = hosts
    one.create_network("prod")
    wait_for("the network is shared", partial(other.has_network, "prod"))
    for host in (one, other):
        host.run_container("prod")
    wait_for("the name is known", partial(other.finds, one.container))
    address = one.address("prod")
    other.host.agent.kill9()
    wait_for("the session has ended", lambda: "has no contact with the servers" in one.status())
    one.docker("restart", one.container)
    other.ping(one.container)
    one.docker("stop", one.container)
    one.engine.run_container("stranger", "prod")
    assert one.docker("inspect", "-f", "{{.NetworkSettings.Networks.prod.IPAddress}}", "stranger") == address
    wait_for("the name is gone", lambda: not other.finds(one.container))
