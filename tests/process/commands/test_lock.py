"""``pyconsul lock`` with real processes and signals, against the HTTP API over a store in memory."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from pyconsul.client.http.client import Client
from pyconsul.client.http.settings import Settings
from pyconsul.testing.local_thread import running_local_server

pytestmark = pytest.mark.consensus


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with running_local_server() as served:
        yield served


Start = Callable[..., subprocess.Popen[str]]


@pytest.fixture
def start(address: str) -> Iterator[Start]:
    """Starts ``pyconsul lock …`` in place of a shell that has run ``before``. All are ended with the test."""
    running: list[subprocess.Popen[str]] = []

    def launch(*words: str, before: str = "") -> subprocess.Popen[str]:
        environ = {**os.environ, "CONSUL_HTTP_ADDR": address, "SHELL": "/bin/sh"}
        process = subprocess.Popen(
            ["sh", "-c", f'{before} exec "$0" "$@"', sys.executable, "-m", "pyconsul_cli", "lock", *words],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env=environ,
            start_new_session=True,
        )
        running.append(process)
        return process

    yield launch
    for process in running:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
        process.communicate()


def held(start: Start, key: str, *flags: str) -> subprocess.Popen[str]:
    """A process that holds the lock until it gets a line or a signal."""
    # The trap comes after the fork: a child that is not ``sleep`` yet would answer to it as well.
    process = start(
        *flags, key, "sleep 60 > /dev/null 2>&1 & trap 'echo got TERM; kill $!; exit 0' TERM; echo held; wait; wait"
    )
    assert process.stdout is not None
    line = ""
    while line != "held\n":
        line = process.stdout.readline()
        assert line, process.communicate()
    return process


def test_a_signal_ends_the_child_and_gives_the_lock_back(start: Start, address: str) -> None:
    first = held(start, "sig", "-verbose")
    first.send_signal(signal.SIGTERM)
    stdout, stderr = first.communicate(timeout=20)
    assert (first.returncode, stderr) == (0, "")
    lines = [line for line in stdout.splitlines() if not line.startswith("Terminating child pid ")]
    assert sorted(lines) == sorted(
        ["Shutdown triggered, killing child", "got TERM", "Child terminated", "Cleanup succeeded"]
    )
    with Client(Settings(address)) as client:
        assert client.request("GET", "/v1/kv/sig/.lock").status == 404


def test_waiting_for_a_held_lock_times_out(start: Start) -> None:
    held(start, "busy")
    second = start("-timeout=300ms", "busy", "echo got it")
    assert second.communicate(timeout=20) == ("", "Shutdown triggered or timeout during lock acquisition\n")
    assert second.returncode == 1


def test_a_signal_while_waiting_ends_the_wait_and_the_session(start: Start, address: str) -> None:
    held(start, "wait")
    with Client(Settings(address)) as client:
        before = len(client.get("/v1/session/list").json())
        second = start("-verbose", "wait", "echo got it")
        assert second.stdout is not None
        index = client.get("/v1/session/list").index
        while len(client.get("/v1/session/list").json()) == before:
            index = client.get("/v1/session/list", [("index", str(index)), ("wait", "1s")]).index
        second.send_signal(signal.SIGINT)
        _, stderr = second.communicate(timeout=20)
        assert stderr == "Shutdown triggered or timeout during lock acquisition\n"
        assert second.returncode == 1
        assert len(client.get("/v1/session/list").json()) == before


def test_a_lost_session_ends_the_child(start: Start, address: str) -> None:
    first = held(start, "lost", "-verbose")
    with Client(Settings(address)) as client:
        pair = client.get("/v1/kv/lost/.lock").json_objects()[0]
        client.put(f"/v1/session/destroy/{pair['Session']}")
    stdout, _ = first.communicate(timeout=20)
    assert first.returncode == 0
    assert "Lock lost, killing child" in stdout and "got TERM" in stdout


@pytest.mark.linux
def test_nothing_that_a_shell_has_started_outlives_the_lock(start: Start) -> None:
    process = start("shell", "echo held; (sleep 60; echo no); echo no")
    assert process.stdout is not None and process.stdout.readline() == "held\n"
    process.send_signal(signal.SIGTERM)
    # This would wait for any process that can still print.
    assert process.communicate(timeout=20) == ("", "Error running handler: signal: terminated\n")


@pytest.mark.linux
def test_a_process_started_before_the_lock_command_survives_its_termination(start: Start) -> None:
    process = start("sidecar", "echo held; sleep 60", before="sleep 60 > /dev/null 2>&1 & echo $!;")
    assert process.stdout is not None
    sidecar, line = int(process.stdout.readline()), process.stdout.readline()
    assert line == "held\n"
    process.send_signal(signal.SIGTERM)
    process.communicate(timeout=20)
    os.kill(sidecar, signal.SIGTERM)


def test_a_waiter_gets_the_lock_when_it_is_released(start: Start) -> None:
    first = held(start, "next")
    second = start("next", "echo got it")
    first.send_signal(signal.SIGTERM)
    first.communicate(timeout=20)
    assert second.communicate(timeout=30) == ("got it\n", "")
    assert second.returncode == 0


@pytest.mark.gate
def test_many_processes_never_overlap(start: Start, tmp_path: Path) -> None:
    inside = tmp_path / "inside"
    log = tmp_path / "log"
    script = f"mkdir {inside} || echo OVERLAP >> {log}; echo in >> {log}; rmdir {inside}"
    processes = [start("many", script) for _ in range(6)]
    for process in processes:
        assert process.communicate(timeout=60) == ("", "")
        assert process.returncode == 0
    assert log.read_text().split() == ["in"] * 6
