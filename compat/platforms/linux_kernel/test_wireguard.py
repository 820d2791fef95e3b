"""The Docker plugin's encrypted networks with the WireGuard of a real kernel. Other tests have only wireguard-go.

The kernel also has a clock of its own, which a test can set back. There is neither Docker nor an agent in the guest.
"""

import sys
from contextlib import contextmanager
from functools import partial

import pytest

from compat.platforms.linux_kernel import guest as program
from compat.platforms.linux_kernel.qemu import booted_guest
from pyconsul.docker_network.data_plane import MUTE_CHECKS
from pyconsul.docker_network.links import LinkError
from pyconsul.docker_network.overlay.records import BrokenPath, Network
from pyconsul.docker_network.wireguard import LINK, NAMESPACE, PORT
from tests.kit.processes import wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

ANSWER_SECONDS = 600.0
"""How long the guest may take to boot or to answer. Emulation is slow, and more so beside other tests."""
SECRET = Network(0x700001, "10.77.1.0/24", "10.77.1.254", "docker1", name="secret", options={"encrypted": "true"})
PLAIN = Network(0x700002, "10.77.2.0/24", "10.77.2.254", "docker1", name="plain")
MTU = 1370
ICMP_HEADERS_BYTES = 28
WG = f"ip netns exec {NAMESPACE} wg"
POWER_CUT = """
for name in $(ls /run/netns); do
    ip -netns $name link delete vxlan0 2>/dev/null || ip -netns $name link delete pyconsul-wg 2>/dev/null || true
    ip netns delete $name
done
"""
"""Removes all that a reboot would. The kernel would delete a namespace's devices only some time after it."""


class Host:
    """One of the guest's two hosts. Its container in each network has the host's ``number`` in its address."""

    def __init__(self, line, number):
        self._line, self.number, self.address = line, number, ""
        assert self._receive() == "ready"

    def _receive(self):
        assert self._line.poll(ANSWER_SECONDS), "the guest does not answer"
        if isinstance(outcome := self._line.recv(), Exception):
            raise outcome
        return outcome

    def call(self, method, *arguments):
        """Runs a method of ``GuestHost``."""
        self._line.send((method, arguments))
        return self._receive()

    def shell(self, script):
        return self.call("shell", script)

    def start_at(self, address):
        self.address = address
        self.shell(f"ip address flush dev lan; ip address add {address}/24 dev lan")
        self.call("start_plugin", address)

    def lose_power(self):
        self.call("stop_plugin")
        self.shell(POWER_CUT)

    def learn_of(self, other):
        self.call("set_peers", {other.address: other.call("key")})

    def container(self, network=SECRET):
        return str(network.addresses()[self.number])

    def run_container(self, network=SECRET):
        return self.call("run_container", network, self.container(network))

    def reaches(self, other, network=SECRET):
        """Returns whether a packet of the full size gets from its container to the other host's, and back."""
        ping = f"ping -c 1 -W 2 -s {MTU - ICMP_HEADERS_BYTES} {other.container(network)}"
        return "1 packets received" in self.shell(f"ip netns exec {network.name} {ping} || true")

    def has_port(self):
        return bool(self.shell(f"ss --no-header --udp --listening sport = {PORT}"))

    def sent_bytes(self):
        return int(self.shell(f"{WG} show {LINK} transfer").split()[-1])

    @contextmanager
    def wireguard_down(self):
        """Ends the sessions, as WireGuard does after three minutes. The device begins a handshake after the block."""
        self.shell(f"ip -netns {NAMESPACE} link set {LINK} down")
        yield
        self.shell(f"ip -netns {NAMESPACE} link set {LINK} up; ip -netns {NAMESPACE} route add default dev {LINK}")


@pytest.fixture(scope="module")
def guest(tmp_path_factory):
    with booted_guest(tmp_path_factory.mktemp("guest"), [sys.executable, "-m", program.__name__]) as booted:
        yield booted


@pytest.fixture(scope="module")
def booted_hosts(guest):
    return [Host(line, number) for number, line in enumerate(guest.lines, 1)]


@pytest.fixture
def new_hosts(booted_hosts):
    """Two hosts on which the plugin has never run."""
    for host in booted_hosts:
        host.lose_power()
        host.shell(f"rm -f {program.DATA_DIR}/*")
    return booted_hosts


@pytest.fixture
def hosts(request, booted_hosts):
    """Two hosts whose containers reach each other in an encrypted network.

    The setup takes seconds in the emulator, so it is left out if the previous test has left the hosts in that state.
    """
    one, other = booted_hosts
    if one.reaches(other):
        return booted_hosts
    for host in request.getfixturevalue("new_hosts"):
        host.start_at(f"192.0.2.{host.number}")
        assert host.run_container() == MTU
    one.learn_of(other)
    other.learn_of(one)
    wait_for_traffic(one, other)
    return booted_hosts


def wait_for_traffic(one, other, network=SECRET):
    wait_for("packets pass", partial(one.reaches, other, network))


def check_paths(*hosts):
    return [host.call("check_paths", SECRET) for host in hosts]


def test_probe_for_wireguard_makes_the_kernel_load_the_module_and_leaves_no_device(new_hosts):
    host, loader = new_hosts[0], "/proc/sys/kernel/modprobe"
    devices = host.shell("ip -brief link")
    host.shell(f"[ ! -e /sys/module/wireguard ] || rmmod wireguard; echo /missing >{loader}")
    try:
        assert not host.call("has_wireguard")
    finally:
        host.shell(f"echo /sbin/modprobe >{loader}")
    assert host.call("has_wireguard")
    assert host.shell("ip -brief link") == devices


def test_data_is_readable_on_the_cable_in_a_plain_network_but_not_in_an_encrypted_one(guest, hosts):
    one, other = hosts
    assert LINK in one.shell(f"ip -netns {NAMESPACE} link show type wireguard")
    assert check_paths(one, other) == [set(), set()]
    for host in hosts:
        host.run_container(PLAIN)
    wait_for_traffic(one, other, PLAIN)
    data = "yes the-same-words | head -c 420000"
    for network, port, is_readable in ((SECRET, PORT, False), (PLAIN, 4789, True)):
        inside, before = f"ip netns exec {network.name}", len(guest.frames())
        one.shell(f"{data} >/run/sent; {inside} httpd -p 80 -h /run")
        other.shell(f"{inside} wget -q -O - http://{one.container(network)}/sent | cmp - /run/sent")
        one.shell(f"kill $(ip netns pids {network.name})")
        large = [frame for frame in guest.frames()[before:] if len(frame) > 1000]
        assert {int.from_bytes(frame[36:38]) for frame in large} == {port}  # UDP's destination port
        assert any(b"the-same-words" in frame for frame in large) == is_readable


def test_restart_of_the_plugin_keeps_the_key_and_the_peer(hosts):
    one, other = hosts
    key, sent_before = one.call("key"), one.sent_bytes()
    one.call("stop_plugin")
    one.call("start_plugin", one.address)
    one.learn_of(other)
    assert one.call("key") == key
    assert one.sent_bytes() >= sent_before > MTU  # The count begins anew if the peer is removed.
    wait_for_traffic(one, other)


def test_traffic_resumes_when_the_peer_learns_a_new_key(hosts):
    one, other = hosts
    one.call("renew_key")
    assert not one.reaches(other)
    other.learn_of(one)
    wait_for_traffic(one, other)


def test_rebooted_host_reaches_its_peer_with_the_key_that_only_root_can_read(hosts):
    one, other = hosts
    assert one.shell(f"stat -c %a {program.DATA_DIR}/wireguard.json") == "600"
    one.lose_power()
    one.start_at(one.address)
    one.learn_of(other)
    one.run_container()
    wait_for_traffic(one, other)


def test_traffic_resumes_at_a_new_address_of_a_host(hosts):
    one, other = hosts
    one.start_at("192.0.2.3")
    other.learn_of(one)
    wait_for_traffic(other, one)


def test_host_is_shut_out_while_its_peer_lacks_its_key(hosts):
    one, other = hosts
    other.call("set_peers", {one.address: ""})
    assert not one.reaches(other)
    other.learn_of(one)
    wait_for_traffic(one, other)


def set_the_clocks_back(one, other):
    """WireGuard ignores a handshake whose time is before that of the last one which the same peer began."""
    for host, peer in ((one, other), (other, one)):
        with host.wireguard_down():
            pass
        wait_for_traffic(host, peer)
    with one.wireguard_down(), other.wireguard_down():
        one.shell("date -s @$(($(date +%s) - 3600))")


def mislead_about_ports(one, other):
    """WireGuard keeps the port of a peer's last packet, which a NAT rule may have changed."""
    with one.wireguard_down(), other.wireguard_down():  # Any packet would correct the port.
        for host, peer in ((one, other), (other, one)):
            host.shell(f"{WG} set {LINK} peer {peer.call('key')} endpoint {peer.address}:{PORT + 1}")


@pytest.mark.parametrize("block", [set_the_clocks_back, mislead_about_ports])
def test_tunnel_that_wireguard_itself_blocks_is_set_up_again(hosts, block):
    one, other = hosts
    block(one, other)
    assert check_paths(one, other) == [{BrokenPath(peer.address, True, 0)} for peer in (other, one)]
    for _ in range(MUTE_CHECKS - 1):
        check_paths(one, other)
    wait_for_traffic(one, other)
    assert check_paths(one, other) == [set(), set()]


def test_uninstalling_frees_the_port_and_deletes_the_key(hosts):
    host = hosts[0]
    assert host.has_port()
    host.call("uninstall")
    wait_for("the port is free", lambda: not host.has_port())
    assert host.shell(f"ls {program.DATA_DIR}") == ""


def test_port_that_a_vpn_has_is_named_and_is_used_once_it_is_free(new_hosts):
    host = new_hosts[0]
    host.start_at("192.0.2.1")
    host.shell(f"ip link add vpn type wireguard; wg set vpn listen-port {PORT}; ip link set vpn up")
    try:
        with pytest.raises(LinkError, match=f"need port {PORT}/udp, but another program or VPN has it"):
            host.run_container()
    finally:
        host.shell("ip link delete vpn")
    host.run_container()
    assert host.has_port()
