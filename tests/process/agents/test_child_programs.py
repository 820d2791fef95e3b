"""Programs that an agent runs end with their children, whenever nobody wants them any more."""

import asyncio
import os
from pathlib import Path
from typing import Any

import pytest

from pyconsul.net.loop import loop_factory
from pyconsul.system import processes
from pyconsul.system.processes import child_process

LIMIT_S = 30.0


def is_alive(pid: int) -> bool:
    try:
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except FileNotFoundError, ProcessLookupError:
        return False
    return state != "Z"


async def until(what: Any) -> None:
    async with asyncio.timeout(LIMIT_S):
        while not what():
            await asyncio.sleep(0.01)


@pytest.mark.skipif(not Path("/proc/self/stat").exists(), reason="looks at processes as Linux shows them")
async def test_a_cancellation_during_the_start_leaves_no_process(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pids, start, is_told = tmp_path / "pids", asyncio.create_subprocess_exec, asyncio.Event()

    async def slow_start(*words: str, **options: Any) -> asyncio.subprocess.Process:
        process = await start(*words, **options)
        await is_told.wait()
        return process

    monkeypatch.setattr(asyncio, "create_subprocess_exec", slow_start)

    async def work() -> None:
        script = f"sleep 600 & echo $! $$ > {pids}.new; mv {pids}.new {pids}; wait"
        async with child_process(["/bin/sh", "-c", script], asyncio.Protocol()):
            raise AssertionError("it was cancelled before")

    task = asyncio.create_task(work())
    await until(pids.exists)
    task.cancel()
    await asyncio.sleep(0)
    is_told.set()
    with pytest.raises(asyncio.CancelledError):
        await task
    for pid in map(int, pids.read_text().split()):
        await until(lambda pid=pid: not is_alive(pid))


async def test_a_program_that_ends_just_before_it_is_killed_is_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    def too_late(group: int, number: int) -> None:
        os.kill(group, number)
        raise ProcessLookupError

    monkeypatch.setattr(os, "killpg", too_late)
    monkeypatch.setattr(processes, "REAP_SECONDS", LIMIT_S)
    with pytest.raises(TimeoutError):
        async with child_process(["sleep", "600"], asyncio.Protocol()) as process:
            raise TimeoutError
    assert process.returncode is not None


async def test_an_exception_propagates_without_waiting_for_an_unkillable_child(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "killpg", lambda group, number: None)
    monkeypatch.setattr(processes, "REAP_SECONDS", 0.01)
    with pytest.raises(LookupError):
        async with asyncio.timeout(LIMIT_S), child_process(["sleep", "600"], asyncio.Protocol()) as process:
            raise LookupError
    process.kill()
    await process.wait()


@pytest.mark.parametrize(
    ("script", "printed"),
    [("true", b""), ("head -c 3", b"xxx"), ("exec <&-; echo closed", b"closed\n"), ("cat /dev/stdin", b"x" * 300_000)],
    ids=["none of it", "some of it", "closes it", "all of it, by its path"],
)
def test_a_child_that_reads_none_some_or_all_of_its_stdin_causes_no_error(script: str, printed: bytes) -> None:
    errors: list[object] = []

    async def run() -> tuple[bytes, int]:
        asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
        output = asyncio.StreamReader()
        protocol = asyncio.StreamReaderProtocol(output)
        async with child_process(["/bin/sh", "-c", script], protocol, b"x" * 300_000) as process:
            return await output.read(), await process.wait()

    with asyncio.Runner(loop_factory=loop_factory()) as runner:
        assert runner.run(run()) == (printed, 0)
    assert errors == []
