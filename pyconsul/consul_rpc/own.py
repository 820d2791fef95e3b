"""Methods that no endpoint answers, because agents that speak HTTP answer them by themselves."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any, get_args

from pyconsul.acl.resolver import ANONYMOUS_SECRET
from pyconsul.api.acl.as_json import show_expanded, show_policy, show_role, show_token
from pyconsul.api.acl.tokens import existing
from pyconsul.api.agent.events import check_size
from pyconsul.api.context import Api
from pyconsul.api.mesh.connect_ca import check_enabled
from pyconsul.api.own_requests import response_of
from pyconsul.codec.duration import SECOND
from pyconsul.codec.times import format_time
from pyconsul.codec.user_event import EVENT_PREFIX
from pyconsul.consul_rpc import shapes
from pyconsul.consul_rpc.argument import Argument
from pyconsul.consul_rpc.endpoints import ENDPOINTS, joined_body
from pyconsul.consul_rpc.methods import options
from pyconsul.consul_rpc.shapes import each
from pyconsul.errors import CallerError, NoLeaderError
from pyconsul.gossip_pool.keys import KeyOperation
from pyconsul.records.acl import Token
from pyconsul.records.authority import Certificate
from pyconsul.server.authority import SERVICE, computed
from pyconsul.server.backend import ReadMode
from pyconsul.server.tokens import judged

Answer = Callable[[Api, Argument], Awaitable[Any]]
"""Returns the result. Raises PyconsulError."""

_POLICIES, _ROLES = each(shapes.POLICY), each(shapes.ROLE)


async def ping(api: Api, given: Argument) -> Any:
    return {}


async def fire(api: Api, given: Argument) -> Any:
    """The event is encoded already."""
    name = given.text("Name")
    if api.resolver is not None:
        (await judged(api.resolver, given.text("Token"))).require("event:write", name)
    payload = given.data("Payload")
    check_size(EVENT_PREFIX + name, payload)
    api.backend.agent.fire_event(EVENT_PREFIX + name, payload)
    return {"Index": 0, "KnownLeader": True}


async def sign(api: Api, given: Argument) -> Any:
    """A certificate for the service that the request names by its SPIFFE id."""
    request = given.text("CSR")
    service = await computed(lambda certificates: certificates.named_in(request, "/svc/"))
    if api.resolver is not None:
        (await judged(api.resolver, given.text("Token"))).require("service:write", service)
    found = await api.backend.authority.certify(service, request, SERVICE)
    return {"Service": service, "ServiceURI": found.uri, **issued(found)}


async def sign_intermediate(api: Api, given: Argument) -> Any:
    """A certificate with which a secondary datacenter signs by itself."""
    check_enabled(api)
    if api.config.primary_datacenter != api.config.datacenter:
        raise CallerError("not the primary datacenter", 500)
    if api.resolver is not None:
        (await judged(api.resolver, given.text("Token"))).require("operator:write")
    return await api.backend.authority.certify_signer(given.text("CSR"))


async def former_intentions(api: Api, given: Argument) -> Any:
    """Those that are not in config entries. A new secondary datacenter of Consul uses no intentions until its primary
    has none of these, and until it has copied the config entries up to this index."""
    check_enabled(api)
    await api.consensus.read(ReadMode.DEFAULT)
    return {**_told(api), "Index": api.consensus.store.config_entries.index, "Intentions": [], "DataOrigin": "legacy"}


def issued(found: Certificate) -> dict[str, Any]:
    """What a certificate for whomever has."""
    return {
        "SerialNumber": found.serial,
        "CertPEM": found.chain,
        "ValidAfter": shapes.time(format_time(found.not_before * SECOND)),
        "ValidBefore": shapes.time(format_time(found.not_after * SECOND)),
        "CreateIndex": found.index,
        "ModifyIndex": found.index,
    }


# Access control: what a client agent has to know to judge a token by itself


async def read_token(api: Api, given: Argument) -> Any:
    """Reads a token by its secret, which is right enough."""
    token = await _token(api, given, given.text("TokenID"))
    acl = api.consensus.store.acl
    result = {**_told(api), "SourceDatacenter": api.backend.datacenter, "Token": shapes.TOKEN(show_token(acl, token))}
    if given.flag("Expanded"):
        expanded = show_expanded(acl, token, api.config.acl)
        expanded["ExpandedPolicies"] = _POLICIES(expanded["ExpandedPolicies"])
        expanded["ExpandedRoles"] = _ROLES(expanded["ExpandedRoles"])
        result |= expanded
    return result


async def resolve_policies(api: Api, given: Argument) -> Any:
    """Those of the token that asks."""
    token = await _token(api, given, given.text("Token") or ANONYMOUS_SECRET)
    found = _wanted(api.consensus.store.acl.policies_of(token), given.texts("PolicyIDs"))
    return {**_told(api), "Policies": _POLICIES([show_policy(policy) for policy in found])}


async def resolve_roles(api: Api, given: Argument) -> Any:
    """Those of the token that asks."""
    token = await _token(api, given, given.text("Token") or ANONYMOUS_SECRET)
    acl = api.consensus.store.acl
    roles = [role for role in map(acl.roles.get, token.roles) if role is not None]
    return {**_told(api), "Roles": _ROLES([show_role(acl, role) for role in _wanted(roles, given.texts("RoleIDs"))])}


async def keyring_of_datacenter(api: Api, given: Argument) -> Any:
    """Keys of this datacenter's own pool, for the server that asks all."""
    operation = given.text("Operation")
    if api.resolver is not None:
        right = "keyring:read" if operation == "list" else "keyring:write"
        (await judged(api.resolver, given.text("Token"))).require(right)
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
        api, given.data("Argument"), options(given), token=given.text("Token"), body=given.data("Body"),
        more=zip(query[::2], query[1::2], strict=False),
    )  # fmt: skip
    response = await response_of(answer)
    body = await joined_body(response, api.turns)
    return {"Status": response.status, "Head": response.head, "IsJson": response.is_json, "Body": body}


async def _token(api: Api, given: Argument, secret: str) -> Token:
    await api.consensus.read(ReadMode.STALE if given.flag("AllowStale") else ReadMode.DEFAULT)
    token = api.consensus.store.acl.tokens.get(secret)
    return existing(token, int(api.clock.wall() * SECOND))


def _wanted(records: Iterable[Any], ids: Sequence[str]) -> list[Any]:
    return [record for record in records if record.id in ids]


def _told(api: Api) -> dict[str, Any]:
    meta = api.consensus.read_now(ReadMode.STALE)
    if meta is None:
        raise NoLeaderError
    return {"Index": 1, "KnownLeader": meta.known_leader, "LastContact": meta.last_contact_ms * 1_000_000}


REQUEST = "Pyconsul.Request"

_OWN: dict[str, Answer] = {
    REQUEST: request,
    "Status.Ping": ping,
    "Internal.EventFire": fire,
    "ConnectCA.Sign": sign,
    "ConnectCA.SignIntermediate": sign_intermediate,
    "ACL.PolicyResolve": resolve_policies,
    "ACL.RoleResolve": resolve_roles,
}


def own_answer(method: str, given: Argument) -> Answer | None:
    """None: an endpoint answers."""
    if method == "Internal.KeyringOperation" and given.flag("Forwarded"):
        return keyring_of_datacenter
    if method == "ACL.TokenRead" and given.text("TokenIDType") == "secret":
        return read_token
    if method == "Intention.List" and given.flag("Legacy"):
        return former_intentions
    return _OWN.get(method)
