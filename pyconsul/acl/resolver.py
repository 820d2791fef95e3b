"""Token resolution: from the secret ID of a request to its authorizer."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from pyconsul.acl.authorizer import Authorizer
from pyconsul.acl.rules import UNNAMED
from pyconsul.codec.quote import quote
from pyconsul.errors import AclNotFoundError, CallerError

ANONYMOUS_ID = "00000000-0000-0000-0000-000000000002"
"""The accessor ID of the anonymous token, which is used for requests without a token."""
ANONYMOUS_SECRET = "anonymous"

Prefetch = Callable[[str], Callable[[Callable[[Any], None]], None] | None]
"""Prefetches the token for a secret. Returns None if it can be resolved at once. Otherwise it returns a function that
takes a callback, and calls that when the token is available, or with an error if it never will be.
"""

NOT_BOOTSTRAPPED = "ACL system must be bootstrapped before making any requests that require authorization"


class UnknownTokenError(AclNotFoundError):
    """No token has this secret, or it has expired. ``bootstrapped``: whether ACLs were ever bootstrapped."""

    def __init__(self, bootstrapped: bool = True) -> None:
        before = "" if bootstrapped else f"{NOT_BOOTSTRAPPED}: "
        super().__init__(f"{before}ACL not found", 403)


class LocalTokenError(CallerError):
    """The token is local to another datacenter."""

    def __init__(self, datacenter: str) -> None:
        super().__init__(f"Permission denied: This is a local token in datacenter {quote(datacenter)}", 403)


class ResolvedToken:
    """A resolved token. ``accessor_id`` identifies it without revealing its secret; ``name`` is its description.

    ``expires``: in seconds since 1970; 0: never. ``local``: valid in this datacenter only; set on servers only.
    ``index``: the state index since which its permissions are unchanged; None if it is not from this agent's state.
    """

    __slots__ = ("accessor_id", "allows", "authorizer", "expires", "index", "local", "name")

    def __init__(
        self, accessor_id: str, authorizer: Authorizer, expires: float = 0.0, name: str = "", *, local: bool = False,
        index: int | None = None,
    ) -> None:  # fmt: skip
        self.index = index
        self.local = local
        self.accessor_id = accessor_id
        self.name = name
        self.authorizer = authorizer
        self.expires = expires
        self.allows = authorizer.allows

    def require(self, right: str, name: str | bytes = "") -> None:
        """Raises CallerError (403) if the token lacks the permission."""
        if not self.allows(right, name):
            raise CallerError(self.refusal(right, name), 403)

    def refusal(self, right: str, name: str | bytes = "") -> str:
        """Consul's "Permission denied" message for this permission."""
        kind, _, access = right.partition(":")
        lacks = f"lacks permission '{kind.removesuffix('_prefix')}:{access}'"
        if kind not in UNNAMED:
            lacks += f" on {quote(name)}"
        if self.accessor_id != ANONYMOUS_ID:
            return f"Permission denied: token with AccessorID '{self.accessor_id}' {lacks}"
        return (
            f"Permission denied: anonymous token {lacks}. "
            "The anonymous token is used implicitly when a request does not specify a token."
        )


class Resolver(Protocol):
    @property
    def prefetch(self) -> Prefetch | None:
        """None if every secret can be resolved at once."""

    def resolve(self, secret: str) -> ResolvedToken:
        """Resolves a secret; an empty one to the anonymous token.

        Raises UnknownTokenError, or CallerError for a local token of another datacenter and for the secrets that Consul
        reserves. Call it after ``prefetch`` for every request, also on a cache hit, and again when a blocking query
        wakes. Changed permissions yield a new ``authorizer``: caches are keyed by it.
        """
