"""One call of an endpoint: the only argument of its handler.

``Endpoint.serve`` builds it from an HTTP request, ``Endpoint.invoke`` from typed values, for RPC.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Hashable, Iterable, Mapping
from types import MappingProxyType
from typing import Any, TypeVar, cast

import msgspec

from pyconsul.acl.authorizer import MANAGE_ALL
from pyconsul.acl.resolver import ResolvedToken
from pyconsul.api.body_format import JSON, BodyFormat
from pyconsul.api.caller import Caller
from pyconsul.api.context import Api
from pyconsul.api.errors import error_response
from pyconsul.api.load_meter import RequestLabel
from pyconsul.api.query import DEFAULT_OPTIONS, NO_QUERY, Query, ReadOptions
from pyconsul.api.record_filter import RecordFilter
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import PyconsulError
from pyconsul.net.http.response import Response
from pyconsul.net.http.response_info import NO_INFO
from pyconsul.server.backend import Precondition, ReadMeta, ReadMode, result_of
from pyconsul.state.fsm.commands import Command, R

T = TypeVar("T")

Guard = Callable[["Call"], None]
"""Raises CallerError if ``call.access`` does not allow the call."""

EMPTY_MAP = cast(dict[Any, Any], MappingProxyType({}))
"""Shared by all calls, so nobody may write to it."""
UNCHECKED = ResolvedToken("", MANAGE_ALL)
"""The permissions of all calls while ACLs are disabled, and of calls to endpoints that need none."""


class AccessRules:
    """How an endpoint authorizes calls. The rules are applied again when a blocking query returns."""

    guard: Guard | None = None
    """None: no permission is needed."""

    skips_acl_filter = False
    """The permission is not per node, service or session, so the results need no ACL filter."""

    error_info = NO_INFO
    """For error responses."""

    bounds_staleness = False
    """``max_stale`` is enforced; otherwise it just allows a stale read."""

    keeps_permissions = False
    """A blocking query is filtered with the permissions it had on arrival, as in Consul; by default, with current
    ones.
    """

    route = ""
    """The method and the declared path, such as ``GET /v1/kv/{key}``."""

    argument_kind = ""
    """The ACL resource that the path argument names. Empty for all other arguments, some of which are secrets."""

    def label(self, protocol: str, address: str, node: str, secret: str, argument: bytes) -> RequestLabel:
        kind = self.argument_kind
        return RequestLabel(protocol, address, node, secret, self.route, kind, argument if kind else b"")

    def authorize(self, call: Call) -> None:
        """Resolves the token and runs the guard. Raises CallerError."""
        if self.guard is not None:
            call.access = call.resolve_token()
            self.guard(call)


class Call(msgspec.Struct, eq=False):
    """One read or write.

    - ``caller``: this agent, or the one that has forwarded the request.
    - ``argument``: the path parameter, percent-decoded; may hold any bytes.
    - ``query``: the query parameters. Those common to all reads are parsed into ``options``.
    - ``body``: None if it was too long to read. ``content_length``: None if the header was missing.
    - ``stream``: the body, for endpoints that stream it.
    - ``headers``: by name in lower case. ``peer``: the address of the client, empty for a Unix socket.
    - ``fields``: the decoded JSON body. ``record_filter``: the compiled ``filter``, if any. ``dispatch`` sets both.
    - ``access``: the resolved token, with its permissions.
    - ``body_format``: for the response. Handlers that do not look at it respond with JSON.
    """

    api: Api
    caller: Caller
    access_rules: AccessRules
    argument: bytes = b""
    query: Query = NO_QUERY
    options: ReadOptions = DEFAULT_OPTIONS
    body: bytes | None = b""
    content_length: int | None = 0
    headers: Mapping[bytes, bytes] = EMPTY_MAP
    peer: str = ""
    stream: AsyncIterator[bytes] | None = None
    secret: str | None = None
    """Caches ``token``; None until it is first read."""
    fields: dict[str, Any] = EMPTY_MAP
    record_filter: RecordFilter[Any] | None = None
    access: ResolvedToken = UNCHECKED
    forwarded: bool = False
    """Another server took part in the call, which changes the text of errors."""
    body_format: BodyFormat = JSON
    precondition: Precondition | None = None
    """Set during an optimistic attempt (optimistic.py). The handler must send it along with its write."""

    # The request

    @property
    def cache_key(self) -> tuple[Hashable, ...]:
        """Equal for calls that select the same data, in the same format."""
        return self.access_rules, self.argument, self.query.selectors, self.body_format

    @property
    def argument_text(self) -> str:
        return to_text(self.argument)

    @property
    def datacenter(self) -> str:
        """Empty for the local datacenter."""
        return self.query.datacenter

    @property
    def filter(self) -> str:
        """The filter expression for the records of the response."""
        return self.query.get("filter")

    @property
    def near(self) -> str:
        """The node from which distances are measured; ``_agent`` means the caller's node."""
        near = self.query.get("near")
        return self.caller.node if near == "_agent" else near

    @property
    def token(self) -> str:
        """The secret of the ACL token."""
        if self.secret is None:
            self.secret = token_of(self.query, self.headers)
        return self.secret

    @property
    def effective_token(self) -> str:
        """The secret that is resolved: the request's token, or else the agent's default token."""
        return self.caller.effective_token(self.token)

    @property
    def label(self) -> RequestLabel:
        return self.access_rules.label(*self.caller.origin, self.effective_token, self.argument)

    def header(self, name: bytes) -> str:
        """The value of a header (name in lower case); empty if it is missing."""
        value = self.headers.get(name)
        return to_text(value) if value is not None else ""

    async def pieces(self) -> AsyncIterator[bytes]:
        """The body as a stream, for endpoints that declare one."""
        if self.stream is None:
            yield self.body or b""
            return
        async for piece in self.stream:
            yield piece

    def apply_filter(self, records: Iterable[T]) -> Iterable[T]:
        """The records that match ``filter``. Raises CallerError if the expression is too expensive."""
        return records if self.record_filter is None else self.record_filter.apply(records)

    def charged(self, coroutine: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
        """The coroutine, for a task whose CPU time is charged to this call."""
        return self.caller.time_slices.charged(coroutine)

    # The replicated state

    async def read(self, mode: ReadMode | None = None) -> ReadMeta:
        """Waits until ``api.consensus.store`` is fresh enough for this mode; by default, for that of the request."""
        return await self.at_server(self.api.consensus.read(mode or self.options.mode))

    async def write(self, command: Command[R], by: bytes = b"") -> R:
        """Replicates a command, and returns its result. ``by``: its author, for the key history."""
        submit = self.api.consensus.submit
        return await self.at_server(result_of(lambda done: submit(command, done, by, self.precondition)))

    async def at_server(self, operation: Awaitable[T]) -> T:
        """Awaits an operation of the consensus. Its errors pass through ``Caller.from_server``."""
        try:
            return await operation
        except PyconsulError as error:
            self.caller.from_server(error)
            raise

    # Authorization

    def resolve_token(self) -> ResolvedToken:
        """Resolves the effective token. Raises CallerError if it is unknown."""
        return self.caller.resolve_token(self.token)

    def authorize(self) -> None:
        """Raises CallerError if the token lacks the permission."""
        if self.api.resolver is not None:
            self.access_rules.authorize(self)

    def failed(self, error: PyconsulError) -> Response:
        """The error response for this call."""
        error.forwarded = error.forwarded or self.forwarded
        return error_response(error, info=self.access_rules.error_info)


def token_of(query: Query, headers: Mapping[bytes, bytes]) -> str:
    """The ACL token: from the query, the header X-Consul-Token, or a bearer authorization, in this order."""
    if query is not NO_QUERY:
        token = query.get("token")
        if token:
            return token
    value = headers.get(b"x-consul-token")
    if value:
        return to_text(value)
    scheme, _, credentials = to_text(headers.get(b"authorization", b"")).partition(" ")
    return credentials.strip() if scheme.lower() == "bearer" else ""
