"""Handlers of the RPC methods that no endpoint serves, because over HTTP each agent does their work itself."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, NamedTuple, get_args

from pyconsul.api.agent.events import check_size
from pyconsul.api.blocking import response_of
from pyconsul.api.caller import Caller
from pyconsul.api.context import Api
from pyconsul.api.forwarding import ALWAYS_SERVED, ORDINARY, Forwarding
from pyconsul.api.mesh.connect_ca import check_enabled
from pyconsul.api.request_limits import EXEMPT, WRITE
from pyconsul.api.stream.handler import StreamRead
from pyconsul.errors import CallerError
from pyconsul.gossip.pool.keys import KeyOperation
from pyconsul.model.user_event import EVENT_PREFIX
from pyconsul.rpc.consul.endpoints import ENDPOINTS, joined_body
from pyconsul.rpc.consul.legacy_acl import get_policy
from pyconsul.rpc.consul.methods import METHODS, RpcBinding
from pyconsul.rpc.consul.methods.mappings import read_options
from pyconsul.rpc.consul.signing import sign
from pyconsul.rpc.wire.argument import Argument
from pyconsul.server.backend import ReadMode, resolve_token
from pyconsul.system.time_slices import TimeSlices

Handler = Callable[[Api, Argument], Awaitable[Any]]
"""Returns the result. Raises PyconsulError."""


async def ping(api: Api, argument: Argument) -> Any:
    return {}


async def fire_event(api: Api, argument: Argument) -> Any:
    """The event is encoded already."""
    name = argument.text("Name")
    if api.resolver is not None:
        (await resolve_token(api.resolver, argument.token)).require("event:write", name)
    payload = argument.data("Payload")
    check_size(EVENT_PREFIX + name, payload)
    api.backend.agent.fire_event(EVENT_PREFIX + name, payload)
    return {"Index": 0, "KnownLeader": True}


async def sign_intermediate(api: Api, argument: Argument) -> Any:
    """Signs the intermediate CA of a secondary datacenter."""
    check_enabled(api)
    if api.primary:
        raise CallerError("not the primary datacenter", 500)
    if api.resolver is not None:
        (await resolve_token(api.resolver, argument.token)).require("operator:write")
    return await api.backend.ca.sign_intermediate(argument.text("CSR"))


async def legacy_intentions(api: Api, argument: Argument) -> Any:
    """Intentions outside of config entries: there are none. A new secondary datacenter of Consul uses no intentions
    until it has seen that, and has replicated the config entries up to this index."""
    check_enabled(api)
    await api.consensus.read(ReadMode.DEFAULT)
    index = api.consensus.store.config_entries.index
    return {"Index": index, "KnownLeader": True, "Intentions": [], "DataOrigin": "legacy"}


async def local_keyring(api: Api, argument: Argument) -> Any:
    """Operates on this datacenter's LAN keyring, for the server that calls all datacenters."""
    operation = argument.text("Operation")
    if api.resolver is not None:
        permission = "keyring:read" if operation == "list" else "keyring:write"
        (await resolve_token(api.resolver, argument.token)).require(permission)
    wanted = next((each for each in get_args(KeyOperation) if each == operation), None)
    if wanted is None:
        raise CallerError(f"Invalid keyring operation '{operation}'")
    pools = await api.backend.agent.keyring(wanted, argument.text("Key"), argument.number("RelayFactor"), True)
    return {
        "Responses": [
            {
                "WAN": False, "Datacenter": each.datacenter, "Segment": "", "Messages": each.messages,
                "Keys": each.keys, "PrimaryKeys": each.primary_keys, "NumNodes": each.nodes, "Error": each.error,
            }
            for each in pools
        ]
    }  # fmt: skip


async def whole_request(time_slices: TimeSlices, api: Api, argument: Argument) -> Any:
    """A request to an endpoint for which Consul has no method, from a server of another datacenter."""
    endpoint = ENDPOINTS.get(argument.text("Endpoint"))
    if endpoint is None or endpoint.agent_local or isinstance(endpoint, StreamRead):
        raise CallerError("this server is too old for it", 501)
    query = argument.texts("Query")
    answer = endpoint.invoke(
        Caller(api, time_slices), argument.data("Argument"), read_options(argument), token=argument.token,
        body=argument.data("Body"), more=zip(query[::2], query[1::2], strict=False),
    )  # fmt: skip
    response = await response_of(answer)
    body = await joined_body(response, time_slices)
    return {"Status": response.status, "Head": response.render_head(), "IsJson": response.is_json, "Body": body}


class HandledMethod(NamedTuple):
    """Declares what an ``RpcBinding`` does, for a method without an endpoint."""

    handler: Handler | None
    request_limit: str
    forwarding: Forwarding = ORDINARY
    primary_may_serve: bool = False


REQUEST = "Pyconsul.Request"

HANDLERS = {
    "Status.Ping": HandledMethod(ping, EXEMPT, ALWAYS_SERVED),
    "ACL.GetPolicy": HandledMethod(get_policy, EXEMPT, primary_may_serve=True),
    "Internal.EventFire": HandledMethod(fire_event, WRITE),
    "ConnectCA.Sign": HandledMethod(sign, WRITE),
    "ConnectCA.SignIntermediate": HandledMethod(sign_intermediate, WRITE),
}

_UNKNOWN = HandledMethod(None, EXEMPT)
_DECLARATIONS: dict[str, RpcBinding | HandledMethod] = {
    **{method: rows[0] for method, rows in METHODS.by_method.items() if isinstance(rows[0], RpcBinding)},
    **HANDLERS,
    REQUEST: HandledMethod(None, EXEMPT, primary_may_serve=True),  # the endpoint that it names applies its own limit
}


def declaration_of(method: str) -> RpcBinding | HandledMethod:
    """How calls are forwarded and limited before their argument is read. Of several rows, the first one counts."""
    return _DECLARATIONS.get(method, _UNKNOWN)


def handler_for(method: str, argument: Argument, time_slices: TimeSlices) -> Handler | None:
    """None: the method table has it."""
    if method == REQUEST:
        return partial(whole_request, time_slices)
    if method == "Internal.KeyringOperation" and argument.flag("Forwarded"):
        return local_keyring
    if method == "Intention.List" and argument.flag("Legacy"):
        return legacy_intentions
    return HANDLERS.get(method, _UNKNOWN).handler
