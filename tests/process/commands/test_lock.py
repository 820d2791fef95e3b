"""``pyconsul lock`` with real processes and signals, against the HTTP API over a store in memory."""

import json
import os
import signal
from pathlib import Path

import pytest

from pyconsul.client.http.client import Client
from pyconsul.client.http.settings import Settings
from tests.process.commands.lock_processes import Start, address, held, start

__all__ = ["address", "start"]
pytestmark = pytest.mark.consensus

LOST = "Error! The lock was lost while the command ran"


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


@pytest.mark.parametrize("flag", ["-n=1", "-n=2", "-child-exit-code", "-once-per=1h"])
def test_a_lost_session_ends_the_child_and_is_a_failure_even_if_the_child_exits_with_0(
    start: Start, address: str, flag: str
) -> None:
    first = held(start, f"lost{flag}", "-verbose", flag)
    with Client(Settings(address)) as client:
        pairs = client.get(f"/v1/kv/lost{flag}/", [("recurse", "")]).json_objects()
        [session] = (pair["Session"] for pair in pairs if pair.get("Session"))
        client.put(f"/v1/session/destroy/{session}")
    stdout, stderr = first.communicate(timeout=20)
    assert (first.returncode, stderr) == (2, f"{LOST}\n")
    assert "Lock lost, killing child" in stdout and "got TERM" in stdout


def test_a_lost_lock_gives_exit_code_2_even_if_the_cleanup_fails_too(start: Start, address: str) -> None:
    first = held(start, "replaced")
    with Client(Settings(address)) as client:
        operations = [{"KV": {"Verb": verb, "Key": "replaced/.lock"}} for verb in ("delete", "set")]
        client.put("/v1/txn", body=json.dumps(operations).encode())
    _, stderr = first.communicate(timeout=20)
    assert first.returncode == 2 and stderr.startswith(f"{LOST}\nLock cleanup failed")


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
