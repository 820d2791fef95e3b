"""Runs child processes: script checks, watch handlers and remote exec."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from collections.abc import AsyncIterator, Mapping, Sequence

from pyconsul.system.oserrors import exec_error
from pyconsul.system.pipes import InputPipe, OutputPipe


class StartError(Exception):
    """A program could not be started; the text is Go's."""

    def __init__(self, program: str, error: Exception) -> None:
        super().__init__(exec_error(program, error) if isinstance(error, OSError) else f"fork/exec {program}: {error}")


@contextlib.asynccontextmanager
async def child_process(
    args: Sequence[str], output: asyncio.Protocol, given: bytes = b"", environ: Mapping[str, str] | None = None
) -> AsyncIterator[asyncio.subprocess.Process]:
    """Starts a program, with stdout and stderr going to ``output``. If the block raises, its process group is killed.

    ``given``: its stdin. ``environ``: its environment, by default that of this process. Under ``sudo`` it belongs to
    another user and cannot be killed: it is then left running. Raises StartError.
    """
    with contextlib.ExitStack() as our_ends:  # a child that leaves the process group may hold its own open for ever
        with contextlib.ExitStack() as its_ends:
            try:
                reading, stdout = os.pipe()
                its_ends.callback(os.close, stdout)
                our_ends.callback(OutputPipe(reading, output).close)
                stdin = asyncio.subprocess.DEVNULL
                if given:
                    stdin, writing = os.pipe()
                    its_ends.callback(os.close, stdin)
                    our_ends.callback(InputPipe(writing, given).close)
                process = await _start(args, stdin, stdout, environ)
            except (OSError, ValueError) as error:  # ValueError: a zero byte in an argument
                raise StartError(args[0], error) from error
        try:
            yield process
        except BaseException:
            await _kill(process)
            raise


async def _start(
    args: Sequence[str], stdin: int, stdout: int, environ: Mapping[str, str] | None
) -> asyncio.subprocess.Process:
    starting = asyncio.ensure_future(
        asyncio.create_subprocess_exec(
            *args, stdin=stdin, stdout=stdout, stderr=stdout, start_new_session=True, env=environ
        )
    )
    try:
        return await asyncio.shield(starting)
    except asyncio.CancelledError:  # it may run already, and have children
        with contextlib.suppress(OSError, ValueError):
            await _kill(await starting)
        raise


async def _kill(process: asyncio.subprocess.Process) -> None:
    """Kills the process group, unless it is another user's."""
    with contextlib.suppress(PermissionError):
        with contextlib.suppress(ProcessLookupError):  # it has just exited, and the event loop has yet to notice
            os.killpg(process.pid, signal.SIGKILL)
        await process.wait()
