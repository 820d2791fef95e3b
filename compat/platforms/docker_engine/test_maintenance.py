"""Hosts with the plugin, whose networks are in plain text, get through ordinary maintenance."""

import json
from functools import partial

import pytest

from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.plugin import PluginHost, plugin_hosts
from tests.kit.processes import wait_for
from tests.support import tutorial

pytestmark = pytest.mark.slow

KILL = "--stop-signal=KILL"
PLAIN = "--opt=encrypted=false"
FIXED = "10.9.0.200"
MAC = "02:11:22:33:44:55"
FIRST_LOOKUPS = "nslookup -type=a on-docker2 & nslookup -type=a db; wait"


def share_networks(hosts: list[PluginHost]) -> None:
    one, other, third = hosts
    one.create_network("front", PLAIN, "--subnet=10.9.0.0/24", "--ip-range=10.9.0.0/25")
    one.create_network("back", PLAIN, "--opt=com.docker.network.driver.mtu=1300")
    for host in hosts:
        wait_for("the networks are there", lambda host=host: host.engine.networks() == {"front", "back"})
        host.run_container("front")
    other.engine.run_container("db", "back", KILL)
    assert "mtu 1250" in other.docker("exec", "db", "busybox", "ip", "link")
    for host in (other, third):
        wait_for("the name is known", partial(one.finds, host.container))
    assert f"{other.container}.front" in one.docker("exec", one.container, "nslookup", other.address("front"))


def start_in_two_networks(host: PluginHost) -> None:
    """The first instruction finds the names of both."""
    host.docker("create", "--name=app", "--network=front", "busybox", "sh", "-c", FIRST_LOOKUPS)
    host.docker("network", "connect", "back", "app")
    assert host.docker("start", "--attach", "app").count("Name:") == 2
    host.docker("rm", "app")


def restart_a_container(host: PluginHost) -> None:
    before = host.address("front")
    host.docker("restart", host.container)
    assert host.address("front") == before


def prune_beside_a_stopped_container(one: PluginHost, third: PluginHost) -> None:
    """It starts with its alias and its addresses."""
    third.engine.run_container(
        "fixed", "front", KILL, f"--ip={FIXED}", f"--mac-address={MAC}", "--network-alias=nickname"
    )
    third.docker("stop", "fixed", third.container)
    third.docker("network", "prune", "--force")
    wait_for("it starts", lambda: third.engine.try_docker("start", "fixed", third.container).returncode == 0)
    wait_for("its alias is known", partial(one.finds, "nickname"))
    assert FIXED in one.docker("exec", one.container, "nslookup", "nickname")
    assert MAC in third.docker("exec", "fixed", "busybox", "ip", "link")


def remove_a_network_that_a_stopped_container_uses(one: PluginHost, other: PluginHost) -> None:
    """Its host keeps the network, and shares it again."""
    other.docker("stop", "db")
    wait_for("the network is there", partial(one.has_network, "back"))
    one.docker("network", "rm", "back")
    wait_for("its subnet is kept", lambda: record(one, other)["kept_subnets"])
    other.docker("start", "db")
    wait_for("the network is back", partial(one.has_network, "back"))


def record(asking: PluginHost, of: PluginHost) -> dict[str, object]:
    return json.loads(asking.host.succeed("kv", "get", f"docker-network/hosts/{of.host.name}"))


def ask_for_a_live_address(third: PluginHost) -> None:
    """With live-restore, the container outlives plugin and engine. Its record is not stale."""
    third.restart("helper")
    third.restart("engine")
    refused = third.engine.try_docker("run", "--name=twin", "--network=front", f"--ip={FIXED}", "busybox", "sh")
    assert f"{FIXED} is in use on docker3" in refused.stderr
    assert "The container twin could not start" in third.status()
    third.docker("rm", "twin")


def stop_an_agent(one: PluginHost, third: PluginHost) -> None:
    """Names resolve in both directions, also after a restart of the plugin. The host cannot be forgotten."""
    wait_for("all three vote", lambda: tutorial.all_vote(one.host))
    third.host.agent.kill9()
    wait_for("the session has ended", lambda: "The plugin on docker3 has no contact" in one.status())
    one.ping("fixed")
    third.stop_helper()
    third.start_helper(waits=False)
    wait_for("the saved names resolve", partial(third.finds, one.container))
    refused = one.engine.run(*tutorial.console_script(), "docker-network", "forget", "docker3")
    assert "other hosts reach it" in refused.stderr


def lose_a_release(one: PluginHost, third: PluginHost) -> None:
    """The container starts with the engine, which answers no request before: no reconciliation frees its record.

    The other one keeps its dynamic address.
    """
    dynamic = third.address("front")
    third.docker("update", "--restart=always", "fixed", third.container)
    third.docker("stop", "fixed")  # while the agent is down
    third.lose_power(has_agent=False)
    assert FIXED in one.host.succeed("kv", "get", "-recurse", "docker-network/endpoints/")
    third.boot()
    third.engine.wait_until_serving()
    assert third.docker("inspect", "-f", "{{.State.Running}}", "fixed") == "true"
    assert third.address("front") == dynamic


def drop_large_packets(host: PluginHost) -> None:
    host.shell(
        "iptables --wait --insert INPUT --protocol udp --dport 4789 --match length --length 1401:65535 --jump DROP"
    )


def test_containers_keep_names_and_addresses_through_restarts_prunes_and_outages(tmp_path):
    package.write_image(tmp_path / "image.tar")
    with plugin_hosts(tmp_path, package.fetched_engine("current"), tmp_path / "image.tar") as hosts:
        one, other, third = hosts
        share_networks(hosts)
        start_in_two_networks(one)
        restart_a_container(other)
        prune_beside_a_stopped_container(one, third)
        remove_a_network_that_a_stopped_container_uses(one, other)
        ask_for_a_live_address(third)
        drop_large_packets(other)
        stop_an_agent(one, third)
        lose_a_release(one, third)
        wait_for("status sees the path", lambda: "of 1500 bytes do not get from docker1 to docker2" in one.status())
