"""Token resolution on a server, from its copy of the state.

Every request resolves a token, so results are cached until that token, or any policy or role, changes. Authorizers are
cached longer: tokens with the same policies share one, and most changes concern other policies.
"""

from collections.abc import Callable, Hashable, Iterable
from itertools import chain

from pyconsul.acl.authorizer import MANAGE_ALL, Authorizer
from pyconsul.acl.builtin import MANAGEMENT_ID
from pyconsul.acl.resolver import (
    ANONYMOUS_ID,
    ANONYMOUS_SECRET,
    LocalTokenError,
    Prefetch,
    ResolvedToken,
    Resolver,
    UnknownTokenError,
)
from pyconsul.acl.rules import rules_of
from pyconsul.codec.duration import SECOND
from pyconsul.errors import CallerError
from pyconsul.model.acl import Policy, Token
from pyconsul.state.acl import ACL
from pyconsul.state.store import Store
from pyconsul.system.clock import Clock
from pyconsul.telemetry.metrics import Metrics, SampledTimer
from pyconsul.telemetry.names import ACL_RESOLVE

CACHE_MAX = 65_536
AUTHORIZERS_MAX = 4096
"""The most authorizers that are cached, including those of deleted policies. Each takes some kilobytes."""

_RESERVED = ("allow", "deny", "manage")
"""The names of the root ACLs in Consul's legacy system, which cannot be used as secrets."""


def policies_in(datacenter: str, token: Token, source: str, policies: Iterable[Policy]) -> list[Policy] | None:
    """Returns those of a token's ``policies`` that apply in ``datacenter``, or None if just global-management does.

    The policies are sorted by ID, which decides between rules of equal precedence. ``source`` is the datacenter that
    stores the token. Raises LocalTokenError for a local token of another datacenter.
    """
    if token.local and source != datacenter:
        raise LocalTokenError(source)
    found = [policy for policy in policies if not policy.datacenters or datacenter in policy.datacenters]
    return None if [policy.id for policy in found] == [MANAGEMENT_ID] else sorted(found, key=lambda policy: policy.id)


def forwarded_secret(resolver: Resolver | None, secret: str) -> str:
    """Returns the secret to forward to another datacenter: empty for a local token, so the anonymous token applies."""
    try:
        return "" if resolver is not None and resolver.resolve(secret).local else secret
    except CallerError:  # The other datacenter may know the token.
        return secret


class TokenResolver:
    """A ``Resolver`` that looks tokens up in this server's store, and caches the results.

    ``default`` says whether the default policy is allow. ``check_has_state(is_known)`` is told whether the store has
    the token, and raises an error while the store cannot tell which secrets are valid.
    """

    prefetch: Prefetch | None = None

    def __init__(
        self,
        store: Callable[[], Store],
        clock: Clock,
        datacenter: str,
        *,
        default: bool,
        metrics: Metrics | None = None,
        check_has_state: Callable[[bool], None] | None = None,
    ) -> None:
        self._check_has_state = check_has_state
        self._store = store
        self._now = clock.wall
        self._monotonic = clock.monotonic
        self._times = SampledTimer((metrics or Metrics()).sample(ACL_RESOLVE), clock.monotonic)
        self._datacenter = datacenter
        self._default = default
        self._seen: Store | None = None
        self._epoch: object = None
        self._rules_version: Hashable = None
        self._position = 0
        """The position of ``AclTables.changed_tokens`` up to which the cache is current."""
        self._cache: dict[str, ResolvedToken] = {}
        self._authorizers: dict[tuple[tuple[str, int], ...], Authorizer] = {}

    def resolve(self, secret: str) -> ResolvedToken:
        began = self._monotonic() if self._times.due() else None
        try:
            if self._seen is not self._store():
                self._watch()
            resolved = self._cache.get(secret)
            if resolved is None:
                resolved = self._look_up(secret)
                if len(self._cache) >= CACHE_MAX:
                    self._cache.clear()
                self._cache[secret] = resolved
            if resolved.expires and self._now() >= resolved.expires:
                raise UnknownTokenError
            return resolved
        finally:
            if began is not None:
                self._times.add(began)

    def _watch(self) -> None:
        """Drops the cached tokens that may have changed, and watches for the next change of an ACL record."""
        store = self._seen = self._store()
        changed = None
        if self._rules_version == store.rules_version:
            changed = store.acl.changed_tokens.since(self._position, len(self._cache))
        if changed is None or ANONYMOUS_SECRET in changed:
            self._cache.clear()
        for secret in changed or ():
            self._cache.pop(secret, None)
        self._rules_version, self._position = store.rules_version, store.acl.changed_tokens.position
        if self._epoch is not store.epoch:  # In a restored state, the same policy index may stand for other rules.
            self._epoch = store.epoch
            self._authorizers.clear()
        store.watches.table(ACL, self._changed)

    def _changed(self) -> None:
        self._seen = None

    def _look_up(self, secret: str) -> ResolvedToken:
        """Resolves a secret without the cache.

        The lookup is by hash, so its timing does not reveal how much of a guessed secret is right.
        """
        if secret in _RESERVED:
            raise CallerError("Cannot resolve root ACL", 500)
        acl = self._store().acl
        token = acl.tokens.get(secret or ANONYMOUS_SECRET)
        if secret and self._check_has_state is not None:
            self._check_has_state(token is not None)
        if token is None:
            if secret:
                raise UnknownTokenError(bootstrapped=acl.bootstrap_index > 0)
            token = Token(ANONYMOUS_ID, ANONYMOUS_SECRET)  # A stand-in, until the first leader has created this token.
        expires, index = token.expires_ns / SECOND, acl.permissions_index(secret)
        return ResolvedToken(
            token.accessor, self._authorizer(token), expires, token.description, local=token.local, index=index
        )

    def _authorizer(self, token: Token) -> Authorizer:
        linked = self._store().acl.policies_of(token)
        policies = policies_in(self._datacenter, token, self._datacenter, linked)
        if policies is None:
            return MANAGE_ALL
        # The policies for other datacenters count too: tokens with one authorizer share results from there.
        key = tuple(sorted((policy.id, policy.modify_index) for policy in linked))
        found = self._authorizers.get(key)
        if found is None:
            if len(self._authorizers) >= AUTHORIZERS_MAX:
                self._authorizers.clear()
            found = Authorizer(chain.from_iterable(map(rules_of, policies)), default=self._default)
            self._authorizers[key] = found
        return found
