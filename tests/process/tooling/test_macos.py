"""What works on macOS, with one loopback address: on a Mac itself, and elsewhere with an imitation of its Python."""

import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.kit.processes import PYCONSUL, Response, request, wait_for
from tests.support import imitated_macos
from tests.support.paths import ROOT

HOST = "127.0.0.1"
SERVE = """
import dev, pathlib, sys
dev.BIN, dev.ROOT = pathlib.Path(sys.executable).parent, pathlib.Path(sys.argv[1])
dev.serve(sys.argv[2:])
"""
EMBEDDED = """
import asyncio, pyconsul, sys

async def read(address):
    async with pyconsul.AsyncClient(address) as client:
        return await client.kv.get("greeting")

http, rpc, serf = map(int, sys.argv[1:])
with pyconsul.Server("data", http_port=http, server_port=rpc, serf_port=serf) as server:
    with pyconsul.Client(server.address) as client, client.lock("job") as lock:
        client.kv["greeting"] = "hello"
        assert lock.held and asyncio.run(read(server.address)) == b"hello"
"""
OWN_TESTS = """
import pytest, socket

def test_fixture(consul_server):
    consul_server.client.kv["greeting"] = "hello"
    assert consul_server.client.kv["greeting"] == b"hello"

@pytest.mark.linux
def test_marked():
    open("/proc/self/status")

def test_address():
    with socket.socket() as listener:
        listener.bind(("127.0.0.77", 0))
"""
SENSITIVE_TESTS = (
    "compat/real_consul/test_consul_release.py::test_consul_on_the_path_is_not_used",
    "tests/process/agents/test_check_script.py::test_only_a_shell_failure_caused_by_crlf_gets_a_line_ending_hint",
    "tests/process/commands/test_signals.py",
    "tests/unit/cli/test_follow.py::test_kv_follow_fails_at_once_if_the_agent_is_down_or_has_no_stream_endpoint",
    "tests/unit/cli/test_migrated_settings.py::test_print_config_omits_settings_that_have_their_default_value",
    "tests/unit/client/test_clients.py::test_connect_timeout_and_refused_connection_raise_request_error_with_the_cause",
)
"""Default tests that touch what differs on macOS: programs, the shell, signals, closed ports and the limit of files."""


def free_ports(count: int) -> list[int]:
    with ExitStack() as held:
        return [held.enter_context(socket.create_server((HOST, 0))).getsockname()[1] for _ in range(count)]


def on_macos(folder: Path, *command: str, added: tuple[str, ...] = ()) -> subprocess.CompletedProcess[str]:
    environment = imitated_macos.environment(*added)
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, timeout=120)


class Served:
    """The server of the README's first command."""

    def __init__(self, port: int) -> None:
        self.port = port

    def request(self, method: str, path: str, body: bytes = b"") -> Response:
        return request(HOST, method, path, body, port=self.port)


@pytest.fixture(scope="module")
def served(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Served]:
    folder = tmp_path_factory.mktemp("macos")
    ports = free_ports(4)
    flags = [f"-{name}-port={port}" for name, port in zip(("http", "server", "serf-lan", "dns"), ports, strict=True)]
    flags += ["-serf-wan-port=-1", "-hcl=enable_debug = true limits { http_max_conns_per_client = 0 }"]
    command, log = [sys.executable, "-c", SERVE, str(folder), *flags], folder / "log"
    with log.open("wb") as output:
        process = subprocess.Popen(command, cwd=ROOT, env=imitated_macos.environment(), stdout=output, stderr=output)
    server = Served(ports[0])
    try:
        wait_for("a leader", lambda: process.poll() is not None or server.request("GET", "/v1/status/leader").json())
        assert process.poll() is None
        yield server
        process.terminate()
        process.wait(60)
    finally:
        process.kill()
        process.wait()
        print(log.read_text())
    assert "Traceback" not in log.read_text()


def test_commands_write_a_key_and_save_a_snapshot(served: Served, tmp_path: Path) -> None:
    for group, name, *arguments in (("kv", "put", "greeting", "hello"), ("snapshot", "save", "backup.snap")):
        done = on_macos(tmp_path, *PYCONSUL, group, name, f"-http-addr={HOST}:{served.port}", *arguments)
        assert done.returncode == 0, done
    assert served.request("GET", "/v1/kv/greeting?raw").body == b"hello"


@pytest.mark.parametrize(
    "path", ["/ui/", "/v1/agent/self", "/v1/agent/host", "/v1/agent/metrics", "/debug/pprof/profile?seconds=1"]
)
def test_ui_and_diagnostic_endpoints_return_200_on_macos(served: Served, path: str) -> None:
    assert served.request("GET", path).status == 200


def test_an_agent_accepts_more_connections_than_the_default_macos_open_file_limit(served: Served) -> None:
    with ExitStack() as held:
        for _ in range(300):
            connection = held.enter_context(socket.create_connection((HOST, served.port), 60))
            connection.sendall(b"GET /v1/status/leader HTTP/1.1\r\nHost: a\r\n\r\n")
            assert connection.recv(1000).startswith(b"HTTP/1.1 200")


def test_an_embedded_server_serves_both_clients_and_a_lock(tmp_path: Path) -> None:
    done = on_macos(tmp_path, sys.executable, "-c", EMBEDDED, *map(str, free_ports(3)))
    assert done.returncode == 0, done.stderr


def test_kv_follow_exits_when_its_stdout_pipe_is_closed_even_if_no_key_changes(served: Served) -> None:
    command = [*PYCONSUL, "kv", "follow", f"-http-addr={HOST}:{served.port}", "unchanging/"]
    with subprocess.Popen(command, env=imitated_macos.environment(), stdout=subprocess.PIPE) as follower:
        try:
            assert follower.stdout.readline().endswith(b" end-of-snapshot\n")
            follower.stdout.close()
            assert follower.wait(30) == 128 + signal.SIGPIPE
        finally:
            follower.kill()


@pytest.mark.linux  # a real Mac may have this address
@pytest.mark.parametrize("flag", ["-bind", "-client"])
def test_an_agent_gives_a_hint_for_an_address_that_its_host_lacks(tmp_path: Path, flag: str) -> None:
    ports = [f"-{name}-port={port}" for name, port in zip(("http", "server", "serf-lan"), free_ports(3), strict=True)]
    unused = [f"-{name}-port=-1" for name in ("dns", "grpc", "serf-wan")]
    done = on_macos(tmp_path, *PYCONSUL, "agent", "-dev", f"{flag}=127.0.0.77", *ports, *unused)
    assert "can't assign requested address" in done.stdout, done
    assert done.returncode == 1 and "this host has no such address" in done.stdout


def test_consul_server_fixture_works_on_macos_and_linux_only_tests_are_skipped(tmp_path: Path) -> None:
    (tmp_path / "test_own.py").write_text(OWN_TESTS)
    pytest_flags = ["-rs", "-o", f'pythonpath="{ROOT}"', "-p", "tests.support.platforms"]
    done = on_macos(tmp_path, sys.executable, "-m", "pytest", *pytest_flags)
    assert "1 passed, 2 skipped" in done.stdout, done
    assert "needs Linux" in done.stdout and "needs more loopback addresses" in done.stdout


@pytest.mark.linux  # a real Mac may have these addresses
@pytest.mark.parametrize(
    ("arguments", "command"),
    [
        (
            ["-m", "pyconsul_cli", "cluster", "up"],
            " 127.0.0.2 127.0.0.3; do sudo ifconfig lo0 alias $ip; done",
        ),
        (["-c", "import pyconsul\nwith pyconsul.Server('data', bind='127.0.0.2'): pass"], "lo0 alias 127.0.0.2"),
        (["-c", "import pyconsul.testing as t\nwith t.cluster(): pass"], "for ip in 127.0.1.1 127.0.1.2 127.0.1.3; do"),
    ],
    ids=["cluster up", "Server", "consul_cluster"],
)
def test_the_error_for_a_missing_loopback_alias_shows_the_ifconfig_command(
    tmp_path: Path, arguments: list[str], command: str
) -> None:
    done = on_macos(tmp_path, sys.executable, *arguments)
    assert done.returncode == 1 and command in done.stderr.splitlines()[-1], done


@pytest.mark.gate
@pytest.mark.linux  # a real Mac runs these tests directly
def test_platform_sensitive_tests_pass_on_imitated_macos(tmp_path: Path) -> None:
    pytest_flags = ["-p", "no:cacheprovider", f"--basetemp={tmp_path}"]
    done = on_macos(ROOT, sys.executable, "-m", "pytest", *pytest_flags, *SENSITIVE_TESTS)
    assert done.returncode == 0 and "skipped" not in done.stdout, done.stdout + done.stderr


@pytest.mark.gate
@pytest.mark.linux
def test_a_test_cluster_works_on_macos_once_loopback_aliases_are_added(tmp_path: Path) -> None:
    script = """
import pyconsul.testing
with pyconsul.testing.cluster() as consul:
    consul.client.kv["greeting"] = "hello"
    consul.leader.kill()
    assert consul.client.kv["greeting"] == b"hello"
"""
    added = tuple(f"127.0.{block}.{number}" for block in (1, 2, 3) for number in (1, 2, 3))  # others may use a block
    done = on_macos(tmp_path, sys.executable, "-c", script, added=added)
    assert done.returncode == 0, done
