"""Classifies the errors that other agents send as plain text.

Consul's RPC and forwarded HTTP responses have no error codes. The messages matched here are those of Consul and of
released pyconsul versions, and so are part of the protocols. They are deliberately repeated as literals, so that a test
fails if one of pyconsul's own messages stops matching.
"""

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
"""The prefix that Consul adds to an error message at each RPC hop."""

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
    """Creates an exception of the class that matches an error message from another agent.

    ``status`` is ignored for rate limit errors, which have their own HTTP status.
    """
    kind = kind_of(text)
    return kind(text) if kind is RateLimitError or kind is LeaderRateLimitError else kind(text, status)


def kind_of_response(status: int, body: bytes) -> type[CallerError] | None:
    """Returns the error class for another agent's HTTP response, for use as ``Response.error``.

    Returns None unless the response is a 403, 404 or 500 with a body.
    """
    return kind_of(body.decode("latin-1")) if status in (403, 404, 500) and body else None


def remote_error(text: str) -> CallerError:
    """Converts an error reply of Consul's RPC to an exception, with the status that the error has over HTTP."""
    is_denied = "Permission denied" in text or "ACL not found" in text
    error = error_with_text(text, 403 if is_denied else 429 if "rate limit" in text else 500)
    error.forwarded = True
    return error


def is_unanswered(error: PyconsulError) -> bool:
    """Returns whether the error means that a call in pyconsul's RPC was sent but got no reply.

    The missing reply may be the server's, or that of the leader to which the server forwarded the call.
    """
    if isinstance(error, RpcError):
        return error.sent
    return type(error) is CallerError and str(error).startswith(FORWARDED_PREFIX)


def lacks_leader(status: int, body: bytes) -> bool:
    """Returns whether a server rejected a forwarded HTTP request, without executing it, because it has no leader.

    The same error, relayed from another datacenter, does not count.
    """
    return status == 500 and body.startswith(b"No cluster leader")


def is_rate_limited(status: int, body: bytes) -> bool:
    """Returns whether a server rejected a forwarded request because of its rate limit, so another may be tried."""
    return status == 429 and kind_of(body.decode("latin-1")) is RateLimitError


def lacks_endpoint(status: int, body: bytes) -> bool:
    """Returns whether a response shows that the server is too old to have the forwarded request's HTTP endpoint."""
    return status == 404 and body.startswith(b"Invalid URL path: not a recognized HTTP API endpoint\n")


def with_rpc_prefix(text: str) -> str:
    """Adds Consul's ``rpc error`` prefix to an error message, unless an earlier hop has added one."""
    return text if text.startswith("rpc error ") else FORWARDED_PREFIX + text


def without_rpc_prefix(text: str) -> str:
    """Strips one ``rpc error`` prefix from a message for a reply in Consul's RPC, whose receiver adds the prefix."""
    return text.removeprefix(FORWARDED_PREFIX)


def is_instance_too_large(error: PyconsulError) -> bool:
    """Returns whether the leader has refused a write because of the size limit of a service instance."""
    return "is too large: each of its " in str(error)
