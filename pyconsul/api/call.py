"""What somebody asks of an endpoint: the only argument of its handler.

``Endpoint.serve`` makes one of an HTTP request, ``Endpoint.ask`` of typed values, for callers that speak no HTTP.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Hashable, Iterable, Mapping
from types import MappingProxyType
from typing import Any, TypeVar, cast

import msgspec

from pyconsul.acl.authorizer import MANAGE_ALL
from pyconsul.acl.resolver import Resolved
from pyconsul.api.choosing import Choice
from pyconsul.api.context import Api
from pyconsul.api.errors import error_response
from pyconsul.api.query import DEFAULT_OPTIONS, NO_QUERY, Query, ReadOptions
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import PyconsulError
from pyconsul.net.http.response import Response

T = TypeVar("T")

Guard = Callable[["Call"], None]
"""Raises CallerError if ``call.access`` does not allow the call."""

NOTHING = cast(dict[Any, Any], MappingProxyType({}))
"""Shared by all calls, so nobody may write to it."""
UNCHECKED = Resolved("", MANAGE_ALL)
"""Everybody while access control is off, and whoever asks for what anybody may have."""


class Terms:
    """On which terms an endpoint answers. They hold again when an answer is made after a wait."""

    guard: Guard | None = None
    """None: anybody may ask."""

    shows_all = False
    """The right is not about single nodes, services or sessions: whoever has it sees them all here."""

    failed_head = b""
    """Headers of an answer that says why the call could not be carried out."""

    keeps_access = False
    """A read that waited shows what its token could see when it came, as in Consul; by default, what it may see now."""

    def admit(self, call: Call) -> None:
        """Finds out who asks, and whether they may. Raises CallerError."""
        if self.guard is not None:
            call.access = call.who_asks()
            self.guard(call)


class Call(msgspec.Struct, eq=False):
    """One question or change.

    - ``argument``: the part of the path that the route leaves open, percent-decoded; may hold any bytes.
    - ``query``: the parameters. Those that all reads have are in ``options``.
    - ``body``: None if it was too long to read. ``announced``: its Content-Length, None if there was none.
      ``stream``: the body, for endpoints that read it piece by piece.
    - ``headers``: by name in lower case. ``peer``: the address of the client, empty for a Unix socket.
    - ``given``, ``choice``: the fields of a JSON body, and the search with ``filter`` (None: there is no filter), both
      set by ``Endpoint.enter``.
    - ``access``: who asks, and what they may do.
    """

    api: Api
    terms: Terms
    argument: bytes = b""
    query: Query = NO_QUERY
    options: ReadOptions = DEFAULT_OPTIONS
    body: bytes | None = b""
    announced: int | None = 0
    headers: Mapping[bytes, bytes] = NOTHING
    peer: str = ""
    stream: AsyncIterator[bytes] | None = None
    secret: str | None = None
    """What ``token`` found; None: nobody has looked yet."""
    given: dict[str, Any] = NOTHING
    choice: Choice[Any] | None = None
    access: Resolved = UNCHECKED
    forwarded: bool = False
    """Another server had a part in it, which errors tell."""

    # What was asked

    @property
    def question(self) -> tuple[Hashable, ...]:
        """Where it is the same, the same is asked."""
        return self.terms, self.argument, self.query.wanted

    @property
    def argument_text(self) -> str:
        return to_text(self.argument)

    @property
    def datacenter(self) -> str:
        """Empty for the own one."""
        return self.query.datacenter

    @property
    def filter(self) -> str:
        """An expression that chooses among the records of the answer."""
        return self.query.get("filter")

    @property
    def near(self) -> str:
        """The node from which distances are measured; ``_agent`` is that of the agent that was asked."""
        near = self.query.get("near")
        return self.api.backend.node_name if near == "_agent" else near

    @property
    def token(self) -> str:
        """The secret of the ACL token."""
        if self.secret is None:
            self.secret = token_of(self.query, self.headers)
        return self.secret

    @property
    def judged_token(self) -> str:
        """The secret whose rights count: without a token, the agent's default stands in."""
        return self.token or self.api.tokens.default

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

    def chosen(self, records: Iterable[T]) -> Iterable[T]:
        """Those for which the expression in ``filter`` is true. Raises CallerError if it is too expensive."""
        return records if self.choice is None else self.choice.among(records)

    # Who asks

    def who_asks(self) -> Resolved:
        """Looks up the token, or the one that stands in for it. Raises CallerError if it is unknown."""
        return self.api.who_has(self.token)

    def admit(self) -> None:
        """Raises CallerError if whoever asks may not."""
        if self.api.resolver is not None:
            self.terms.admit(self)

    def failed(self, error: PyconsulError) -> Response:
        """The answer that says why the call could not be carried out."""
        error.forwarded = error.forwarded or self.forwarded
        return error_response(error, head=self.terms.failed_head)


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
