"""Builds HTTP responses from the RPC replies of a remote datacenter.

These are the common ``respond`` functions, for the rows of the method table that need no special one.
"""

from collections.abc import Callable
from typing import Any

from msgspec.structs import replace

from pyconsul.api.call import Call
from pyconsul.api.chunked_json import chunked_response, encode_rows
from pyconsul.api.state_query import read_info
from pyconsul.errors import CallerError, NotFoundError
from pyconsul.net.http.response import EMPTY, FALSE, TRUE, Response, json_response
from pyconsul.net.http.response_info import ResponseInfo
from pyconsul.rpc.consul.methods.mappings import Fields
from pyconsul.rpc.consul.responses import Form, readable
from pyconsul.server.backend import ReadMeta, ReadMode

Respond = Callable[[Call, Any, Any], Response]
"""A function that builds an HTTP response from the request, the result in the row's ``field``, and the whole reply."""

_META = ("Index", "LastContact", "KnownLeader", "ConsistencyLevel", "NotModified", "Backend", "ResultsFilteredByACLs")


def reply_info(reply: Fields, mode: ReadMode | None = None) -> ResponseInfo:
    """Converts the query metadata of an RPC reply to the values for the HTTP response headers."""
    meta = ReadMeta(bool(reply.get("KnownLeader", True)), int(reply.get("LastContact", 0)) // 1_000_000, True)
    info = read_info(int(reply.get("Index", 0)), meta, mode)
    return replace(info, filtered_by_acls=True) if reply.get("ResultsFilteredByACLs") else info


def full_info(call: Call, reply: Fields) -> ResponseInfo:
    """Returns the response header values for a reply: its query metadata and the consistency mode."""
    return reply_info(reply, call.options.mode)


def meta_fields(reply: Fields) -> Fields:
    """Returns the query metadata fields of a reply, for responses that repeat them in their body."""
    return {name: reply[name] for name in _META if reply.get(name) is not None}


def read(form: Form = readable, *, mode: bool = True, empty: Any = (), or_404: bool = False) -> Respond:
    """Returns a ``respond`` function that sends the result as JSON, with a read's headers such as ``X-Consul-Index``.

    ``form`` converts the result, or each item of a list. ``mode`` says whether the headers include the consistency
    mode. ``empty`` replaces a null result. With ``or_404``, an empty result becomes a 404.
    """

    def respond(call: Call, value: Any, reply: Fields) -> Response:
        info = full_info(call, reply) if mode else reply_info(reply)
        value = empty if value is None else value
        if or_404 and not value:
            return Response(404, info=info)
        if isinstance(value, list | tuple):
            return chunked_response(encode_rows(value, form), info)
        return json_response(form(value), info=info)

    return respond


def plain(form: Form = readable) -> Respond:
    """Returns a ``respond`` function that sends the result as JSON, without query metadata in the headers."""
    return lambda call, value, reply: json_response(form(value))


def true(call: Call, value: Any, reply: Any) -> Response:
    """Responds with ``true``, for unconditional writes, whose RPC reply carries no information."""
    return TRUE


def true_or_false(call: Call, value: Any, reply: Any) -> Response:
    return TRUE if value else FALSE


def no_body(call: Call, value: Any, reply: Any) -> Response:
    return EMPTY


new_id = plain(lambda value: {"ID": value})


def not_found(call: Call, error: CallerError) -> Response:
    """Builds an error response, with the status 404 if the record does not exist. Rows use it as their ``on_error``."""
    if isinstance(error, NotFoundError):
        error.status = 404
    return call.failed(error)
