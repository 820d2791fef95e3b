"""From the secret that a request carries to what it may do."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from pyconsul.acl.authorizer import Authorizer
from pyconsul.acl.rules import UNNAMED
from pyconsul.codec.quote import quote
from pyconsul.errors import CallerError

ANONYMOUS_ID = "00000000-0000-0000-0000-000000000002"
"""The accessor ID of the token that stands in where a request has none."""
ANONYMOUS_SECRET = "anonymous"

Learn = Callable[[str], Callable[[Callable[[Any], None]], None] | None]
"""Takes a secret. What has to be waited for before it can be judged: it calls its argument then, with an error if it
never will be. None: nothing."""

PERMISSION_DENIED = "Permission denied"
"""All that some refusals say."""

NOT_BOOTSTRAPPED = "ACL system must be bootstrapped before making any requests that require authorization"


class UnknownTokenError(CallerError):
    """No token has this secret, or it has expired. ``bootstrapped``: whether there has been any token."""

    def __init__(self, bootstrapped: bool = True) -> None:
        before = "" if bootstrapped else f"{NOT_BOOTSTRAPPED}: "
        super().__init__(f"{before}ACL not found", 403)


class LocalTokenError(CallerError):
    """The token holds in that other datacenter only."""

    def __init__(self, datacenter: str) -> None:
        super().__init__(f"{PERMISSION_DENIED}: This is a local token in datacenter {quote(datacenter)}", 403)


class Resolved:
    """Who asks. ``accessor_id`` names the token without telling its secret; ``name`` is its description. ``expires``:
    in seconds since 1970; 0: never. ``local``: it holds in this datacenter only; known at servers."""

    __slots__ = ("accessor_id", "allows", "authorizer", "expires", "local", "name")

    def __init__(
        self, accessor_id: str, authorizer: Authorizer, expires: float = 0.0, name: str = "", *, local: bool = False
    ) -> None:
        self.local = local
        self.accessor_id = accessor_id
        self.name = name
        self.authorizer = authorizer
        self.expires = expires
        self.allows = authorizer.allows

    def require(self, right: str, name: str | bytes = "") -> None:
        """Raises CallerError (403) if the token lacks the right."""
        if not self.allows(right, name):
            raise CallerError(self.refusal(right, name), 403)

    def refusal(self, right: str, name: str | bytes = "") -> str:
        """Why the request is refused, in Consul's words."""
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
    def learn(self) -> Learn | None:
        """None: it can judge every secret at once."""

    def resolve(self, secret: str) -> Resolved:
        """Who acts with this secret; the anonymous token if it is empty.

        Raises UnknownTokenError, or CallerError for a local token of another datacenter and for the words that Consul
        reserves. Call it after ``learn`` for every request, also one that a cache answers, and again when a waiting one
        wakes. Other rights come with another ``authorizer``: caches are keyed by it.
        """
