"""``pyconsul cluster up`` with stand-ins for agents: small HTTP servers that say what real ones would."""

import json
import os
import signal
import socket
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from pyconsul_cli.command import Context, Io
from pyconsul_cli.commands import cluster
from pyconsul_cli.main import main
from tests.unit.cli.canned_agent import Run

pytestmark = pytest.mark.loopback_addresses

STAND_IN = """
import http.server, json, socketserver, sys
address, port, members = sys.argv[1], int(sys.argv[2]), json.loads(sys.argv[3])
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = json.dumps("127.0.0.1:8300" if self.path.endswith("leader") else members).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
print("stand-in runs", flush=True)
socketserver.TCPServer((address, port), Handler).serve_forever()
"""


@pytest.fixture
def free_port(monkeypatch: pytest.MonkeyPatch) -> int:
    """One that is free on all addresses of the cluster; the only one that is used."""
    while True:
        with socket.create_server(("127.0.0.1", 0)) as one:
            port = int(one.getsockname()[1])
            try:
                socket.create_server(("127.0.0.2", port)).close()
            except OSError:
                continue
        monkeypatch.setattr(cluster, "PORTS", {"HTTP": port})
        return port


def stand_in(monkeypatch: pytest.MonkeyPatch, words: list[str]) -> list[subprocess.Popen[bytes]]:
    """Each node starts ``words`` with its address instead of an agent; the processes are returned as they come."""
    started: list[subprocess.Popen[bytes]] = []

    def start(node: cluster.ClusterAgent, expect: int, first: cluster.ClusterAgent, datacenter: str) -> None:
        with Path(node.log_path).open("wb", buffering=0) as log:
            log.write(b"starts\n")
            argv = [word.replace("ADDRESS", node.address) for word in words]
            node.process = subprocess.Popen(argv, stdout=log, stderr=log, start_new_session=True)
        started.append(node.process)

    monkeypatch.setattr(cluster.ClusterAgent, "start", start)
    return started


def members(count: int) -> str:
    tags = {"role": "consul", "dc": "dc1", "build": "1.16.1:x", "vsn": "2"}
    common = {"Port": 8301, "Status": 1, "Tags": tags}
    return json.dumps([{"Name": f"node{n}", "Addr": f"127.0.0.{n}", **common} for n in range(1, count + 1)])


def test_a_cluster_comes_up_and_a_signal_ends_it(
    run: Run, monkeypatch: pytest.MonkeyPatch, free_port: int, tmp_path: Path
) -> None:
    words = [sys.executable, "-c", STAND_IN, "ADDRESS", str(free_port), members(2)]
    started = stand_in(monkeypatch, words)
    told = cluster._print_summary

    def then_stop(context: Context, nodes: list[cluster.ClusterAgent]) -> None:
        told(context, nodes)
        threading.Timer(0.05, os.kill, (os.getpid(), signal.SIGINT)).start()

    monkeypatch.setattr(cluster, "_print_summary", then_stop)
    code, stdout, stderr = run("cluster", "up", "-n=2", f"-dir={tmp_path}")
    assert (code, stderr) == (0, "")
    assert "==> Starting 2 agents\n    node1: 127.0.0.1, data in " in stdout
    assert "node2  127.0.0.2:8301  alive   server  1.16.1  2         dc1  default    <all>\n" in stdout
    assert f"UI of node2: http://127.0.0.2:{free_port}/ui/" in stdout
    assert stdout.endswith("==> Stopping 2 agents\n")
    assert [process.poll() for process in started] == [-signal.SIGTERM] * 2


def test_no_agent_outlives_a_terminal_that_is_closed(
    monkeypatch: pytest.MonkeyPatch, free_port: int, tmp_path: Path
) -> None:
    started = stand_in(monkeypatch, [sys.executable, "-c", STAND_IN, "ADDRESS", str(free_port), members(2)])
    reader, writer = os.pipe()

    def hang_up(context: Context, nodes: list[cluster.ClusterAgent]) -> None:
        os.close(reader)
        os.kill(os.getpid(), signal.SIGHUP)

    monkeypatch.setattr(cluster, "_print_summary", hang_up)
    before = signal.signal(signal.SIGHUP, signal.SIG_DFL)  # the tests may run under nohup
    with Path(os.devnull).open("r+b") as nothing, os.fdopen(writer, "wb") as terminal:
        assert main(["cluster", "up", "-n=2", f"-dir={tmp_path}"], Io(nothing, terminal, nothing), {}) == 141
    signal.signal(signal.SIGHUP, before)
    assert [process.poll() for process in started] == [-signal.SIGTERM] * 2


def test_an_agent_that_exits_at_startup_has_its_last_output_shown(
    run: Run, monkeypatch: pytest.MonkeyPatch, free_port: int, tmp_path: Path
) -> None:
    started = stand_in(monkeypatch, ["/bin/sh", "-c", "test ADDRESS = 127.0.0.1 && exec sleep 30; echo why; exit 3"])
    code, stdout, stderr = run("cluster", "up", "-n=2", f"-dir={tmp_path}")
    assert code == 1
    assert "==> node2 has ended with exit code 3." in stderr and stderr.endswith("    why\n")
    assert stdout.endswith("==> Stopping 1 agent\n")
    assert all(process.poll() is not None for process in started)


def test_cluster_up_fails_if_no_leader_is_elected_before_the_timeout(
    run: Run, monkeypatch: pytest.MonkeyPatch, free_port: int, tmp_path: Path
) -> None:
    stand_in(monkeypatch, ["sleep", "30"])
    code, _, stderr = run("cluster", "up", "-n=1", "-timeout=200ms", f"-dir={tmp_path}")
    assert code == 1
    assert stderr.startswith("==> Timed out waiting for a leader.") and stderr.endswith("    starts\n")


def test_cluster_up_fails_and_names_a_port_that_is_in_use(run: Run, free_port: int, tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.2", free_port)):
        code, stdout, stderr = run("cluster", "up", "-n=2", f"-dir={tmp_path}")
    assert (code, stdout) == (1, "")
    assert stderr == (
        f"Error starting node2: 127.0.0.2:{free_port} (HTTP) cannot be used: address already in use. "
        "Stop what listens there (another agent or cluster?) and try again.\n"
    )


@pytest.mark.parametrize("words", [["-n=0"], ["-n=101"], ["extra"]])
def test_cluster_up_refuses_invalid_arguments_and_creates_no_file(run: Run, words: list[str], tmp_path: Path) -> None:
    assert run("cluster", "up", f"-dir={tmp_path}", *words)[0] == 1
    assert not any(tmp_path.iterdir())


def test_cluster_up_fails_if_its_directory_cannot_be_created(run: Run, tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    code, _, stderr = run("cluster", "up", f"-dir={tmp_path}/file/x")
    assert (code, stderr) == (1, f"Error creating {tmp_path}/file/x: not a directory\n")


@pytest.fixture
def urls(monkeypatch):
    """Those of the agents that the latest ``cluster up`` would start."""
    found = []

    def note(context, nodes, stop):
        found[:] = [node.url for node in nodes]
        return 0

    monkeypatch.setattr(cluster, "PORTS", {"HTTP": 0})
    monkeypatch.setattr(cluster, "_run_cluster", note)
    return found


@pytest.mark.access_control
def test_a_secured_cluster_stays_secured_when_restarted_without_the_secure_flag(run, urls, tmp_path):
    run("cluster", "up", "-n=1", "-secure", f"-dir={tmp_path}")
    code, stdout, _ = run("cluster", "up", "-n=2", f"-dir={tmp_path}")
    assert code == 0 and "stays secured" in stdout
    assert urls == ["https://127.0.0.1:8501", "https://127.0.0.2:8501"]
    code, _, stderr = run("cluster", "up", "-secure=false", f"-dir={tmp_path}")
    assert code == 1 and "holds a secured cluster" in stderr


@pytest.mark.access_control
def test_cluster_up_refuses_a_secured_cluster_whose_secrets_folder_is_missing(run, urls, tmp_path):
    (tmp_path / "node2/serf").mkdir(parents=True)
    (tmp_path / "node2/serf/local.keyring").write_text("[]")
    code, _, stderr = run("cluster", "up", f"-dir={tmp_path}")
    assert (code, urls) == (1, []) and f"Put {tmp_path}/secured back" in stderr


@pytest.mark.access_control
def test_an_open_cluster_can_be_secured(run, urls, tmp_path):
    (tmp_path / "node1").mkdir()
    assert "is secured from now on" in run("cluster", "up", "-n=1", "-secure", f"-dir={tmp_path}")[1]
    assert urls == ["https://127.0.0.1:8501"]


def test_cluster_up_neither_uses_nor_changes_the_secrets_of_another_cluster(run, urls, tmp_path):
    assert run("secure", f"{tmp_path}/secured", "-host=node1=10.0.0.1")[0] == 0
    before = (tmp_path / "secured/cluster.json").read_text()
    assert run("cluster", "up", "-n=1", f"-dir={tmp_path}")[0] == 0
    assert urls == ["http://127.0.0.1:0"] and (tmp_path / "secured/cluster.json").read_text() == before
