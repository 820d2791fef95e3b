"""Sets all gauges: of the process, of gossip and, on a server, of Raft and the state. Counts gossip events."""

from __future__ import annotations

import gc
import os
import resource
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from pyconsul.codec.duration import SECOND
from pyconsul.codec.times import parse_time
from pyconsul.errors import DecodeError
from pyconsul.gossip.context import GossipEvent
from pyconsul.gossip.member import ALIVE
from pyconsul.gossip.pool.config import SERVER_ROLE
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.logs.loop_watchdog import StallCounter
from pyconsul.model.catalog import LAST_SNAPSHOT, SNAPSHOT_SERVICE, Service
from pyconsul.model.verification import DIFFERS, UNVERIFIED
from pyconsul.telemetry import names
from pyconsul.telemetry.metrics import Metrics
from pyconsul.telemetry.names import Metric
from pyconsul.version import CONSUL_API_VERSION

if TYPE_CHECKING:
    from pyconsul.server.consensus_server import ConsensusServer  # client agents have none

PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")
KIBIBYTE = 1024

_COUNTED = {
    "member-join": names.MEMBER_JOIN,
    "member-failed": names.MEMBER_FAILED,
    "member-leave": names.MEMBER_LEFT,
    "user": names.SERF_EVENTS,
}
"""Events of the LAN pool and their metrics."""


class ProcessGauges:
    """The gauges of the process, which ``started`` at that Unix time. As a context manager, it measures GC pauses."""

    def __init__(self, metrics: Metrics, started: float) -> None:
        self._metrics = metrics
        self._started = started
        self._paused_ns = 0
        self._began_ns = 0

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

    def set(self, stalls: StallCounter | None) -> None:
        """Values that the platform does not provide are left out. ``stalls``: how often the event loop was blocked."""
        metrics = self._metrics
        usage = resource.getrusage(resource.RUSAGE_SELF)
        metrics.set(names.VERSION, 1, CONSUL_API_VERSION)
        metrics.set(names.SYS_BYTES, usage.ru_maxrss * KIBIBYTE)
        metrics.set(names.PROCESS_START, self._started)
        metrics.set(names.PROCESS_CPU, usage.ru_utime + usage.ru_stime)
        metrics.set(names.PROCESS_FILES_MAX, resource.getrlimit(resource.RLIMIT_NOFILE)[0])
        metrics.set(names.HEAP_OBJECTS, sys.getallocatedblocks())
        metrics.set(names.THREADS, threading.active_count())
        metrics.set(names.GC_RUNS, sum(generation["collections"] for generation in gc.get_stats()))
        metrics.set(names.GC_PAUSE, self._paused_ns)
        if stalls is not None:
            metrics.set(names.LOOP_BLOCKS, stalls.count)
            metrics.set(names.LOOP_BLOCKED_MAX, round(stalls.longest_seconds * 1000))
        try:
            resident = int(Path("/proc/self/statm").read_text().split()[1]) * PAGE_BYTES
            files = len(os.listdir("/proc/self/fd"))  # noqa: PTH208 - a Path for each of thousands is slow
        except OSError:
            return  # no /proc, or no descriptor is left
        metrics.set(names.ALLOC_BYTES, resident)
        metrics.set(names.PROCESS_RESIDENT, resident)
        metrics.set(names.PROCESS_FILES, files)


def count_event(metrics: Metrics, event: GossipEvent) -> None:
    """Counts an event of the LAN pool."""
    if event.kind in _COUNTED:
        metrics.count(_COUNTED[event.kind]).total += max(1, len(event.members))
    if event.flaps:
        metrics.count(names.MEMBER_FLAP).total += 1


def gossip_gauges(metrics: Metrics, lan: GossipPool, datacenter: str) -> None:
    alive = [member for member in lan.members() if member.status == ALIVE]
    servers = sum(1 for member in alive if member.tags.get("role") == SERVER_ROLE)
    _count(metrics, datacenter, {names.MEMBERS_SERVERS: servers, names.MEMBERS_CLIENTS: len(alive) - servers})
    stats = lan.stats()
    metrics.set(names.HEALTH_SCORE, int(stats["health_score"]))
    for metric, queue in (
        (names.QUEUE_EVENT, "event_queue"), (names.QUEUE_INTENT, "intent_queue"), (names.QUEUE_QUERY, "query_queue"),
    ):  # fmt: skip
        metrics.sample(metric).add(int(stats[queue]))


def _count(metrics: Metrics, datacenter: str, counts: Mapping[tuple[Metric, Metric], int]) -> None:
    for (metric, renamed), value in counts.items():
        metrics.set(metric, value, datacenter)
        metrics.set(renamed, value, datacenter)


def last_snapshot(instances: Iterable[Service]) -> float | None:
    """The Unix time of the newest snapshot, as snapshot agents report it in their service metadata; None without."""
    found = []
    for instance in instances:
        with suppress(DecodeError):  # anybody may register such a service
            found.append(parse_time((instance.meta or {}).get(LAST_SNAPSHOT, "")) / SECOND)
    return max(found, default=None)


class ServerGauges:
    """Reads the gauges that only a server has. ``now`` gives monotonic seconds."""

    def __init__(self, metrics: Metrics, server: ConsensusServer, now: Callable[[], float]) -> None:
        self._metrics = metrics
        self._server = server
        self._now = now
        self._written: deque[tuple[int, float]] = deque([(0, now())])
        """Samples of the last index with their times: later entries are younger."""

    def set(self) -> None:
        metrics, server = self._metrics, self._server
        raft, core = server.raft, server.raft.core
        metrics.set(names.RAFT_APPLIED, core.applied_index)
        metrics.set(names.RAFT_LAST, core.last_index)
        metrics.set(names.RAFT_PEERS, len(core.configuration.servers))
        metrics.set(names.RAFT_COMMIT_LOGS, raft.times.committed_together)
        metrics.set(names.RAFT_DISPATCH_LOGS, raft.times.written_together)
        metrics.set(names.RAFT_OLDEST_LOG, self._oldest_seconds(core.first_index, core.last_index) * 1000)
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
        self._set_verification_gauges()
        if raft.is_leader:
            self._set_leader_gauges()

    def _set_verification_gauges(self) -> None:
        """Those of the result are missing until there is one: 0 would claim that all servers agree."""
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
        metrics.set(names.SESSIONS_ACTIVE, server.duties.sessions_with_ttl)
        if (saved_seconds := last_snapshot(server.raft.machine.store.catalog.instances(SNAPSHOT_SERVICE))) is not None:
            metrics.set(names.SNAPSHOT_AGE, max(0.0, time.time() - saved_seconds))
        if server.duties.secondary is not None:
            for name, progress in server.duties.secondary.progress().items():
                status, index = names.REPLICATED[name]
                metrics.set(status, int(progress.healthy))
                metrics.set(index, progress.index)
        autopilot = server.duties.autopilot_state()
        if autopilot is not None:
            metrics.set(names.AUTOPILOT_HEALTHY, int(autopilot.healthy))
            metrics.set(names.AUTOPILOT_TOLERANCE, autopilot.failure_tolerance)

    def _oldest_seconds(self, first_index: int, last_index: int) -> float:
        written, now = self._written, self._now()
        if last_index != written[-1][0]:
            written.append((last_index, now))
        while len(written) > 1 and written[1][0] < first_index:
            written.popleft()
        return now - written[0][1]
