"""Remote exec: runs the commands that ``pyconsul exec`` stores in the KV store. Disabled by default.

The event ``_rexec`` announces a job; its payload names a key prefix and a session. ``PREFIX/SESSION/job`` holds the
command. This node writes its results to ``NODE/ack``, ``NODE/out/00000``, … and ``NODE/exit`` beside it. The session
locks these keys, so they are deleted with it.

With ``disable_remote_exec`` off, anybody who can write keys and fire events can run commands as the agent's user.
"""

import asyncio
import logging
from base64 import b64decode
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path

import msgspec

from pyconsul.errors import DecodeError, PyconsulError
from pyconsul.local.events import concerns
from pyconsul.model.user_event import EVENT_PREFIX, decode_user_event
from pyconsul.state.fsm.commands import Command, KVLock
from pyconsul.system.log import pairs
from pyconsul.system.processes import StartError, child_process
from pyconsul.system.retry import RetryPolicy

EVENT_NAME = EVENT_PREFIX + "_rexec"
SHELL = "/bin/sh"

JOBS_MAX = 16
"""The most jobs that run at once. Further ones are rejected and logged."""
OUTPUT_PIECE_BYTES = 4096
OUTPUT_PAUSE_SECONDS = 0.5
"""A job's output is written to the KV store when it reaches ``OUTPUT_PIECE_BYTES``, or has paused for this long."""
SPEC_TRIES_MAX = 10
SPEC_RETRY = RetryPolicy(0.2)
"""The delay between attempts to read a job, whose event may arrive before its key has been replicated."""
HEARTBEAT_SECONDS = 1.0
NOT_STARTED_CODE = 127


class Announcement(msgspec.Struct):
    """The payload of a remote exec event, which says where in the KV store the job is."""

    Prefix: str
    Session: str


class Job(msgspec.Struct):
    """A command or script to run. ``Wait`` is how long the caller waits for the next heartbeat, in nanoseconds."""

    Command: str = ""
    Args: list[str] | None = None
    Script: str | None = None
    Wait: int = 0


class _SessionGone(Exception):
    """The caller's session was invalidated, so nobody waits for the result."""


class RemoteExec:
    """The runner of the remote exec jobs that user events announce to this node.

    ``read_key`` returns a KV value or None, and ``write`` applies a command through Raft. Both raise PyconsulError.
    """

    def __init__(
        self,
        node: str,
        read_key: Callable[[str], Awaitable[bytes | None]],
        write: Callable[[Command[bool]], Awaitable[bool]],
        logger: logging.Logger,
    ) -> None:
        self._node = node
        self._read_key = read_key
        self._write = write
        self._logger = logger
        self._running = 0

    async def receive(self, event: bytes, lamport_time: int, services: Mapping[str, list[str]]) -> None:
        """Runs the job that an event announces, if the event's filters match this node.

        ``services`` has the tags of this node's services, by service ID.
        """
        try:
            announced = decode_user_event(event, lamport_time)
            if not concerns(announced, self._node, services):
                return
        except DecodeError:  # An event that cannot be decoded comes from some other program.
            return
        await self._start(announced.payload)

    async def _start(self, payload: bytes) -> None:
        """Runs the job that an event's payload names, unless too many are running. Errors are logged."""
        try:
            announced = msgspec.json.decode(payload, type=Announcement)
        except msgspec.MsgspecError as error:
            self._logger.error("failed to decode remote exec event", extra=pairs(error=error))
            return
        if self._running >= JOBS_MAX:
            self._logger.error("remote exec refused: too many at once", extra=pairs(session=announced.Session))
            return
        self._running += 1
        try:
            await self._run(announced)
        except _SessionGone:
            self._logger.info("remote exec ended early: its session has ended", extra=pairs(session=announced.Session))
        except PyconsulError as error:
            self._logger.error("remote exec failed", extra=pairs(session=announced.Session, error=error))
        finally:
            self._running -= 1

    async def _run(self, announced: Announcement) -> None:
        folder = f"{announced.Prefix}/{announced.Session}"
        job = await self._job(f"{folder}/job")
        if job is None:
            return
        results = _ResultWriter(self._write, f"{folder}/{self._node}", announced.Session)
        await results.put("ack", b"")
        self._logger.info("remote exec starts", extra=pairs(session=announced.Session))
        code = await self._execute(job, results)
        await results.put("exit", str(code).encode())

    async def _job(self, key: str) -> Job | None:
        for _ in range(SPEC_TRIES_MAX):
            value = await self._read_key(key)
            if value is not None:
                try:
                    return msgspec.json.decode(value, type=Job)
                except msgspec.MsgspecError as error:
                    self._logger.error("failed to decode remote exec job", extra=pairs(key=key, error=error))
                    return None
            await asyncio.sleep(SPEC_RETRY.delay())
        self._logger.error("remote exec job not found", extra=pairs(key=key))
        return None

    async def _execute(self, job: Job, results: _ResultWriter) -> int:
        import tempfile  # This module is slow to import.

        stream = asyncio.StreamReader()
        with tempfile.TemporaryDirectory(prefix="pyconsul-exec-") as folder:
            try:
                args = _args(job, Path(folder))
                async with child_process(args, asyncio.StreamReaderProtocol(stream)) as process:
                    await _copy_output(stream, results)
                    return await process.wait()
            except (StartError, OSError, ValueError) as error:
                await results.output(f"failed to start: {error}".encode())
                return NOT_STARTED_CODE


class _ResultWriter:
    """Writes this node's results of one job to the KV store."""

    def __init__(self, write: Callable[[Command[bool]], Awaitable[bool]], folder: str, session: str) -> None:
        self._write = write
        self._folder = folder
        self._session = session
        self._pieces = 0

    async def put(self, name: str, value: bytes) -> None:
        command = KVLock(f"{self._folder}/{name}".encode(), value, 0, self._session)
        if await self._write(command) is not True:
            raise _SessionGone

    async def output(self, piece: bytes) -> None:
        """Writes the next chunk of the job's output to the KV store. An empty chunk is a heartbeat."""
        number, self._pieces = self._pieces, self._pieces + 1
        await self.put(f"out/{number:05x}", piece)


async def _copy_output(stream: asyncio.StreamReader, results: _ResultWriter) -> None:
    """Copies a job's output to the KV store in chunks until EOF, and sends heartbeats while there is no output."""
    piece, ended = b"", False
    reading = asyncio.ensure_future(stream.read(OUTPUT_PIECE_BYTES))
    try:
        while not ended:
            pause_seconds = OUTPUT_PAUSE_SECONDS if piece else HEARTBEAT_SECONDS
            await asyncio.wait([reading], timeout=pause_seconds)
            quiet = not reading.done()
            if not quiet:
                data = reading.result()
                piece += data
                ended = not data
                if not ended:
                    reading = asyncio.ensure_future(stream.read(OUTPUT_PIECE_BYTES))
            if piece and (quiet or ended or len(piece) >= OUTPUT_PIECE_BYTES):
                await results.output(piece)
                piece = b""
            elif quiet:
                await results.output(b"")
    finally:
        reading.cancel()


def _args(job: Job, folder: Path) -> list[str]:
    """Returns a job's command line, after writing its script, if any, into ``folder``. Raises OSError or ValueError."""
    if job.Script is not None:
        path = folder / "script"
        path.write_bytes(b64decode(job.Script, validate=True))
        path.chmod(0o700)
        return [SHELL, str(path)]
    if job.Args:
        return job.Args
    return [SHELL, "-c", job.Command]
