"""Runs child processes: script checks, watch handlers and remote exec."""

import asyncio
import contextlib
import os
import signal
from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path

from pyconsul.codec.redact import HIDDEN, shown_program
from pyconsul.system.oserrors import exec_error
from pyconsul.system.pipes import InputPipe, OutputPipe

REAP_SECONDS = 1.0
"""How long to wait for a killed process to exit.

A process that is blocked on a hung mount, or belongs to another user, may never exit.
"""


class StartError(Exception):
    """A program could not be started. The message is worded as in Go, and has none of the arguments."""

    def __init__(self, program: str, error: Exception) -> None:
        if shown_program(program) != program and not os.path.lexists(program):
            text = f"fork/exec {HIDDEN}: no such program, and its name has a space: list each argument separately"
        else:
            text = exec_error(program, error) if isinstance(error, OSError) else f"fork/exec {program}: {error}"
        super().__init__(text)


@contextlib.asynccontextmanager
async def child_process(
    args: Sequence[str], output: asyncio.Protocol, given: bytes = b"", environ: Mapping[str, str] | None = None
) -> AsyncIterator[asyncio.subprocess.Process]:
    """Starts a program with ``start_child``, and closes its pipes at the end of the ``async with`` block.

    If the block raises or is cancelled, the program's process group is killed.
    """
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
    """Starts a program in its own process group, with its stdout and stderr going to the protocol ``output``.

    ``given`` is written to the program's stdin. ``environ`` defaults to this process's environment. With
    ``outlives_caller``, the program is not killed if this call is cancelled.

    Returns the process, and an ExitStack with the parent's ends of the pipes. The caller must close that stack, because
    a background process may keep the other ends open forever. Raises StartError if the program cannot be started.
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
    """Sends SIGKILL to the process's group. Ignores a group that has exited or is another user's, as under ``sudo``."""
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(process.pid, signal.SIGKILL)


def living_members(group: int, among: Sequence[int] | None = None) -> list[int]:
    """Returns the PIDs in a process group, excluding zombies. Without Linux's ``/proc``, the list is empty.

    ``among`` restricts the search to the given PIDs. The call blocks for a few milliseconds.
    """
    found = []
    for pid in [int(path.name) for path in Path("/proc").glob("[0-9]*")] if among is None else among:
        # The process may have exited, or be hidden from this user.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError, PermissionError):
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
    except asyncio.CancelledError:  # The program may already be running, and may have started children.
        with contextlib.suppress(OSError, ValueError):
            process = await starting
            if not outlives_caller:
                await _end(process)
        raise
    finally:
        del starting  # Break a reference cycle: the traceback of the future's exception refers to this frame.


async def _end(process: asyncio.subprocess.Process) -> None:
    kill_group(process)
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(REAP_SECONDS):
            await process.wait()
