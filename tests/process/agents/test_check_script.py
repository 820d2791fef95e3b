"""Script checks: exit codes, output, time limits, what is left of children."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import logging
import os
import signal
import subprocess
from pathlib import Path

import pytest

from pyconsul.codec.duration import SECOND
from pyconsul.local.check_runner import CheckRunner
from pyconsul.local.check_script import run_program
from pyconsul.local.definitions import CheckDefinition
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING
from pyconsul.system.clock import seeded_random
from pyconsul.system.oserrors import exit_text

LONG_S = 60.0


async def shell(text: str, timeout_s: float = LONG_S, output_bytes_max: int = 4096) -> tuple[str, str]:
    return await run_program(["/bin/sh", "-c", text], timeout_s, output_bytes_max)


@pytest.mark.parametrize(
    ("text", "status"),
    [("exit 0", PASSING), ("exit 1", WARNING), ("exit 2", CRITICAL), ("exit 255", CRITICAL), ("kill -9 $$", CRITICAL)],
)
async def test_the_exit_code_is_the_status(text: str, status: str) -> None:
    assert await shell(f"echo out; echo err >&2; {text}") == (status, "out\nerr\n")


async def test_the_end_of_a_long_output_is_shown() -> None:
    status, output = await shell("printf '%05d' 1 2 3; echo end", output_bytes_max=8)
    assert (status, output) == (PASSING, "Captured 8 of 19 bytes\n...\n0003end\n")
    status, output = await shell("yes | head -c 3000000")
    assert status == PASSING and output.startswith("Captured 4096 of 3000000 bytes\n...\n")
    assert len(output) == 4096 + len("Captured 4096 of 3000000 bytes\n...\n")


async def test_binary_output_of_a_script_is_tolerated() -> None:
    assert await shell(r"printf 'a\377b'") == (PASSING, "a�b")


@pytest.mark.parametrize(
    ("words", "why"),
    [
        (["/no/such/program"], "fork/exec /no/such/program: no such file or directory"),
        (["/"], "fork/exec /: permission denied"),
        (["a\0b"], "fork/exec a\0b: embedded null byte"),
    ],
)
async def test_a_program_that_cannot_be_started_is_critical(words: list[str], why: str) -> None:
    assert await run_program(words, LONG_S, 4096) == (CRITICAL, why)


async def test_a_script_gets_an_empty_standard_input() -> None:
    assert await shell("cat") == (PASSING, "")


async def timed_out(text: str, pids: Path) -> list[int]:
    """Runs ``text``, which writes ``pids`` first, until its time is over; with more time if it never began."""
    for timeout_s, shown in ((0.5, "500ms"), (5.0, "5s"), (LONG_S, "1m0s")):
        assert await shell(text, timeout_s) == (CRITICAL, f"Timed out ({shown}) running check")
        if pids.exists() and pids.read_text().endswith("\n"):
            return [int(pid) for pid in pids.read_text().split()]
    raise AssertionError("it never began")


async def gone(pid: int) -> None:
    """Waits until the process is no more: what was killed goes at once, but not at the same moment."""
    async with asyncio.timeout(LONG_S):
        while _lives(pid):
            await asyncio.sleep(0.01)


def _lives(pid: int) -> bool:
    with contextlib.suppress(FileNotFoundError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    return False


async def test_a_timeout_kills_the_script_and_its_children(tmp_path: Path) -> None:
    pids = tmp_path / "pids"
    for pid in await timed_out(f"sleep 1000 & echo $! $$ > {pids}; wait", pids):
        await gone(pid)


async def test_a_child_that_goes_on_with_the_output_is_waited_for(tmp_path: Path) -> None:
    pids = tmp_path / "pids"
    [pid] = await timed_out(f"sleep 1000 & echo $! > {pids}", pids)
    await gone(pid)


def open_files() -> int:
    return len(list(Path("/proc/self/fd").iterdir()))


async def test_no_descriptor_leaks_however_a_script_ends() -> None:
    async def rounds() -> None:
        await shell("true")
        await shell("sleep 1000", timeout_s=0.1)
        await shell("setsid sleep 0.5 &", timeout_s=0.1)  # leaves the group, and keeps the output open
        await run_program(["/no/such/program"], LONG_S, 4096)

    await rounds()
    before = open_files()
    await rounds()
    assert open_files() == before


async def test_a_check_that_is_ended_kills_its_program(tmp_path: Path) -> None:
    pid = tmp_path / "pid"
    task = asyncio.create_task(shell(f"echo $$ > {pid}; exec sleep 1000"))
    async with asyncio.timeout(LONG_S):
        while not pid.exists() or not pid.read_text():
            await asyncio.sleep(0.01)
    task.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await task
    await gone(int(pid.read_text()))


async def test_a_program_that_may_not_be_killed_is_not_waited_for_nor_started_twice(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(group: int, number: int) -> None:
        raise PermissionError(errno.EPERM, os.strerror(errno.EPERM))

    monkeypatch.setattr(os, "killpg", refuse)
    text = f"test -e {tmp_path}/end || exec sleep 100"
    assert await shell(text, timeout_s=0.1) == (CRITICAL, "Timed out (100ms) running check")
    status, output = await shell(text)
    why, _, pid = output.rpartition(" ")
    assert (status, why) == (CRITICAL, "The last run has not ended, and may not be killed: process")
    (tmp_path / "end").touch()
    os.kill(int(pid), signal.SIGKILL)
    while (result := await shell(text)) == (status, output):
        await asyncio.sleep(0.01)
    assert result == (PASSING, "")


async def test_the_runner_runs_it_at_its_interval() -> None:
    results: asyncio.Queue[tuple[str, str, str]] = asyncio.Queue()

    async def report(check_id: str, status: str, output: str) -> None:
        await results.put((check_id, status, output))

    definition = CheckDefinition(check_id="s", script_args=["/bin/sh", "-c", "echo warm; exit 1"], interval_ns=SECOND)
    runner = CheckRunner(report, seeded_random(1), logging.getLogger("agent"))
    runner.follow("s", definition)
    try:
        assert await asyncio.wait_for(results.get(), LONG_S) == ("s", WARNING, "warm\n")
    finally:
        await runner.close()


async def test_a_check_goes_on_when_files_run_short(monkeypatch: pytest.MonkeyPatch) -> None:
    def none_left() -> tuple[int, int]:
        raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))

    monkeypatch.setattr(os, "pipe", none_left)
    assert await run_program(["true"], 5.0, 100) == (CRITICAL, "fork/exec true: too many open files")


async def test_a_script_that_is_there_says_what_is_missing(tmp_path: Path) -> None:
    script = tmp_path / "script"
    for first, hint in (
        (b"#!/bin/sh\r\nexit 0\r\n", f"the script has Windows line ends: sed -i 's/\\r$//' {script}"),
        (b"#!/no/such/shell\n", "its first line names a program that is not there: #!/no/such/shell"),
    ):
        script.write_bytes(first)
        script.chmod(0o755)
        reason = f"fork/exec {script}: no such file or directory: {hint}"
        assert await run_program([str(script)], 5.0, 100) == (CRITICAL, reason)


def test_a_shell_that_cannot_start_a_script_from_windows(tmp_path: Path) -> None:
    script = tmp_path / "script"
    for text, why in (
        ("#!/bin/sh\r\nexit 0\r\n", f"exit status 127: the script has Windows line ends: sed -i 's/\\r$//' {script}"),
        ("#!/bin/sh\nexit 127\n", "exit status 127"),
    ):
        script.write_bytes(text.encode())
        script.chmod(0o755)
        command = f"{script} now"
        code = subprocess.run(["/bin/sh", "-c", command], stderr=subprocess.DEVNULL, check=False).returncode
        assert exit_text(code, command) == why


async def test_a_timeout_keeps_what_was_printed() -> None:
    for timeout_s in (0.1, 1.0, LONG_S):  # with more time if it never began
        status, output = await shell("echo waiting; exec sleep 100", timeout_s)
        if not output.endswith("running check"):
            break
    assert status == CRITICAL and output.endswith(") running check\n\nwaiting\n")
