"""Binds Consul's RPC methods for the KV store, transactions, sessions and user events to their API endpoints."""

from base64 import b64encode
from bisect import bisect_right
from collections.abc import Callable, Sequence
from itertools import chain
from operator import itemgetter
from typing import Any

from msgspec.structs import replace

from pyconsul.api.agent.events import event_of, serialize_event
from pyconsul.api.call import Call
from pyconsul.api.chunked_json import Chunks, chunked_response
from pyconsul.api.keys.kv import check_delete, check_put, parse_number, value_of
from pyconsul.api.keys.kv_pages import parse_page_size
from pyconsul.api.keys.sessions import NEW_SESSION, session_of
from pyconsul.api.keys.txn import txn_warnings
from pyconsul.api.request_limits import READ
from pyconsul.codec import json
from pyconsul.errors import DecodeError
from pyconsul.model.catalog import CHECK, NODE, SERVICE
from pyconsul.model.kv import encode_entries
from pyconsul.model.session import SESSION
from pyconsul.model.user_event import encode_user_event
from pyconsul.net.http.response import JSON_HEAD, RAW_HEAD, Response, json_response, text_response
from pyconsul.net.http.response_info import NO_INFO, ResponseInfo, with_warnings
from pyconsul.net.http.streaming import in_parts
from pyconsul.rpc.consul import responses, shapes
from pyconsul.rpc.consul.methods import render
from pyconsul.rpc.consul.methods.binding import Refusal, Rows, RpcBinding, id_reply
from pyconsul.rpc.consul.methods.mappings import (
    FieldMap,
    Fields,
    body,
    checked,
    fixed,
    getter,
    having,
    in_response,
    no_effect,
    number,
    path,
    text,
)
from pyconsul.rpc.wire.argument import Argument
from pyconsul.rpc.wire.calls import as_bytes, as_wire_string
from pyconsul.state.fsm.commands import CheckOp, KVOp, NodeOp, ServiceOp, TxnOp
from pyconsul.state.txn import is_read

# Keys

_KEY = "/v1/kv/{key}"
_SEPARATORS = text("seperator", "Seperator")._replace(decode=None), text("separator", "Seperator")
_PAGE = number("page-size", "PageSize", parse_page_size), text("after", "After")
_VALUE = FieldMap((), getter("DirEnt.Value", Argument.data), lambda call: {"DirEnt.Value": value_of(call)}, "body")
_PUT = f"PUT {_KEY}", checked(check_put), number("flags", "DirEnt.Flags", parse_number), _VALUE
_DELETE = f"DELETE {_KEY}", checked(check_delete)
_CAS = having(number("cas", "DirEnt.ModifyIndex", parse_number), empty="0")


def _apply(operation: str, endpoint: str, *mappings: FieldMap, condition: FieldMap | None = None) -> RpcBinding:
    """Returns the binding for one operation of ``KVS.Apply``.

    Consul's servers reply with true only to conditional writes, so the result is ignored unless there is a
    ``condition``.
    """
    mappings = (*mappings, fixed("Op", operation), path("DirEnt.Key"), *([condition] if condition else []))
    return RpcBinding("KVS.Apply", endpoint, *mappings, respond=render.true_or_false if condition else render.true)


def _paged(respond: render.Respond, name_of: Callable[[Any], str]) -> render.Respond:
    """Wraps ``respond`` so that it returns only the requested page of a KV listing.

    Consul's servers ignore the pagination fields, and send the whole list.
    """

    def respond_with_page(call: Call, rows: Any, reply: Fields) -> Response:
        if "page-size" not in call.query or not rows:
            return respond(call, rows, reply)
        begin = bisect_right(rows, call.query.raw("after"), key=lambda row: as_bytes(name_of(row)))
        end = begin + parse_page_size(call.query.get("page-size"))
        response = respond(call, rows[begin:end], reply)
        if last := name_of(rows[end - 1]) if end < len(rows) else reply.get("NextAfter"):
            response.info = replace(response.info, next_after=as_bytes(last))
        return response

    return respond_with_page


def _key_names(call: Call, names: Any, reply: Fields) -> Response:
    return render.read(mode=False, or_404=bool(call.argument))(call, names, reply)


def _entries(call: Call, entries: Any, reply: Fields) -> Response:
    info = render.reply_info(reply)
    return chunked_response(_encoded(entries), info) if entries else Response(404, info=info)


def _entry(call: Call, entries: Any, reply: Fields) -> Response:
    if entries and "raw" in call.query:
        return Response(200, responses.entry(entries[0]).value, RAW_HEAD, info=render.reply_info(reply))
    return _entries(call, entries, reply)


def _encoded(entries: Sequence[Any]) -> Chunks:
    parts = in_parts(map(responses.entry, entries), lambda entry: len(entry.value))
    first, second = next(parts), next(parts, None)
    if second is None:
        yield encode_entries(first)
        return
    yield b""
    for part in chain((first, second), parts):
        yield encode_entries(part)


# Transactions


def _decode_operation(operation: Argument) -> Fields:
    """Converts a transaction operation from its RPC form to its HTTP form. Only KV operations differ."""
    found = {name: item for name, item in operation.fields.items() if item is not None}
    for name in found.keys() - {"KV", "Node", "Service", "Check"}:
        raise DecodeError(f"a transaction here has no operations on {name!r}")
    if "KV" not in found:
        return found
    entry = operation.part("KV").part("DirEnt")
    return {
        "KV": {
            "Verb": operation.part("KV").text("Verb"),
            "Key": entry.text("Key"),
            "Value": b64encode(entry.data("Value")).decode(),
            "Flags": entry.number("Flags"),
            "Index": entry.number("ModifyIndex"),
            "Session": entry.text("Session"),
        }
    }


def _encode_operation(op: TxnOp) -> Fields:
    if isinstance(op, KVOp):
        entry = {"Key": as_wire_string(op.key), "Value": op.value, "Flags": op.flags}
        return {"KV": {"Verb": op.verb, "DirEnt": {**entry, "ModifyIndex": op.index, "Session": op.session}}}
    if isinstance(op, NodeOp):
        return {"Node": {"Verb": op.verb, "Node": NODE.to_msgpack(op.node)}}
    if isinstance(op, ServiceOp):
        return {"Service": {"Verb": op.verb, "Node": op.service.node, "Service": SERVICE.to_msgpack(op.service)}}
    assert isinstance(op, CheckOp)
    return {"Check": {"Verb": op.verb, "Check": CHECK.to_msgpack(op.check)}}


_OPERATIONS = body(
    "",
    lambda argument: list(map(_decode_operation, argument.parts("Ops"))),
    lambda call: {"Ops": list(map(_encode_operation, call.fields["operations"]))},
)
_RESULTS = shapes.record(Results=shapes.each(shapes.RESULT))
_RESULT_OF: dict[str, Callable[[Any], bytes]] = {
    "KV": lambda value: b'{"KV":%b}' % responses.one_entry(value),
    "Node": lambda value: json.encode({"Node": responses.node(value)}),
    "Service": lambda value: json.encode({"Service": responses.service_as_stored(value)}),
    "Check": lambda value: json.encode({"Check": responses.check_as_stored(value)}),
}


def _only_reads(call: Call) -> bool:
    return is_read(call.fields["operations"])


def _results(call: Call, value: Any, reply: Fields) -> Response:
    info, more = NO_INFO, b""
    if _only_reads(call):
        meta = render.meta_fields(reply)
        more = b"," + json.encode(meta)[1:-1] if meta else b""
        known, contact = bool(meta.get("KnownLeader", True)), int(meta.get("LastContact", 0)) // 1_000_000
        info = ResponseInfo(known_leader=known, last_contact_ms=contact)
    if failed := responses.readable(reply.get("Errors")):
        errors = json.encode([{"OpIndex": one["OpIndex"], "What": one["What"]} for one in failed])
        return Response(409, b'{"Results":null,"Errors":%b%b}' % (errors, more), JSON_HEAD, True, info)
    results = reply.get("Results") or ()
    rows = [encode(one[name]) for one in results for name, encode in _RESULT_OF.items() if one.get(name)]
    info = with_warnings(info, txn_warnings(call.fields["operations"]))
    return Response(200, b'{"Results":[%b],"Errors":null%b}' % (b",".join(rows), more), JSON_HEAD, True, info)


# Sessions and events

_SESSIONS = render.read(responses.session, mode=False)


def _decode_session(session: Argument) -> Fields:
    """Converts the session in a call to the JSON body that creates it.

    A null ``NodeChecks`` is kept, because leaving the field out would select the default checks.
    """
    fields = {field.name: session.fields.get(field.name) for field in NEW_SESSION.fields if field.name != "Checks"}
    checks = {"Checks": session.texts("Checks")} if session.texts("Checks") else {}
    return {**fields, **checks, "LockDelay": f"{session.number('LockDelay')}ns"}


def _encode_session(call: Call) -> Fields:
    return {**SESSION.to_msgpack(session_of(call, call.fields)), "ID": ""}


def _renewed(call: Call, sessions: Any, reply: Fields) -> Response:
    if not sessions:
        return text_response(404, f"Session id '{call.argument_text}' not found")
    return json_response(list(map(responses.session, sessions)))


def _encode_event(call: Call) -> Fields:
    """Builds the argument of ``Internal.EventFire`` from an HTTP request.

    The event gets its ID here, and is kept in ``call.fields`` because the response has to include that ID.
    """
    event = event_of(call)
    call.fields = {"event": event}
    return {"Name": event.name, "Payload": encode_user_event(event)}


_EVENT = FieldMap(("node", "service", "tag"), encode=_encode_event, serves=lambda argument: False)
"""The mapping for forwarding a user event. It serves no calls, because ``Internal.EventFire`` has its own handler."""

ROWS: Rows = (
    RpcBinding("KVS.ListKeys", f"GET {_KEY}", having("keys"), path("Prefix"), *_SEPARATORS, *_PAGE, no_effect("raw"),
               field="Keys", may_miss=True, respond=_paged(_key_names, str)),
    RpcBinding("KVS.List", f"GET {_KEY}", having("recurse"), path("Key"), *_PAGE,
               no_effect("raw", "separator", "seperator"),
               field="Entries", may_miss=True, respond=_paged(_entries, itemgetter("Key"))),
    RpcBinding("KVS.Get", f"GET {_KEY}", path("Key"), in_response("raw"),
               no_effect("separator", "seperator", "page-size", "after"),
               field="Entries", may_miss=True, respond=_entry),
    _apply("cas", *_PUT, condition=_CAS),
    _apply("lock", *_PUT, condition=having(text("acquire", "DirEnt.Session"))),
    _apply("unlock", *_PUT, condition=having(text("release", "DirEnt.Session"))),
    _apply("set", *_PUT),
    _apply("delete-tree", *_DELETE, having("recurse")),
    _apply("delete-cas", *_DELETE, condition=_CAS),
    _apply("delete", *_DELETE),
    Refusal("KVS.Apply", "Invalid KVS operation '{}'", "Op"),

    RpcBinding("Txn.Read", "PUT /v1/txn", FieldMap(forwards=_only_reads), _OPERATIONS,
               field="", shape=_RESULTS, respond=_results, repeatable=True, request_limit=READ),
    RpcBinding("Txn.Apply", "PUT /v1/txn", _OPERATIONS, shape=_RESULTS, respond=_results),

    RpcBinding("Session.Apply", "PUT /v1/session/create", fixed("Op", "create"),
               body("Session", _decode_session, _encode_session), shape=id_reply, respond=render.new_id),
    RpcBinding("Session.Apply", "PUT /v1/session/destroy/{id}", fixed("Op", "destroy"), path("Session.ID"),
               shape=id_reply, respond=render.true),
    Refusal("Session.Apply", "Invalid session operation '{}'", "Op"),
    RpcBinding("Session.Renew", "PUT /v1/session/renew/{id}", path("SessionID"),
               field="Sessions", shape=shapes.SESSION, may_miss=True, respond=_renewed),
    RpcBinding("Session.Get", "GET /v1/session/info/{id}", path("SessionID"),
               field="Sessions", shape=shapes.SESSION, respond=_SESSIONS),
    RpcBinding("Session.List", "GET /v1/session/list", field="Sessions", shape=shapes.SESSION, respond=_SESSIONS),
    RpcBinding("Session.NodeSessions", "GET /v1/session/node/{node}", path("Node"),
               field="Sessions", shape=shapes.SESSION, respond=_SESSIONS),

    RpcBinding("Internal.EventFire", "PUT /v1/event/fire/{name}", _EVENT,
               respond=lambda call, value, reply: json_response(serialize_event(call.fields["event"]))),
)  # fmt: skip
