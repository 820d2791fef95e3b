"""The leader's ACL duties: it creates the built-in policies and tokens, and reaps expired tokens."""

import asyncio
import logging

import msgspec

from pyconsul.acl.builtin import BUILT_IN, MANAGEMENT_ID
from pyconsul.acl.resolver import ANONYMOUS_ID, ANONYMOUS_SECRET
from pyconsul.acl.rules import has_capital_levels
from pyconsul.codec.duration import SECOND
from pyconsul.model.acl import Token
from pyconsul.server.backend import ConsensusApi
from pyconsul.server.leadership.retry import Retry
from pyconsul.state.acl import TOKENS, AclTables
from pyconsul.state.fsm.commands import AclBootstrap, AclDelete, AclSet
from pyconsul.system.clock import Clock, GracePeriod, random_uuid
from pyconsul.system.log import pairs

REAP_SECONDS = 60.0
"""How often the leader checks for expired tokens."""
DELETE_BATCH = 1000


class AclDuties:
    """The leader's task that creates the built-in ACL policies and tokens, and deletes expired tokens.

    ``initial_secret`` is the setting ``acl.tokens.initial_management``, and may be empty. With ``is_secondary``, the
    task creates nothing and deletes only local tokens: the primary datacenter manages all other records.
    """

    def __init__(
        self,
        consensus: ConsensusApi,
        clock: Clock,
        logger: logging.Logger,
        initial_secret: str,
        is_secondary: bool = False,
    ) -> None:
        self._consensus = consensus
        self._clock = clock
        self._logger = logger
        self._initial_secret = initial_secret
        self._is_secondary = is_secondary
        self._deletion = GracePeriod[str](clock)
        """Delays the deletion of expired tokens, in case the wall clock is wrong.

        The tokens are identified by their secrets, and cannot be used during the delay.
        """

    @property
    def _acl(self) -> AclTables:
        return self._consensus.store.acl

    async def lead(self) -> None:
        """Creates the built-in records, and then deletes expired tokens periodically. Runs until it is cancelled."""
        begun, warned = self._is_secondary, False

        async def check() -> None:
            nonlocal begun, warned
            if not begun:
                await self.begin()
                begun = True
            if not warned:
                await self.warn_of_capitals()
                warned = True
            await self.delete_expired()

        await Retry(self._logger, "the duties for access control wait").repeat(check, REAP_SECONDS)

    async def begin(self) -> None:
        """Creates the built-in policies and tokens that are missing, also if a former leader created only some.

        A built-in policy from an older Consul's snapshot keeps its rules. A secondary datacenter of that version
        refuses any other text for it, and then stops replicating all policies.
        """
        for policy in BUILT_IN:
            if policy.id not in self._acl.policies:
                await self._consensus.write(AclSet(policy))
                self._logger.info("Created ACL policy", extra=pairs(policy=policy.name))
        if self._initial_secret and self._initial_secret not in self._acl.tokens:
            await self._create_initial_token()
        await self.make_anonymous_token()

    async def make_anonymous_token(self) -> None:
        if ANONYMOUS_SECRET not in self._acl.tokens:
            await self._consensus.write(AclSet(self._token(ANONYMOUS_ID, ANONYMOUS_SECRET, "Anonymous Token")))
            self._logger.info("Created ACL anonymous token from configuration")

    async def warn_of_capitals(self) -> None:
        """Logs a warning for each stored policy that has capital letters in an access level, such as "Deny".

        Consul and the versions of pyconsul do not all read such a level in the same way.
        """
        policies = self._acl.policies.values()
        for policy in await asyncio.to_thread(lambda: list(filter(has_capital_levels, policies))):
            self._logger.warning(
                'An ACL policy has a level with capital letters, such as "Deny". It may give less than it says, and '
                "agents of Consul may not obey it: write it in small letters",
                extra=pairs(policy=policy.name),
            )

    async def delete_expired(self) -> None:
        """Deletes expired tokens in batches, so that other requests are not delayed."""
        over = self._acl.expired(int(self._clock.wall() * SECOND))
        expired = self._deletion.overdue(token.secret for token in over if token.local or not self._is_secondary)
        for at in range(0, len(expired), DELETE_BATCH):
            await self._consensus.write(AclDelete(TOKENS, expired[at : at + DELETE_BATCH]))
        if expired:
            self._logger.info("deleted expired ACL tokens", extra=pairs(amount=len(expired)))

    async def _create_initial_token(self) -> None:
        """Creates the token of ``acl.tokens.initial_management``, which counts as the ACL bootstrap.

        Operators can regain access by configuring a new secret. A token that was deleted is not created again.
        """
        if self._acl.has_bootstrapped(self._initial_secret):
            self._logger.warning(
                "The token of acl.tokens.initial_management was deleted and is not made again. Remove the setting, or "
                "set a new UUID to get another management token"
            )
            return
        token = self._token(random_uuid(), self._initial_secret, "Initial Management Token")
        token = msgspec.structs.replace(token, policies=[MANAGEMENT_ID])
        await self._consensus.write(AclBootstrap(token, self._acl.bootstrap_index))
        self._logger.info("Created ACL initial management token from configuration")

    def _token(self, accessor: str, secret: str, description: str) -> Token:
        return Token(accessor, secret, description, created_ns=int(self._clock.wall() * SECOND))
