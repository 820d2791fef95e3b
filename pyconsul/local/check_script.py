"""Runs script checks, whose status is the exit code of a program. See docs/reference/http/checks.md.

They run only if ``enable_script_checks`` or ``enable_local_script_checks`` is set. A program has the agent's user,
environment and working directory, and no input. It runs in its own process group, which is killed as a whole after the
timeout. A run lasts until its output is closed. A check starts no new run while a killed run of the same command line
has not ended (``_KilledRun``).
"""

import asyncio
from collections.abc import Sequence
from contextlib import ExitStack

from pyconsul.codec.duration import format_seconds
from pyconsul.codec.utf8 import to_text
from pyconsul.local.definitions import CheckDefinition, StatusAndOutput
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING
from pyconsul.system.processes import StartError, kill_group, living_members, start_child

STATUSES = {0: PASSING, 1: WARNING}
"""Status by exit code. All other codes are critical."""

POLL_SECONDS = 0.5

_Key = tuple[object, ...]
"""Identifies a run by the event loop (which tells agents in one process apart), check ID and command line."""
_killed: dict[_Key, _KilledRun] = {}
"""The runs that were killed but have not ended yet. An entry stays even if its check is deregistered."""


async def run_script(definition: CheckDefinition, timeout_seconds: float) -> StatusAndOutput:
    return await run_program(definition, definition.script_args, timeout_seconds)


async def run_program(check: CheckDefinition, args: Sequence[str], timeout_seconds: float) -> StatusAndOutput:
    """Runs the program and returns status and output. Never raises because of what the program does."""
    key = (asyncio.get_running_loop(), check.check_id, *args)
    if key in _killed and (why := await _killed[key].wait(check, timeout_seconds)):
        return CRITICAL, why
    output = Output(check.output_limit)
    try:
        process, pipes = await start_child(args, output)
    except StartError as error:
        return CRITICAL, str(error)
    try:
        async with asyncio.timeout(timeout_seconds):
            code = await process.wait()
            await output.ended.wait()  # The program's child processes may keep its output open.
    except (TimeoutError, asyncio.CancelledError) as error:
        kill_group(process)
        _killed[key] = _KilledRun(key, check, process, output, pipes)
        if isinstance(error, asyncio.CancelledError):
            raise
        printed = output.text()
        return CRITICAL, f"Timed out ({format_seconds(timeout_seconds)}) running check" + (printed and f"\n\n{printed}")
    pipes.close()
    return STATUSES.get(code, CRITICAL), output.text()


class _KilledRun:
    """A run of a script check that was sent SIGKILL, and is tracked until it has really ended.

    A process can survive if it is blocked on a hung mount or belongs to another user. One that has left the process
    group can also keep the output open.
    """

    def __init__(
        self, key: _Key, check: CheckDefinition, process: asyncio.subprocess.Process, output: Output, pipes: ExitStack
    ) -> None:
        self._key, self._check, self._pipes = key, check, pipes
        self._members = [process.pid]
        self._group_ended = asyncio.Event()
        self._task = asyncio.create_task(self._follow(process, output))
        self._task.add_done_callback(self._forget)

    async def wait(self, check: CheckDefinition, timeout_seconds: float) -> str:
        """Waits for the killed run to end. Returns "" if it has, or after the timeout why the check cannot run yet.

        A check that was registered again waits only for the process group, not for the output to be closed.
        """
        try:
            async with asyncio.timeout(timeout_seconds):
                await (asyncio.wait([self._task]) if check is self._check else self._group_ended.wait())
        except TimeoutError:
            if self._members:
                return f"The last run has not ended, and may not be killed: process {self._members[0]}"
            return "The last run has not ended: a program that it has left in the background keeps its output open"
        return ""

    async def _follow(self, process: asyncio.subprocess.Process, output: Output) -> None:
        await process.wait()
        self._members = await asyncio.to_thread(living_members, process.pid)
        while self._members:
            await asyncio.sleep(POLL_SECONDS)
            self._members = living_members(process.pid, self._members)
        self._group_ended.set()
        await output.ended.wait()

    def _forget(self, task: asyncio.Task[None]) -> None:
        self._pipes.close()
        if _killed.get(self._key) is self:
            del _killed[self._key]


class Output(asyncio.Protocol):
    """Keeps the last bytes of a program's output."""

    def __init__(self, bytes_max: int) -> None:
        self.ended = asyncio.Event()
        self._bytes_max = bytes_max
        self._tail = b""
        self._count = 0

    def data_received(self, data: bytes) -> None:
        self._count += len(data)
        self._tail = (self._tail + data)[-self._bytes_max :]

    def connection_lost(self, error: Exception | None) -> None:
        self.ended.set()

    def text(self) -> str:
        text = to_text(self._tail)
        if self._count <= self._bytes_max:
            return text
        return f"Captured {len(self._tail)} of {self._count} bytes\n...\n{text}"
