"""Sets the gauges of the process, of gossip and, on a server, of Raft and the state."""

import gc
import os
import resource
import sys
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Mapping
from itertools import product
from time import thread_time

from pyconsul.codec.duration import SECOND
from pyconsul.gossip.member import ALIVE
from pyconsul.gossip.pool.config import SERVER_ROLE
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.logs.loop_watchdog import StallCounter
from pyconsul.model.config_fields import KINDS
from pyconsul.model.server_health import WARNING_KINDS
from pyconsul.model.verification import DIFFERS, UNVERIFIED
from pyconsul.state.fsm.digests import TABLES
from pyconsul.state.kv import KVTable
from pyconsul.state.last_backup import last_backup
from pyconsul.state.table import Table
from pyconsul.system.memory import memory_bytes
from pyconsul.telemetry import names
from pyconsul.telemetry.metrics import Metrics
from pyconsul.telemetry.names import Metric
from pyconsul.version import CONSUL_API_VERSION
lazy from pyconsul.server.consensus_server import ConsensusServer

KIBIBYTE = 1024
SATURATION_SECONDS_MIN = 1.0
"""The shortest period over which saturation is measured. Over less, as at the start, any server looks saturated."""
GC_PAUSES_MAX = 256
"""The most garbage collection pauses that are sampled in one metrics interval."""


class ProcessGauges:
    """The gauges of the agent's process, such as memory and CPU. As a context manager, it measures GC pauses.

    ``started`` is the Unix time at which the agent started.
    """

    def __init__(self, metrics: Metrics, started: float) -> None:
        self._metrics = metrics
        self._started = started
        self._paused_ns = 0
        self._began_ns = 0
        self._pauses_ns: deque[int] = deque(maxlen=GC_PAUSES_MAX)
        """GC pauses not yet reported. A collection can run in any thread, but only the event loop may add samples."""

    def __enter__(self) -> None:
        gc.callbacks.append(self._on_gc)

    def __exit__(self, *_: object) -> None:
        gc.callbacks.remove(self._on_gc)

    def _on_gc(self, phase: str, info: dict[str, int]) -> None:
        now_ns = time.monotonic_ns()
        if phase == "start":
            self._began_ns = now_ns
        else:
            self._paused_ns += now_ns - self._began_ns
            self._pauses_ns.append(now_ns - self._began_ns)

    def set(self, stalls: StallCounter | None, has_crashed: bool = False) -> None:
        """Sets the gauges of the process, leaving out those that the platform does not provide.

        ``stalls`` counts how often the event loop was blocked. ``has_crashed`` says whether the agent's previous run
        crashed.
        """
        metrics = self._metrics
        usage = resource.getrusage(resource.RUSAGE_SELF)
        metrics.set(names.VERSION, 1, CONSUL_API_VERSION, "")
        metrics.set(names.SYS_BYTES, usage.ru_maxrss * (1 if sys.platform == "darwin" else KIBIBYTE))
        metrics.set(names.PROCESS_START, self._started)
        metrics.set(names.CRASH_TIME, self._started if has_crashed else 0)
        metrics.set(names.PROCESS_CPU, usage.ru_utime + usage.ru_stime)
        metrics.set(names.PROCESS_FILES_MAX, resource.getrlimit(resource.RLIMIT_NOFILE)[0])
        metrics.set(names.HEAP_OBJECTS, sys.getallocatedblocks())
        metrics.set(names.THREADS, threading.active_count())
        metrics.set(names.GC_RUNS, sum(generation["collections"] for generation in gc.get_stats()))
        metrics.set(names.GC_PAUSE, self._paused_ns)
        while self._pauses_ns:
            metrics.sample(names.GC_PAUSES).add(self._pauses_ns.popleft())
        if stalls is not None:
            metrics.set(names.LOOP_BLOCKS, stalls.count)
            metrics.set(names.LOOP_BLOCKED_MAX, round(stalls.longest_seconds * 1000))
        try:
            virtual, resident = memory_bytes()
            files = len(os.listdir("/proc/self/fd"))  # noqa: PTH208 - a Path for each of thousands is slow
        except OSError:
            return  # The system has no /proc, or the process has no file descriptor left.
        metrics.set(names.ALLOC_BYTES, resident)
        metrics.set(names.PROCESS_RESIDENT, resident)
        metrics.set(names.PROCESS_VIRTUAL, virtual)
        metrics.set(names.PROCESS_FILES, files)


def gossip_gauges(metrics: Metrics, lan: GossipPool, wan: GossipPool | None, datacenter: str) -> None:
    alive = [member for member in lan.members() if member.status == ALIVE]
    servers = sum(1 for member in alive if member.tags.get("role") == SERVER_ROLE)
    _count(metrics, datacenter, {names.MEMBERS_SERVERS: servers, names.MEMBERS_CLIENTS: len(alive) - servers})
    for pool in filter(None, (lan, wan)):
        _pool_gauges(metrics, pool.stats(), pool.config.pool)


def _pool_gauges(metrics: Metrics, stats: Mapping[str, str], network: str) -> None:
    metrics.set(names.HEALTH_SCORE, int(stats["health_score"]), network)
    for metric, queue in (
        (names.QUEUE_EVENT, "event_queue"), (names.QUEUE_INTENT, "intent_queue"), (names.QUEUE_QUERY, "query_queue"),
    ):  # fmt: skip
        metrics.sample(metric, network).add(int(stats[queue]))


def _count(metrics: Metrics, datacenter: str, counts: Mapping[tuple[Metric, Metric], int]) -> None:
    for (metric, renamed), value in counts.items():
        metrics.set(metric, value, datacenter)
        metrics.set(renamed, value, datacenter)


class ServerGauges:
    """The gauges that only a server has. ``now`` returns monotonic seconds."""

    def __init__(self, metrics: Metrics, server: ConsensusServer, now: Callable[[], float]) -> None:
        self._metrics = metrics
        self._server = server
        self._now = now
        self._written: deque[tuple[int, float]] = deque([(0, now())])
        """Samples of the Raft log's last index with their times, from which the oldest entry's age is estimated."""
        self._times = self._read_times()

    def set(self) -> None:
        metrics, server = self._metrics, self._server
        raft, core = server.raft, server.raft.core
        metrics.set(names.RAFT_APPLIED, core.applied_index)
        metrics.set(names.RAFT_LAST, core.last_index)
        metrics.set(names.RAFT_PEERS, len(core.configuration.servers))
        metrics.set(names.RESTORE_DURATION, raft.times.restore_seconds * 1000)
        metrics.set(names.SESSIONS_ACTIVE, server.duties.sessions_with_ttl)
        if (autopilot := server.autopilot_summary()) is not None:
            metrics.set(names.AUTOPILOT_HEALTHY, int(autopilot.healthy))
            metrics.set(names.AUTOPILOT_TOLERANCE, autopilot.failure_tolerance)
        metrics.set(names.IS_LEADER, int(raft.is_leader))
        health = server.health.report()
        metrics.set(names.HEALTH_READS, int(health.reads is not None))
        metrics.set(names.HEALTH_STORAGE, int(health.storage is not None))
        metrics.set(names.HEALTH_STALENESS, health.staleness_ms / 1000)
        store = raft.machine.store
        catalog = store.catalog
        counts = {
            names.STATE_NODES: len(catalog.node_table),
            names.STATE_SERVICES: len(catalog.service_table.values_in("name")),
            names.STATE_INSTANCES: len(catalog.service_table),
            names.STATE_KEYS: len(store.kv),
        }
        _count(metrics, server.config.datacenter, counts)
        metrics.set(names.EXPIRING_KEYS, len(store.kv.deadlines))
        kinds = Counter(entry.kind for entry in store.config_entries.table.unsorted_values())
        for kind, metric in product(KINDS, names.STATE_CONFIG_ENTRIES):
            metrics.set(metric, kinds[kind], server.config.datacenter, kind)
        self._set_capacity_gauges()
        self._set_verification_gauges()
        self._sample_saturation()
        # Only the leader reports the age of the oldest log entry, but a follower must keep the samples for it, too.
        oldest_seconds = self._oldest_seconds(core.first_index, core.last_index)
        if raft.is_leader:
            metrics.set(names.RAFT_OLDEST_LOG, oldest_seconds * 1000)
            self._set_leader_gauges()

    def _read_times(self) -> tuple[float, float, float]:
        """Returns three clocks in seconds: elapsed time, the event loop's CPU time, and time spent applying entries."""
        return self._now(), thread_time(), self._metrics.sample(names.RAFT_FSM_APPLY).totals[1] / 1000

    def _sample_saturation(self) -> None:
        times = self._read_times()
        passed, running, applying = (now - before for now, before in zip(times, self._times, strict=True))
        if passed >= SATURATION_SECONDS_MIN:
            self._times = times
            self._metrics.sample(names.MAIN_SATURATION).add(min(1.0, running / passed))
            self._metrics.sample(names.FSM_SATURATION).add(min(1.0, applying / passed))

    def _set_capacity_gauges(self) -> None:
        metrics, server = self._metrics, self._server
        capacity, warnings = server.capacity(), server.warnings.current()
        for kind in WARNING_KINDS:
            metrics.set(names.CAPACITY_WARNING, int(kind in warnings), kind)
        if capacity.free_bytes is not None:
            metrics.set(names.DISK_FREE, capacity.free_bytes)
        if server.warnings.limit_bytes:
            metrics.set(names.MEMORY_LIMIT, server.warnings.limit_bytes)
        metrics.set(names.DISK_NEEDED, capacity.needed_bytes)
        metrics.set(names.QUOTA_BYTES, capacity.quota_bytes)
        for number, part in server.raft.machine.store.parts.items():
            if isinstance(part, Table | KVTable):
                metrics.set(names.TABLE_BYTES, part.size, TABLES[number])

    def _set_verification_gauges(self) -> None:
        """Sets the gauges of the verification that compares the servers' states.

        The gauges of its result are left out until there is a result, because 0 would claim that all servers agree.
        """
        metrics, verifier = self._metrics, self._server.verifier
        metrics.set(names.VERIFICATION_OUT_OF_SERVICE, int(verifier.repair.is_quarantined))
        metrics.set(names.VERIFICATION_REPAIRS, verifier.repair.count)
        if (last := self._server.operators.last_verification()) is not None:
            statuses = [each.status for each in last.servers]
            metrics.set(names.VERIFICATION_DIFFERING, statuses.count(DIFFERS))
            metrics.set(names.VERIFICATION_UNVERIFIED, statuses.count(UNVERIFIED))
            metrics.set(names.VERIFICATION_AGE, max(0.0, time.time() - last.at_ns / SECOND))
            metrics.set(names.VERIFICATION_HASH, verifier.hash_seconds)

    def _set_leader_gauges(self) -> None:
        metrics, server = self._metrics, self._server
        metrics.set(names.RAFT_COMMIT_LOGS, server.raft.times.committed_together)
        metrics.set(names.RAFT_DISPATCH_LOGS, server.raft.times.written_together)
        if (expiry := server.consensus.expiry).active:
            metrics.set(names.KEYS_OVERDUE, expiry.keys.overdue_seconds())
        if (ca := server.raft.machine.store.ca.current) is not None and ca.roots:
            metrics.set(names.ROOT_EXPIRY, ca.roots[0].not_after - time.time())
        if (backup := last_backup(server.raft.machine.store)) is not None:
            metrics.set(names.SNAPSHOT_AGE, max(0.0, time.time() - backup.seconds))
        if server.duties.secondary is not None:
            for name, progress in server.duties.secondary.progress().items():
                status, index = names.REPLICATED[name]
                metrics.set(status, int(progress.healthy))
                metrics.set(index, progress.index)

    def _oldest_seconds(self, first_index: int, last_index: int) -> float:
        written, now = self._written, self._now()
        if last_index != written[-1][0]:
            written.append((last_index, now))
        while len(written) > 1 and written[1][0] < first_index:
            written.popleft()
        return now - written[0][1]
