"""A leader that cannot store entries in time transfers leadership to a healthy server.

The other servers are asked first. Those with a sick disk could not store their votes. Without a quorum that can, the
leader would be deposed and not replaced, and then reads, which need no disk, would fail as well.
"""

from __future__ import annotations

import asyncio
import logging
import math
from pathlib import Path

from pyconsul.model.server_health import BEHIND, DISK_FULL, DISK_STALLED, STARVED, Problem
from pyconsul.server.health import ServerHealth
from pyconsul.server.peer_health import PeerHealth
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs
from pyconsul.system.retry import RetryPolicy
from pyconsul.system.tasks import Tasks

FULL_LEADER = "no space left on device: writes are refused until there is space or another leader, reads still work"
FULL_FOLLOWER = "no space left on device: this server falls behind until there is space"
RETRY, STARVED_RETRY = RetryPolicy(2.0, jitter=0), RetryPolicy(0.2, jitter=0)
"""No jitter is needed: there is one leader."""

BACKOFF = RetryPolicy(15.0, 600.0, jitter=0)
"""The pause between two transfers for slowness. It doubles, so that servers that are slow in turn cause few elections.

That can be afforded, because healthy followers commit without the leader's disk. A full one refuses writes.
"""


class SickLeader:
    """Acts on ``health.storage``. ``set_full`` is called when the disk with ``data_dir`` fills, or has space."""

    def __init__(
        self, raft: RaftLoop, health: ServerHealth, peers: PeerHealth, data_dir: Path, clock: Clock, tasks: Tasks,
        logger: logging.Logger,
    ) -> None:  # fmt: skip
        self._raft = raft
        self._health = health
        self._peers = peers
        self._data_dir = data_dir
        self._clock = clock
        self._tasks = tasks
        self._logger = logger
        self._transfer_task: asyncio.Task[None] | None = None
        self._transfers, self._backoff_until = 0, -math.inf
        health.watch(self._health_changed)

    def set_full(self, full: bool) -> None:
        self._raft.set_disk_full(full)
        if full:
            text = FULL_LEADER if self._raft.is_leader else FULL_FOLLOWER
            self._logger.error(text, extra=pairs(below=self._data_dir, error=self._raft.writer.full_error))
        else:
            self._logger.info("there is space on the device again")
        self._health.update()

    def _health_changed(self) -> None:
        if self._problem() and (self._transfer_task is None or self._transfer_task.done()):
            self._transfer_task = self._tasks.start(self._transfer_loop())

    def _problem(self) -> Problem | None:
        return self._health.storage if self._raft.is_leader else None

    def _due(self) -> Problem | None:
        """The problem, if a transfer may begin for it now."""
        problem = self._problem()
        is_early = problem and problem.kind != DISK_FULL and self._clock.monotonic() < self._backoff_until
        return None if is_early or self._raft.core.transferring else problem

    async def _transfer_loop(self) -> None:
        while problem := self._problem():
            is_starved = problem.kind == STARVED
            if self._due():
                replied = await self._peers.refresh()
                if due := self._due():
                    self._transfer(due, replied)
            await asyncio.sleep(STARVED_RETRY.delay() if is_starved else RETRY.delay())

    def _transfer(self, problem: Problem, replied: set[str]) -> None:
        """The longest log of a quorum has all committed entries, so the successor is caught up."""
        core = self._raft.core
        # On a shared host, all may be starved in turn. Followers that run, and wait for this leader, would do better.
        candidates = self._peers.healthy_voters(only=BEHIND if problem.kind == STARVED else "")
        healthy = [peer for peer in candidates if peer.id in replied]
        if problem.kind == DISK_STALLED:
            # Disks that stall together are noticed a moment apart. Theirs must have stored what this one waits for.
            healthy = [peer for peer in healthy if peer.match >= min(core.persisted_index + 1, core.last_index)]
        if 2 * len(healthy) <= len(core.voters):
            return
        if problem.kind != DISK_FULL:
            self._back_off()
        core.transfer_leadership(healthy[0].id)
        self._logger.info(
            "transferring leadership to a server with free disk space that keeps up",
            extra=pairs(id=healthy[0].id, reason=problem.reason),
        )
        self._raft.wake()

    def _back_off(self) -> None:
        now = self._clock.monotonic()
        self._transfers = 1 if now - self._backoff_until > BACKOFF.max_seconds else self._transfers + 1
        self._backoff_until = now + BACKOFF.delay(self._transfers)
