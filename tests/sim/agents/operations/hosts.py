"""A host whose agent the operator configures, moves, wipes and stops."""

import asyncio
import uuid
from typing import TYPE_CHECKING

from pyconsul.agent.client_agent import ClientAgent
from pyconsul.agent.server_agent import ServerAgent
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import ConfigError, LogConflictError
from pyconsul.gossip.member import ALIVE
from pyconsul.raft.core import Raft
from pyconsul.storage.peers_file import UNUSED_NAME
from tests.sim.agents.cluster import acl_settings
from tests.sim.agents.discovery.clients import DNS_PORT
from tests.sim.agents.http import request
from tests.sim.agents.machine import DATA, AgentMachine, configuration, host_of
from tests.sim.runtime import IO, Process

if TYPE_CHECKING:
    from tests.sim.agents.operations.cluster import OperatorSimulation
    from tests.sim.agents.operations.invariants import Log

BOOTSTRAP = "bootstrap = true\nbootstrap_expect = 0"
RECOVERY_TOKEN = "agent-recovery"


def expects(count: int) -> str:
    return f"bootstrap_expect = {count}"


class Host(AgentMachine):
    """``founding``: its bootstrap setting. ``is_wanted``: the operator wants its agent to run.

    ``messages``: the warnings and errors of its agent since its start, each with the time at which it was last logged.
    ``log``: the one that its disk has a part of. ``applied``: how much of that it has ever applied.
    ``refused_recoveries``: how often its agent has exited at the start because of a needless or old ``peers.json``.
    """

    cluster: OperatorSimulation

    def __init__(self, cluster: OperatorSimulation, name: str, is_server: bool = True) -> None:
        super().__init__(cluster, name, cluster.new_number())
        self.node_name, self.is_server, self.is_wanted = name, is_server, True
        self.founding, self.retry_join = expects(0), []
        self.messages: dict[str, float] = {}
        self.log: Log | None = None
        self.applied = 0
        self.refused_recoveries = 0
        self.was_ready = self.began_empty = False
        cluster.nodes[name] = cluster.network.by_host[self.host] = self

    @property
    def runs(self) -> bool:
        return self.process is not None and not self.process.dead

    @property
    def core(self) -> Raft | None:
        return self.agent.consensus.raft.core if isinstance(self.agent, ServerAgent) else None

    @property
    def leads(self) -> bool:
        return self.core is not None and self.agent.consensus.raft.leads_and_caught_up

    def knows(self, other: Host) -> bool:
        """Whether its gossip has the other one alive, at its present address."""
        member = self.agent and self.agent.lan.member(other.node_name)
        return bool(member) and (member.address_text, member.status) == (other.host, ALIVE)

    def says(self, words: str, since: float = 0.0) -> list[str]:
        return [text for text, at in self.messages.items() if words in text and at >= since]

    def start(self) -> None:
        if not self.runs:
            self.cluster.log("--", f"start {self.name} as {self.node_name} at {self.host}, ID {self.node_id[-4:]}")
            self.messages, self.was_ready, self.began_empty = {}, False, self.log is None
            super().start()
            self.process.step_seconds = self.cluster.setting.step_seconds

    def kill(self, power: bool = False) -> None:
        if self.runs:
            self.cluster.log("--", f"{self.name} {'loses power' if power else 'ends'}")
        super().kill(power)

    async def stop(self) -> None:
        """By SIGTERM, without a leave. An agent that is still starting is killed."""
        process = self.process
        if self.agent is not None:
            stopping = process.loop.create_task(self.agent.stop())
            while not (stopping.done() or process.dead):
                await asyncio.sleep(0.05)
            if not process.dead:
                stopping.result()
        if self.process is process:
            self.kill()

    async def join(self, other: Host) -> None:
        """Runs ``pyconsul join``. With ACLs, only the agent's recovery token works without a leader."""
        await request(self, "PUT", f"/v1/agent/join/{other.host}?token={RECOVERY_TOKEN}")

    def move(self) -> None:
        """Gives it a new address."""
        self.kill()
        del self.cluster.network.by_host[self.host]
        self.host = host_of(self.cluster.new_number())
        self.address = f"{self.host}:8300"
        self.cluster.network.by_host[self.host] = self

    def wipe(self, keeps_id: bool) -> None:
        """``keeps_id``: only the folder ``raft`` goes."""
        self.kill()
        self.cluster.log("--", f"{self.name} loses {'its Raft data' if keeps_id else 'its data directory'}")
        if keeps_id:
            self.files.lose(DATA / "raft")
        else:
            self.replace_disk()
            self.node_id = str(uuid.uuid4())
        self.log, self.applied = None, 0
        self.cluster.history.count_disks()

    def _configuration(self) -> RuntimeConfig:
        setting = self.cluster.setting
        lines = [f"ports {{ dns = {DNS_PORT} }}", f"performance {{ raft_multiplier = {setting.multiplier} }}"]
        if setting.has_acls:
            lines.append(acl_settings(agent_recovery=RECOVERY_TOKEN))
        if self.is_server:
            autopilot = f"min_quorum = {setting.min_quorum}, cleanup_dead_servers = {str(setting.cleans_up).lower()}"
            lines += [self.founding, f"autopilot {{ {autopilot} }}"]
        else:
            lines.append(f'services = [{{ name = "web-{self.name}", port = 80 }}]')
        return configuration(
            self.node_name, self.host, self.is_server, setting.snapshot_threshold, setting.stabilization_seconds,
            "\n".join(lines), tuple(self.retry_join),
        )  # fmt: skip

    async def _ended(self, agent: ServerAgent | ClientAgent) -> None:
        process = self.process
        if agent.supervisor.failure is None:  # it has left
            await agent.stop()
        elif not (isinstance(agent.supervisor.failure, LogConflictError) or self.cluster.history.is_forfeit(self)):
            await super()._ended(agent)
        self._exit(process)

    def _start_failed(self, error: Exception) -> None:
        if isinstance(error, ConfigError) and UNUSED_NAME in str(error):
            self.refused_recoveries += 1
            self._exit(self.process)
        elif isinstance(error, LogConflictError):  # As in ``_ended``: the leader may reach a server that still starts.
            self._exit(self.process)
        else:
            super()._start_failed(error)

    def _exit(self, process: Process) -> None:
        self.cluster.runtime.push(0.0, IO, lambda: self.kill() if self.process is process else None)
