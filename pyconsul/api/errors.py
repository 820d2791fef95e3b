"""Maps exceptions to status codes and error texts. HTTP reference, "Errors"."""

from __future__ import annotations

import logging

from pyconsul.errors import (
    ApplyError,
    CallerError,
    NoLeaderError,
    NotYetError,
    OverloadedError,
    PyconsulError,
    RetryError,
    RpcError,
    StorageError,
)
from pyconsul.net.http.response import Response, text_response
from pyconsul.net.http.response_info import NO_INFO, ResponseInfo
from pyconsul.system.failures import INTERNAL

log = logging.getLogger("agent.http")

FORWARDED_PREFIX = "rpc error making call: "
RAFT_PREFIX = "raft apply failed: "
APPLY_PREFIX = "apply failed: "

# 503 says what no Consul client can learn from a 500: nothing was done, because of overload, a full disk or an upgrade.
# All other transient errors have Consul's 500, which clients retry.
STATUS: tuple[tuple[type[PyconsulError], int], ...] = (
    (ApplyError, 500),
    (NoLeaderError, 500),
    (OverloadedError, 503),
    (NotYetError, 503),
    (RpcError, 500),
    (RetryError, 500),
    (StorageError, 500),
)


def error_response(error: BaseException, apply_prefix: str = "", info: ResponseInfo = NO_INFO) -> Response:
    """The response for an exception. ``apply_prefix`` precedes errors from the state machine."""
    if isinstance(error, CallerError):
        return text_response(error.status, _with_forwarding(error, str(error)), info=info)
    for kind, status in STATUS:
        if isinstance(error, kind):
            text = apply_prefix + str(error) if kind is ApplyError else str(error)
            return text_response(status, _with_forwarding(error, text), info=info)
    log.error("Request failed: error=%r", error, exc_info=error)
    return text_response(500, INTERNAL, info=info)


def _with_forwarding(error: PyconsulError, text: str) -> str:
    must_name_rpc = error.forwarded or isinstance(error, RpcError)
    if must_name_rpc and not text.startswith("rpc error "):
        return FORWARDED_PREFIX + text
    return text
