"""One server over all its lives: how it starts, is watched, dies and comes back, and what its disk does to it."""

import errno
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from pyconsul.config.sections import RaftTiming, RaftVerification
from pyconsul.config.setting import default
from pyconsul.errors import CorruptionError, PyconsulError, StorageError
from pyconsul.raft.core import RaftRole
from pyconsul.raft.messages import AnyMessage
from pyconsul.server.assembly import open_consensus_server
from pyconsul.server.config import ServerConfig
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.server.peer_rpc.connections import Connections
from pyconsul.server.replication.raft_loop import RaftListener, RaftLoop
from pyconsul.storage.raft_storage import RaftStorage
from pyconsul.telemetry.metrics import Metrics
from tests.sim.runtime import IO, Crash, Process, SimFiles, Violation, io_error, note_exception, os_error
from tests.sim.servers.defects import Injected
from tests.sim.servers.log import LOGGER
from tests.sim.servers.sockets import Sockets

if TYPE_CHECKING:
    from tests.sim.servers.agent import SimAgent
    from tests.sim.servers.cluster import ServerSimulation

DATA = Path("/data")


class Node:
    """One server with its disk, over all its lives."""

    def __init__(self, cluster: ServerSimulation, name: str, number: int) -> None:
        self.cluster = cluster
        self.name = name
        self.host = f"10.0.0.{number}"
        self.address = f"{self.host}:8300"
        self.files = SimFiles()
        self.files.on_operation = self._operation
        self.storage: RaftStorage | None = None
        self.process: Process | None = None
        self.sockets: Sockets
        self.server: ConsensusServer | None = None
        self.on_payloads: Callable[[list[bytes]], None] | None = None
        self.wanted = True
        self.old = name == cluster.setting.old
        self.full_until = 0.0
        self.slow_until = 0.0
        self.lags_until = 0.0
        self.dark = False  # its machine has no power
        self.agent: SimAgent | None = None
        self.die_at_operation: tuple[int, bool] | None = None

    @property
    def raft(self) -> RaftLoop:
        assert self.server is not None
        return self.server.raft

    @property
    def running(self) -> bool:
        return self.server is not None and self.process is not None and not self.process.dead

    # Life

    def start(self) -> None:
        cluster, runtime, setting = self.cluster, self.cluster.runtime, self.cluster.setting
        if self.process is not None and not self.process.dead:
            return
        rate = runtime.random.uniform(0.95, 1.05) if setting.with_fault("clock") else 1.0
        self.process = process = Process(runtime, self.name, rate, self._disk_delay, self)
        process.on_crash = self.die
        process.step_seconds = setting.step_seconds
        self.dark = False
        self.sockets = process.sockets = Sockets(self, process)
        self.files.owner_dead = False
        self.files.flip_back()
        config = ServerConfig(
            node_name=self.name, node_id=self.name, datacenter="dc1", data_dir=DATA / self.name, bind_address=self.host,
            advertise_address=self.host, bootstrap_expect=setting.expect, rpc_hold_seconds=2.0,
            session_ttl_min_seconds=10.0, raft=default(
                RaftTiming, snapshot_threshold=setting.snapshot_threshold, snapshot_interval_seconds=0.5,
                trailing_logs=setting.trailing,
            ),
            raft_verification=default(RaftVerification, interval_seconds=setting.verification_seconds),
            autopilot={"ServerStabilizationTime": setting.stabilization, "LastContactThreshold": "500ms"},
            initial_management="" if setting.access_control else None,
        )  # fmt: skip

        async def live() -> None:
            metrics = Metrics()
            connections = Connections(config, process, metrics, LOGGER)
            try:
                server = await open_consensus_server(
                    config, connections, process, runtime.random, LOGGER, self.failed, metrics, primary=None
                )
            except CorruptionError as error:
                raise Violation(f"{self.name} does not start after a crash: {error}") from error
            except (PyconsulError, Injected) as error:
                note_exception(error)
                cluster.log(self, f"does not start: {error}")
                self.die(False)
                return
            server.configure(config)
            self.on_payloads = server.raft.receive
            self._watch(server)
            cluster.checker.starts(self, server)
            core = server.raft.core
            cluster.log(self, f"starts with term {core.term}, log to {core.last_index}, snapshot "
                              f"{server.snapshots.last_index}, commit {core.commit_index}")  # fmt: skip
            await server.start(await server.bootstrap.should_bootstrap_alone())
            self.server = server
            try:
                await cluster.gossip.join(self, server)
            except PyconsulError as error:
                note_exception(error)
                cluster.log(self, f"does not start: {error}")
                self.die(False)

        process.spawn(live)

    def _watch(self, server: ConsensusServer) -> None:
        """The checker looks over the shoulder."""
        checker = self.cluster.checker
        raft = server.raft
        handle, send, applied, observe = raft._handle, raft.peers.send, server.entries_applied, server._expiry.observe
        restored = raft.snapshot_restored

        def watched_handle(ready: Any) -> None:
            if ready.soft is not None:
                self.cluster.log(self, f"is {ready.soft.role} in term {raft.core.term}, leader {ready.soft.leader!r}")
                self.cluster.checker.count(f"became {ready.soft.role}")
            self.server = server
            checker.ready(self, ready)
            self.cluster.maybe_crash(self)
            handle(ready)

        def watched_send(message: AnyMessage) -> None:
            checker.sends(self, message)
            self.cluster.maybe_crash(self)
            send(message)

        def watched_applied() -> None:
            checker.applied(self, server)
            applied()
            self.cluster.maybe_crash(self)

        def watched_observe(effects: Any) -> None:
            effects = list(effects)
            checker.effects(self, effects, raft.core.role is RaftRole.LEADER)
            observe(effects)

        def watched_restored(machine: Any) -> None:
            restored(machine)
            checker.applied(self, server)
            checker.delays.clear()
            checker.count("snapshots installed")
            self.cluster.log(self, f"installed a snapshot to {machine.applied_index}")

        raft._handle = watched_handle  # type: ignore[method-assign]
        raft.peers.send = watched_send  # type: ignore[method-assign]
        listener = {name: getattr(server, name) for name in vars(RaftListener) if not name.startswith("_")}
        raft._listener = SimpleNamespace(**listener | {"entries_applied": watched_applied})
        server._expiry.observe = watched_observe  # type: ignore[method-assign]
        raft.snapshot_restored = watched_restored  # type: ignore[method-assign]

    def damage_snapshot(self) -> None:
        """A bit flips in the newest one while this process lives: a restarted server need not cope with it."""
        newest = self.storage.snapshots.newest() if self.storage is not None else None
        if newest is not None:
            _, size, path = newest
            self.files.flip_bit(path, self.cluster.runtime.random.randrange(8 * size))
            self.cluster.checker.count("damaged snapshot")

    def lose_log(self) -> None:
        """It is stopped, its log and snapshots are moved away, and it is started again."""
        self.cluster.checker.loses_log(self)
        self.die(False)
        self.files.lose(DATA / self.name / "raft")
        self.cluster.log(self, "has lost its log")

    def failed(self, error: BaseException) -> None:
        """The process ends, soon."""
        note_exception(error)
        if not isinstance(error, StorageError) and self.process not in self.cluster.defects.doomed:
            violation = Violation(f"{self.name} ends although nothing is wrong with it: {error!r}")
            violation.__cause__ = error if not isinstance(error, Violation) else None
            self.cluster.runtime.failures.append(error if isinstance(error, Violation) else violation)
        if "start the newer version" in str(error):
            self.old = False
        process = self.process
        assert process is not None
        self.cluster.log(self, f"ends: {error}")
        self.cluster.checker.count("ended by an error")

        def end() -> None:
            if not process.dead:
                self.die(False)

        self.cluster.runtime.push(self.cluster.runtime.random.uniform(0.0, 0.2), IO, end)

    def die(self, power: bool) -> None:
        """The process, or its machine, is gone. It comes back after a while."""
        runtime = self.cluster.runtime
        process = self.process
        if process is None or process.dead:
            return
        self.files.owner_dead = True
        self.dark = power
        self.sockets.died(power)
        process.kill()
        self.server = None
        self.agent = None
        self.storage = None
        self.on_payloads = None
        if power:
            share = runtime.random.choice([0.0, 0.5, 0.9, 1.0])
            self.files.crash(lambda: runtime.chance(share))
        else:
            self.files.kill()
        self.cluster.checker.count("lost power" if power else "killed")
        self.cluster.log(self, "loses power" if power else "is killed")
        pause = runtime.random.choice([0.05, 0.5, 3.0])
        runtime.push(runtime.random.uniform(0.01, pause), IO, self._come_back)
        self.cluster.gossip.died(self, process)

    def ended(self) -> None:
        """The process has ended by itself, in order."""
        process = self.process
        assert process is not None
        self.cluster.checker.count("left and ended")
        self.sockets.died(False)
        self.files.owner_dead = True
        process.kill()
        self.files.kill()
        self.server = self.storage = self.on_payloads = self.agent = None
        self.cluster.runtime.push(self.cluster.runtime.random.uniform(0.2, 3.0), IO, self._come_back)

    def _come_back(self) -> None:
        if self.wanted:
            self.start()

    # Disk

    def _disk_delay(self) -> float:
        cluster = self.cluster
        slow = cluster.setting.slow_disk if cluster.runtime.now > self.slow_until else 1.0
        return cluster.runtime.random.uniform(0.0002, slow)

    def _operation(self, name: str, after: bool) -> None:
        cluster, runtime, setting = self.cluster, self.cluster.runtime, self.cluster.setting
        if self.die_at_operation == (self.files.operations, after):
            self.die_at_operation = None
            raise Crash(setting.die_by_power)
        if runtime.now > setting.quiet_from:
            return
        if setting.crash_chance and runtime.chance(setting.crash_chance):
            raise Crash(setting.with_fault("power") and runtime.chance(0.6))
        if after:
            return
        if runtime.now < self.full_until and name in ("write", "create"):
            cluster.checker.count("refused by a full disk")
            raise os_error(errno.ENOSPC)
        if setting.error_chance and name in ("write", "sync", "rename") and runtime.chance(setting.error_chance):
            cluster.checker.count("I/O error")
            raise io_error()

    def stored_state_term(self) -> int:
        """The current term as this disk has it."""
        return self.storage._wal.hard_state.term if self.storage is not None else 0

    def stored_term(self, index: int) -> int | None:
        """The term of an entry on this disk; 0 when a snapshot covers it."""
        storage = self.storage
        if storage is None:
            # It is down; the checker looks when it comes back.
            return 0
        newest = storage.snapshots.newest()
        if newest is not None and index <= newest[0].index:
            return 0
        return storage._wal.terms.term_at(index)
