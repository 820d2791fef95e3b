"""Script checks: exit codes, output, time limits, what is left of children."""

import asyncio
import contextlib
import errno
import logging
import os
import signal
import subprocess
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from pyconsul.codec.duration import SECOND
from pyconsul.local import check_script
from pyconsul.local.check_runner import CheckRunner
from pyconsul.local.check_script import run_script
from pyconsul.local.definitions import CheckDefinition
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING
from pyconsul.system.oserrors import exit_text
from pyconsul.system.processes import living_members, start_child
from tests.support.seeds import seeded_random

LONG_S = 60.0
EDITOR = "perl -pi -e" if sys.platform == "darwin" else "sed -i"


def shell_check(text: str, check_id: str = "", output_bytes_max: int = 0) -> CheckDefinition:
    return CheckDefinition(check_id=check_id, script_args=["/bin/sh", "-c", text], output_max_bytes=output_bytes_max)


async def program(args: list[str]) -> tuple[str, str]:
    return await run_script(CheckDefinition(script_args=args), LONG_S)


async def shell(text: str, timeout_s: float = LONG_S, output_bytes_max: int = 0) -> tuple[str, str]:
    return await run_script(shell_check(text, "", output_bytes_max), timeout_s)


async def killed_runs_end() -> None:
    async with asyncio.timeout(LONG_S):
        while check_script._killed:
            await asyncio.sleep(0.01)


@pytest.fixture(autouse=True)
async def _nothing_stays() -> AsyncIterator[None]:
    yield
    await killed_runs_end()


@pytest.mark.parametrize(
    ("text", "status"),
    [("exit 0", PASSING), ("exit 1", WARNING), ("exit 2", CRITICAL), ("exit 255", CRITICAL), ("kill -9 $$", CRITICAL)],
)
async def test_exit_code_0_is_passing_1_is_warning_and_any_other_is_critical(text: str, status: str) -> None:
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
        (["a -pb"], "fork/exec hidden: no such program, and its name has a space: list each argument separately"),
        (["/"], "fork/exec /: permission denied"),
        (["a\0b"], "fork/exec a\0b: embedded null byte"),
    ],
)
async def test_a_program_that_cannot_be_started_is_critical(words: list[str], why: str) -> None:
    assert await program(words) == (CRITICAL, why)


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
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    return False


@pytest.mark.linux
async def test_a_timeout_kills_the_script_and_its_children(tmp_path: Path) -> None:
    pids = tmp_path / "pids"
    for pid in await timed_out(f"sleep 1000 & echo $! $$ > {pids}; wait", pids):
        await gone(pid)


@pytest.mark.linux
async def test_a_background_child_that_keeps_the_output_open_times_out_and_is_killed(tmp_path: Path) -> None:
    pids = tmp_path / "pids"
    [pid] = await timed_out(f"sleep 1000 & echo $! > {pids}", pids)
    await gone(pid)


def open_files() -> int:
    return len(list(Path("/proc/self/fd").iterdir()))


@pytest.mark.linux
async def test_no_descriptor_leaks_however_a_script_ends() -> None:
    async def rounds() -> None:
        await shell("true")
        await shell("sleep 1000", timeout_s=0.1)
        await shell("setsid sleep 0.5 &", timeout_s=0.1)  # leaves the group, and keeps the output open
        await program(["/no/such/program"])
        await killed_runs_end()

    await rounds()
    before = open_files()
    await rounds()
    assert open_files() == before


@pytest.mark.linux
async def test_a_check_that_is_ended_kills_its_program(tmp_path: Path) -> None:
    pid = tmp_path / "pid"
    await gone(await cancelled_run(shell_check(f"echo $$ > {pid}; exec sleep 1000"), pid))


async def written_pid(path: Path) -> int:
    async with asyncio.timeout(LONG_S):
        while not path.exists() or not path.read_text().endswith("\n"):
            await asyncio.sleep(0.01)
    return int(path.read_text())


async def cancelled_run(check: CheckDefinition, pid: Path) -> int:
    """Ends a run as a deregistration does, once it has written ``pid``."""
    has_started = asyncio.Event()

    async def start(*arguments: Any) -> object:
        child = await start_child(*arguments)
        has_started.set()
        return child

    with mock.patch.object(check_script, "start_child", start):
        task = asyncio.create_task(run_script(check, LONG_S))
        await asyncio.wait_for(has_started.wait(), LONG_S)
    number = await written_pid(pid)
    task.cancel()
    done, _ = await asyncio.wait([task], timeout=LONG_S)
    assert done
    return number


def refuse(group: int, number: int) -> None:
    raise PermissionError(errno.EPERM, os.strerror(errno.EPERM))


@pytest.mark.parametrize("killpg", [refuse, lambda group, number: None], ids=["another user's", "blocked"])
@pytest.mark.linux
async def test_a_program_that_cannot_be_killed_is_not_waited_for_nor_started_twice(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, killpg: object
) -> None:
    monkeypatch.setattr(os, "killpg", killpg)
    text = f"test -e {tmp_path}/end || exec sleep 1000"
    assert await shell(text, timeout_s=0.1) == (CRITICAL, "Timed out (100ms) running check")
    status, output = await shell(text, timeout_s=0.1)
    why, _, pid = output.rpartition(" ")
    assert (status, why) == (CRITICAL, "The last run has not ended, and may not be killed: process")
    (tmp_path / "end").touch()
    os.kill(int(pid), signal.SIGKILL)
    assert await shell(text) == (PASSING, "")


@pytest.mark.parametrize("redirection", ["", ">/dev/null 2>&1"])
@pytest.mark.linux
async def test_a_blocked_child_of_a_shell_holds_up_only_its_own_check(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, redirection: str
) -> None:
    monkeypatch.setattr(os, "killpg", os.kill)
    text = f"test -e {tmp_path}/pid && exit; sleep 1000 {redirection} & echo $! > {tmp_path}/pid; wait"
    pid = await cancelled_run(shell_check(text, "a"), tmp_path / "pid")
    async with asyncio.timeout(LONG_S):
        while not (result := await run_script(shell_check(text, "a"), 0.1))[1].endswith(f" {pid}"):
            assert result[0] == CRITICAL
    assert await run_script(shell_check(text, "b"), LONG_S) == (PASSING, "")
    assert await run_script(shell_check("true", "a"), LONG_S) == (PASSING, "")
    os.kill(pid, signal.SIGKILL)
    assert await run_script(shell_check(text, "a"), LONG_S) == (PASSING, "")


@pytest.mark.linux
async def test_a_daemon_with_the_output_open_holds_up_its_check_until_that_is_registered_anew(tmp_path: Path) -> None:
    daemon = f"echo $$ > {tmp_path}/pid; until test -e {tmp_path}/go; do sleep 0.01; done; "
    daemon += f"echo more; echo $$ > {tmp_path}/wrote; exec sleep 1000"
    text = f"test -e {tmp_path}/pid || setsid sh -c '{daemon}' &"
    check = shell_check(text)
    pid = await cancelled_run(check, tmp_path / "pid")
    async with asyncio.timeout(LONG_S):
        while "in the background" not in (result := await run_script(check, 0.1))[1]:
            assert result[0] == CRITICAL
    assert await run_script(shell_check(text), LONG_S) == (PASSING, "")
    (tmp_path / "go").touch()
    assert await written_pid(tmp_path / "wrote") == pid
    os.kill(pid, signal.SIGKILL)
    assert await run_script(check, LONG_S) == (PASSING, "")


@pytest.mark.parametrize("start", ["", "setsid"])
@pytest.mark.parametrize(("code", "status"), [(0, PASSING), (2, CRITICAL)])
@pytest.mark.linux
async def test_a_daemon_with_redirected_output_is_neither_waited_for_nor_killed(
    start: str, code: int, status: str
) -> None:
    check = shell_check(f"{start} sleep 1000 >/dev/null 2>&1 & echo $!; exit {code}")
    for found, pid in [await run_script(check, LONG_S) for _ in range(2)]:
        assert found == status and _lives(int(pid))
        os.kill(int(pid), signal.SIGKILL)


@pytest.mark.linux
async def test_a_zombie_does_not_count_as_a_living_member_of_its_process_group() -> None:
    with subprocess.Popen(["sleep", "1000"], start_new_session=True) as process:
        assert living_members(process.pid) == [process.pid]
        process.kill()
        await gone(process.pid)
        assert living_members(process.pid) == []


async def test_the_check_runner_runs_a_script_check_and_reports_its_result() -> None:
    results: asyncio.Queue[tuple[str, str, str]] = asyncio.Queue()

    async def report(check_id: str, status: str, output: str, *_: object) -> None:
        await results.put((check_id, status, output))

    definition = CheckDefinition(check_id="s", script_args=["/bin/sh", "-c", "echo warm; exit 1"], interval_ns=SECOND)
    runner = CheckRunner(report, seeded_random(1), logging.getLogger("agent"))
    runner.follow("s", definition)
    try:
        assert await asyncio.wait_for(results.get(), LONG_S) == ("s", WARNING, "warm\n")
    finally:
        await runner.close()


async def test_a_script_check_is_critical_when_file_descriptors_run_out(monkeypatch: pytest.MonkeyPatch) -> None:
    def none_left() -> tuple[int, int]:
        raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))

    monkeypatch.setattr(os, "pipe", none_left)
    assert await program(["true"]) == (CRITICAL, "fork/exec true: too many open files")


async def test_start_error_of_a_script_names_windows_line_ends_or_a_missing_interpreter(tmp_path: Path) -> None:
    script = tmp_path / "script"
    for first, hint in (
        (b"#!/bin/sh\r\nexit 0\r\n", f"the script has Windows line ends: {EDITOR} 's/\\r$//' {script}"),
        (b"#!/no/such/shell\n", "its first line names a program that is not there: #!/no/such/shell"),
    ):
        script.write_bytes(first)
        script.chmod(0o755)
        reason = f"fork/exec {script}: no such file or directory: {hint}"
        assert await program([str(script)]) == (CRITICAL, reason)


def test_only_a_shell_failure_caused_by_crlf_gets_a_line_ending_hint(tmp_path: Path) -> None:
    script = tmp_path / "script"
    for text, mode, hint in (
        ("#!/bin/sh\r\nexit 0\r\n", 0o755, f": the script has Windows line ends: {EDITOR} 's/\\r$//' {script}"),
        ("#!/bin/sh\r\nexit 0\r\n", 0o644, ""),
        ("#!/bin/sh\nexit 126\n", 0o755, ""),
        ("#!/bin/sh\nexit 127\n", 0o755, ""),
    ):
        script.write_bytes(text.encode())
        script.chmod(mode)
        command = f"{script} now"
        code = subprocess.run(["/bin/sh", "-c", command], stderr=subprocess.DEVNULL, check=False).returncode
        assert exit_text(code, command) == f"exit status {code}{hint}"


@pytest.mark.linux
def test_a_program_that_a_signal_without_a_name_has_killed_is_reported() -> None:
    assert exit_text(-(signal.SIGRTMIN + 1)).startswith("signal: ")


async def test_a_timeout_keeps_what_was_printed() -> None:
    for timeout_s in (0.1, 1.0, LONG_S):  # with more time if it never began
        status, output = await shell("echo waiting; exec sleep 100", timeout_s)
        if not output.endswith("running check"):
            break
    assert status == CRITICAL and output.endswith(") running check\n\nwaiting\n")


def test_a_script_that_runs_despite_its_windows_line_ends_and_exits_with_126_gets_no_hint(tmp_path: Path) -> None:
    script = tmp_path / "script"
    script.write_bytes(b"#!/usr/bin/perl -w\r\nexit 126;\r\n")
    script.chmod(0o700)
    assert exit_text(126, str(script)) == "exit status 126"
