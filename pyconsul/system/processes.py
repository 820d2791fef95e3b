"""Runs child processes: script checks, watch handlers and remote exec."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path

from pyconsul.system.oserrors import exec_error
from pyconsul.system.pipes import InputPipe, OutputPipe

REAP_SECONDS = 1.0
"""How long a killed process is waited for. One that is blocked on a hung mount, or is another user's, does not end."""


class StartError(Exception):
    """A program could not be started; the text is Go's."""

    def __init__(self, program: str, error: Exception) -> None:
        super().__init__(exec_error(program, error) if isinstance(error, OSError) else f"fork/exec {program}: {error}")


@contextlib.asynccontextmanager
async def child_process(
    args: Sequence[str], output: asyncio.Protocol, given: bytes = b"", environ: Mapping[str, str] | None = None
) -> AsyncIterator[asyncio.subprocess.Process]:
    """Runs ``start_child``, and closes the pipes after the block. If that raises, the process group is killed."""
    process, pipes = await start_child(args, output, given, environ)
    with pipes:
        try:
            yield process
        except BaseException:
            await _end(process)
            raise


async def start_child(
    args: Sequence[str],
    output: asyncio.Protocol,
    given: bytes = b"",
    environ: Mapping[str, str] | None = None,
    outlives_caller: bool = False,
) -> tuple[asyncio.subprocess.Process, contextlib.ExitStack]:
    """Starts a program in a process group of its own, with stdout and stderr going to ``output``. Raises StartError.

    Also returns our ends of the pipes, for the caller to close: a program in the background may hold its own for ever.
    ``given``: its stdin. ``environ``: its environment, by default that of this process. ``outlives_caller``: it is not
    killed if this call is cancelled.
    """
    with contextlib.ExitStack() as our_ends, contextlib.ExitStack() as its_ends:
        try:
            reading, stdout = os.pipe()
            its_ends.callback(os.close, stdout)
            our_ends.callback(OutputPipe(reading, output).close)
            stdin = asyncio.subprocess.DEVNULL
            if given:
                stdin, writing = os.pipe()
                its_ends.callback(os.close, stdin)
                our_ends.callback(InputPipe(writing, given).close)
            return await _start(args, stdin, stdout, environ, outlives_caller), our_ends.pop_all()
        except (OSError, ValueError) as error:  # ValueError: a zero byte in an argument
            raise StartError(args[0], error) from error


def kill_group(process: asyncio.subprocess.Process) -> None:
    """Sends SIGKILL to the process group, unless that has just ended, or is another user's, as under ``sudo``."""
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(process.pid, signal.SIGKILL)


def living_members(group: int, among: Sequence[int] | None = None) -> list[int]:
    """The processes of a group that are no zombies; none without Linux's ``/proc``. It blocks for a few milliseconds.

    ``among``: the IDs to look at, by default all.
    """
    found = []
    for pid in [int(path.name) for path in Path("/proc").glob("[0-9]*")] if among is None else among:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError, PermissionError):  # it has ended, or is hidden
            if os.getpgid(pid) == group and b"\nState:\tZ" not in Path(f"/proc/{pid}/status").read_bytes():
                found.append(pid)
    return found


async def _start(
    args: Sequence[str], stdin: int, stdout: int, environ: Mapping[str, str] | None, outlives_caller: bool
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
            process = await starting
            if not outlives_caller:
                await _end(process)
        raise
    finally:
        del starting  # its exception refers to this frame


async def _end(process: asyncio.subprocess.Process) -> None:
    kill_group(process)
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(REAP_SECONDS):
            await process.wait()
