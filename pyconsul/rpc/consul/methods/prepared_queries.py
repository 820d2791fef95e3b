"""Binds Consul's RPC methods for prepared queries to their API endpoints."""

from typing import Any

from pyconsul.api.call import Call
from pyconsul.api.catalog.prepared_queries import client_address, parse_connect, parse_limit
from pyconsul.api.chunked_json import chunked_object_response, encode_rows
from pyconsul.codec import json
from pyconsul.net.http.response import Response, json_response
from pyconsul.rpc.consul import responses, service_dump, shapes
from pyconsul.rpc.consul.methods import render
from pyconsul.rpc.consul.methods.binding import Refusal, Rows, RpcBinding, id_reply
from pyconsul.rpc.consul.methods.catalog import NEAR
from pyconsul.rpc.consul.methods.mappings import FieldMap, Fields, body, fixed, flag, getter, no_effect, number, path
from pyconsul.rpc.wire.argument import Argument

_LIMIT, _CONNECT = number("limit", "Limit", parse_limit), flag("connect", "Connect", parse_connect)
_ORIGIN = (
    FieldMap((), getter("Source.Ip", Argument.text), lambda call: {"Source.Ip": client_address(call)}, "client"),
    FieldMap((), getter("Agent.Node", Argument.text), into="node"),
)
"""The mappings of the client's IP address and the agent's node, for queries that sort near ``_ip`` or ``_agent``."""
_NODES = shapes.record(Nodes=shapes.each(shapes.INSTANCE))


def _meta(call: Call, reply: Fields) -> Fields:
    return {**render.meta_fields(reply), "ConsistencyLevel": call.options.mode.value}


def _executed(call: Call, value: Any, reply: Fields) -> Response:
    names = ("Service", "DNS", "Datacenter", "PeerName", "Failovers")
    found = responses.readable({name: reply[name] for name in names if reply.get(name) is not None})
    nodes = encode_rows(reply.get("Nodes") or [], responses.found_instance)
    frame = json.encode({**found, "Nodes": [], **_meta(call, reply)})
    return chunked_object_response(frame, b"Nodes", nodes, render.full_info(call, reply))


def _explained(call: Call, value: Any, reply: Fields) -> Response:
    query = responses.readable(reply.get("Query"))
    return json_response({"Query": query, **_meta(call, reply)}, info=render.full_info(call, reply))


ROWS: Rows = (
    RpcBinding("PreparedQuery.Apply", "POST /v1/query", fixed("Op", "create"), body("Query"),
               shape=id_reply, respond=render.new_id),
    RpcBinding("PreparedQuery.Apply", "PUT /v1/query/{id}", fixed("Op", "update"), body("Query"), path("Query.ID"),
               shape=id_reply, respond=render.no_body),
    RpcBinding("PreparedQuery.Apply", "DELETE /v1/query/{id}", fixed("Op", "delete"), path("Query.ID"),
               shape=id_reply, respond=render.no_body),
    Refusal("PreparedQuery.Apply", "Invalid prepared query operation '{}'", "Op"),
    RpcBinding("PreparedQuery.Get", "GET /v1/query/{id}", path("QueryID"),
               field="Queries", respond=render.read(), on_error=render.not_found),
    RpcBinding("PreparedQuery.List", "GET /v1/query", field="Queries", respond=render.read()),
    RpcBinding("PreparedQuery.Execute", "GET /v1/query/{name}/execute", path("QueryIDOrName"),
               NEAR, *_ORIGIN, _LIMIT, _CONNECT, field="", shape=_NODES, respond=_executed, on_error=render.not_found),
    RpcBinding("PreparedQuery.Explain", "GET /v1/query/{name}/explain", path("QueryIDOrName"),
               NEAR, *_ORIGIN, _LIMIT, no_effect("connect"), field="", respond=_explained, on_error=render.not_found),
    RpcBinding("PreparedQuery.ExecuteRemote", f"POST {service_dump.FOR_OTHERS_PATH}", body("Query"), _LIMIT, _CONNECT,
               field="", shape=_NODES),
)  # fmt: skip
