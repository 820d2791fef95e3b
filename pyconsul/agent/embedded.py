"""``pyconsul.Server``: a server agent inside another program, without signal handlers and without a log of its own.

Its log messages go to the loggers below ``agent``, which the program may configure like all others.
"""

from __future__ import annotations

import asyncio
import json
import logging
import threading
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from pathlib import Path
from typing import Any

from pyconsul.agent.node_id import FILE_NAME, setup_node_id
from pyconsul.agent.server_agent import ServerAgent
from pyconsul.agent.validation import check_after_banner, check_before_banner
from pyconsul.codec.host_port import join_host_port
from pyconsul.config.build import load
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.config.sources import HCL_FLAG
from pyconsul.errors import ConfigError, PyconsulError
from pyconsul.net.loop import loop_factory
from pyconsul.storage.text_file import TextFile

logging.getLogger("agent").addHandler(logging.NullHandler())  # otherwise Python prints warnings on stderr


class Server:
    """One server of a cluster. ``async with`` runs it on the current event loop, ``with`` in a thread of its own.

    - ``data_dir``: where everything is stored, across restarts.
    - ``node``: its name, by default that of the host. Several servers on one host need different ones.
    - ``bind``: the address for other servers. ``client``: addresses of the HTTP API, by default the same one.
    - ``expect``: the number of servers that elect the first leader together. ``join``: addresses of others.
    - ``http_port``, ``server_port``, ``serf_port``: several servers on one address need different ones, also for DNS
      (``config={"ports": {"dns": 8601}}``).
    - ``config``: any other keys of a configuration file.

    It stops without leaving the cluster, so that it comes back as the same server.
    """

    def __init__(
        self,
        data_dir: str | Path,
        *,
        node: str = "",
        bind: str = "127.0.0.1",
        client: str = "",
        expect: int = 1,
        join: Sequence[str] = (),
        http_port: int = 8500,
        server_port: int = 8300,
        serf_port: int = 8301,
        ui: bool = False,
        config: Mapping[str, Any] | None = None,
    ) -> None:
        """Raises ConfigError for settings that cannot work."""
        arguments = ["-server", f"-bootstrap-expect={expect}", f"-data-dir={data_dir}", f"-bind={bind}"]
        arguments += [f"-client={client or bind}", f"-http-port={http_port}", f"-server-port={server_port}"]
        arguments += [f"-serf-lan-port={serf_port}", "-serf-wan-port=-1", f"-ui={str(ui).lower()}"]
        arguments += [f"-retry-join={address}" for address in join]
        if node:
            arguments.append(f"-node={node}")
        if config:
            arguments.append(f"-hcl={json.dumps(config)}")
        self._arguments = arguments
        self.config = self._configuration()
        self._agent: ServerAgent | None = None
        self._thread: threading.Thread | None = None
        self._stop_thread: Callable[[], object] = lambda: None

    @property
    def address(self) -> str:
        """``host:port`` of the HTTP API."""
        [first, *_] = self.config.addresses.http
        return join_host_port(first.host, first.port)

    async def start(self) -> None:
        """Returns when the HTTP API is serving. Raises ConfigError or StorageError, with nothing left running."""
        config = self.config
        file = TextFile(Path(config.data_dir) / FILE_NAME)
        node_id = setup_node_id(config.node_id, config.data_dir, file, from_host=False)
        logger = logging.getLogger("agent")
        agent = self._agent = ServerAgent(config, node_id, Path(config.data_dir), logger, self._configuration)
        try:
            await agent.start()
        except BaseException:
            await self.stop()
            raise

    async def stop(self) -> None:
        agent, self._agent = self._agent, None
        if agent is not None:
            await agent.stop()

    def _configuration(self) -> RuntimeConfig:
        """Called again for a reload. Raises ConfigError."""
        try:
            config = load(self._arguments)
        except ConfigError as error:
            raise ConfigError(str(error).replace(f"failed to parse {HCL_FLAG.format(0)}", "config", 1)) from error
        check_before_banner(config)
        check_after_banner(config)
        return config

    async def __aenter__(self) -> Server:
        await self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()

    def __enter__(self) -> Server:
        started: Future[None] = Future()

        async def serve() -> None:
            stop, loop = asyncio.Event(), asyncio.get_running_loop()
            try:
                await self.start()
            except PyconsulError as error:
                started.set_exception(error)
                return
            self._stop_thread = lambda: loop.call_soon_threadsafe(stop.set)
            started.set_result(None)
            await stop.wait()
            await self.stop()

        def run() -> None:
            with asyncio.Runner(loop_factory=loop_factory()) as runner:
                runner.run(serve())

        thread = threading.Thread(target=run, name="pyconsul server", daemon=True)
        thread.start()
        started.result()
        self._thread = thread
        return self

    def __exit__(self, *_: object) -> None:
        thread, self._thread = self._thread, None
        if thread is not None:
            self._stop_thread()
            thread.join()
