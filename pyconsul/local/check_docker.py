"""Docker checks: a program inside a container, by the engine's exec API. Its exit code is the status."""

from __future__ import annotations

import asyncio
import os
from typing import TYPE_CHECKING
from urllib.parse import quote

import msgspec

from pyconsul.local.check_script import STATUSES, Output
from pyconsul.local.definitions import CheckDefinition, Result
from pyconsul.local.docker_api import versions
from pyconsul.model.catalog import CRITICAL
from pyconsul.system.libraries import load

if TYPE_CHECKING:
    import aiohttp

DEFAULT_HOST = "unix:///var/run/docker.sock"
FRAME_HEAD_BYTES = 8
"""Before each piece of output: the stream, three zeros, the length."""


class EngineError(Exception):
    """The engine did not do what it was asked for."""


class Exec(msgspec.Struct, rename="pascal"):
    """A program in a container, as the engine tells of it."""

    id: str = ""
    exit_code: int | None = None


def why_not() -> str:
    """Why this agent cannot ask an engine; "" if it can. An engine that is not there yet may come."""
    host = _host()
    return "" if host.startswith(("unix://", "tcp://")) else f"unable to parse docker host `{host}`"


def _host() -> str:
    return os.environ.get("DOCKER_HOST") or DEFAULT_HOST


async def run_docker(definition: CheckDefinition, timeout_s: float) -> Result:
    await load("aiohttp")
    import aiohttp

    container = definition.docker_container_id
    kind, _, place = _host().partition("://")
    connector = aiohttp.UnixConnector(place) if kind == "unix" else aiohttp.TCPConnector()
    base = "http://docker" if kind == "unix" else f"http://{place.rstrip('/')}"
    output = Output(definition.output_limit)
    try:
        async with asyncio.timeout(timeout_s), aiohttp.ClientSession(connector=connector) as session:
            base += (await versions(session, base)).prefix
            made = await _ask(
                session, "POST", f"{base}/containers/{quote(container, safe='')}/exec",
                {"AttachStdout": True, "AttachStderr": True, "Cmd": definition.script_args},
            )  # fmt: skip
            await _start(session, f"{base}/exec/{made.id}/start", output)
            ended = await _ask(session, "GET", f"{base}/exec/{made.id}/json")
    except TimeoutError:
        return CRITICAL, f"exec in container {container}: the program did not end in time"
    except (EngineError, aiohttp.ClientError, msgspec.MsgspecError, OSError, EOFError) as error:
        return CRITICAL, f"exec failed for container {container}: {error}"
    if ended.exit_code is None:
        return CRITICAL, f"exec failed for container {container}: the engine does not tell how the program ended"
    return STATUSES.get(ended.exit_code, CRITICAL), output.text()


async def _ask(session: aiohttp.ClientSession, method: str, url: str, body: object = None) -> Exec:
    async with session.request(method, url, json=body) as answer:
        await _expect_success(answer)
        return msgspec.json.decode(await answer.read(), type=Exec)


async def _start(session: aiohttp.ClientSession, url: str, output: Output) -> None:
    """Runs the program; returns when it has ended."""
    async with session.post(url, json={"Detach": False, "Tty": False}) as answer:
        await _expect_success(answer)
        while head := await answer.content.read(FRAME_HEAD_BYTES):
            head += await answer.content.readexactly(FRAME_HEAD_BYTES - len(head))
            left = int.from_bytes(head[4:], "big")
            while left and (data := await answer.content.read(left)):
                output.data_received(data)
                left -= len(data)


async def _expect_success(answer: aiohttp.ClientResponse) -> None:
    """Raises EngineError with the engine's words: no such container, container is paused."""
    if answer.status >= 300:
        told = await answer.text()
        raise EngineError(f"status {answer.status}: {told.strip()}")
