"""What a token means in a datacenter, and how a server resolves tokens from its copy of the state.

Every request asks, so answers are kept until any record of access control changes. Authorizers are kept longer: tokens
with the same policies share one, and most changes concern other policies.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from pyconsul.acl.authorizer import MANAGE_ALL, Authorizer
from pyconsul.acl.builtin import MANAGEMENT_ID
from pyconsul.acl.resolver import (
    ANONYMOUS_ID,
    ANONYMOUS_SECRET,
    Learn,
    LocalTokenError,
    Resolved,
    Resolver,
    UnknownTokenError,
)
from pyconsul.acl.rules import rules_of
from pyconsul.errors import CallerError
from pyconsul.model.acl import Policy, Token
from pyconsul.server.backend import result_of
from pyconsul.state.acl import ACL
from pyconsul.state.store import Store
from pyconsul.system.clock import Clock
from pyconsul.telemetry.metrics import Metrics, ShortTimes
from pyconsul.telemetry.names import ACL_RESOLVE

KEPT_MAX = 65_536
RULES_MAX = 4096
"""So many different rights are kept: of some kilobytes each, also those of policies that are gone."""

_RESERVED = ("allow", "deny", "manage")
"""Secrets that had a meaning before there were policies."""


def policies_in(datacenter: str, token: Token, source: str, policies: Iterable[Policy]) -> list[Policy] | None:
    """Those of the token's ``policies`` that hold there; None: it may do everything. ``source``: where it is stored.

    They are in the order in which they count: of rules that give way to others, the first one does.
    Raises LocalTokenError.
    """
    if token.local and source != datacenter:
        raise LocalTokenError(source)
    found = [policy for policy in policies if not policy.datacenters or datacenter in policy.datacenters]
    return None if [policy.id for policy in found] == [MANAGEMENT_ID] else sorted(found, key=lambda policy: policy.id)


def forwarded_secret(resolver: Resolver, secret: str) -> str:
    """With which a request goes to another datacenter. A local token stays here, so the anonymous one counts there."""
    try:
        return "" if resolver.resolve(secret).local else secret
    except CallerError:  # the other datacenter may know it
        return secret


async def judged(resolver: Resolver, secret: str) -> Resolved:
    """``resolver.resolve``, after what it has to learn first."""
    ask = resolver.learn(secret) if resolver.learn is not None else None
    if ask is not None:
        await result_of(ask)
    return resolver.resolve(secret)


class TokenResolver:
    """A ``Resolver``. ``default``: whether requests may do what no rule speaks of."""

    learn: Learn | None = None

    def __init__(
        self,
        store: Callable[[], Store],
        clock: Clock,
        datacenter: str,
        *,
        default: bool,
        metrics: Metrics | None = None,
    ) -> None:
        self._store = store
        self._now = clock.wall
        self._monotonic = clock.monotonic
        self._times = ShortTimes((metrics or Metrics()).sample(ACL_RESOLVE), clock.monotonic)
        self._datacenter = datacenter
        self._default = default
        self._seen: Store | None = None
        self._epoch: object = None
        self._kept: dict[str, Resolved] = {}
        self._authorizers: dict[tuple[tuple[str, int], ...], Authorizer] = {}

    def resolve(self, secret: str) -> Resolved:
        began = self._monotonic() if self._times.due() else None
        try:
            if self._seen is not self._store():
                self._watch()
            resolved = self._kept.get(secret)
            if resolved is None:
                resolved = self._look_up(secret)
                if len(self._kept) >= KEPT_MAX:
                    self._kept.clear()
                self._kept[secret] = resolved
            if resolved.expires and self._now() >= resolved.expires:
                raise UnknownTokenError
            return resolved
        finally:
            if began is not None:
                self._times.add(began)

    def _watch(self) -> None:
        """Forgets what is kept, until the next change."""
        self._kept.clear()
        self._seen = self._store()
        if self._epoch is not self._seen.epoch:  # in a restored state, the same index may stand for other rules
            self._epoch = self._seen.epoch
            self._authorizers.clear()
        self._seen.watches.table(ACL, self._changed)

    def _changed(self) -> None:
        self._seen = None

    def _look_up(self, secret: str) -> Resolved:
        """Who has this secret. The search is by hash: how long it takes tells nothing of how much of a guessed secret
        is right."""
        if secret in _RESERVED:
            raise CallerError("Cannot resolve root ACL", 500)
        acl = self._store().acl
        token = acl.tokens.get(secret or ANONYMOUS_SECRET)
        if token is None:
            if secret:
                raise UnknownTokenError(bootstrapped=acl.bootstrap_index > 0)
            token = Token(ANONYMOUS_ID, ANONYMOUS_SECRET)  # until the first leader has made it
        expires = token.expires_ns / 1e9
        return Resolved(token.accessor, self._authorizer(token), expires, token.description, local=token.local)

    def _authorizer(self, token: Token) -> Authorizer:
        policies = policies_in(self._datacenter, token, self._datacenter, self._store().acl.policies_of(token))
        if policies is None:
            return MANAGE_ALL
        key = tuple((policy.id, policy.modify_index) for policy in policies)
        found = self._authorizers.get(key)
        if found is None:
            if len(self._authorizers) >= RULES_MAX:
                self._authorizers.clear()
            found = Authorizer((rule for policy in policies for rule in rules_of(policy)), default=self._default)
            self._authorizers[key] = found
        return found
