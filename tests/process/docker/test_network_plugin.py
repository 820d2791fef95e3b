"""The Docker network plugin on a host without an engine. Each scenario is a program on a machine of its own."""

import asyncio
import errno
import os
import resource
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from ipaddress import IPv4Network
from itertools import count
from pathlib import Path
from unittest.mock import patch

import dns.message
import dns.rrset
import pytest
from msgspec import json
from msgspec.structs import replace
from pyroute2 import AsyncIPRoute, IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from pyconsul.client.http.settings import Settings
from pyconsul.docker_network import daemon, saved_state
from pyconsul.docker_network.agent_resolver import AgentResolver, DnsInterface
from pyconsul.docker_network.agent_store import AgentStore
from pyconsul.docker_network.daemon import Daemon, Options
from pyconsul.docker_network.data_plane import DataPlane
from pyconsul.docker_network.dns_probe import Sandbox, find_dns_problems
from pyconsul.docker_network.engine import DockerEngine
from pyconsul.docker_network.host_resolver import HostResolver
from pyconsul.docker_network.links import LinkError
from pyconsul.docker_network.name_server import ADDRESS
from pyconsul.docker_network.name_servers import NameServers
from pyconsul.docker_network.overlay.allocations import Allocations
from pyconsul.docker_network.overlay.changes import Refused
from pyconsul.docker_network.overlay.identity import Identity
from pyconsul.docker_network.overlay.interfaces import EngineError
from pyconsul.docker_network.overlay.local_endpoints import LocalEndpoints
from pyconsul.docker_network.overlay.names import Directory
from pyconsul.docker_network.overlay.options import MTU
from pyconsul.docker_network.overlay.records import HOSTS_VNI, Network, Networks
from pyconsul.docker_network.overlay.view import NETWORKS, View
from pyconsul.docker_network.ping import Pinger, Pongs
from pyconsul.docker_network.report import Report, ask_plugin
from pyconsul.docker_network.segments import NO_NSID, NO_SUPPRESSION, Segments, mac_of
from pyconsul.docker_network.wireguard import NEEDED_FOR_NEW_NETWORKS
from pyconsul.system.clock import SystemClock, system_random
from pyconsul.system.retry import RetryPolicy
from pyconsul.testing.memory_server import server
from tests.kit.processes import wait_for
from tests.support import netns
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

VNI = 0x700001
HERE = "127.0.0.1"
DATA_DIR = Path("/run/plugin")
"""Each scenario has a /run of its own."""
PLAIN = Network(VNI, "10.77.0.0/24", "10.77.0.1", "docker1")
ENCRYPTED = replace(PLAIN, options={"encrypted": ""})
MACHINE = (
    'mount --make-rprivate / && mount -t tmpfs none /run && mkdir /run/netns && ip link set lo up && exec "$0" "$@"'
)
Scenario = Callable[[], Awaitable[None]]


def show_tunnel() -> str:
    """Its index and the namespace in which it begins."""
    shown = subprocess.run(["ip", "-n", f"pyconsul-{VNI}", "link", "show", "vxlan0"], capture_output=True, text=True)
    return f"{shown.stdout.split(':')[0]} {'encrypted' if 'link-netns pyconsul.encrypted' in shown.stdout else 'plain'}"


def new_segments() -> Segments:
    return Segments(HERE, ADDRESS, DATA_DIR)


def new_paths(segments: Segments | None = None) -> DataPlane:
    segments, pongs = segments or new_segments(), Pongs(SystemClock())
    return DataPlane(segments, new_names(segments), Pinger(Identity(), pongs, len), pongs)


def new_names(segments: Segments, host: HostResolver | None = None) -> NameServers:
    resolver = host and AgentResolver(host, DnsInterface, system_random())
    directory = Directory(lambda address: False, View(()), LocalEndpoints(Allocations()), {})
    return NameServers(segments, directory, resolver, SystemClock(), system_random())


def shown(vni: int, *what: str) -> str:
    """Of a device in a network's namespace."""
    command = ["ip", "-n", f"pyconsul-{vni}", "-d", *what]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


async def a_host_gets_another_address() -> None:
    """Its agent and the plugin start again. The networks are there, and containers run."""
    before = new_paths()
    await before.start(HERE)
    await before.make(PLAIN)
    subprocess.run(["ip", "addr", "add", "127.0.0.9/32", "dev", "lo"], check=True)
    after = new_paths()
    await after.resume()
    await after.start("127.0.0.9")
    assert after.own_addresses == {HERE, "127.0.0.9"}
    await after.set_peers({"127.0.0.2": ""})
    for vni in (HOSTS_VNI, VNI):
        assert " local 127.0.0.9 " in shown(vni, "link", "show", "vxlan0")
    assert "02:42:7f:00:00:09" in shown(HOSTS_VNI, "link", "show", "br0")


async def a_point_to_point_address_is_the_hosts_and_its_peer_is_not() -> None:
    subprocess.run(["ip", "addr", "add", "10.8.0.2", "peer", "10.8.0.1", "dev", "lo"], check=True)
    paths = new_paths(segments := new_segments())
    assert [await segments.is_local(each) for each in ("10.8.0.2", "10.8.0.1")] == [True, False]
    await paths.start("10.8.0.2")
    await paths.make(PLAIN)
    assert " local 10.8.0.2 " in shown(VNI, "link", "show", "vxlan0")


async def packets_do_not_go_to_the_former_address_of_a_peer() -> None:
    paths = new_paths()
    await paths.set_peers({"127.0.0.2": "", "127.0.0.3": ""})
    await paths.make(PLAIN)
    fdb = ["bridge", "-n", f"pyconsul-{VNI}", "fdb"]
    for peer in "23":
        learned = [f"02:42:0a:4d:00:0{peer}", "dev", "vxlan0", "dst", f"127.0.0.{peer}", "self", "dynamic"]
        subprocess.run([*fdb, "add", *learned], check=True)
    await paths.set_peers({"127.0.0.2": "", "127.0.0.9": ""})
    entries = subprocess.run(fdb, capture_output=True, text=True, check=True).stdout
    assert [entries.count(f"dst 127.0.0.{peer} ") for peer in "239"] == [2, 0, 1]


async def new_containers_follow_the_mtu_option_and_a_lowered_mtu_of_the_interface() -> None:
    """The tunnel keeps its MTU for the containers that run."""
    paths, mtus = new_paths(), []
    for interface, network in ((1500, PLAIN), (1500, replace(PLAIN, options={MTU: "1300"})), (1400, PLAIN)):
        subprocess.run(["ip", "link", "set", "lo", "mtu", str(interface)], check=True)
        mtus.append(await paths.make(network))
    assert mtus == [1450, 1250, 1350]
    assert " mtu 1450 " in shown(VNI, "link", "show", "vxlan0")


async def ipv6_is_refused_with_a_remedy_if_encryption_leaves_no_room_for_it() -> None:
    subprocess.run(["ip", "link", "set", "lo", "mtu", "1400"], check=True)
    paths = new_paths(segments := new_segments())
    with pytest.raises(Refused, match=r"needs an MTU of 1410 .* has 1400: .* encrypted=false, which needs 1330"):
        await paths.make(replace(ENCRYPTED, subnet6="fd00::/64"))
    assert await segments.present() == set()
    assert await paths.make(replace(PLAIN, subnet6="fd00::/64")) == 1350


async def the_kernel_knows_the_addresses_of_connected_containers() -> None:
    """Unless an older version has connected one."""
    paths = new_paths(segments := new_segments())
    assert await segments.attached(VNI) == set()
    mtu = await paths.make(PLAIN)
    for link, addresses in (("one", ["10.77.0.2", "fd00::2"]), ("other", ["10.77.0.3"])):
        await segments.connect(VNI, link, mac_of(addresses[0]), addresses, mtu)
    await segments.disconnect(VNI, "other")
    assert await Segments("", ADDRESS, DATA_DIR).attached(VNI) == {"10.77.0.2", "fd00::2"}
    shown(VNI, "link", "set", "one", "alias", "")
    assert await segments.attached(VNI) is None


async def an_old_kernel_carries_plain_networks_and_its_limits_are_named() -> None:
    paths = new_paths(segments := new_segments())
    await paths.start(HERE)
    assert not segments.missing_features
    unsupported = NetlinkError(errno.EOPNOTSUPP)
    with (
        patch.object(IPRoute, "brport", create=True),
        patch.object(IPRoute, "get_netnsid", side_effect=unsupported, create=True),
    ):
        await paths.make(PLAIN)
        with pytest.raises(LinkError, match="cannot use encrypted networks"):
            subprocess.run(["ip", "netns", "attach", "pyconsul.encrypted", "1"], check=True)
            await segments.make(VNI, (), is_encrypted=True)
    assert segments.missing_features == {NO_NSID, NO_SUPPRESSION}


async def a_name_server_of_the_host_works_beside_ours() -> None:
    """At the same port of all addresses, whoever starts first, as dnsmasq does."""
    segments = Segments("", ADDRESS, DATA_DIR)
    for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM):
        with server_of_the_host(kind):
            ours = await segments.listen(None, 53, kind)
        with ours, server_of_the_host(kind):
            pass


def server_of_the_host(kind: socket.SocketKind) -> socket.socket:
    made = socket.socket(socket.AF_INET, kind)
    made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    made.bind(("0.0.0.0", 53))
    if kind == socket.SOCK_STREAM:
        made.listen()
    return made


async def containers_of_all_networks_ask_the_resolver_of_the_host() -> None:
    """Past a firewall that lets nobody reach the host, as ufw does. When nobody answers, all hear so at once."""
    for line in ORDINARY_CONTAINER.strip().splitlines():
        subprocess.run(line.split(), check=True)
    resolv_conf = Path("/run/resolv.conf")
    resolv_conf.write_text("nameserver 127.0.0.1\n")
    segments = Segments("", ADDRESS, DATA_DIR)
    names = new_names(segments, HostResolver(system_random(), ADDRESS, resolv_conf))
    await names.start()
    with server_of_the_host(socket.SOCK_DGRAM) as resolver:
        resolver.setblocking(False)
        asked = asyncio.create_task(asyncio.to_thread(ask_in_container, "vpn.example"))
        question, asker = await asyncio.get_running_loop().sock_recvfrom(resolver, 512)
        answer = dns.message.make_response(dns.message.from_wire(question))
        answer.answer = [dns.rrset.from_text("vpn.example.", 60, "IN", "A", "10.9.9.9")]
        resolver.sendto(answer.to_wire(), asker)
        assert "10.9.9.9" in await asked
    with container_process() as process:
        places = [Sandbox(process, {"bridge": "bridge"}, False), Sandbox(process, {"lan": "macvlan"}, False)]
        assert await asyncio.to_thread(find_dns_problems, places, "28.0.0") == []
        subprocess.run(["iptables", "-I", "FORWARD", "-p", "udp", "--dport", "53", "-j", "DROP"], check=True)
        firewall, outside = await asyncio.to_thread(find_dns_problems, places, "28.0.0")
        assert "Containers in bridge wait" in firewall and "Containers in lan wait" in outside
        subprocess.run(["iptables", "-D", "FORWARD", "1"], check=True)
    await names.stop()
    assert (await asyncio.to_thread(ask_in_container, *map(str, range(20)))).count("refused") == 20


ORDINARY_CONTAINER = """
ip netns add container
ip link add docker0 type bridge
ip address add 172.17.0.1/16 dev docker0
ip link set docker0 up
ip link add port type veth peer name eth0 netns container
ip link set port master docker0 up
ip -n container address add 172.17.0.2/16 dev eth0
ip -n container link set eth0 up
ip -n container route add default via 172.17.0.1
iptables -t nat -A POSTROUTING -s 172.17.0.0/16 ! -o docker0 -j MASQUERADE
iptables -A FORWARD -i docker0 ! -o docker0 -j ACCEPT
iptables -A FORWARD -o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
iptables -A INPUT -i lo -j ACCEPT
iptables -A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
iptables -P INPUT DROP
iptables -P FORWARD DROP
sysctl -q net.ipv4.ip_forward=1
"""
"""What an engine makes of the network of a host with a firewall."""
ASK = """
import socket, sys, dns.message
for name in sys.argv[2:]:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asker:
        asker.settimeout(20)
        asker.connect((sys.argv[1], 53))
        asker.send(dns.message.make_query(name, "A").to_wire())
        try:
            print(dns.message.from_wire(asker.recv(512)))
        except ConnectionRefusedError:
            print("refused")
"""


@contextmanager
def container_process() -> Iterator[int]:
    command = ["nsenter", "--net=/run/netns/container", "cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdin is not None and process.stdout is not None
        process.stdin.write(b"it is there\n")
        process.stdin.flush()
        process.stdout.readline()
        yield process.pid
        process.stdin.close()


def ask_in_container(*names: str) -> str:
    command = ["ip", "netns", "exec", "container", sys.executable, "-c", ASK, ADDRESS, *names]
    return subprocess.run(command, capture_output=True, text=True, timeout=30, check=True).stdout


async def without_tools_nothing_is_encrypted() -> None:
    """And nothing is sent without encryption instead, whatever other hosts do meanwhile."""
    paths = new_paths(segments := new_segments())
    await paths.start(HERE)
    os.environ["PATH"] = "/nonexistent"
    for peers in ({"127.0.0.2": ""}, {"127.0.0.3": ""}):
        with pytest.raises(LinkError, match="this host cannot encrypt"):
            await paths.make(ENCRYPTED)
        await paths.set_peers(peers)
    assert await segments.present() == {HOSTS_VNI}


async def wireguard_in_the_kernel_is_found_without_leaving_a_device() -> None:
    """A bridge stands in for the WireGuard device, so that the result does not depend on this machine's kernel."""
    link = AsyncIPRoute.link
    os.environ["PATH"] = tempfile.mkdtemp(dir="/run")
    Path(os.environ["PATH"], "wg").touch(0o755)
    for kind, is_found in (("bridge", True), ("unknown", False)):

        async def link_of_kind(self, command, stand_in=kind, **settings):
            return await link(self, command, **settings | ({"kind": stand_in} if command == "add" else {}))

        before = socket.if_nameindex()
        with patch.object(AsyncIPRoute, "link", link_of_kind):
            assert await Segments(HERE, ADDRESS, DATA_DIR).can_encrypt() == is_found
        assert socket.if_nameindex() == before


async def a_plugin_that_encrypts_new_networks_notes_a_lack_of_wireguard_until_it_is_installed() -> None:
    folder = Path(tempfile.mkdtemp(dir="/run"))
    os.environ["PATH"] = str(folder)

    def report() -> Report:
        return asyncio.run(ask_plugin(str(folder / "plugin.sock")))

    with server() as consul, patch.object(daemon, "REGISTER_SECONDS", 0.1):
        pool = IPv4Network("10.77.0.0/16")
        options = Options(Settings(consul.address), "none.sock", folder / "plugin.sock", folder, pool, encrypts=True)
        plugin = asyncio.create_task(Daemon(options).run())
        await asyncio.to_thread(wait_for, "the host is registered", (folder / "view.json").exists)
        assert await asyncio.to_thread(report) == Report(notes=[NEEDED_FOR_NEW_NETWORKS])
        for name in ("wg", "wireguard-go"):
            (folder / name).touch(0o755)
        await asyncio.to_thread(wait_for, "the note is gone", lambda: report() == Report())
        plugin.cancel()


async def a_plain_tunnel_is_replaced() -> None:
    paths = new_paths()
    shown = []
    for network in (PLAIN, ENCRYPTED, ENCRYPTED):
        await paths.make(network)
        shown.append(show_tunnel())
    assert [one.split()[1] for one in shown] == ["plain", "encrypted", "encrypted"]
    assert shown[1] == shown[2]


async def a_taken_wireguard_port_is_named_and_leaves_nothing_behind() -> None:
    paths = new_paths()
    for family in (socket.AF_INET, socket.AF_INET6):
        with socket.socket(family, socket.SOCK_DGRAM) as vpn:
            if family == socket.AF_INET6:
                vpn.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            vpn.bind(("", 51821))
            with pytest.raises(LinkError, match="need port 51821/udp, but another program or VPN has it"):
                await paths.make(ENCRYPTED)
        assert [name for _, name in socket.if_nameindex() if name.startswith("pyconsul")] == []
    await paths.make(ENCRYPTED)
    assert show_tunnel().endswith("encrypted")


async def encryption_comes_back() -> None:
    """Its device was a process that has ended. Without the tools, the plugin starts nevertheless."""
    segments = Segments("127.0.0.1", ADDRESS, DATA_DIR)
    before = await segments.encrypt({})
    await segments.make(VNI, (), is_encrypted=True)
    tunnel = show_tunnel()
    subprocess.run(["ip", "-n", "pyconsul.encrypted", "link", "del", "pyconsul-wg"], check=True)
    paths, path = new_paths(), os.environ["PATH"]
    os.environ["PATH"] = "/nonexistent"
    await paths.start(HERE)
    assert paths.key == ""
    os.environ["PATH"] = path
    await paths.make(ENCRYPTED)
    assert paths.key == before
    assert show_tunnel() == tunnel


async def the_key_of_a_running_device_replaces_a_missing_or_outdated_file() -> None:
    """A plugin that kept no file may have made the device, or given it a new key."""
    segments, file = Segments(HERE, ADDRESS, DATA_DIR), DATA_DIR / saved_state.KEY
    await segments.encrypt({})
    outdated = file.read_bytes()
    await segments.encrypt({}, is_key_new=True)
    current = file.read_bytes()
    assert current != outdated
    for spoil in (file.unlink, lambda: file.write_bytes(outdated)):
        spoil()
        await segments.encrypt({})
        assert file.read_bytes() == current


async def encrypted_paths_outlive_a_restart_without_the_store() -> None:
    """The other hosts are known again only when there is a leader."""
    segments = Segments("127.0.0.1", ADDRESS, DATA_DIR)
    await segments.encrypt({"127.0.0.2": "B" * 42 + "A="})
    paths = new_paths()
    await paths.start(HERE)
    await paths.make(ENCRYPTED)
    command = ["ip", "netns", "exec", "pyconsul.encrypted", "wg", "show", "pyconsul-wg", "allowed-ips"]
    assert "127.0.0.2/32" in subprocess.run(command, capture_output=True, text=True, check=True).stdout


async def the_engine_waits_for_a_leader() -> None:
    """It asks only once for the addresses of the containers that start with it. The plugin may then have many questions
    open."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (500, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    folder = Path(tempfile.mkdtemp(dir="/run"))
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd, server() as consul:
        systemd.bind(str(folder / "notify"))
        systemd.setblocking(False)
        os.environ["NOTIFY_SOCKET"] = str(folder / "notify")
        pool = IPv4Network("10.77.0.0/16")
        options = Options(Settings(consul.address), "none.sock", folder / "plugin.sock", folder, pool, False)
        with consul.no_leader():
            helper = asyncio.create_task(Daemon(options).run())
            asked = "the store is asked"
            await asyncio.to_thread(wait_for, asked, lambda: any("/v1/kv/" in one.path for one in consul.asked))
            with pytest.raises(BlockingIOError):
                systemd.recv(100)
        assert await asyncio.get_running_loop().sock_recv(systemd, 100) == b"READY=1"
        assert resource.getrlimit(resource.RLIMIT_NOFILE)[0] > 500
        helper.cancel()


async def the_plugin_starts_on_a_kernel_without_vxlan_and_reports_it() -> None:
    """Until the module is loaded."""
    folder, link = Path(tempfile.mkdtemp(dir="/run")), AsyncIPRoute.link

    async def link_without_vxlan(self, command, **settings):
        if settings.get("kind") == "vxlan":
            raise NetlinkError(errno.EOPNOTSUPP)
        return await link(self, command, **settings)

    def problems() -> list[str]:
        return asyncio.run(ask_plugin(str(folder / "plugin.sock"))).problems

    with server() as consul:
        pool = IPv4Network("10.77.0.0/16")
        options = Options(Settings(consul.address), "none.sock", folder / "plugin.sock", folder, pool, False)
        with patch.object(AsyncIPRoute, "link", link_without_vxlan), patch.object(daemon, "REGISTER_SECONDS", 0.1):
            plugin = asyncio.create_task(Daemon(options).run())
            await asyncio.to_thread(wait_for, "the host is registered", (folder / "view.json").exists)
            (problem,) = await asyncio.to_thread(problems)
            assert "no vxlan devices" in problem and "modprobe vxlan" in problem
        await asyncio.to_thread(wait_for, "the problem has ended", lambda: not problems())
        plugin.cancel()


async def the_plugin_takes_no_record_until_its_host_has_the_address_of_the_agent() -> None:
    folder = Path(tempfile.mkdtemp(dir="/run"))

    def problems() -> list[str]:
        return asyncio.run(ask_plugin(str(folder / "plugin.sock"))).problems

    async def of_another_host(self):
        return "docker1", "192.0.2.1", DnsInterface()

    with server() as consul, patch.object(AgentStore, "self_info", of_another_host):
        pool = IPv4Network("10.77.0.0/16")
        options = Options(Settings(consul.address), "none.sock", folder / "plugin.sock", folder, pool, False)
        plugin = asyncio.create_task(Daemon(options).run())
        await asyncio.to_thread(wait_for, "the plugin listens", (folder / "plugin.sock").exists)
        await asyncio.to_thread(wait_for, "there is a problem", problems)
        assert "Each host needs an agent of its own" in (await asyncio.to_thread(problems))[0]
        assert not [one for one in consul.asked if "/v1/kv/" in one.path]
        subprocess.run(["ip", "addr", "add", "192.0.2.1/32", "dev", "lo"], check=True)
        await asyncio.to_thread(wait_for, "the host is registered", (folder / "view.json").exists)
        plugin.cancel()


async def the_hosts_record_names_a_missing_network_whether_the_engine_hangs_or_fails_in_ever_new_words() -> None:
    """The message goes when the network is removed, although the engine has not recovered."""
    folder, has_woken, attempts = Path(tempfile.mkdtemp(dir="/run")), asyncio.Event(), count()

    async def networks(self, view):
        await has_woken.wait()
        raise EngineError(f"attempt {next(attempts)} fails")

    def published(text: str) -> bool:
        hosts = saved_state.load_view(folder).hosts.values()
        return any(text in conflict for host in hosts for conflict in host.conflicts)

    with (
        server() as consul,
        patch.object(DockerEngine, "networks", networks),
        patch.multiple(daemon, CHECK_SECONDS=0.2, RETRY=RetryPolicy(0.01), PAUSE=RetryPolicy(0.01)),
    ):
        await asyncio.to_thread(consul.client.kv.put, NETWORKS, json.encode(Networks([replace(PLAIN, name="db")])))
        pool = IPv4Network("10.77.0.0/16")
        options = Options(Settings(consul.address), "none.sock", folder / "plugin.sock", folder, pool, False)
        plugin = asyncio.create_task(Daemon(options).run())
        await asyncio.to_thread(wait_for, "the network is missing", lambda: published("The network db is missing on"))
        has_woken.set()
        await asyncio.to_thread(wait_for, "the cause is known", lambda: published(": attempt "))
        await asyncio.to_thread(consul.client.kv.delete, NETWORKS)
        await asyncio.to_thread(wait_for, "the message is gone", lambda: not published("missing"))
        plugin.cancel()


async def a_network_that_a_stopped_engine_lacks_is_a_problem_only_on_its_own_host() -> None:
    folder = Path(tempfile.mkdtemp(dir="/run"))
    socket_path = folder / "plugin.sock"

    def is_reported() -> bool:
        problems = asyncio.run(ask_plugin(str(socket_path))).problems if socket_path.exists() else []
        return any(problem.startswith("The network db is missing on") for problem in problems)

    with server() as consul, patch.object(daemon, "CHECK_SECONDS", 0.2):
        await asyncio.to_thread(consul.client.kv.put, NETWORKS, json.encode(Networks([replace(PLAIN, name="db")])))
        options = Options(
            Settings(consul.address), "none.sock", socket_path, folder, IPv4Network("10.77.0.0/16"), False
        )
        running = Daemon(options)
        plugin = asyncio.create_task(running.run())
        await asyncio.to_thread(wait_for, "the network is missing", is_reported)
        assert running._record().conflicts == []
        plugin.cancel()


needs_wireguard = pytest.mark.skipif(
    not shutil.which("wg") or not shutil.which("wireguard-go"), reason="there is no WireGuard here"
)


needs_iptables = pytest.mark.skipif(not shutil.which("iptables"), reason="needs Debian's package iptables")


@pytest.mark.parametrize(
    "scenario",
    [
        a_host_gets_another_address,
        a_point_to_point_address_is_the_hosts_and_its_peer_is_not,
        packets_do_not_go_to_the_former_address_of_a_peer,
        new_containers_follow_the_mtu_option_and_a_lowered_mtu_of_the_interface,
        ipv6_is_refused_with_a_remedy_if_encryption_leaves_no_room_for_it,
        the_kernel_knows_the_addresses_of_connected_containers,
        an_old_kernel_carries_plain_networks_and_its_limits_are_named,
        the_plugin_starts_on_a_kernel_without_vxlan_and_reports_it,
        the_plugin_takes_no_record_until_its_host_has_the_address_of_the_agent,
        the_hosts_record_names_a_missing_network_whether_the_engine_hangs_or_fails_in_ever_new_words,
        a_network_that_a_stopped_engine_lacks_is_a_problem_only_on_its_own_host,
        a_name_server_of_the_host_works_beside_ours,
        pytest.param(containers_of_all_networks_ask_the_resolver_of_the_host, marks=needs_iptables),
        without_tools_nothing_is_encrypted,
        wireguard_in_the_kernel_is_found_without_leaving_a_device,
        a_plugin_that_encrypts_new_networks_notes_a_lack_of_wireguard_until_it_is_installed,
        pytest.param(a_plain_tunnel_is_replaced, marks=needs_wireguard),
        pytest.param(a_taken_wireguard_port_is_named_and_leaves_nothing_behind, marks=needs_wireguard),
        pytest.param(encryption_comes_back, marks=needs_wireguard),
        pytest.param(the_key_of_a_running_device_replaces_a_missing_or_outdated_file, marks=needs_wireguard),
        pytest.param(encrypted_paths_outlive_a_restart_without_the_store, marks=needs_wireguard),
        the_engine_waits_for_a_leader,
    ],
    ids=lambda scenario: scenario.__name__,
)
def test_each_plugin_scenario_passes_in_an_isolated_network_namespace(scenario: Scenario) -> None:
    reason = netns.reason_against("vxlan id 1 dstport 4789")
    if reason:
        pytest.skip(reason)
    alone = ["unshare", "--net", "--pid", "--fork", "--mount-proc"]  # what it has started ends with it
    command = [*alone, "sh", "-c", MACHINE, sys.executable, "-m", __name__, scenario.__name__]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


if __name__ == "__main__":
    asyncio.run(globals()[sys.argv[1]]())
