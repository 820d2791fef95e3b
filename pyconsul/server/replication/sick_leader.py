"""Makes a leader end its term if its disk, CPU or network holds the cluster back, or if it needs a new lease.

docs/design/server-health.md lists the evidence and the time limit for each cause.

The leader first checks that a quorum can store votes. Otherwise it would be deposed and not replaced, and then reads,
which need no disk, would fail as well.
"""

import asyncio
import logging
import math
from collections.abc import Callable
from pathlib import Path

from pyconsul.model.server_health import BEHIND, DISK_FULL, DISK_STALLED, STARVED
from pyconsul.raft.progress import Progress
from pyconsul.raft.quorum import majority
from pyconsul.server.config import ELECTION_TICKS
from pyconsul.server.health.own_health import ServerHealth
from pyconsul.server.health.peer_health import LATE, PeerHealth
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.state.fsm.commands import TombstoneReap, encode
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs
from pyconsul.system.tasks import Tasks

FULL_LEADER = "no space left on device: writes are refused until there is space or another leader, reads still work"
FULL_FOLLOWER = "no space left on device: this server falls behind until there is space"

LOSSY, NO_LEASE = "lossy", "no-lease"
"""Two causes for a leader to end its term, besides storage problems: packet loss, and a lease that it has given up."""

RETRY_SECONDS, URGENT_RETRY_SECONDS = 2.0, 0.2
"""The delays between attempts to end the term. The urgent one applies while all requests wait for this leader."""

PROBE = TombstoneReap(0)
"""A write without effect, which tests how fast entries are stored.

A no-op entry would not do, because state verification would take it for a checkpoint.
"""

HUNG_TICKS = 300
"""How long one save may take before the leader transfers leadership.

Followers can commit without the leader's disk, but the unsaved log piles up in the leader's memory.
"""

DEAD_DISK_TICKS = 6000
"""How long one save may take before the leader transfers leadership even during its backoff.

Such a delay cannot come from slowness that all servers share.
"""

PREDECESSOR_TICKS = 100
"""For how long a new leader watches whether its predecessor is slow."""

BACKOFF_SECONDS = 300.0
"""The minimum time for which the successor of a slow leader keeps leadership, even if it is slow itself.

This backoff does not apply if the successor's disk is full, or one save takes ``DEAD_DISK_TICKS``.
"""


class SickLeader:
    """A watchdog that transfers leadership away from this server when a healthier server could lead.

    Call ``tick`` after Raft's ticks, and ``set_full`` when the disk of ``data_dir`` becomes full or has space again.
    ``timers_restarted_until()`` returns when the last timer expires that this leader restarted after its election.
    """

    def __init__(
        self, raft: RaftLoop, health: ServerHealth, peers: PeerHealth, timers_restarted_until: Callable[[], float],
        data_dir: Path, clock: Clock, tasks: Tasks, logger: logging.Logger,
    ) -> None:  # fmt: skip
        self._raft = raft
        self._health = health
        self._peers = peers
        self._timers_restarted_until = timers_restarted_until
        self._data_dir = data_dir
        self._clock = clock
        self._tasks = tasks
        self._logger = logger
        self._attempts: dict[str, asyncio.Task[None]] = {}
        """The latest attempt to end the term for each cause, so that no cause waits for another's retry delay."""
        self._predecessor, self._ticks_in_office = "", 0
        self._backs_off, self._backoff_until = False, 0.0
        self._probed_at, self._is_prompt = -math.inf, False

    def set_full(self, full: bool) -> None:
        self._raft.set_disk_full(full)
        if full:
            text = FULL_LEADER if self._raft.is_leader else FULL_FOLLOWER
            self._logger.error(text, extra=pairs(below=self._data_dir, error=self._raft.writer.full_error))
        else:
            self._logger.info("there is space on the device again")
        self._health.update()
        self._start_attempts()

    def tick(self, ticks: int) -> None:
        if not self._raft.is_leader:
            if leader := self._raft.core.leader_id:
                self._predecessor, self._ticks_in_office, self._backs_off = leader, 0, False
            return
        self._ticks_in_office += ticks
        if self._predecessor and self._ticks_in_office <= PREDECESSOR_TICKS and self._is_slow(self._predecessor):
            self._backs_off, self._backoff_until = True, self._clock.monotonic() + BACKOFF_SECONDS
        self._start_attempts()

    def _is_slow(self, server_id: str) -> bool:
        problems = self._peers.problems().get(server_id, ())
        is_late = any(each.kind in (DISK_STALLED, STARVED) or each.reason == LATE for each in problems)
        return is_late or self._raft.peers.is_lossy(server_id)

    def _causes(self) -> list[str]:
        """Returns the reasons for which this leader should end its term, provided that other servers can take over."""
        raft, core, storage = self._raft, self._raft.core, self._health.storage
        if not raft.is_leader or core.transferring or core.is_alone:
            return []
        if raft.disk_full:
            return [DISK_FULL]
        if self._health.saving_ticks >= DEAD_DISK_TICKS:
            return [DISK_STALLED]
        causes = [LOSSY] if raft.peers.quorum_is_lossy() else []
        if self._health.saving_ticks >= HUNG_TICKS:
            causes.append(DISK_STALLED)
        elif storage is not None and storage.kind == STARVED:
            causes.append(STARVED)
        # Each new leader restarts the timers of sessions and tombstones. The successor of a slow leader therefore stays
        # until those timers have run out; otherwise repeated transfers would keep them from expiring.
        if self._backs_off and self._clock.monotonic() < max(self._backoff_until, self._timers_restarted_until()):
            causes.clear()
        if core.lease_given_up and storage is None and not causes and not raft.out_of_service:
            return [NO_LEASE]
        return causes

    def _start_attempts(self) -> None:
        for cause in self._causes():
            if cause not in self._attempts or self._attempts[cause].done():
                self._attempts[cause] = self._tasks.start(self._attempt(cause))

    async def _attempt(self, cause: str) -> None:
        """Ends the term if an election is likely to succeed, and then sleeps until the next attempt is allowed."""
        core = self._raft.core
        replied: set[str] = set()
        if cause == DISK_FULL:
            replied, is_prompt = await self._peers.refresh(), True
        elif cause == NO_LEASE:
            is_prompt = await self._probe(lambda: min(core.commit_index, core.persisted_index))
        elif cause == LOSSY:  # Only the local disk is probed, because the transfer itself waits for the commit.
            is_prompt = await self._probe(lambda: core.persisted_index)
        else:
            replied, is_prompt = await asyncio.gather(self._peers.refresh(), self._probe(lambda: core.commit_index))
        if is_prompt and cause in self._causes():
            self._end_term(cause, replied)
            self._raft.wake()
        # Transfers hold up writes, so the long delay applies once one has begun.
        is_urgent = cause in (STARVED, LOSSY) and not core.transferring
        await asyncio.sleep(URGENT_RETRY_SECONDS if is_urgent else RETRY_SECONDS)

    async def _probe(self, stored_index: Callable[[], int]) -> bool:
        """Proposes a test write, and returns whether ``stored_index()`` reaches it within an election timeout.

        The result is cached for ``RETRY_SECONDS``.
        """
        raft, now = self._raft, self._clock.monotonic()
        if now >= self._probed_at + RETRY_SECONDS:
            self._probed_at, index, self._is_prompt = now, raft.core.last_index + 1, False
            raft.propose(PROBE, encode(PROBE), lambda outcome: None)  # ``stored_index`` shows the outcome instead.
            for _ in range(ELECTION_TICKS):
                await asyncio.sleep(raft.tick_seconds)
                if stored_index() >= index:
                    self._is_prompt = True
                    break
        return self._is_prompt

    def _end_term(self, cause: str, replied: set[str]) -> None:
        """Transfers leadership if a quorum of healthier voters exists, or for ``NO_LEASE`` stands for re-election.

        ``replied`` has the IDs of the servers that have just reported their health.
        """
        core, storage = self._raft.core, self._health.storage
        if cause == NO_LEASE:
            self._logger.info("beginning a new term, to regain the lease after a failed leadership transfer")
            core.stand_for_next_term()
            return
        voters = [peer for peer in core.progress().values() if peer.id in core.voters]
        better = {peer.id for peer in voters if self._is_better(peer, cause, peer.id in replied)}
        successor = next((peer.id for peer in self._peers.successors() if peer.id in better), None)
        if successor is None or len(better) < majority(len(core.voters)):
            return
        core.transfer_leadership(successor)
        if cause == LOSSY:
            self._logger.warning("transferring leadership, because the links to the other servers lose packets")
        else:
            self._logger.info(
                "transferring leadership to a server with free disk space that keeps up",
                extra=pairs(id=successor, reason=storage and storage.reason),
            )

    def _is_better(self, peer: Progress, cause: str, has_replied: bool) -> bool:
        """Returns whether a voter is healthy enough to be part of a quorum without this leader."""
        core, kinds = self._raft.core, self._peers.kinds_of(peer.id)
        if cause == DISK_FULL:  # Any voter that can store entries is better, however slow it is.
            stores = peer.match > core.persisted_index or (has_replied and DISK_STALLED not in kinds)
            return stores and DISK_FULL not in kinds and core.is_in_contact(peer)
        if cause == LOSSY:  # No fresh health report is required, because it would have to cross the lossy link.
            return kinds <= {BEHIND} and core.is_in_contact(peer)
        # On a shared host, all servers may be starved of CPU in turn. So a starved leader counts only the followers
        # that respond and are behind, which shows that they are waiting for it.
        return has_replied and (kinds == {BEHIND} if cause == STARVED else kinds <= {BEHIND})
