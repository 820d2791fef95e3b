"""Docker checks: run a program inside a container, through the Engine's exec API. Its exit code is the status."""

import asyncio
import os
from typing import TYPE_CHECKING
from urllib.parse import quote

import msgspec

from pyconsul.local.check_script import STATUSES, Output
from pyconsul.local.definitions import CheckDefinition, StatusAndOutput
from pyconsul.local.docker_api import versions
from pyconsul.model.catalog import CRITICAL
from pyconsul.system.lazy_import import import_in_thread

if TYPE_CHECKING:
    import aiohttp

DEFAULT_HOST = "unix:///var/run/docker.sock"
FRAME_HEADER_BYTES = 8
"""The size of the header of each output frame: one byte for the stream, three zeros, and the frame's length."""


class DockerExecError(Exception):
    """The Docker Engine returned an error."""


class Exec(msgspec.Struct, rename="pascal"):
    """An exec instance, as the Engine reports it."""

    id: str = ""
    exit_code: int | None = None


def why_not() -> str:
    """Returns why this agent cannot use a Docker Engine, or "" if it can. The Engine need not be running yet."""
    host = _host()
    return "" if host.startswith(("unix://", "tcp://")) else f"unable to parse docker host `{host}`"


def _host() -> str:
    return os.environ.get("DOCKER_HOST") or DEFAULT_HOST


async def run_docker(definition: CheckDefinition, timeout_seconds: float) -> StatusAndOutput:
    await import_in_thread("aiohttp")
    import aiohttp

    container = definition.docker_container_id
    kind, _, address = _host().partition("://")
    connector = aiohttp.UnixConnector(address) if kind == "unix" else aiohttp.TCPConnector()
    base = "http://docker" if kind == "unix" else f"http://{address.rstrip('/')}"
    output = Output(definition.output_limit)
    try:
        async with asyncio.timeout(timeout_seconds), aiohttp.ClientSession(connector=connector) as session:
            base += (await versions(session, base)).prefix
            made = await _request(
                session, "POST", f"{base}/containers/{quote(container, safe='')}/exec",
                {"AttachStdout": True, "AttachStderr": True, "Cmd": definition.script_args},
            )  # fmt: skip
            await _start(session, f"{base}/exec/{made.id}/start", output)
            ended = await _request(session, "GET", f"{base}/exec/{made.id}/json")
    except TimeoutError:
        return CRITICAL, f"exec in container {container}: the program did not end in time"
    except (DockerExecError, aiohttp.ClientError, msgspec.MsgspecError, OSError, EOFError) as error:
        return CRITICAL, f"exec failed for container {container}: {error}"
    if ended.exit_code is None:
        return CRITICAL, f"exec failed for container {container}: the engine does not tell how the program ended"
    return STATUSES.get(ended.exit_code, CRITICAL), output.text()


async def _request(session: aiohttp.ClientSession, method: str, url: str, body: object = None) -> Exec:
    async with session.request(method, url, json=body) as response:
        await _expect_success(response)
        return msgspec.json.decode(await response.read(), type=Exec)


async def _start(session: aiohttp.ClientSession, url: str, output: Output) -> None:
    """Starts an exec instance, and collects its output until the program has ended."""
    async with session.post(url, json={"Detach": False, "Tty": False}) as response:
        await _expect_success(response)
        while head := await response.content.read(FRAME_HEADER_BYTES):
            head += await response.content.readexactly(FRAME_HEADER_BYTES - len(head))
            left = int.from_bytes(head[4:], "big")
            while left and (data := await response.content.read(left)):
                output.data_received(data)
                left -= len(data)


async def _expect_success(response: aiohttp.ClientResponse) -> None:
    """Turns an error response into a DockerExecError with the Engine's message, such as "no such container"."""
    if response.status >= 300:
        message = await response.text()
        raise DockerExecError(f"status {response.status}: {message.strip()}")
