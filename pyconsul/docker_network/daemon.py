"""The plugin's process: serves the engine, and reconciles engine, KV store and kernel until it is signalled."""

from __future__ import annotations

import asyncio
import logging
import os
import signal
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Network
from pathlib import Path

import msgspec

from pyconsul.agent.systemd import Systemd
from pyconsul.client.http.settings import Settings
from pyconsul.docker_network.agent_store import SESSION_TTL_SECONDS, AgentStore
from pyconsul.docker_network.data_plane import DataPlane
from pyconsul.docker_network.driver import ENCRYPTED, Driver
from pyconsul.docker_network.engine import DockerEngine
from pyconsul.docker_network.host_resolver import HostResolver
from pyconsul.docker_network.known_networks import KnownNetworks
from pyconsul.docker_network.name_server import ADDRESS
from pyconsul.docker_network.name_servers import NameServers
from pyconsul.docker_network.overlay.controller import Controller, EngineUnreachableError
from pyconsul.docker_network.overlay.records import Host
from pyconsul.docker_network.overlay.view import View
from pyconsul.docker_network.plugin import Plugin
from pyconsul.docker_network.segments import Segments
from pyconsul.errors import ConfigError, PyconsulError
from pyconsul.system.clock import SystemClock, system_random
from pyconsul.system.descriptors import raise_limit
from pyconsul.system.log import pairs
from pyconsul.system.retry import RetryPolicy

REGISTER_SECONDS = SESSION_TTL_SECONDS / 6
SILENT_SECONDS = 3 * REGISTER_SECONDS
"""A host that has answered no ping for this long counts as unreachable."""
KEY_SECONDS = 24 * 3600.0
"""The rotation interval of this host's WireGuard key."""
START_SECONDS = 120.0
"""How long the engine's start may wait for the store. Its containers need it, and the engine does not retry. After a
power cut, the other servers may boot later than this host. The unit's ``TimeoutStartSec`` must be longer.
"""
RECONCILE_SECONDS = 60.0
"""The interval of a full reconciliation, which catches missed events."""
RETRY = RetryPolicy(1.0, RECONCILE_SECONDS)
UNUSED_SECONDS = 120.0
"""Longer than an engine takes from requesting an address until its container has it."""

logger = logging.getLogger("docker-network")


@dataclass(frozen=True)
class Options:
    """``agent``: its address and credentials. ``pool``: the default address pool, for networks without a subnet.

    ``encrypts``: encrypt all networks created here. ``resolves``: forward other DNS questions to the host's resolver.
    """

    agent: Settings
    engine_socket: str
    plugin_socket: Path
    data_dir: Path
    pool: IPv4Network
    encrypts: bool
    resolves: bool = False


class Daemon:
    def __init__(self, options: Options) -> None:
        """Must be called in the event loop."""
        self._options = options
        self._known = KnownNetworks(options.data_dir)
        self._store = AgentStore(options.agent, SystemClock())
        self._engine = DockerEngine(options.engine_socket, self._known)
        self._plugin = Plugin(options.plugin_socket, self._engine_started)
        self._systemd = Systemd(os.environ, SystemClock(), logger)
        self._changed = asyncio.Event()
        self._wants_new_key = asyncio.Event()
        self._view = View(())
        self._segments = Segments("", ADDRESS)
        resolver = HostResolver(system_random(), ADDRESS) if options.resolves else None
        self._names = NameServers(self._segments, lambda: self._view, resolver, SystemClock(), system_random())
        self._controller: Controller | None = None
        self._session = ""

    async def run(self) -> None:
        """Runs until SIGTERM or SIGINT. Traffic between containers does not depend on this process."""
        raise_limit()  # each unanswered DNS question holds a descriptor for seconds
        stop = asyncio.Event()
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, stop.set)
        asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, self._wants_new_key.set)
        await self._plugin.start()
        await self._names.start()
        logger.info("Waiting for the engine's calls", extra=pairs(socket=self._options.plugin_socket))
        asyncio.get_running_loop().call_later(START_SECONDS, self._systemd.ready)
        work = asyncio.create_task(self._work())
        ended = asyncio.create_task(stop.wait())
        try:
            await asyncio.wait((work, ended), return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in (work, ended):
                task.cancel()
            await asyncio.gather(work, ended, return_exceptions=True)
            await self._plugin.stop()
            await self._names.stop()
            await self._engine.close()
            await self._store.close()
        if not stop.is_set():
            work.result()

    async def _work(self) -> None:
        name, address = await self._wait_for_agent()
        if ":" in address:
            raise ConfigError(f"hosts reach each other by IPv4 here, but the agent of {name} has the address {address}")
        random = system_random()
        self._segments.address = address
        data_plane = DataPlane(self._segments, self._names, SystemClock())
        await data_plane.start()
        chosen = {ENCRYPTED: "true"} if self._options.encrypts else {}
        self._controller = Controller(name, self._options.pool, self._store, self._engine, logger.warning, chosen)
        self._plugin.driver = Driver(self._controller, self._known, data_plane, random)
        await self._wait_for_leader(name, address, data_plane)
        self._systemd.ready()
        logger.info("Ready", extra=pairs(host=name, address=address))
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._stay_registered(name, address, data_plane))
            tasks.create_task(self._watch_store(address, data_plane))
            tasks.create_task(self._renew_key(data_plane))
            tasks.create_task(self._follow_engine())
            tasks.create_task(self._reconcile(self._controller))
            tasks.create_task(self._free_unused(self._controller))

    async def _wait_for_agent(self) -> tuple[str, str]:
        while True:
            try:
                return await self._store.self_info()
            except PyconsulError as error:
                logger.warning("Waiting for the agent", extra=pairs(error=error))
            await asyncio.sleep(RETRY.delay())

    async def _wait_for_leader(self, name: str, address: str, data_plane: DataPlane) -> None:
        while True:
            if await self._register(name, address, data_plane):
                return
            await asyncio.sleep(RETRY.delay())

    def _engine_started(self) -> None:
        if self._controller is not None:
            self._controller.engine_started()
        self._changed.set()

    async def _stay_registered(self, name: str, address: str, data_plane: DataPlane) -> None:
        while True:
            is_known = await self._register(name, address, data_plane)
            data_plane.pinger.ping(self._view.peers(address))
            await data_plane.new_key(
                REGISTER_SECONDS if is_known and data_plane.pinger.reached(SILENT_SECONDS) else RETRY.delay()
            )

    async def _register(self, name: str, address: str, data_plane: DataPlane) -> bool:
        """Publishes this host's address, liveness and reachable peers. Returns whether that succeeded.

        Takes over the previous process's session, so that a restart goes unnoticed.
        """
        reached = data_plane.pinger.reached(SILENT_SECONDS)
        reaches = sorted(other for other, host in self._view.hosts.items() if host.address in reached and other != name)
        host = msgspec.json.encode(Host(address, data_plane.key, reaches))
        try:
            known, holder = await self._store.read_host()
            self._session = holder or self._session
            if not self._session or not await self._store.renew_session(self._session):
                self._session = await self._store.create_session()
            return (known, holder) == (host, self._session) or await self._store.acquire_host(host, self._session)
        except PyconsulError as error:
            logger.warning("Cannot register this host", extra=pairs(error=error))
            return False

    async def _renew_key(self, data_plane: DataPlane) -> None:
        """Rotates the key daily, and on SIGHUP."""
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(KEY_SECONDS):
                    await self._wants_new_key.wait()
            self._wants_new_key.clear()
            try:
                await self._store.read()  # without the store, peers could not learn the new key
                await data_plane.renew_key()
            except PyconsulError as error:
                logger.warning("The key for encrypted networks stays", extra=pairs(error=error))

    async def _watch_store(self, address: str, data_plane: DataPlane) -> None:
        index = 0
        while True:
            try:
                self._view, new = await self._store.wait(index)
                index = new if new >= index else 0
                await data_plane.set_peers(self._view.peers(address))
                self._changed.set()
            except PyconsulError as error:
                logger.warning("Cannot follow the changes of others", extra=pairs(error=error))
                await asyncio.sleep(RETRY.delay())

    async def _follow_engine(self) -> None:
        while True:
            try:
                async for _ in self._engine.events():
                    self._changed.set()
            except PyconsulError as error:
                logger.debug("Waiting for the engine", extra=pairs(error=error))
            await asyncio.sleep(RETRY.delay())

    async def _free_unused(self, controller: Controller) -> None:
        while True:
            await asyncio.sleep(UNUSED_SECONDS)
            controller.age_allocations()
            self._changed.set()

    async def _reconcile(self, controller: Controller) -> None:
        failures = 0
        while True:
            try:
                async with asyncio.timeout(RETRY.delay(failures) if failures else RECONCILE_SECONDS):
                    await self._changed.wait()
            except TimeoutError:
                logger.debug("Nothing has changed for a while")
            self._changed.clear()
            try:
                await controller.reconcile()
                failures = 0
            except EngineUnreachableError:
                logger.debug("Nothing can be compared before the engine is back")  # _follow_engine notices its return
            except PyconsulError as error:
                logger.warning("Not everything is as it should be", extra=pairs(error=error))
                await asyncio.sleep(RETRY.delay())
                failures += 1  # an engine may keep rejecting the same request
