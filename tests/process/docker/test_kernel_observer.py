"""What the plugin learns from the real kernel about a process that has a network namespace of its own."""

import socket
import subprocess
import sys
from pathlib import Path

import pytest

from pyconsul.docker_network.services.core.labels import ContainerPort
from pyconsul.docker_network.services.kernel import OPEN_PORTS_SECONDS, KernelObserver, listeners
from pyconsul.testing.memory_server import MovableClock
from tests.kit.processes import wait_for
from tests.support import netns
from tests.unit.docker_network.services.engine_answers import described

pytestmark = pytest.mark.linux

INTERPRETER = """
import sys
from socket import *
open("/proc/self/comm", "w").write("a) Z (b")
for line in sys.stdin:
    exec(line)
    print(flush=True)
"""


@pytest.fixture
def container():
    """A process with an odd name that executes each line of its input."""
    if reason := netns.reason_against():
        pytest.skip(reason)
    command = [
        "unshare",
        "--net",
        "sh",
        "-c",
        'ip link set lo up && exec "$@"',
        "sh",
        sys.executable,
        "-c",
        INTERPRETER,
    ]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        execute(process, "pass")
        yield process


def execute(process, line):
    print(line, file=process.stdin, flush=True)
    assert process.stdout.readline() == "\n"


def test_only_the_waiting_sockets_of_the_containers_namespace_are_found(container):
    execute(container, "many = [create_server(('127.0.0.1', port)) for port in range(1000, 1900)]")
    execute(container, "a = create_server(('', 80)); b = create_server(('::1', 1000), family=AF_INET6)")
    execute(container, "c = socket(AF_INET6, SOCK_DGRAM); c.bind(('::ffff:127.0.0.2', 80))")
    execute(container, "d = create_connection(('127.0.0.1', 80), source_address=('', 81))")
    before = Path("/proc/thread-self/ns/net").readlink()
    with socket.create_server(("127.0.0.1", 0)) as of_host:
        expected = {
            ContainerPort(80, "tcp"): {"0.0.0.0"},
            ContainerPort(80, "udp"): {"127.0.0.2"},
            ContainerPort(81, "tcp"): set(),
            ContainerPort(1000, "tcp"): {"127.0.0.1", "::1"},
            ContainerPort(of_host.getsockname()[1], "tcp"): set(),
        } | {ContainerPort(port, "tcp"): {"127.0.0.1"} for port in range(1001, 1900)}
        assert listeners(container.pid, expected) == expected
    assert Path("/proc/thread-self/ns/net").readlink() == before


@pytest.mark.parametrize(("protocol", "kind"), [("tcp", "SOCK_STREAM"), ("udp", "SOCK_DGRAM")])
@pytest.mark.parametrize(("is_ipv6_only", "address"), [(1, "::"), (0, "0.0.0.0")])
def test_a_socket_on_all_ipv6_addresses_counts_for_ipv4_unless_it_is_ipv6_only(
    container, protocol, kind, is_ipv6_only, address
):
    execute(container, f"a = socket(AF_INET6, {kind}); a.setsockopt(IPPROTO_IPV6, IPV6_V6ONLY, {is_ipv6_only})")
    execute(container, "a.bind(('::', 80)); a.type == SOCK_STREAM and a.listen()")
    assert listeners(container.pid, [port := ContainerPort(80, protocol)]) == {port: {address}}


def test_ports_are_found_on_a_kernel_without_proc_thread_self(container, monkeypatch):
    def open_on_linux_3_10(path, *arguments, original=Path.open):
        return original(Path(str(path).replace("thread-self", "missing")), *arguments)

    execute(container, "server = create_server(('', 80))")
    with monkeypatch.context() as patch:
        patch.setattr(Path, "open", open_on_linux_3_10)
        assert listeners(container.pid, [port := ContainerPort(80, "tcp")]) == {port: {"0.0.0.0"}}


def test_an_opened_port_is_seen_at_once_a_closed_one_within_seconds_and_a_zombie_has_ended(container):
    kernel = KernelObserver(clock := MovableClock())
    process = kernel.identify(container.pid)

    def open_addresses():
        return [bound for live in kernel.observe([described(process=process)]) for bound in live.listeners.values()]

    assert open_addresses() == [set()]
    execute(container, "server = create_server(('', 80))")
    assert open_addresses() == [{"0.0.0.0"}]
    execute(container, "server.close()")
    clock.offset_s += OPEN_PORTS_SECONDS
    assert open_addresses() == [set()]
    pid, started, boot = process.split()
    others = {f"{pid} {int(started) - 1} {boot}", f"{pid} {started} another-boot", "nonsense"}
    assert kernel.ended({process, *others}) == others
    container.kill()
    wait_for("the process has ended", lambda: open_addresses() == [])
