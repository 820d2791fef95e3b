"""Methods that no endpoint answers, because agents that speak HTTP answer them by themselves."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, get_args

from pyconsul.api.agent.events import check_size
from pyconsul.api.context import Api
from pyconsul.api.mesh.connect_ca import check_enabled
from pyconsul.api.own_requests import response_of
from pyconsul.errors import CallerError
from pyconsul.gossip.pool.keys import KeyOperation
from pyconsul.model.user_event import EVENT_PREFIX
from pyconsul.rpc.consul.endpoints import ENDPOINTS, joined_body
from pyconsul.rpc.consul.methods.mappings import read_options
from pyconsul.rpc.consul.signing import sign
from pyconsul.rpc.wire.argument import Argument
from pyconsul.server.backend import ReadMode
from pyconsul.server.tokens import judged

Answer = Callable[[Api, Argument], Awaitable[Any]]
"""Returns the result. Raises PyconsulError."""


async def ping(api: Api, given: Argument) -> Any:
    return {}


async def fire(api: Api, given: Argument) -> Any:
    """The event is encoded already."""
    name = given.text("Name")
    if api.resolver is not None:
        (await judged(api.resolver, given.token)).require("event:write", name)
    payload = given.data("Payload")
    check_size(EVENT_PREFIX + name, payload)
    api.backend.agent.fire_event(EVENT_PREFIX + name, payload)
    return {"Index": 0, "KnownLeader": True}


async def sign_intermediate(api: Api, given: Argument) -> Any:
    """A certificate with which a secondary datacenter signs by itself."""
    check_enabled(api)
    if api.primary:
        raise CallerError("not the primary datacenter", 500)
    if api.resolver is not None:
        (await judged(api.resolver, given.token)).require("operator:write")
    return await api.backend.authority.certify_signer(given.text("CSR"))


async def former_intentions(api: Api, given: Argument) -> Any:
    """Those that are not in config entries. A new secondary datacenter of Consul uses no intentions until its primary
    has none of these, and until it has copied the config entries up to this index."""
    check_enabled(api)
    await api.consensus.read(ReadMode.DEFAULT)
    index = api.consensus.store.config_entries.index
    return {"Index": index, "KnownLeader": True, "Intentions": [], "DataOrigin": "legacy"}


async def keyring_of_datacenter(api: Api, given: Argument) -> Any:
    """Keys of this datacenter's own pool, for the server that asks all."""
    operation = given.text("Operation")
    if api.resolver is not None:
        right = "keyring:read" if operation == "list" else "keyring:write"
        (await judged(api.resolver, given.token)).require(right)
    wanted = next((each for each in get_args(KeyOperation) if each == operation), None)
    if wanted is None:
        raise CallerError(f"Invalid keyring operation '{operation}'")
    answers = await api.backend.agent.keyring(wanted, given.text("Key"), given.number("RelayFactor"), True)
    return {
        "Responses": [
            {
                "WAN": False, "Datacenter": each.datacenter, "Segment": "", "Messages": each.messages,
                "Keys": each.keys, "PrimaryKeys": each.primary_keys, "NumNodes": each.nodes, "Error": each.error,
            }
            for each in answers
        ]
    }  # fmt: skip


async def request(api: Api, given: Argument) -> Any:
    """A request to an endpoint for which Consul has no method, from a server of another datacenter."""
    endpoint = ENDPOINTS.get(given.text("Endpoint"))
    if endpoint is None or endpoint.by_agent:
        raise CallerError("this server is too old for it", 501)
    query = given.texts("Query")
    answer = endpoint.ask(
        api, given.data("Argument"), read_options(given), token=given.token, body=given.data("Body"),
        more=zip(query[::2], query[1::2], strict=False),
    )  # fmt: skip
    response = await response_of(answer)
    body = await joined_body(response, api.turns)
    return {"Status": response.status, "Head": response.head, "IsJson": response.is_json, "Body": body}


REQUEST = "Pyconsul.Request"

_OWN: dict[str, Answer] = {
    REQUEST: request,
    "Status.Ping": ping,
    "Internal.EventFire": fire,
    "ConnectCA.Sign": sign,
    "ConnectCA.SignIntermediate": sign_intermediate,
}


def own_answer(method: str, given: Argument) -> Answer | None:
    """None: an endpoint answers."""
    if method == "Internal.KeyringOperation" and given.flag("Forwarded"):
        return keyring_of_datacenter
    if method == "Intention.List" and given.flag("Legacy"):
        return former_intentions
    return _OWN.get(method)
