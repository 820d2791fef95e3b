"""Runs script checks: the exit code of a program is the status. docs/reference/http/checks.md.

They run only if ``enable_script_checks`` or ``enable_local_script_checks`` is set. A program has the agent's user,
environment and working directory, and no input. It runs in its own process group, which is killed as a whole after the
timeout.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from pyconsul.codec.duration import format_seconds
from pyconsul.codec.utf8 import to_text
from pyconsul.local.definitions import CheckDefinition, StatusAndOutput
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING
from pyconsul.system.processes import StartError, child_process

STATUSES = {0: PASSING, 1: WARNING}
"""Status by exit code. All other codes are critical."""

_unkillable: dict[tuple[str, ...], asyncio.subprocess.Process] = {}
"""Processes that outlived their timeout because they run as another user. No second one is started meanwhile."""


async def run_script(definition: CheckDefinition, timeout_seconds: float) -> StatusAndOutput:
    return await run_program(definition.script_args, timeout_seconds, definition.output_limit)


async def run_program(args: Sequence[str], timeout_seconds: float, output_bytes_max: int) -> StatusAndOutput:
    """Runs the program and returns status and output. Never raises because of what the program does."""
    key = tuple(args)
    previous = _unkillable.pop(key, None)
    if previous is not None and previous.returncode is None:
        _unkillable[key] = previous
        return CRITICAL, f"The last run has not ended, and may not be killed: process {previous.pid}"
    output = Output(output_bytes_max)
    try:
        async with child_process(args, output) as process, asyncio.timeout(timeout_seconds):
            code = await process.wait()
            await output.ended.wait()  # its child processes may keep it open
    except StartError as error:
        return CRITICAL, str(error)
    except TimeoutError:
        if process.returncode is None:
            _unkillable[key] = process
        printed = output.text()
        return CRITICAL, f"Timed out ({format_seconds(timeout_seconds)}) running check" + (printed and f"\n\n{printed}")
    return STATUSES.get(code, CRITICAL), output.text()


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
