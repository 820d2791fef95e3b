"""What the leader of a secondary datacenter does to keep up with the primary one."""

from __future__ import annotations

import logging
from collections.abc import Coroutine, Iterator
from typing import Any

from pyconsul.codec.duration import SECOND
from pyconsul.model.replication import POLICIES, TOKENS, ReplicationStatus
from pyconsul.server.backend import ConsensusApi
from pyconsul.server.secondary.access import POLICY, ROLE, TOKEN, AccessRound
from pyconsul.server.secondary.entries import EntriesRound
from pyconsul.server.secondary.primary import Primary
from pyconsul.server.secondary.replicator import Progress, Replicator
from pyconsul.system.clock import Clock

KINDS = (POLICY, ROLE, TOKEN)


class SecondaryWork:
    """``access``: access control is on. ``tokens``: also tokens are taken over, not only what gives them rights."""

    def __init__(
        self,
        primary: Primary,
        consensus: ConsensusApi,
        clock: Clock,
        logger: logging.Logger,
        *,
        access: bool,
        tokens: bool,
    ) -> None:
        self.primary = primary
        kinds = [kind for kind in KINDS if access and (tokens or kind is not TOKEN)]
        self._takes_tokens = tokens

        def replicator(what: str, do_round: AccessRound | EntriesRound, needs_token: bool) -> Replicator:
            return Replicator(
                what, do_round, clock, logger, primary.pause, lambda: bool(primary.token()) or not needs_token
            )

        self._consensus = consensus
        self._entries_round = EntriesRound(primary, consensus, logger)
        self._access_rounds = {kind.noun: AccessRound(kind, primary, consensus, logger) for kind in kinds}
        self._access = {noun: replicator(f"ACL {noun}", each, True) for noun, each in self._access_rounds.items()}
        self._entries = replicator("config entry", self._entries_round, access)

    async def is_copy(self) -> bool:
        """Whether something is here, and all of it is the same in the primary. Raises PyconsulError."""
        store = self._consensus.store
        has_rights = store.acl.bootstrap_index > 0
        if has_rights and TOKEN.noun not in self._access_rounds:
            return False  # its own tokens would hold no more
        if not has_rights and not store.config_entries.table:
            return False
        for each in self._access_rounds.values():
            if not await each.is_copy():
                return False
        return await self._entries_round.is_copy()

    def duties(self) -> Iterator[Coroutine[Any, Any, None]]:
        """Each runs until it is cancelled."""
        yield self._entries.run()
        yield from (each.run() for each in self._access.values())

    def progress(self) -> dict[str, Progress]:
        """How far each replication is, by Consul's names for what is taken over."""
        found = {kind.table: self._access[kind.noun].progress for kind in KINDS if kind.noun in self._access}
        return {**found, "config-entries": self._entries.progress}

    def status(self) -> ReplicationStatus:
        """How far the replication of access control is."""
        all_ = [each.progress for each in self._access.values()]
        last_failed = max(all_, key=lambda progress: progress.failed, default=Progress())

        def index(noun: str) -> int:
            return self._access[noun].progress.index if noun in self._access else 0

        return ReplicationStatus(
            self.primary.datacenter,
            TOKENS if self._takes_tokens else POLICIES,
            index(POLICY.noun),
            index(ROLE.noun),
            index(TOKEN.noun),
            int(max((each.succeeded for each in all_), default=0) * SECOND),
            int(last_failed.failed * SECOND),
            last_failed.error,
        )
