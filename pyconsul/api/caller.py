"""On whose behalf a call is served: this agent's own clients, or another agent that has forwarded it."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, TypeVar

import msgspec

from pyconsul.acl.agent_tokens import recovery_access
from pyconsul.acl.authorizer import ALLOW_ALL, MANAGE_ALL
from pyconsul.acl.resolver import ANONYMOUS_SECRET, ResolvedToken
from pyconsul.api.context import Api, AsyncStep
from pyconsul.api.load_meter import HTTP, RPC
from pyconsul.api.request_settings import ALREADY_APPLIED, RequestSettings
from pyconsul.errors import CallerError, NoLeaderError, PyconsulError
from pyconsul.server.backend import ReadMeta, ReadMode
from pyconsul.system.time_slices import TimeSlices

E = TypeVar("E", bound=PyconsulError)


class Caller(msgspec.Struct, eq=False):
    """The agent that received the request. The defaults are those of a call in Consul's RPC.

    - ``time_slices``: of the HTTP client's or the other agent's connection.
    - ``node``: its node, which ``_agent`` stands for and sessions default to; empty if the call names none.
    - ``is_local``: it is this agent. Only then do this agent's default token and recovery token apply.
    """

    api: Api
    time_slices: TimeSlices
    node: str = ""
    settings: RequestSettings = ALREADY_APPLIED
    is_local: bool = False

    @property
    def origin(self) -> tuple[str, str, str]:
        """Protocol, address and node for a ``RequestLabel``."""
        address = self.time_slices.address
        return (HTTP, address, "") if self.is_local else (RPC, address, self.node)

    # Tokens

    def effective_token(self, token: str) -> str:
        """The secret that is resolved for a request with this token."""
        return token or (self.api.tokens.default if self.is_local else "")

    def resolve_token(self, token: str) -> ResolvedToken:
        """Resolves the effective token. Raises CallerError if it is unknown."""
        api = self.api
        if self.is_local:
            own = api.tokens.now
            token = token or own.default
            if own.is_recovery_token(token):
                return recovery_access(self.node)
        assert api.resolver is not None
        return api.resolver.resolve(token)

    def has_only_own_permissions(self, token: str) -> bool:
        """Whether the request has only the permissions of its own token, so a cross-site request gains nothing."""
        if self.api.resolver is None:
            return False
        return token not in ("", ANONYMOUS_SECRET) or not self._allows_anonymous()

    def _allows_anonymous(self) -> bool:
        """Whether anything is allowed without a token."""
        if self.api.config.acl.policy_in_force == "allow" or self.effective_token(""):
            return True
        try:
            authorizer = self.resolve_token("").authorizer
        except CallerError:  # a client agent that has not reached a server yet
            return True
        return authorizer in (ALLOW_ALL, MANAGE_ALL) or bool(authorizer.rules)

    def prepare_token_resolution(self, token: str, mode: ReadMode | None) -> AsyncStep | None:
        """The step to wait for before a token is resolved; None if there is none.

        It fetches a remote token, or waits until the state is as fresh as ``mode`` requires.
        """
        api = self.api
        if mode is not None and api.is_primary_unknown:
            return partial(self._catch_up_and_fetch, token, mode)
        if api.resolver is not None and api.resolver.prefetch is not None:
            secret = self.effective_token(token)
            is_own = self.is_local and api.tokens.now.is_recovery_token(secret)
            if not is_own and (fetch := api.resolver.prefetch(secret)) is not None:
                return fetch
        return None if mode is None or api.consensus.read_now(mode) is not None else partial(self.read_then, mode)

    def _catch_up_and_fetch(self, token: str, mode: ReadMode, done: Callable[[Any], None]) -> None:
        def caught_up(result: Any) -> None:
            prepare = None if isinstance(result, PyconsulError) else self.prepare_token_resolution(token, None)
            if prepare is None:
                done(result)
            else:
                prepare(done)

        self.read_then(mode, caught_up)

    # Errors. In Consul, those that have passed through RPC have a prefix (errors.py).

    def from_server(self, error: E) -> E:
        """Marks an error of this server's consensus as forwarded, if the caller is another agent.

        NoLeaderError has no prefix then: client agents try another server after exactly this text.
        """
        if not self.is_local:
            error.forwarded = not isinstance(error, NoLeaderError)
        return error

    def from_leader(self, error: E) -> E:
        """Marks an error that Consul's leader would have found as forwarded, unless the caller is the leader."""
        error.forwarded = error.forwarded or not (self.is_local and self.api.consensus.is_leader)
        return error

    def is_forwarded(self, read: ReadMeta) -> bool:
        """Whether the errors of this read count as forwarded."""
        return read.forwarded or not self.is_local

    def read_then(self, mode: ReadMode, done: Callable[[ReadMeta | PyconsulError], None]) -> None:
        """``ConsensusApi.read_then``, with ``from_server``."""
        self.api.consensus.read_then(
            mode, lambda result: done(self.from_server(result) if isinstance(result, PyconsulError) else result)
        )
