"""Makes HTTP responses of the replies of a remote datacenter: the ``respond`` of rows that need none of their own."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from msgspec.structs import replace

from pyconsul.api.call import Call
from pyconsul.api.chunked_json import chunked_response, encode_rows
from pyconsul.api.state_query import read_info
from pyconsul.errors import CallerError, NotFoundError
from pyconsul.net.http.response import EMPTY, FALSE, TRUE, Response, json_response
from pyconsul.net.http.response_info import ResponseInfo, with_cache_status
from pyconsul.rpc.consul.methods.mappings import Fields
from pyconsul.rpc.consul.responses import Form, readable
from pyconsul.server.backend import ReadMeta, ReadMode

Respond = Callable[[Call, Any, Any], Response]
"""Gets the request, the value in the row's ``field``, and the whole reply."""

_META = ("Index", "LastContact", "KnownLeader", "ConsistencyLevel", "NotModified", "Backend", "ResultsFilteredByACLs")


def reply_info(reply: Fields, mode: ReadMode | None = None) -> ResponseInfo:
    """The query meta of a reply."""
    meta = ReadMeta(bool(reply.get("KnownLeader", True)), int(reply.get("LastContact", 0)) // 1_000_000, True)
    info = read_info(int(reply.get("Index", 0)), meta, mode)
    return replace(info, filtered_by_acls=True) if reply.get("ResultsFilteredByACLs") else info


def full_info(call: Call, reply: Fields) -> ResponseInfo:
    """The same with the consistency mode. ``cached`` gets here only from older client agents, which have no cache."""
    info = reply_info(reply, call.options.mode)
    cached = "cached" in call.query and "cached" in getattr(call.access_rules, "parameters", ())
    return with_cache_status(info, None) if cached and call.caller.settings.use_cache else info


def meta_fields(reply: Fields) -> Fields:
    """The query meta, for responses that repeat it in their body."""
    return {name: reply[name] for name in _META if reply.get(name) is not None}


def read(form: Form = readable, *, mode: bool = True, empty: Any = (), or_404: bool = False) -> Respond:
    """The value with the headers of a read. ``form``: of the value, or of each item of a list. ``mode``: the headers
    name the consistency mode. ``empty``: stands for null. ``or_404``: if the value is empty."""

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
    """The value without the headers of a read."""
    return lambda call, value, reply: json_response(form(value))


def true(call: Call, value: Any, reply: Any) -> Response:
    """For writes without a condition, whose reply says nothing."""
    return TRUE


def true_or_false(call: Call, value: Any, reply: Any) -> Response:
    return TRUE if value else FALSE


def no_body(call: Call, value: Any, reply: Any) -> Response:
    return EMPTY


new_id = plain(lambda value: {"ID": value})


def not_found(call: Call, error: CallerError) -> Response:
    """An ``on_error`` for endpoints that respond with 404 if their record does not exist."""
    if isinstance(error, NotFoundError):
        error.status = 404
    return call.failed(error)
