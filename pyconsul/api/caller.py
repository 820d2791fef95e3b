"""Describes where a call comes from: this agent's own HTTP clients, or another agent that has forwarded it.

The origin decides which default token and settings apply, and how errors are worded.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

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


class Caller(msgspec.Struct, eq=False):
    """The agent that received a request from the client. The defaults describe a call over Consul's RPC protocol.

    - ``time_slices``: the share of the event loop for the connection of the HTTP client or the forwarding agent.
    - ``node``: the agent's node name, which ``_agent`` stands for and sessions default to; empty if the call has none.
    - ``is_local``: whether the caller is this agent. Only then do this agent's default token and recovery token apply.
    """

    api: Api
    time_slices: TimeSlices
    node: str = ""
    settings: RequestSettings = ALREADY_APPLIED
    is_local: bool = False

    @property
    def origin(self) -> tuple[str, str, str]:
        """The caller's protocol, address and node name, by which the load meter labels its requests."""
        address = self.time_slices.address
        return (HTTP, address, "") if self.is_local else (RPC, address, self.node)

    # Tokens

    def effective_token(self, token: str) -> str:
        """Returns the request's token, or this agent's default token if a local request has none."""
        return token or (self.api.tokens.default if self.is_local else "")

    def resolve_token(self, token: str) -> ResolvedToken:
        """Looks up the permissions of a token, or of the default token if it is empty.

        Raises CallerError for an unknown token.
        """
        api = self.api
        if self.is_local:
            own = api.tokens.now
            token = token or own.default
            if own.is_recovery_token(token):
                return recovery_access(self.node)
        assert api.resolver is not None
        return api.resolver.resolve(token)

    def has_only_own_permissions(self, token: str) -> bool:
        """Returns whether a request gets all its permissions from a token that it carries itself.

        If so, a forged cross-site request gains nothing. That is not the case if ACLs are disabled, or if the request
        has no token and requests without a token have any permission.
        """
        if self.api.resolver is None:
            return False
        return token not in ("", ANONYMOUS_SECRET) or not self._allows_anonymous()

    def _allows_anonymous(self) -> bool:
        """Returns whether anything is allowed without a token."""
        if self.api.config.acl.policy_in_force == "allow" or self.effective_token(""):
            return True
        try:
            authorizer = self.resolve_token("").authorizer
        except CallerError:  # This client agent has not reached a server yet, so assume the worst.
            return True
        return authorizer in (ALLOW_ALL, MANAGE_ALL) or bool(authorizer.rules)

    def prepare_token_resolution(self, token: str, mode: ReadMode | None) -> AsyncStep | None:
        """Returns the asynchronous step that must finish before the token can be resolved, or None if there is none.

        The step fetches the token from a remote server, or waits until the local state is as fresh as ``mode``
        requires.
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

    # Errors. Consul puts "rpc error" before the message of an error that was forwarded over RPC (see errors.py).

    def from_server[E: PyconsulError](self, error: E) -> E:
        """Marks an error of a Raft read or write as forwarded over RPC if the caller is another agent.

        The message of a forwarded error gets Consul's "rpc error" prefix. NoLeaderError is exempt, because client
        agents try another server only if they see its exact text.
        """
        if not self.is_local:
            error.forwarded = not isinstance(error, NoLeaderError)
        return error

    def from_leader[E: PyconsulError](self, error: E) -> E:
        """Marks an error as forwarded over RPC, unless the client sent its request directly to the leader.

        This is for errors that Consul detects on the leader, and that elsewhere have the "rpc error" prefix.
        """
        error.forwarded = error.forwarded or not (self.is_local and self.api.consensus.is_leader)
        return error

    def is_forwarded(self, read: ReadMeta) -> bool:
        """Returns whether errors of this read count as forwarded over RPC, and so get the "rpc error" prefix."""
        return read.forwarded or not self.is_local

    def read_then(self, mode: ReadMode, done: Callable[[ReadMeta | PyconsulError], None]) -> None:
        """Calls ``done`` once the local state is fresh enough for ``mode``, or with the error that prevents that.

        Unlike ``ConsensusApi.read_then``, it passes the error through ``from_server``.
        """
        self.api.consensus.read_then(
            mode, lambda result: done(self.from_server(result) if isinstance(result, PyconsulError) else result)
        )
