"""Runs child processes: script checks, watch handlers and remote exec."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from collections.abc import AsyncIterator, Mapping, Sequence

from pyconsul.system.oserrors import exec_error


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
    try:
        reading, writing = os.pipe()
    except OSError as error:  # too many open files
        raise StartError(args[0], error) from error
    # Our own pipe, so that we can close it: a child that leaves the process group may hold it open for ever.
    transport, _ = await asyncio.get_running_loop().connect_read_pipe(lambda: output, os.fdopen(reading, "rb", 0))
    try:
        starting = asyncio.ensure_future(
            asyncio.create_subprocess_exec(
                *args, stdin=asyncio.subprocess.PIPE if given else asyncio.subprocess.DEVNULL, stdout=writing,
                stderr=writing, start_new_session=True, env=environ,
            )
        )  # fmt: skip
        try:
            process = await asyncio.shield(starting)
        except asyncio.CancelledError:  # it may run already, and have children
            with contextlib.suppress(OSError, ValueError):
                await _kill(await starting)
            raise
        except (OSError, ValueError) as error:  # ValueError: a zero byte in an argument
            raise StartError(args[0], error) from error
        finally:
            os.close(writing)
        if process.stdin is not None and not process.stdin.is_closing():  # it may have exited already
            process.stdin.write(given)
            process.stdin.close()  # after the buffer is written; the child need not read it
        try:
            yield process
        except BaseException:
            await _kill(process)
            raise
    finally:
        transport.close()


async def _kill(process: asyncio.subprocess.Process) -> None:
    """Kills the process group, unless it is another user's."""
    with contextlib.suppress(PermissionError):
        with contextlib.suppress(ProcessLookupError):  # it has just exited, and the event loop has yet to notice
            os.killpg(process.pid, signal.SIGKILL)
        await process.wait()
