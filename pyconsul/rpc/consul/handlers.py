"""Handlers for the RPC methods that have no matching API endpoint on the server.

When such an operation is requested over HTTP, the agent that receives the request does the work itself.
"""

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
"""A function that serves an RPC method. It returns the result, or raises PyconsulError."""


async def ping(api: Api, argument: Argument) -> Any:
    return {}


async def fire_event(api: Api, argument: Argument) -> Any:
    """Serves ``Internal.EventFire``: broadcasts a user event, which the caller has already encoded."""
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
    """Lists the legacy intentions, which are those stored outside config entries. The list is always empty.

    A new secondary datacenter of Consul uses no intentions until it has seen the empty list, and has replicated the
    config entries up to the returned index.
    """
    check_enabled(api)
    await api.consensus.read(ReadMode.DEFAULT)
    index = api.consensus.store.config_entries.index
    return {"Index": index, "KnownLeader": True, "Intentions": [], "DataOrigin": "legacy"}


async def local_keyring(api: Api, argument: Argument) -> Any:
    """Runs a keyring operation on this datacenter's LAN pool, for a server that sends it to all datacenters."""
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
    """Serves ``Pyconsul.Request``, with which a server of another datacenter forwards a whole HTTP request.

    The method exists for the endpoints for which Consul has no RPC method.
    """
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
    """The handler, rate limit and forwarding rules of an RPC method that has no endpoint, and so no ``RpcBinding``."""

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
    # This method is exempt because the endpoint that the call names applies its own rate limit.
    REQUEST: HandledMethod(None, EXEMPT, primary_may_serve=True),
}


def declaration_of(method: str) -> RpcBinding | HandledMethod:
    """Returns the forwarding and rate limit rules of a method, which apply before a call's argument is read.

    If the method has several rows in the method table, the first one is used.
    """
    return _DECLARATIONS.get(method, _UNKNOWN)


def handler_for(method: str, argument: Argument, time_slices: TimeSlices) -> Handler | None:
    """Returns the dedicated handler for a call, or None if the call is to be looked up in the method table."""
    if method == REQUEST:
        return partial(whole_request, time_slices)
    if method == "Internal.KeyringOperation" and argument.flag("Forwarded"):
        return local_keyring
    if method == "Intention.List" and argument.flag("Legacy"):
        return legacy_intentions
    return HANDLERS.get(method, _UNKNOWN).handler
