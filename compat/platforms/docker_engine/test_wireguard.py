"""Encryption between hosts: the first handshake, a dead agent or wireguard-go, a shut-out host, and a taken port."""

import json
import re
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path
from subprocess import PIPE

import pytest

from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.machine import Machine
from compat.platforms.docker_engine.plugin import plugin_hosts
from tests.kit.processes import wait_for, wait_for_log
from tests.support import netns, tutorial

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not shutil.which("wg") or not shutil.which("wireguard-go"), reason="there is no WireGuard here"),
]

DO = """
import json, pathlib, sys
from pyconsul.docker_network.wireguard import Wireguard
name, address, *given = sys.argv[1:]
print(getattr(Wireguard(address, pathlib.Path("/run/plugin")), name)(*map(json.loads, given)))
"""
VPN = """
import socket, sys
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as port:
    port.bind(("", 51821))
    print(flush=True)
    sys.stdin.read()
"""
"""Holds WireGuard's port until its input ends."""
HANDSHAKES = ("ip", "netns", "exec", "pyconsul.encrypted", "wg", "show", "all", "latest-handshakes")


def run_on(host: Machine, *command: str) -> str:
    done = subprocess.run([*host.prefix, *command], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def has_met_another(host: Machine) -> bool:
    return not run_on(host, *HANDSHAKES).endswith("\t0")


def test_wireguard_peers_complete_the_handshake_before_any_traffic(tmp_path: Path) -> None:
    """Whoever hears last of the other begins. A first packet that had to wait for a second attempt would be lost."""
    reason = netns.reason_against()
    if reason:
        pytest.skip(reason)
    with netns.three_hosts() as namespaces:
        places = dict(zip(netns.ADDRESSES, namespaces[:2], strict=False))
        hosts = {
            address: Machine(f"host{number}", netns.in_namespace(place), tmp_path / place)
            for number, (address, place) in enumerate(places.items())
        }
        try:
            for address, host in hosts.items():
                run_on(host, sys.executable, "-c", DO, "make", address)
            keys = {address: run_on(host, sys.executable, "-c", DO, "key", address) for address, host in hosts.items()}
            for address, host in hosts.items():
                others = {other: key for other, key in keys.items() if other != address}
                run_on(host, sys.executable, "-c", DO, "set_peers", address, json.dumps(others))
            for host in hosts.values():
                wait_for("they have met", partial(has_met_another, host))
        finally:
            for host in hosts.values():
                host.kill()


@pytest.fixture
def hosts(tmp_path):
    """Three hosts. The first two run a container each in the encrypted network ``secret``."""
    path = package.fetched_engine("current")
    package.write_image(tmp_path / "image.tar")
    with plugin_hosts(tmp_path, path, tmp_path / "image.tar") as made:
        made[0].create_network("secret")
        for host in made[:2]:
            wait_for("the network is shared", partial(host.has_network, "secret"))
            host.run_container("secret")
        wait_for("packets pass", partial(made[0].reaches, made[0].container, made[1].address("secret")))
        yield made


def test_key_is_not_rotated_until_a_host_with_a_dead_agent_is_back(hosts):
    one, other, _ = hosts
    other.host.agent.kill9()
    wait_for("the session has ended", lambda: "has no contact with the servers" in one.status())
    key = one.key()
    with one.pinging(other.address("secret")):
        one.ask_for_a_new_key()
        wait_for_log(one, "hosts without a session would not learn a new key: docker2")
        one.ping(other.address("secret"))
    assert one.key() == key

    tutorial.start(other.host)
    wait_for("the host has a session", lambda: "All is well" in one.status())
    one.renew_key()
    wait_for("the new key is used", partial(one.reaches, one.container, other.address("secret")))


def test_forget_shuts_out_a_running_host_without_a_session_until_its_agent_is_back(hosts):
    one, other, _ = hosts
    address = other.address("secret")
    forget = partial(one.engine.run, *tutorial.console_script(), "docker-network", "forget", "docker2")
    assert "docker2 is alive" in forget().stderr
    other.host.agent.kill9()
    wait_for("the session has ended", lambda: "has no contact with the servers" in one.status())
    one.ping(address)
    assert one.finds(other.container)

    done = forget()
    assert (done.returncode, "It is now shut out of encrypted networks" in done.stderr) == (1, True)
    wait_for("no packet passes", lambda: not other.reaches(other.container, one.address("secret")))
    assert not one.finds(other.container)
    assert "its containers are shut out of encrypted networks" in one.status()
    assert address in one.host.succeed("kv", "get", "-recurse", "docker-network/endpoints/")

    tutorial.start(other.host)
    wait_for("packets pass again", partial(one.reaches, one.container, other.container))


def test_encrypted_traffic_returns_after_the_wireguard_device_has_gone(hosts):
    """The device goes when wireguard-go ends, and wireguard-go ends when its device is deleted."""
    one, other, _ = hosts
    one.shell("ip -netns pyconsul.encrypted link delete pyconsul-wg")
    wait_for_log(one, "The WireGuard device is gone")
    wait_for("packets pass again", partial(other.reaches, other.container, one.address("secret")))


def test_tunnel_is_set_up_again_after_both_hosts_have_learned_wrong_ports(hosts):
    """WireGuard keeps the port of a peer's last packet, which a NAT rule may have changed."""
    one, other, _ = hosts
    address, rule = other.address("secret"), "INPUT --protocol udp --dport 51821 --jump DROP"
    for host in (one, other):
        host.shell(f"iptables --wait --insert {rule}")  # A packet would correct the port.
    for host, peer in ((one, other), (other, one)):
        wrong = f"peer {peer.key()} endpoint {peer.host.address}:21771"
        host.shell(f"ip netns exec pyconsul.encrypted wg set pyconsul-wg {wrong}")
    for host in (one, other):
        host.shell(f"iptables --wait --delete {rule}")
    wait_for_log(lambda: one.log() + other.log(), "Setting up silent WireGuard tunnels again")
    wait_for("packets pass again", partial(one.reaches, one.container, address))


def test_status_of_another_host_names_a_taken_port_that_keeps_a_network_out_after_a_reboot(hosts):
    one, other, _ = hosts
    other.lose_power()
    with subprocess.Popen([*other.host.prefix, sys.executable, "-c", VPN], stdin=PIPE, stdout=PIPE) as vpn:
        vpn.stdout.readline()
        other.boot()
        other.engine.wait_until_serving()
        other.engine.try_docker("start", other.container)
        one.create_network("newer")
        for name in ("secret", "newer"):
            missing = re.compile(f"The network {name} is missing on docker2: .* need port 51821/udp")
            wait_for(f"{name} is reported", lambda missing=missing: missing.search(one.status()))
    other.docker("start", other.container)
    wait_for("all is well", lambda: "All is well" in one.status(), 120)
    assert other.has_network("newer")


def test_a_rebooted_host_keeps_its_latest_key_and_so_reaches_a_host_whose_plugin_is_down(hosts):
    one, other, _ = hosts
    address = other.address("secret")
    one.renew_key()
    wait_for("the new key is used", partial(one.reaches, one.container, address))
    key = one.key()
    other.stop_helper()

    one.lose_power()
    one.boot()
    one.engine.wait_until_serving()
    wait_for("packets pass again", partial(one.reaches, one.container, address))
    wait_for("the host has published its former key", lambda: one.key() == key)
