"""Binds Consul's RPC methods for cluster status, Raft, autopilot, usage and the keyring to their API endpoints."""

from typing import Any

from pyconsul.api.call import Call
from pyconsul.api.cluster.operator import parse_cas
from pyconsul.codec.duration import parse_duration
from pyconsul.model.autopilot import DEFAULTS
from pyconsul.net.http.response import Response, json_response
from pyconsul.rpc.consul import responses, shapes
from pyconsul.rpc.consul.methods import render
from pyconsul.rpc.consul.methods.binding import Refusal, Rows, RpcBinding, empty_reply
from pyconsul.rpc.consul.methods.mappings import (
    FieldMap,
    Fields,
    body,
    body_fields,
    fixed,
    flag,
    having,
    no_effect,
    number,
    text,
)

_RAFT, _AUTOPILOT = "/v1/operator/raft", "/v1/operator/autopilot"


def _encode_autopilot(call: Call) -> Fields:
    return {
        name: parse_duration(value) if name in ("LastContactThreshold", "ServerStabilizationTime") else value
        for name, value in {**DEFAULTS, **body_fields(call)}.items()
    }


def _server_health(call: Call, health: Any, reply: Any) -> Response:
    return json_response(responses.SERVER_HEALTH(health), 200 if health.get("Healthy") else 429)


def _keyring(operation: str, verb: str, mapping: FieldMap) -> RpcBinding:
    mappings = fixed("Operation", operation), number("relay-factor", "RelayFactor"), mapping
    return RpcBinding("Internal.KeyringOperation", f"{verb} /v1/operator/keyring", *mappings, field="Responses")


_CONFIG = body("Config", encode=_encode_autopilot)
_KEY = body("", lambda argument: {"Key": argument.text("Key")})

ROWS: Rows = (
    RpcBinding("Status.Leader", "GET /v1/status/leader", respond=render.plain()),
    RpcBinding("Status.Peers", "GET /v1/status/peers", respond=render.plain()),

    RpcBinding("Operator.RaftGetConfiguration", f"GET {_RAFT}/configuration",
               field="", respond=render.plain(responses.form("Servers Index"))),
    RpcBinding("Operator.RaftRemovePeerByID", f"DELETE {_RAFT}/peer", having(text("id", "ID")), no_effect("address"),
               shape=empty_reply, respond=render.no_body),
    RpcBinding("Operator.RaftRemovePeerByAddress", f"DELETE {_RAFT}/peer", text("address", "Address"),
               shape=empty_reply, respond=render.no_body),
    RpcBinding("Operator.TransferLeader", f"POST {_RAFT}/transfer-leader", text("id", "ID"), respond=render.plain()),

    RpcBinding("Operator.AutopilotGetConfiguration", f"GET {_AUTOPILOT}/configuration",
               shape=shapes.AUTOPILOT, respond=render.plain(responses.AUTOPILOT)),
    RpcBinding("Operator.AutopilotSetConfiguration", f"PUT {_AUTOPILOT}/configuration", _CONFIG, fixed("CAS", True),
               having(number("cas", "Config.ModifyIndex", parse_cas), empty="0"), respond=render.true_or_false),
    RpcBinding("Operator.AutopilotSetConfiguration", f"PUT {_AUTOPILOT}/configuration", _CONFIG, respond=render.true),
    RpcBinding("Operator.AutopilotState", f"GET {_AUTOPILOT}/state",
               shape=shapes.autopilot_state, respond=render.plain(responses.autopilot_state)),
    RpcBinding("Operator.ServerHealth", f"GET {_AUTOPILOT}/health", no_effect("warnings"),
               shape=shapes.server_health, respond=_server_health),
    RpcBinding("Operator.Usage", "GET /v1/operator/usage", flag("global", "Global"), respond=render.read()),

    _keyring("list", "GET", flag("local-only", "LocalOnly")),
    _keyring("install", "POST", _KEY),
    _keyring("use", "PUT", _KEY),
    _keyring("remove", "DELETE", _KEY),
    Refusal("Internal.KeyringOperation", "Invalid keyring operation '{}'", "Operation"),
)  # fmt: skip
