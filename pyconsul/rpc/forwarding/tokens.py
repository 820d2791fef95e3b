"""How client agents judge tokens: they ask a server, and rely on its answer for a while."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

import msgspec

from pyconsul.acl.authorizer import ALLOW_ALL, DENY_ALL, MANAGE_ALL, Authorizer
from pyconsul.acl.resolver import Resolved, Resolver, UnknownTokenError
from pyconsul.errors import CallerError, PyconsulError
from pyconsul.formats import SECOND
from pyconsul.model.acl import Rule
from pyconsul.net.method import Method
from pyconsul.net.rpc import Reply, RpcServer
from pyconsul.rpc.forwarding.client_side import NO_SERVERS, ClientRpc, ask_server
from pyconsul.server.answering import Answering
from pyconsul.server.backend import ConsensusApi, ReadMode
from pyconsul.server.tokens import judged
from pyconsul.system.clock import Clock
from pyconsul.system.tasks import Tasks
from pyconsul.telemetry.metrics import Metrics
from pyconsul.telemetry.names import ACL_ASKED, ACL_KNOWN, ACL_RESOLVE

KEPT_MAX = 4096
SECRET_MAX = 1024
"""Those of tokens have 36 characters."""
AGAIN_SECONDS = 5.0
"""Until it asks again when no server has answered."""
SPARED_SECONDS = 30.0
"""For so long after that, requests with a token that is known do not wait for the next answer either."""
UNASKED = "unknown"
"""The accessor of tokens of which no server has said anything."""

Done = Callable[[PyconsulError | None], None]


class TokenRules(msgspec.Struct, array_like=True):
    """What a server says of a token. An empty accessor: it does not know it. ``rules`` None: it may do everything.
    ``expires``: as in ``Resolved``."""

    accessor: str
    rules: list[Rule] | None
    expires: float = 0.0


CLIENT_TOKEN = Method[str, TokenRules]("client.token", SECOND)
"""Argument: a secret."""


class TokenAnswers:
    """Registers the RPC method on a server. ``resolver`` None: access control is off, and everybody may do everything:
    client agents may have it on already."""

    def __init__(self, rpc: RpcServer, consensus: ConsensusApi, resolver: Resolver | None) -> None:
        self._consensus = consensus
        self._resolver = resolver
        self._answering = Answering()
        self.stop = self._answering.stop
        rpc.register_for_clients(CLIENT_TOKEN, self._on_token)

    def _on_token(self, secret: str, reply: Reply) -> None:
        self._answering.answer(self._rules(secret), reply)

    async def _rules(self, secret: str) -> TokenRules:
        if self._resolver is None:
            return TokenRules("unchecked", None)
        await self._consensus.read(ReadMode.DEFAULT)
        try:
            resolved = await judged(self._resolver, secret)
        except UnknownTokenError:
            return TokenRules("", [])
        authorizer = resolved.authorizer
        rules = None if authorizer is MANAGE_ALL else authorizer.rules
        return TokenRules(resolved.accessor_id, rules, resolved.expires)


class _Known(msgspec.Struct):
    """``resolved`` None: no server knows the token, or they refuse it with the words in ``refusal``. ``spared_until``:
    requests need not wait for another answer."""

    resolved: Resolved | None
    until: float
    spared_until: float = 0.0
    refusal: str = ""

    @property
    def has_rights(self) -> bool:
        """Whether a server has told of it."""
        return self.resolved is not None and self.resolved.accessor_id != UNASKED


class RemoteTokens:
    """A ``Resolver`` for a client agent: call ``learn`` before ``resolve``.

    ``ask`` asks a server. ``default``: whether requests may do what no rule speaks of. ``down_policy``: what holds
    while no server answers.
    """

    def __init__(
        self,
        ask: Callable[[str], Awaitable[TokenRules]],
        clock: Clock,
        ttl_seconds: float,
        down_policy: str,
        *,
        default: bool,
        metrics: Metrics,
    ) -> None:
        self._hits, self._misses = metrics.count(ACL_KNOWN), metrics.count(ACL_ASKED)
        self._times = metrics.sample(ACL_RESOLVE)
        self._ask_server = ask
        self._clock = clock
        self._ttl_seconds = ttl_seconds
        self._down_policy = down_policy
        self._default = default
        self._known: dict[str, _Known] = {}
        self._asking: dict[str, list[Done]] = {}
        self._tasks = Tasks()
        self.stop = self._tasks.stop

    def resolve(self, secret: str) -> Resolved:
        known = self._known.get(secret)
        if known is not None and known.refusal:
            raise CallerError(known.refusal, 403)
        resolved = None if known is None else known.resolved
        if resolved is None or (resolved.expires and self._clock.wall() >= resolved.expires):
            raise UnknownTokenError
        return resolved

    def learn(self, secret: str) -> Callable[[Done], None] | None:
        """None: what is known will do. Otherwise a function that asks, and calls back when ``resolve`` can answer."""
        if len(secret) > SECRET_MAX:
            return None  # nobody has it
        known, now = self._known.get(secret), self._clock.monotonic()
        if known is not None and now < known.until:
            self._hits.total += 1
            return None
        self._misses.total += 1
        if known is not None and (self._down_policy == "async-cache" or now < known.spared_until):
            self._ask(secret, lambda error: None)
            return None
        return partial(self._ask, secret)

    def _ask(self, secret: str, done: Done) -> None:
        waiting = self._asking.setdefault(secret, [])
        waiting.append(done)
        if len(waiting) == 1:
            self._tasks.start(self._fetch(secret))

    async def _fetch(self, secret: str) -> None:
        error: PyconsulError | None = None
        began = self._clock.monotonic()
        try:
            found = await self._ask_server(secret)
            rules = found.rules
            authorizer = MANAGE_ALL if rules is None else Authorizer(rules, default=self._default)
            resolved = Resolved(found.accessor, authorizer, found.expires) if found.accessor else None
            self._keep(secret, resolved, self._ttl_seconds)
        except PyconsulError as failure:
            if not isinstance(failure, CallerError) or str(failure) == NO_SERVERS:
                self._keep_without_servers(secret)
            elif failure.status == 403:
                self._keep(secret, None, self._ttl_seconds, refusal=str(failure))
            else:
                error = failure
        waiting = self._asking.pop(secret)
        self._times.add((self._clock.monotonic() - began) * 1000, len(waiting))
        for done in waiting:
            done(error)

    def _keep(
        self, secret: str, resolved: Resolved | None, seconds: float, spared_seconds: float = 0.0, refusal: str = ""
    ) -> None:
        if len(self._known) >= KEPT_MAX and secret not in self._known:
            self._make_room()
        until = self._clock.monotonic() + seconds
        known = _Known(resolved, until, refusal=refusal)
        if known.has_rights:
            known.spared_until = until + spared_seconds
        self._known[secret] = known

    def _make_room(self) -> None:
        """Forgets secrets that are no tokens, of which anybody can send any number; else those known for longest."""
        strange = [secret for secret, known in self._known.items() if not known.has_rights]
        for secret in strange or list(self._known)[: KEPT_MAX // 4]:
            del self._known[secret]

    def _keep_without_servers(self, secret: str) -> None:
        known = self._known.get(secret)
        if known is not None and (known.refusal or self._down_policy in ("extend-cache", "async-cache")):
            self._keep(secret, known.resolved, AGAIN_SECONDS, SPARED_SECONDS, known.refusal)
        else:
            unasked = Resolved(UNASKED, ALLOW_ALL if self._down_policy == "allow" else DENY_ALL)
            self._keep(secret, unasked, AGAIN_SECONDS, SPARED_SECONDS)


async def ask_for_rules(rpc: ClientRpc, secret: str) -> TokenRules:
    """Raises PyconsulError."""
    return await ask_server(rpc, CLIENT_TOKEN, secret)
