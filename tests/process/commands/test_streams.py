"""What commands do when their standard streams are closed, or on a full disk."""

import os
import shlex
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from pyconsul_cli import child_process
from pyconsul_cli.commands import watch
from tests.unit.cli.canned_agent import CannedAgent, Run

PROGRAM = shlex.join([sys.executable, "-m", "pyconsul_cli"])


@pytest.mark.parametrize(
    ("redirected", "expected"),
    [
        ("<&-", (0, b"hello\n", b"")),
        (">&-", (0, b"", b"")),
        ("<&- 2>&-", (0, b"hello\n", b"")),
        pytest.param(">/dev/full", (1, b"", b"Error: no space left on device\n"), marks=pytest.mark.linux),
    ],
)
def test_a_command_handles_a_closed_or_full_standard_stream(
    agent: CannedAgent, redirected: str, expected: tuple[int, bytes, bytes]
) -> None:
    agent.says("GET /v1/kv/greeting", [{"Key": "greeting", "Value": "aGVsbG8="}])
    assert shell(agent, f"{PROGRAM} kv get greeting {redirected}") == expected


def test_kv_export_fails_if_its_output_file_cannot_be_written_completely(agent: CannedAgent, tmp_path: Path) -> None:
    agent.says("GET /v1/kv/", [{"Key": "big", "Value": "aGVsbG8=" * 100_000}])
    export = f"ulimit -f 64; PYTHONUNBUFFERED=1 {PROGRAM} kv export > {tmp_path}/export"
    assert shell(agent, export) == (1, b"", b"Error: file too large\n")


@pytest.mark.storage
def test_no_part_of_a_snapshot_is_left_on_a_full_disk(agent: CannedAgent, tmp_path: Path) -> None:
    agent.says("GET /v1/snapshot", bytes(1_000_000))
    code, _, error = shell(agent, f"cd {tmp_path}; ulimit -f 64; {PROGRAM} snapshot save a.snap")
    assert code == 1 and b"file too large" in error
    assert not list(tmp_path.iterdir())


def test_a_missing_output_folder_is_an_error(run: Run) -> None:
    expected = "Error: nosuch/x-agent-ca.pem: no such file or directory\n"
    assert run("tls", "ca", "create", "-domain=nosuch/x") == (1, "", expected)


def shell(agent: CannedAgent, script: str) -> tuple[int, bytes, bytes]:
    environ = {**os.environ, **agent.environ}
    done = subprocess.run(["/bin/sh", "-c", script], env=environ, capture_output=True, timeout=60, check=False)
    return done.returncode, done.stdout, done.stderr


@pytest.mark.parametrize(
    "run_handler",
    ["exec {}", pytest.param("{}; exit 3", marks=pytest.mark.linux)],
    ids=["the command itself", "what its shell runs"],
)
def test_a_watch_that_is_stopped_stops_its_handler(agent: CannedAgent, tmp_path: Path, run_handler: str) -> None:
    handler = tmp_path / "handler"
    handler.write_text("#!/bin/sh\ntrap 'echo told; exit' TERM\necho ready\nwhile :; do sleep 0.02; done\n")
    handler.chmod(0o755)
    agent.says("GET /v1/status/leader", "127.0.0.1:8300")
    agent.says("GET /v1/kv/a", [{"Key": "a", "Value": ""}])
    command = [sys.executable, "-m", "pyconsul_cli", "watch", "-type=key", "-key=a", run_handler.format(handler)]
    environ = {**os.environ, **agent.environ}
    with subprocess.Popen(command, env=environ, stdout=subprocess.PIPE) as watching:
        assert watching.stdout is not None
        assert watching.stdout.readline() == b"ready\n"
        watching.terminate()
        assert watching.stdout.read() == b"told\n"
    assert watching.returncode == 0


@pytest.mark.parametrize("again", [False, True], ids=["once", "and again"])
def test_a_watch_that_is_stopped_while_starting_its_handler_terminates_the_handler(
    agent: CannedAgent, run: Run, monkeypatch: pytest.MonkeyPatch, again: bool
) -> None:
    children: list[subprocess.Popen[bytes]] = []

    def start_and_stop(*args: Any) -> subprocess.Popen[bytes]:
        children.append(child_process.start(*args))
        os.kill(os.getpid(), signal.SIGTERM)
        return children[0]

    def end(*args: Any) -> int:
        if again:
            os.kill(os.getpid(), signal.SIGTERM)
        return child_process.terminate(*args)

    monkeypatch.setattr(watch, "start", start_and_stop)
    monkeypatch.setattr(watch, "terminate", end)
    agent.says("GET /v1/status/leader", "127.0.0.1:8300")
    agent.says("GET /v1/kv/a", [{"Key": "a", "Value": ""}])
    assert run("watch", "-type=key", "-key=a", "sleep", "60", environ=agent.environ) == (0, "", "")
    with children[0] as child:
        assert child.wait(10) == -signal.SIGTERM
