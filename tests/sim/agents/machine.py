"""A machine with its disk, and the agent that runs on it: the product's own class, from a real configuration."""

import asyncio
import errno
import json
from collections.abc import Callable, Coroutine, Sequence
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pyconsul.agent.client_agent import ClientAgent
from pyconsul.agent.context import Environment
from pyconsul.agent.open_client import open_client
from pyconsul.agent.open_server import open_server
from pyconsul.agent.server_agent import ServerAgent
from pyconsul.agent.supervisor import Supervisor
from pyconsul.config.build import load
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.storage.peers_file import NAME as PEERS_FILE
from pyconsul.storage.raft_storage import RaftStorage
from pyconsul.storage.text_file import TextFile
from tests.sim.agents.surroundings import AGENT_LOG
from tests.sim.runtime import Process, SimFiles, Violation, note_exception, os_error
from tests.sim.servers.sockets import Sockets

if TYPE_CHECKING:
    from tests.sim.agents.cluster import AgentSimulation

DATA = Path("/data")
"""On each machine's own disk, which is in memory."""
SERVERS = 3
HTTP_PORT = 8500


def host_of(number: int) -> str:
    return f"10.0.0.{number}"


@lru_cache
def configuration(
    name: str, host: str, is_server: bool, snapshot_threshold: int, stabilization_seconds: int, more: str = "",
    retry_join: tuple[str, ...] = tuple(host_of(number + 1) for number in range(SERVERS)),
) -> RuntimeConfig:  # fmt: skip
    """The defaults, also of all timeouts, except for what the simulator lacks and for how long a new server waits for
    its vote. The Connect CA is off because its keys cannot be derived from a seed. ``more``: HCL on top of that.
    """
    settings = [
        "ports { dns = -1, serf_wan = -1 }", "connect { enabled = false }",
        f"retry_join = {json.dumps(retry_join)}", 'retry_interval = "1s"',
    ]  # fmt: skip
    if is_server:
        settings += [
            "server = true", f"bootstrap_expect = {SERVERS}",
            f'autopilot {{ server_stabilization_time = "{stabilization_seconds}s" }}',
            f"raft_snapshot_threshold = {snapshot_threshold}", f"raft_trailing_logs = {snapshot_threshold}",
            'raft_snapshot_interval = "2s"',
        ]  # fmt: skip
    flags = ["-node", name, "-bind", host, "-client", host, "-data-dir", str(DATA), "-hcl", "\n".join(settings)]
    return load([*flags, "-hcl", more] if more else flags)


class Machine:
    """A host of the network. ``dark``: it has no power. ``disk_seconds``: how long a step of its threads may take."""

    def __init__(self, cluster: AgentSimulation, name: str, number: int) -> None:
        self.cluster = cluster
        self.name = name
        self.host = host_of(number)
        self.address = f"{self.host}:8300"
        self.dark = False
        self.disk_seconds = cluster.setting.slow_disk
        self.process: Process | None = None
        self.sockets: Sockets

    def boot(self) -> Process:
        runtime = self.cluster.runtime
        self.dark = False
        process = Process(runtime, self.name, 1.0, lambda: runtime.random.uniform(0.2, 1.0) * self.disk_seconds, self)
        self.process = process
        self.sockets = process.sockets = Sockets(self, process)
        return process


class AgentMachine(Machine):
    """``agent``: None while it is down. ``sync_seconds``: tells how long a sync takes, beyond ``disk_seconds``."""

    def __init__(self, cluster: AgentSimulation, name: str, number: int) -> None:
        super().__init__(cluster, name, number)
        self.is_server = number <= SERVERS
        self.node_id = f"00000000-0000-4000-8000-{number:012}"
        self.agent: ServerAgent | ClientAgent | None = None
        self.storage: RaftStorage | None = None
        self.disk_is_full = False
        self.sync_seconds: Callable[[], float] = lambda: 0.0
        self.is_recovering = self._is_leaving = False
        self.boots = 1
        self.files: SimFiles
        self.replace_disk()

    def replace_disk(self) -> None:
        self.disk_since = self.cluster.runtime.now
        self.files = SimFiles()
        self.files.on_operation = self._on_disk_operation

    def write_peers(self, servers: Sequence[AgentMachine], age_seconds: float = 0.0) -> None:
        self.files.owner_dead = False
        peers = [{"id": each.node_id, "address": each.address} for each in servers]
        TextFile(DATA / "raft" / PEERS_FILE, self.files).write(json.dumps(peers))
        self.files.backdate(DATA / "raft" / PEERS_FILE, age_seconds)

    def write_peers_file(self) -> None:
        """It names this server alone."""
        self.write_peers([self])
        self.is_recovering = True

    def start(self) -> None:
        self.files.owner_dead = self._is_leaving = False
        self.boot().spawn(self._live)

    def _configuration(self) -> RuntimeConfig:
        setting, more = self.cluster.setting, self.cluster.more_settings(self)
        return configuration(
            self.name, self.host, self.is_server, setting.snapshot_threshold, setting.stabilization_seconds, more
        )

    async def _live(self) -> None:
        runtime, config = self.cluster.runtime, self._configuration()
        supervisor = Supervisor(AGENT_LOG)
        environment = Environment(self.node_id, DATA, supervisor, self._configuration, self.process, runtime.random)
        try:
            agent = await (open_server if self.is_server else open_client)(config, environment)
            await agent.start()
        except Exception as error:
            self._start_failed(error)
            return
        self.agent = agent
        await supervisor.ended.wait()
        if supervisor.failure is not None or not self._is_leaving:
            await self._ended(agent)

    def _start_failed(self, error: Exception) -> None:
        self.cluster.runtime.failures.append(error)

    async def _ended(self, agent: ServerAgent | ClientAgent) -> None:
        note_exception(failure := agent.supervisor.failure)
        self.cluster.runtime.failures.append(Violation(f"{self.name} has ended by itself: {failure!r}"))

    async def terminate(self, power: bool = False) -> None:
        """As a server does at SIGTERM. ``power``: the machine is switched off then."""
        await self._in_process(self.agent.stop())
        self.kill(power)

    async def leave(self, power: bool = False) -> None:
        """As a client agent does at SIGTERM."""
        self._is_leaving = True
        await self._in_process(self.agent.leave())
        await self.terminate(power)

    async def _in_process(self, work: Coroutine[Any, Any, object]) -> None:
        task = self.process.loop.create_task(work)
        while not task.done():
            await asyncio.sleep(0.05)
        task.result()

    def kill(self, power: bool = False) -> None:
        """``power``: the whole machine goes silent, and loses a part of what was not synced."""
        if self.process is None or self.process.dead:
            return
        self.files.owner_dead = True
        self.dark = power
        self.boots += power
        self.sockets.died(power)
        self.process.kill()
        self.agent = self.storage = None
        if power:
            self.files.crash(lambda: self.cluster.runtime.chance(0.5))
        else:
            self.files.kill()

    @property
    def leads(self) -> bool:
        return self.agent is not None and self.agent.consensus.is_leader

    def _on_disk_operation(self, operation: str, after: bool) -> None:
        if self.disk_is_full and not after and operation in ("write", "create"):
            raise os_error(errno.ENOSPC)
        if after and operation in ("sync", "sync_dir") and asyncio._get_running_loop() is None:
            self.process.syncing_seconds += self.sync_seconds()
