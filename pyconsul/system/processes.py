"""Programs that an agent runs for somebody."""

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
async def running(
    words: Sequence[str], output: asyncio.Protocol, given: bytes = b"", environ: Mapping[str, str] | None = None
) -> AsyncIterator[asyncio.subprocess.Process]:
    """A program whose ``output`` goes there. If the block fails, it is killed with its children.

    ``given``: its input. ``environ``: its environment, by default that of this process.

    Under ``sudo`` it is another user's, and goes on: nobody waits for it then. Raises StartError.
    """
    try:
        reading, writing = os.pipe()
    except OSError as error:  # too many open files
        raise StartError(words[0], error) from error
    # A pipe of our own: a program that leaves the group may keep it open for ever, we do not.
    transport, _ = await asyncio.get_running_loop().connect_read_pipe(lambda: output, os.fdopen(reading, "rb", 0))
    try:
        starting = asyncio.ensure_future(
            asyncio.create_subprocess_exec(
                *words, stdin=asyncio.subprocess.PIPE if given else asyncio.subprocess.DEVNULL, stdout=writing,
                stderr=writing, start_new_session=True, env=environ,
            )
        )  # fmt: skip
        try:
            process = await asyncio.shield(starting)
        except asyncio.CancelledError:  # it may run already, and have children
            with contextlib.suppress(OSError, ValueError):
                await _kill(await starting)
            raise
        except (OSError, ValueError) as error:  # ValueError: a zero byte in a word
            raise StartError(words[0], error) from error
        finally:
            os.close(writing)
        if process.stdin is not None and not process.stdin.is_closing():  # it may have ended already
            process.stdin.write(given)
            process.stdin.close()  # once all is written; whoever does not read it need not
        try:
            yield process
        except BaseException:
            await _kill(process)
            raise
    finally:
        transport.close()


async def _kill(process: asyncio.subprocess.Process) -> None:
    """Ends it with its children, unless it is another user's."""
    with contextlib.suppress(PermissionError):
        with contextlib.suppress(ProcessLookupError):  # it has just ended, and the event loop has yet to learn that
            os.killpg(process.pid, signal.SIGKILL)
        await process.wait()
