"""What an agent gets from the operating system, replaced for a run: sockets, files, threads, random IDs, the log."""

import contextlib
import logging
import random
import uuid
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any
from unittest import mock

from pyconsul.dns import server as dns_server
from pyconsul.gossip.pool import keyring_file, pool, snapshot_file
from pyconsul.local import last_run, persistence
from pyconsul.net import connection, listener, retransmission
from pyconsul.net.http import server as http_server
from pyconsul.net.http.protocol import HttpProtocol
from pyconsul.server import assembly
from pyconsul.server.backups import archives
from pyconsul.server.replication import raft_loop, startup
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.history import key_history
from pyconsul.storage import text_file
from pyconsul.system import lazy_import
from tests.sim.runtime import current_process, generators_of_processes
from tests.sim.servers.fakes import SimDiskWriter, SimStorage, bind_both, current_node
from tests.sim.servers.log import Failures
from tests.sim.servers.sockets import SimSocket

if TYPE_CHECKING:
    from tests.sim.agents.cluster import AgentSimulation

AGENT_LOG = logging.getLogger("agent")
"""The parent of all loggers of the product, also of those that its modules get by name."""


class _Story(logging.Handler):
    """Puts the agents' log into the story of the run."""

    def __init__(self, cluster: AgentSimulation) -> None:
        super().__init__()
        self._cluster = cluster

    def emit(self, record: logging.LogRecord) -> None:
        if current_process().dead:
            return
        pairs = " ".join(f"{name}={value}" for name, value in getattr(record, "pairs", {}).items())
        self._cluster.log(current_process().name, f"[{record.levelname}] {record.getMessage()} {pairs}")


@contextlib.contextmanager
def _log_of(cluster: AgentSimulation) -> Iterator[None]:
    level = AGENT_LOG.level
    handlers = [Failures(logging.ERROR), _Story(cluster)]
    AGENT_LOG.setLevel(logging.ERROR if cluster.story is None else logging.INFO)
    try:
        with mock.patch.multiple(AGENT_LOG, handlers=handlers, propagate=False):
            yield
    finally:
        AGENT_LOG.setLevel(level)


def _bind(host: str, port: int, one_family: bool = False) -> SimSocket:
    return SimSocket((host, port))


@contextlib.contextmanager
def surroundings(cluster: AgentSimulation) -> Iterator[None]:
    """Also lets the history see what the servers apply, and what they have after a recovery."""
    ids = random.Random(f"IDs of {cluster.runtime.seed}")
    apply, open_stored, scratch_file = StateMachine.apply, assembly.open_stored, archives._scratch_file

    seen: dict[int, tuple[int, object]] = {}

    def in_order(connection: object) -> int:
        """As a hash: an agent that stops then closes its connections in the same order in each run."""
        return seen.setdefault(id(connection), (len(seen), connection))[0]

    def watched_apply(machine: StateMachine, index: int, command: Any, data: bytes = b"") -> Any:
        before = machine.store
        result = apply(machine, index, command, data)
        cluster.history.applied(machine.store, command, data, replaced=machine.store is not before)
        return result

    async def watched_open(*arguments: Any) -> startup.StoredState:
        stored, machine = await open_stored(*arguments), current_process().owner
        if machine.is_recovering:
            machine.is_recovering = False
            cluster.history.recovered(stored.machine.store)
        return stored

    with contextlib.ExitStack() as stack:
        stack.enter_context(_log_of(cluster))
        stack.enter_context(generators_of_processes())
        for module in (keyring_file, last_run, persistence, snapshot_file, text_file):
            stack.enter_context(mock.patch.object(module, "Files", lambda: current_node().files))
        for target, name, value in (
            (startup, "RaftStorage", SimStorage),
            (raft_loop, "DiskWriter", SimDiskWriter),
            (archives, "_scratch_file", lambda: stack.enter_context(scratch_file())),  # a killed agent closes none
            (lazy_import, "_loaded", {archives.__name__}),  # or only a process's first run would wait for the import
            (last_run, "boot_id", lambda: str(current_node().boots)),
            (listener._Accepted, "__hash__", in_order),
            (HttpProtocol, "__hash__", in_order),
            (listener, "bind_tcp", _bind),
            (connection, "in_flight", lambda sock: sock.stream.in_flight()),
            (retransmission, "_send_queue_bytes", lambda sock: sock.stream.send_queue_bytes()),
            (http_server, "_listen", _bind),
            (dns_server, "bind_tcp", _bind),
            (dns_server, "bind_udp", _bind),
            (pool, "bind_both", bind_both),
            (key_history, "PACE_MAX", key_history.PACE_MAX if cluster.setting.coalesces else key_history.LOCK_PACE - 1),
            (uuid, "uuid4", lambda: uuid.UUID(int=ids.getrandbits(128), version=4)),
            (StateMachine, "apply", watched_apply),
            (assembly, "open_stored", watched_open),
        ):
            stack.enter_context(mock.patch.object(target, name, value))
        try:
            yield
        finally:
            cluster.kill_all()
