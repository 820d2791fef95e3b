"""Serves Docker's plugin protocol on a Unix socket. Each call is ``POST /CALL``, with JSON in both directions."""

import asyncio
import json
import logging
from collections.abc import Callable
from pathlib import Path

from aiohttp import web
from msgspec import to_builtins

from pyconsul.docker_network.driver import CONSTANT_RESPONSES, Driver
from pyconsul.docker_network.overlay.changes import PluginRestartedError
from pyconsul.docker_network.report import CALL, Findings
from pyconsul.errors import PyconsulError, RetryError, StorageError
from pyconsul.system.log import pairs

TIMEOUT_SECONDS = 9.0
"""The timeout of a driver call, after which the ``docker`` command gets an error.

Docker's own timeout is much longer.
"""
TYPE = "application/vnd.docker.plugins.v1.1+json"

logger = logging.getLogger("docker-network")


class Plugin:
    """The HTTP server that receives Docker's plugin calls and dispatches them to ``driver``.

    If ``driver`` is None, the calls that need it are refused. ``activated`` is called whenever a Docker Engine
    starts.
    """

    def __init__(self, path: Path, driver: Driver | None, activated: Callable[[], None], findings: Findings) -> None:
        self._path = path
        self._driver = driver
        self._activated = activated
        self._findings = findings
        app = web.Application()
        app.router.add_post("/{call}", self._handle)
        self._runner = web.AppRunner(app, access_log=None)

    async def start(self) -> None:
        """Starts listening on the plugin's Unix socket. Raises StorageError if the socket cannot be created."""
        try:
            await asyncio.to_thread(self._path.parent.mkdir, parents=True, exist_ok=True)
            await self._runner.setup()
            await web.UnixSite(self._runner, str(self._path)).start()
            await asyncio.to_thread(self._path.chmod, 0o600)
        except OSError as error:
            raise StorageError(f"cannot listen at {self._path}: {error}") from error

    async def stop(self) -> None:
        await self._runner.cleanup()

    async def _handle(self, request: web.Request) -> web.Response:
        name = request.match_info["call"]
        body = json.loads(await request.read() or b"null")
        if name == "Plugin.Activate":
            self._activated()
        status, answer = 200, to_builtins(self._findings.report()) if name == CALL else CONSTANT_RESPONSES.get(name)
        if answer is None:
            try:
                answer = await self._call(name, body)
                self._findings.call_ended(name, None)
            except PyconsulError as error:
                self._findings.call_ended(name, error)
                status, answer = _error(str(error))
        logger.debug("Called", extra=pairs(call=name, body=json.dumps(body), answer=json.dumps(answer)))
        return web.Response(status=status, text=json.dumps(answer), content_type=TYPE)

    async def _call(self, name: str, body: object) -> dict[str, object]:
        if self._driver is None:
            raise RetryError("the plugin of pyconsul is being removed from this host")
        if name not in self._driver.calls:
            raise web.HTTPNotFound
        if not isinstance(body, dict):  # the engine retries without the body after a restart of the plugin
            raise PluginRestartedError
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                return await self._driver.calls[name](body)
        except TimeoutError:
            raise RetryError("pyconsul does not answer in time: try again") from None


def _error(text: str) -> tuple[int, dict[str, object]]:
    """Builds an error response, with the message in two fields, since network and IPAM drivers use different ones."""
    return 400, {"Err": text, "Error": text}
