"""Maps exceptions to status codes and error texts. See docs/reference/http/conventions.md, "Errors"."""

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
from pyconsul.peer_errors import with_rpc_prefix
from pyconsul.system.failures import internal_text

log = logging.getLogger("agent.http")

RAFT_PREFIX = "raft apply failed: "
APPLY_PREFIX = "apply failed: "

# The HTTP status for each type of error. Unlike a 500, a 503 tells the client that nothing was done, because of
# overload, a full disk or an unfinished upgrade. All other transient errors get 500 as in Consul, and clients retry
# those.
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
    """Converts an exception to an HTTP error response, and logs it if it is unexpected.

    ``apply_prefix`` is put before the message of an error from the state machine.
    """
    if isinstance(error, CallerError):
        return _response(error, error.status, str(error), info)
    for kind, status in STATUS:
        if isinstance(error, kind):
            text = apply_prefix + str(error) if kind is ApplyError else str(error)
            return _response(error, status, text, info)
    log.error("Request failed: error=%r", error, exc_info=error)
    return text_response(500, internal_text(error), info=info)


def _response(error: PyconsulError, status: int, text: str, info: ResponseInfo) -> Response:
    must_name_rpc = error.forwarded or isinstance(error, RpcError)
    response = text_response(status, with_rpc_prefix(text) if must_name_rpc else text, info=info)
    response.error = type(error)
    return response
