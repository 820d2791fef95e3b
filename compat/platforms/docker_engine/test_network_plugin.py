"""Networks by the plugin: hosts share them, and lose and get back their parts."""

import json
import signal
from collections.abc import Iterator
from functools import partial
from itertools import permutations
from pathlib import Path

import pytest

from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.plugin import PluginHost, ping_by_name, plugin_hosts
from compat.platforms.docker_engine.tutorial_steps import compare_shown_outputs
from tests.kit.processes import wait_for
from tests.support import tutorial

pytestmark = pytest.mark.slow


@pytest.fixture
def hosts(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[list[PluginHost]]:
    """With the engine that the test names."""
    path = package.fetched_engine(request.param)
    package.write_image(tmp_path / "image.tar")
    with plugin_hosts(tmp_path, path, tmp_path / "image.tar") as made:
        yield made


def share_a_network(hosts: list[PluginHost]) -> None:
    hosts[0].create_network("prod_net", "--label", "team=a", "--ipv6", "--subnet=fd00:5::/64")
    wait_for_networks(hosts, {"prod_net"})
    assert hosts[1].docker("network", "inspect", "-f", "{{.Labels.team}}", "prod_net") == "a"
    for host in hosts:
        host.run_container("prod_net")
    for one, other in permutations(hosts, 2):
        one.ping(other.address("prod_net"))
    ping_by_name(hosts)
    hosts[0].ping(hosts[1].container, "-6")


def wait_for_networks(hosts: list[PluginHost], names: set[str]) -> None:
    for host in hosts:
        wait_for(f"{host.host.name} has {names}", partial(has_networks, host, names))


def has_networks(host: PluginHost, names: set[str]) -> bool:
    return host.engine.networks() == names


def use_other_names(hosts: list[PluginHost]) -> None:
    """Names of services, as Compose gives them, and new names of containers. Unknown ones are refused at once."""
    one, other, _ = hosts
    other.docker(
        "run", "--detach", "--name=db_1", "--network=prod_net", "--network-alias=db", "busybox", "sleep", "999"
    )
    wait_for("the alias is known", partial(one.finds, "db"))
    other.docker("rename", "db_1", "db_2")
    wait_for("the new name is known", partial(one.finds, "db_2"))
    assert not one.finds("db_1")
    assert one.finds_over_tcp("db_2")
    other.docker("rm", "--force", "db_2")


def use_the_name_server_of_the_host(hosts: list[PluginHost]) -> None:
    """It listens on the host's loopback only, and knows what nobody else does. Containers of all networks ask it."""
    host = hosts[0]
    host.shell("rm -f /etc/resolv.conf; echo nameserver 127.0.0.1 >/etc/resolv.conf")
    where = "--listen-address=127.0.0.1 --bind-interfaces --no-resolv --no-hosts --user=root"
    host.shell(f"dnsmasq {where} --address=/vpn.example/10.9.9.9 --local=/vpn.example/ --pid-file=/run/dnsmasq.pid")
    host.flags = ("-resolve",)
    host.restart("helper")
    wait_for("the plugin knows the network again", partial(host.finds, "vpn.example"))
    assert "10.9.9.9" in host.docker("run", "--rm", "busybox", "nslookup", "vpn.example")
    wait_for("all is well", lambda: "All is well" in host.status())


def use_an_internal_network(hosts: list[PluginHost]) -> None:
    """Its containers find each other, and nothing else that their host knows."""
    one, other, _ = hosts
    one.create_network("inner", "--internal")
    wait_for_networks(hosts, {"prod_net", "inner"})
    for host, name in ((one, "asker"), (other, "vault")):
        host.engine.run_container(name, "inner", "--stop-signal=KILL")
    ask = ("exec", "asker", "nslookup")
    wait_for("the name is known", lambda: one.engine.try_docker(*ask, "vault").returncode == 0)
    assert one.engine.try_docker(*ask, "vpn.example").returncode != 0
    for host, name in ((one, "asker"), (other, "vault")):
        host.docker("rm", "--force", name)
    one.docker("network", "rm", "inner")
    wait_for_networks(hosts, {"prod_net"})


def use_compose(hosts: list[PluginHost]) -> None:
    """Services find each other by name, from one host to the other."""
    one, other, _ = hosts
    one.compose("shop", "up", "--detach")
    wait_for_networks(hosts, {"prod_net", "shop_net"})
    other.compose("stock", "up", "--detach")
    for host, project, service, wanted in ((one, "shop", "web", "db"), (other, "stock", "db", "web")):
        wait_for(f"{service} finds {wanted}", partial(host.reaches, f"{project}-{service}-1", wanted))
    other.compose("stock", "down")
    one.compose("shop", "down")
    wait_for_networks(hosts, {"prod_net"})


def make_equal_names(hosts: list[PluginHost]) -> None:
    """All at the same moment: one of them is left. A slow host may have it from another one already, and refuse."""
    started = [host.start_docker("network", "create", *host.DRIVER, "equal") for host in hosts]
    assert 0 in [process.wait(60) for process in started]
    wait_for("all have the same one", lambda: len({host.subnets("equal") for host in hosts}) == 1)
    wait_for_networks(hosts, {"prod_net", "equal"})


def move_an_address(hosts: list[PluginHost]) -> None:
    """To another host, where its new container says nothing before it is asked."""
    asker, *places = hosts
    for option, address in (("--ip", "10.77.0.99"), ("--ip6", "fd00:5::99")):
        for place in places:
            place.engine.run_container("moving", "prod_net", option, address)
            asker.ping(address)
            place.docker("rm", "--force", "moving")


def restart_without_a_lost_packet(hosts: list[PluginHost]) -> None:
    for command in ("helper", "engine"):
        with hosts[0].pinging(hosts[1].address("prod_net")):
            for host in hosts[:2]:
                host.restart(command)


def lose_the_leader(hosts: list[PluginHost]) -> None:
    """Networks can be made meanwhile."""
    wait_for("all three vote", lambda: tutorial.all_vote(hosts[0].host))
    name = hosts[0].host.leader()
    (leader,) = (host for host in hosts if host.host.name == name)
    left = [host for host in hosts if host is not leader]
    leader.host.agent.kill9()
    left[0].create_network("meanwhile")
    wait_for_networks(left, {"prod_net", "equal", "meanwhile"})
    tutorial.start(leader.host)
    wait_for_networks(hosts, {"prod_net", "equal", "meanwhile"})
    left[1].docker("network", "rm", "meanwhile")


def lose_a_host(hosts: list[PluginHost]) -> None:
    """It comes back with its containers and networks, and with what was done meanwhile. Others may remove a network
    that only its containers use, if it was shut down and gave back their addresses."""
    lost = hosts[2]
    lost.create_network("own")
    lost.engine.run_container("alone", "own", "--restart=always", "--stop-signal=KILL")
    wait_for_networks(hosts, {"prod_net", "equal", "own"})
    lost.lose_power()
    ping_by_name(hosts[:2])
    stored = json.loads(hosts[0].host.succeed("kv", "get", "docker-network/networks"))["networks"]
    (vni,) = (network["vni"] for network in stored if network["name"] == "own")
    hosts[0].host.succeed("kv", "put", f"docker-network/endpoints/{vni}", "{}")
    for name in ("equal", "own"):
        hosts[0].docker("network", "rm", name)
    wait_for_networks(hosts[:2], {"prod_net"})
    lost.boot()
    wait_for_networks(hosts, {"prod_net", "own"})
    assert lost.docker("inspect", "-f", "{{.State.Running}}", "alone") == "true"
    lost.docker("rm", "--force", "alone")
    lost.docker("network", "rm", "own")
    wait_for_networks(hosts, {"prod_net"})
    ping_by_name(hosts)


def remove_networks(hosts: list[PluginHost]) -> None:
    """One in use on another host stays."""
    hosts[0].docker("rm", "--force", hosts[0].container)
    hosts[0].docker("network", "rm", "prod_net")
    wait_for_networks(hosts, {"prod_net"})
    assert "cannot be made" not in hosts[0].log()
    for host in hosts[1:]:
        host.docker("rm", "--force", host.container)
    hosts[0].docker("network", "rm", "prod_net")
    wait_for_networks(hosts, set())


def uninstall(hosts: list[PluginHost]) -> None:
    """From one host, whose engine has no shared network afterwards; the others keep theirs."""
    hosts[0].create_network("left")
    wait_for_networks(hosts, {"left"})
    hosts[2].uninstall()
    assert [host.engine.networks() for host in hosts] == [{"left"}, {"left"}, set()]


def encrypt(hosts: list[PluginHost]) -> None:
    """Packets of a network with the default options arrive, although no plain ones can leave."""
    asker, *others = hosts
    with asker.without_plain_packets():
        for other in others:
            asker.ping(other.address("prod_net"))
            other.renew_key()
            wait_for("the new key is used", partial(asker.reaches, asker.container, other.address("prod_net")))


def lose_the_majority(hosts: list[PluginHost]) -> None:
    """Of the store: known names are found, and a new container gets an error soon."""
    one, other, _ = hosts
    wait_for("the container is known", partial(one.finds, other.container))
    for host in hosts[1:]:
        host.host.agent.signal(signal.SIGSTOP)
    failed = one.engine.try_docker("run", "--rm", "--network=prod_net", "busybox", "sleep", "0")
    assert "the agent" in failed.stderr
    one.ping(other.container)
    for host in hosts[1:]:
        host.host.agent.signal(signal.SIGCONT)
    wait_for("containers start again", lambda: one.runs_containers("prod_net"))


@pytest.mark.parametrize("hosts", ["ordinary"], indirect=True)
def test_three_hosts_share_plugin_networks_through_restarts_and_loss_of_quorum_leader_or_host(
    hosts: list[PluginHost],
) -> None:
    """With the engine of Debian 12."""
    share_a_network(hosts)
    compare_shown_outputs("docker/shared-networks.md", [host.engine for host in hosts], "10.77.0.2")
    use_other_names(hosts)
    make_equal_names(hosts)
    move_an_address(hosts)
    encrypt(hosts)
    restart_without_a_lost_packet(hosts)
    lose_the_majority(hosts)
    lose_the_leader(hosts)
    lose_a_host(hosts)
    remove_networks(hosts)


@pytest.mark.gate
@pytest.mark.parametrize("hosts", ["current"], indirect=True)
def test_hosts_share_plugin_networks_and_dns_names_on_a_current_docker_engine(hosts: list[PluginHost]) -> None:
    share_a_network(hosts)
    use_other_names(hosts)
    use_the_name_server_of_the_host(hosts)
    use_an_internal_network(hosts)
    use_compose(hosts)
    restart_without_a_lost_packet(hosts)
    remove_networks(hosts)
    uninstall(hosts)
