"""The replicators that the leader of a secondary datacenter runs, and their status."""

import logging
from collections.abc import Awaitable, Callable, Iterator

from pyconsul.codec.duration import SECOND
from pyconsul.model.replication import POLICIES, TOKENS, ReplicationStatus
from pyconsul.server.backend import ConsensusApi
from pyconsul.server.secondary.acl_replication import POLICY, ROLE, TOKEN, AclRound
from pyconsul.server.secondary.config_entry_replication import ConfigEntryRound
from pyconsul.server.secondary.primary import Primary
from pyconsul.server.secondary.replicator import ReplicationProgress, Replicator
from pyconsul.system.clock import Clock

KINDS = (POLICY, ROLE, TOKEN)


class SecondaryReplication:
    """The replicators of a secondary datacenter: one for config entries, and one for each kind of ACL record.

    ``acls`` says whether ACLs are enabled. ``tokens`` says whether tokens are replicated too, not only policies and
    roles.
    """

    def __init__(
        self,
        primary: Primary,
        consensus: ConsensusApi,
        clock: Clock,
        logger: logging.Logger,
        *,
        acls: bool,
        tokens: bool,
    ) -> None:
        self.primary = primary
        kinds = [kind for kind in KINDS if acls and (tokens or kind is not TOKEN)]
        self._replicates_tokens = tokens

        def replicator(what: str, do_round: AclRound | ConfigEntryRound, needs_token: bool) -> Replicator:
            return Replicator(
                what, do_round, clock, logger, primary.pause, lambda: bool(primary.token()) or not needs_token
            )

        self._consensus = consensus
        self._entries_round = ConfigEntryRound(primary, consensus, logger)
        self._acl_rounds = {kind.noun: AclRound(kind, primary, consensus, logger) for kind in kinds}
        self._acl_replicators = {noun: replicator(f"ACL {noun}", each, True) for noun, each in self._acl_rounds.items()}
        self._entries = replicator("config entry", self._entries_round, acls)

    async def is_copy(self) -> bool:
        """Returns whether there are local ACLs or config entries, and all of them exist unchanged in the primary.

        Raises PyconsulError if the primary cannot be queried.
        """
        store = self._consensus.store
        has_acls = store.acl.bootstrap_index > 0
        if has_acls and TOKEN.noun not in self._acl_rounds:
            return False  # Without token replication, this datacenter's own tokens would stop working.
        if not has_acls and not store.config_entries.table:
            return False
        for each in self._acl_rounds.values():
            if not await each.is_copy():
                return False
        return await self._entries_round.is_copy()

    def duties(self) -> Iterator[tuple[str, Callable[[], Awaitable[None]]]]:
        """Yields the name of each kind of replicated data, with a function that replicates it until it is cancelled."""
        yield "config entries", self._entries.run
        yield from ((noun, each.run) for noun, each in self._acl_replicators.items())

    def progress(self) -> dict[str, ReplicationProgress]:
        """Returns the progress of each replicator, keyed by Consul's name for that replicator."""
        found = {
            kind.table: self._acl_replicators[kind.noun].progress
            for kind in KINDS
            if kind.noun in self._acl_replicators
        }
        return {**found, "config-entries": self._entries.progress}

    def status(self) -> ReplicationStatus:
        """Returns the status of ACL replication."""
        all_ = [each.progress for each in self._acl_replicators.values()]
        last_failed = max(all_, key=lambda progress: progress.failed, default=ReplicationProgress())

        def index(noun: str) -> int:
            return self._acl_replicators[noun].progress.index if noun in self._acl_replicators else 0

        return ReplicationStatus(
            self.primary.datacenter,
            TOKENS if self._replicates_tokens else POLICIES,
            index(POLICY.noun),
            index(ROLE.noun),
            index(TOKEN.noun),
            int(max((each.succeeded for each in all_), default=0) * SECOND),
            int(last_failed.failed * SECOND),
            last_failed.error,
        )
