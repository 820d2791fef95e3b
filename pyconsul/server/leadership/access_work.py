"""The leader's duties for access control: it makes the built-in records, and deletes expired tokens."""

from __future__ import annotations

import asyncio
import logging

import msgspec

from pyconsul.acl.builtin import BUILT_IN, MANAGEMENT_ID
from pyconsul.acl.resolver import ANONYMOUS_ID, ANONYMOUS_SECRET
from pyconsul.acl.rules import has_capital_levels
from pyconsul.model.acl import Token
from pyconsul.server.backend import ConsensusApi
from pyconsul.server.leadership.patience import Patience
from pyconsul.state.acl import TOKENS, AclTables
from pyconsul.state.fsm.commands import AclBootstrap, AclDelete, AclSet
from pyconsul.system.clock import Clock, random_uuid
from pyconsul.system.log import pairs

LOOK_SECONDS = 60.0
"""How often it looks for expired tokens."""
KEPT_SECONDS = 3600.0
"""For so long they stay, though nobody can use them: the clock may be wrong, and then they have not expired."""
DELETED_AT_ONCE = 1000


class AccessWork:
    """``initial_secret``: of the management token that the configuration asks for; may be empty.

    ``is_secondary``: all but local tokens belongs to another datacenter, which makes and deletes it.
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
        self._expired: dict[str, float] = {}
        """Since when, by secret."""

    @property
    def _acl(self) -> AclTables:
        return self._consensus.store.acl

    async def lead(self) -> None:
        """Runs until it is cancelled."""
        begun, told = self._is_secondary, False

        async def look() -> None:
            nonlocal begun, told
            if not begun:
                await self.begin()
                begun = True
            if not told:
                await self.warn_of_capitals()
                told = True
            await self.delete_expired()

        await Patience(self._logger, "the duties for access control wait").repeat(look, LOOK_SECONDS)

    async def begin(self) -> None:
        """Makes what is missing. What a former leader did not finish is done here."""
        for policy in BUILT_IN:
            old = self._acl.policies.get(policy.id)
            if old is None:
                await self._consensus.write(AclSet(policy))
                self._logger.info("Created ACL policy", extra=pairs(policy=policy.name))
            elif old.text != policy.text:  # a later version knows more kinds of resources
                await self._consensus.write(AclSet(msgspec.structs.replace(old, text=policy.text, rules=policy.rules)))
        if self._initial_secret and self._initial_secret not in self._acl.tokens:
            await self._make_initial_token()
        await self.make_anonymous_token()

    async def make_anonymous_token(self) -> None:
        if ANONYMOUS_SECRET not in self._acl.tokens:
            await self._consensus.write(AclSet(self._token(ANONYMOUS_ID, ANONYMOUS_SECRET, "Anonymous Token")))
            self._logger.info("Created ACL anonymous token from configuration")

    async def warn_of_capitals(self) -> None:
        """Names the stored policies whose levels do not mean the same to all versions and to Consul."""
        policies = self._acl.policies.values()
        for policy in await asyncio.to_thread(lambda: list(filter(has_capital_levels, policies))):
            self._logger.warning(
                'An ACL policy has a level with capital letters, such as "Deny". It may give less than it says, and '
                "agents of Consul may not obey it: write it in small letters",
                extra=pairs(policy=policy.name),
            )

    async def delete_expired(self) -> None:
        """Deletes expired tokens in steps, so that the others' requests are not kept waiting."""
        now = self._clock.monotonic()
        over = self._acl.expired(int(self._clock.wall() * 1e9))
        found = [token.secret for token in over if token.local or not self._is_secondary]
        self._expired = {secret: self._expired.get(secret, now) for secret in found}
        expired = [secret for secret, since in self._expired.items() if now - since >= KEPT_SECONDS]
        for at in range(0, len(expired), DELETED_AT_ONCE):
            await self._consensus.write(AclDelete(TOKENS, expired[at : at + DELETED_AT_ONCE]))
        if expired:
            self._logger.info("deleted expired ACL tokens", extra=pairs(amount=len(expired)))

    async def _make_initial_token(self) -> None:
        """Counts as the cluster's bootstrap. Another secret is how operators get back in; one that they have deleted
        stays so."""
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
        return Token(accessor, secret, description, created_ns=int(self._clock.wall() * 1e9))
