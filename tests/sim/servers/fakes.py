"""What ConsensusServer makes for itself, replaced for a run: transport, listener, RPC, disk thread, small limits.

Each stand-in finds its server by the process whose step is running.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any
from unittest import mock

import msgspec

from pyconsul.errors import RpcError
from pyconsul.gossip.pool import pool
from pyconsul.gossip.pool.snapshot_file import MemberSnapshotFile
from pyconsul.net.admission import ClientLimit
from pyconsul.net.dial import Dialer
from pyconsul.net.method import Method
from pyconsul.net.rpc import RpcFailure
from pyconsul.raft.config import RaftConfig
from pyconsul.server.leadership import autopilot_runner, leader_loop, lost_members
from pyconsul.server.peer_rpc import connections, rpc_methods
from pyconsul.server.replication import raft_loop, snapshot_sender, startup
from pyconsul.server.replication.disk_writer import CleanupJob, DiskWriter, Item, PendingSave
from pyconsul.state.fsm import commands
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.storage import stored_data
from pyconsul.storage.raft_storage import RaftStorage
from pyconsul.system.clock import Clock
from pyconsul.system.time_slices import TimeSlices
from pyconsul.telemetry.metrics import Count
from tests.sim.runtime import THREAD, current_process
from tests.sim.servers.network import Answered
from tests.sim.servers.sockets import SimSocket

if TYPE_CHECKING:
    from tests.sim.servers.cluster import ServerSimulation
    from tests.sim.servers.node import Node


def current_node() -> Node:
    """The server whose step this is."""
    owner: Node = current_process().owner
    return owner


class SimTransport:
    """RaftTransport: payloads to addresses."""

    def __init__(self, logger: logging.Logger, dialer: Dialer) -> None:
        self._node = current_node()
        self.is_peer_host = None

    def accept(self, on_payloads: Callable[[list[bytes]], None]) -> None:
        """Nobody connects: the network delivers to ``Node.on_payloads``."""

    def send(self, address: str, payload: bytes) -> None:
        self._node.cluster.network.send(self._node, address, payload)

    def keep_only(self, addresses: set[str]) -> None:
        """Messages on their way arrive all the same; a connection would lose them, and Raft does not care."""

    def redial(self) -> None:
        """There are no connections."""

    def close(self) -> None:
        """Nothing is open."""


class SimListener:
    """Listener: the node is reachable while its process runs."""

    def __init__(self, logger: logging.Logger, handshake_seconds: float, clock: Clock, is_peer_host: None) -> None:
        self.protocols: dict[Any, Any] = {}
        self.time_slices = TimeSlices(clock)
        self.clients = ClientLimit(0)

    async def start(self, host: str, port: int) -> int:
        return port

    async def stop(self) -> None:
        """Nothing is open."""


class SimRpcServer:
    """RpcServer: handlers by method."""

    def __init__(self, requests: Count, errors: Count) -> None:
        self.handlers: dict[str, Any] = {}
        self.accept = None

    def register(self, method: Method[Any, Any], handler: Any) -> None:
        self.handlers[method.name] = handler

    register_for_clients = register


class SimRpcClient:
    """RpcClient to one address."""

    connection = None

    def __init__(self, owner: Node, address: str) -> None:
        self._owner = owner
        self._address = address
        self._open: list[Answered] = []

    def call(self, method: Method[Any, Any], argument: Any, done: Answered) -> None:
        answered = False

        def once(failure: RpcFailure | RpcError | None, result: bytes) -> None:
            nonlocal answered
            if not answered:
                answered = True
                self._open.remove(once)
                done(failure, result)

        self._open.append(once)
        self._owner.cluster.network.call(self._owner, self._address, method, argument, once)

    async def invoke(self, method: Method[Any, Any], argument: Any, seconds_max: float = 5.0) -> Any:
        future = current_process().loop.create_future()

        def done(failure: RpcFailure | RpcError | None, result: bytes) -> None:
            if future.done():
                return
            if failure is None:
                future.set_result(result)
            else:
                future.set_exception(failure if isinstance(failure, RpcError) else RpcError(failure.text, sent=True))

        self.call(method, argument, done)
        return method.read_result(await future)

    def close(self) -> None:
        for once in list(self._open):
            once(RpcError("closed here", sent=True), b"")


class SimPool:
    """RpcPool."""

    def __init__(self, dialer: Dialer) -> None:
        self._owner = current_node()
        self._clients: dict[str, SimRpcClient] = {}

    def client(self, address: str, size: int = 0) -> SimRpcClient:
        client = self._clients.get(address)
        if client is None:
            client = self._clients[address] = SimRpcClient(self._owner, address)
        return client

    def drop(self, address: str, reason: str = "closed") -> None:
        if address in self._clients:
            self._clients.pop(address).close()

    def keep_only(self, address: str) -> None:
        for other in [each for each in self._clients if each != address]:
            self.drop(other)

    def close(self) -> None:
        for client in self._clients.values():
            client.close()
        self._clients.clear()


class SimDiskWriter(DiskWriter):
    """DiskWriter whose thread is a chain of events."""

    def __init__(self, storage: Any, loop: Any, on_large: Any, on_failure: Any, on_full: Any) -> None:
        super().__init__(storage, loop, on_large, on_failure, on_full, full_retry_seconds=0.3)
        self._process = loop.process
        self._waiting: list[Item] = []
        self._working: list[Item] = []
        self._running = False

    def start(self) -> None:
        """Begins with the first job."""

    def save(self, batch: PendingSave) -> None:
        self._waiting.append(batch)
        self._kick()

    def run(self, job: Callable[[], None]) -> None:
        self._waiting.append(job)
        self._kick()

    def free(self, job: Callable[[], None]) -> None:
        self._waiting.append(CleanupJob(job))
        self._kick()

    async def stop(self) -> None:
        self._stopping.set()
        self._waiting.append(None)
        self._kick()
        while not self._ended and self._running:
            await asyncio.sleep(0.01)

    def _kick(self) -> None:
        if not self._running:
            self._running = True
            self._process.runtime.push(self._process.disk_delay(), THREAD, self._go, self._process)

    def _go(self) -> None:
        self._working += self._waiting
        self._waiting = []
        try:
            pause = self.work(self._working)
        except Exception as error:
            self.failure = error
            self.report(self.on_failure, error)
            return
        if pause is not None and self._stopping.is_set():
            self._running = False
            return
        if busy_seconds := (pause or 0.0) + self._process.syncing_seconds:
            self._process.runtime.push(busy_seconds, THREAD, self._go, self._process)
            return
        self._running = False
        if self._waiting:
            self._kick()


class SimStorage:
    """The class RaftStorage, whose ``open`` is of the disk of the server that is starting."""

    @staticmethod
    def open(path: Path, progress: Any = None) -> RaftStorage:
        owner = current_node()
        owner.storage = RaftStorage.open(path, owner.files, progress, owner.cluster.setting.segment_bytes)
        return owner.storage


class SimMemberSnapshot:
    """The class MemberSnapshotFile, likewise."""

    @staticmethod
    def open(path: Path) -> tuple[MemberSnapshotFile, list[str]]:
        return MemberSnapshotFile.open(path, current_node().files)


APPLY_BYTES = StateMachine.apply_bytes


def apply_bytes(machine: StateMachine, index: int, data: bytes) -> object:
    """An entry as this server's version sees it."""
    if current_node().old and isinstance(commands.decode(data), commands.Txn):
        data = msgspec.msgpack.encode([200, "unknown"])
    return APPLY_BYTES(machine, index, data)


def bind_both(address: str, port: int) -> tuple[SimSocket, SimSocket]:
    """UDP and TCP on one port."""
    return SimSocket((address, port)), SimSocket((address, port))


@contextlib.contextmanager
def surroundings(cluster: ServerSimulation) -> Iterator[None]:
    """Puts the stand-ins where the parts of ConsensusServer find them."""
    setting = cluster.setting

    def config(**settings: Any) -> RaftConfig:
        return RaftConfig(**settings, max_entries_per_append=setting.max_entries, max_inflight=4, chunk_timeout_ticks=8)

    grace = leader_loop.UNKNOWN_GRACE_SECONDS / setting.speed
    with contextlib.ExitStack() as stack:
        for target, name, value in (
            (startup, "RaftStorage", SimStorage),
            (connections, "RaftTransport", SimTransport),
            (connections, "Listener", SimListener),
            (connections, "RpcServer", SimRpcServer),
            (raft_loop, "DiskWriter", SimDiskWriter),
            (startup, "RaftConfig", config),
            (StateMachine, "apply_bytes", apply_bytes),
            (leader_loop, "UNKNOWN_GRACE_SECONDS", grace),
            (leader_loop, "FAILED_GRACE_SECONDS", leader_loop.FAILED_GRACE_SECONDS / setting.speed),
            (leader_loop, "RECONCILE_SECONDS", leader_loop.RECONCILE_SECONDS / setting.speed),
            (lost_members, "LOST_SECONDS", lost_members.LOST_SECONDS / setting.speed),
            (autopilot_runner, "UNKNOWN_GRACE_SECONDS", grace),
            (pool, "bind_both", bind_both),
            (pool, "MemberSnapshotFile", SimMemberSnapshot),
            (rpc_methods, "RpcPool", SimPool),
            (snapshot_sender, "CHUNK_BYTES", setting.chunk_bytes),
            (stored_data, "LARGE_BYTES", 0 if setting.chunk_bytes < 4096 else 4096),  # then all is read from the disk
            (raft_loop, "APPLY_SECONDS_MAX", -1.0 if setting.apply_every == 1 else raft_loop.APPLY_SECONDS_MAX),
        ):
            stack.enter_context(mock.patch.object(target, name, value))
        try:
            yield
        finally:
            for each in cluster.nodes.values():
                each.files.owner_dead = True
                if each.process is not None:
                    each.process.kill()
