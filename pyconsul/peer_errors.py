"""Finds the kind of an error that another agent has sent as text.

Consul's RPC and forwarded HTTP responses have no error codes. The texts here are those of Consul and of released
versions, and so part of the protocols. They are written out: a test fails if one of our errors stops matching.
"""

from __future__ import annotations

import re

from pyconsul.errors import (
    AclNotFoundError,
    CallerError,
    ConnectDisabledError,
    LeaderRateLimitError,
    NoPathError,
    NotFoundError,
    PermissionDeniedError,
    PyconsulError,
    RateLimitError,
    RemoteNoLeaderError,
    RpcError,
    UnsupportedError,
)

FORWARDED_PREFIX = "rpc error making call: "
"""Consul adds it to an error at each hop."""

_KINDS: tuple[tuple[re.Pattern[str], type[CallerError]], ...] = (
    (re.compile(f"^({FORWARDED_PREFIX})*No cluster leader"), RemoteNoLeaderError),
    (re.compile(f"^({FORWARDED_PREFIX})*rate limit exceeded, try again later or against"), RateLimitError),
    (re.compile(f"^({FORWARDED_PREFIX})*rate limit exceeded for operation that can only"), LeaderRateLimitError),
    (re.compile("No path to datacenter$"), NoPathError),
    (re.compile("Permission denied$"), PermissionDeniedError),
    (re.compile("ACL not found|Cannot find [a-z ]{1,20} to delete"), AclNotFoundError),
    (re.compile("(Query|Intention) not found|^Unknown (service|check) "), NotFoundError),
    (re.compile("Connect must be enabled"), ConnectDisabledError),
    (re.compile("can't find"), UnsupportedError),
)


def kind_of(text: str) -> type[CallerError]:
    return next((kind for pattern, kind in _KINDS if pattern.search(text)), CallerError)


def error_with_text(text: str, status: int) -> CallerError:
    """The error of that kind. ``status`` does not apply to the rate limits, which have their own."""
    kind = kind_of(text)
    return kind(text) if kind is RateLimitError or kind is LeaderRateLimitError else kind(text, status)


def kind_of_response(status: int, body: bytes) -> type[CallerError] | None:
    """``Response.error`` for the response of another agent."""
    return kind_of(body.decode("latin-1")) if status in (403, 404, 500) and body else None


def remote_error(text: str) -> CallerError:
    """The error for an error reply in Consul's RPC, with the status that the same error has over HTTP."""
    is_denied = "Permission denied" in text or "ACL not found" in text
    error = error_with_text(text, 403 if is_denied else 429 if "rate limit" in text else 500)
    error.forwarded = True
    return error


def is_unanswered(error: PyconsulError) -> bool:
    """Whether a call in pyconsul's RPC was sent, and got no reply from its server or from the leader behind that."""
    if isinstance(error, RpcError):
        return error.sent
    return type(error) is CallerError and str(error).startswith(FORWARDED_PREFIX)


def lacks_leader(status: int, body: bytes) -> bool:
    """Whether the server itself, not one in another datacenter, has done nothing with a forwarded request."""
    return status == 500 and body.startswith(b"No cluster leader")


def is_rate_limited(status: int, body: bytes) -> bool:
    """Whether the server has done nothing with a forwarded request that another one may take."""
    return status == 429 and kind_of(body.decode("latin-1")) is RateLimitError


def lacks_endpoint(status: int, body: bytes) -> bool:
    """Whether the server is too old for a forwarded request."""
    return status == 404 and body.startswith(b"Invalid URL path: not a recognized HTTP API endpoint\n")


def with_rpc_prefix(text: str) -> str:
    """The text of a forwarded error, which may have got a prefix at an earlier hop."""
    return text if text.startswith("rpc error ") else FORWARDED_PREFIX + text


def without_rpc_prefix(text: str) -> str:
    """The text for a reply in Consul's RPC, to which the receiver adds the prefix."""
    return text.removeprefix(FORWARDED_PREFIX)
