"""The methods that Consul's client agents call: for each the endpoint that answers it, and what its fields are called
there.
"""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from pyconsul.api.acl.tokens import CLONE
from pyconsul.api.call import Call as Asking
from pyconsul.api.catalog.reads import node_meta_filter
from pyconsul.api.query import ReadOptions
from pyconsul.codec.field_table import msgpack_to_json
from pyconsul.codec.times import format_time, unpack_time
from pyconsul.errors import DecodeError
from pyconsul.model.proxy import PROXY
from pyconsul.rpc.consul import (
    config_entries,
    for_secondaries,
    mesh_reads,
    service_config,
    service_dump,
    shapes,
    token_resolution,
)
from pyconsul.rpc.consul.endpoints import Asked
from pyconsul.rpc.consul.shapes import Shape, each, same
from pyconsul.rpc.wire.argument import Argument
from pyconsul.rpc.wire.calls import as_sent, pack
from pyconsul.server.backend import ReadMode

Parameter = Callable[[Argument], Iterable[tuple[str, str]]]
"""Parameters of a query, from the argument of a call."""


class BothWays:
    """A Parameter. ``tell``: the fields of an argument, from a request that is for another datacenter."""

    def __init__(self, ask: Parameter, tell: Callable[[Asking], dict[str, Any]]) -> None:
        self._ask = ask
        self.tell = tell

    def __call__(self, given: Argument) -> Iterable[tuple[str, str]]:
        return self._ask(given)


class Method(NamedTuple):
    """``field``: of the result, in which the answer is, beside what a read tells of itself; None: the answer is the
    result; "": its own fields are those of the result. ``shape``: of the answer, or of each item if it is a list.

    ``may_miss``: 404 says that there is none, not that something is wrong.
    """

    ask: Callable[[Argument], Asked]
    field: str | None
    shape: Shape
    may_miss: bool
    join: Callable[[Any, dict[str, Any]], Any] | None = None
    """Makes the result of the answer and what the read tells of itself, where fields would not do."""
    tell: Callable[[Asking], dict[str, Any]] = lambda asking: {}
    """The argument with which another datacenter is asked the same, without what all reads have."""


# Parameters


def options(given: Argument) -> ReadOptions:
    """Those of every read."""
    mode = ReadMode.DEFAULT
    if given.flag("RequireConsistent"):
        mode = ReadMode.CONSISTENT
    elif given.flag("AllowStale"):
        mode = ReadMode.STALE
    return ReadOptions(mode, max(0, given.number("MinQueryIndex")), given.number("MaxQueryTime"))


def text(name: str, field: str) -> Parameter:
    """Left out while it is empty."""
    return BothWays(
        lambda given: [(name, given.text(field))] if given.text(field) else (),
        lambda asking: {field: asking.query.get(name)} if asking.query.get(name) else {},
    )


def flag(name: str, field: str) -> Parameter:
    return BothWays(
        lambda given: [(name, "true")] if given.flag(field) else (),
        lambda asking: {field: True} if name in asking.query else {},
    )


FILTER = text("filter", "Filter")
"""The filter, in every read that has one."""


def number(name: str, field: str) -> Parameter:
    return lambda given: [(name, str(given.number(field)))] if given.number(field) else ()


def _near(given: Argument) -> Iterable[tuple[str, str]]:
    node = given.part("Source").text("Node")
    return [("near", node)] if node else ()


near = BothWays(
    _near,
    lambda asking: (
        {"Source": {"Datacenter": asking.api.backend.datacenter, "Node": asking.near}} if asking.near else {}
    ),
)
node_meta = BothWays(
    lambda given: [("node-meta", f"{name}:{value}") for name, value in given.pairs("NodeMetaFilters")],
    lambda asking: {"NodeMetaFilters": node_meta_filter(asking)},
)


def _tags(given: Argument) -> Iterable[tuple[str, str]]:
    if not given.flag("TagFilter"):
        return ()
    wanted = [given.text("ServiceTag")] if given.text("ServiceTag") else given.texts("ServiceTags")
    return [("tag", tag) for tag in wanted]


tags = BothWays(
    _tags,
    lambda asking: {"TagFilter": True, "ServiceTags": asking.query.all("tag")} if "tag" in asking.query else {},
)


MERGED = flag("merge-central-config", "MergeCentralConfig")
_FOUND = (near, node_meta, MERGED)

# Requests


def read(
    path: str,
    argument: str,
    *parameters: Parameter,
    field: str | None,
    shape: Shape = same,
    may_miss: bool = False,
) -> Method:
    """``argument``: the field that is the last part of the path."""
    endpoint = f"GET {path}"

    def ask(given: Argument) -> Asked:
        query = tuple(pair for find in (FILTER, *parameters) for pair in find(given))
        return Asked(endpoint, given.data(argument) if argument else b"", query, options=options(given))

    def tell(asking: Asking) -> dict[str, Any]:
        fields = {argument: as_sent(asking.argument)} if argument else {}
        for parameter in (FILTER, *parameters):
            if isinstance(parameter, BothWays):
                fields |= parameter.tell(asking)
        return fields

    return Method(ask, field, shape, may_miss, tell=tell)


def one_of(choose: Callable[[Argument], str], methods: dict[str, Method]) -> Method:
    """They differ in what they ask, not in what they tell."""
    first = next(iter(methods.values()))

    def ask(given: Argument) -> Asked:
        chosen = choose(given)
        if chosen not in methods:
            raise DecodeError(f"unknown operation {chosen!r}")
        return methods[chosen].ask(given)

    return first._replace(ask=ask)


def unless_of_peer(method: Method) -> Method:
    """For reads of the catalog that may name a cluster peer. There are none, so nothing is found then."""

    def ask(given: Argument) -> Asked:
        return of_peer(options(given)) if given.text("PeerName") else method.ask(given)

    return method._replace(ask=ask)


def of_peer(read_options: ReadOptions) -> Asked:
    return Asked(f"GET {mesh_reads.FROM_PEERS}", options=read_options)


def write(ask: Callable[[Argument], Asked], shape: Shape = same, field: str | None = None) -> Method:
    return Method(ask, field, shape, False)


def nothing(value: Any) -> Any:
    """Makes a result without fields."""
    return {}


def _kind_of_instances(given: Argument) -> str:
    if given.flag("Connect"):
        return "connect"
    return "ingress" if given.flag("Ingress") else "service"


def _catalog(kind: str) -> Method:
    return read(f"/v1/catalog/{kind}/{{service}}", "ServiceName", tags, *_FOUND, field="ServiceNodes")


def _health(kind: str) -> Method:
    path, peer = f"/v1/health/{kind}/{{service}}", text("peer", "PeerName")
    return read(path, "ServiceName", tags, *_FOUND, peer, field="Nodes", shape=shapes.INSTANCE)


def _checks(path: str, argument: str) -> Method:
    return unless_of_peer(read(path, argument, near, node_meta, field="HealthChecks", shape=shapes.CHECK))


def _no_peer(given: Argument) -> Iterable[tuple[str, str]]:
    if given.text("PeerName"):
        raise DecodeError("listing service names imported from a peer is not supported")
    return ()


def _of_kind(given: Argument) -> Iterable[tuple[str, str]]:
    """The empty kind is that of ordinary services."""
    return [("kind", given.text("ServiceKind"))] if given.flag("UseServiceKind") else ()


# Keys

_KEY = "/v1/kv/{key}"


def _change_key(given: Argument) -> Asked:
    entry, operation = given.part("DirEnt"), given.text("Op")
    key, index = entry.data("Key"), ("cas", str(entry.number("ModifyIndex")))
    session = entry.text("Session")
    deletions = {"delete": (), "delete-cas": (index,), "delete-tree": (("recurse", ""),)}
    if operation in deletions:
        return Asked(f"DELETE {_KEY}", key, deletions[operation])
    changes = {"set": (), "cas": (index,), "lock": (("acquire", session),), "unlock": (("release", session),)}
    if operation not in changes:
        raise DecodeError(f"Invalid KVS operation '{operation}'")
    flags = (("flags", str(entry.number("Flags"))),) if entry.number("Flags") else ()
    return Asked(f"PUT {_KEY}", key, (*flags, *changes[operation]), entry.data("Value"))


# The catalog

_OF_REGISTRATION = ("ID", "Node", "Address", "Datacenter", "TaggedAddresses", "NodeMeta", "Locality", "SkipNodeUpdate")
_known_proxy = msgpack_to_json(PROXY.inner)


def _register(given: Argument) -> Asked:
    service, check, checks = given.part("Service"), given.part("Check"), given.parts("Checks")
    if any(each.text("PeerName") for each in (given, service, check, *checks)):
        raise DecodeError("cannot register requests with PeerName in them")
    body = {name: given.given.get(name) for name in _OF_REGISTRATION}
    body |= {"Check": _compact(check), "Checks": list(map(_compact, checks))}
    if service.given:
        body["Service"] = {**service.given, "Proxy": _known_proxy(service.part("Proxy").given)}
    return Asked("PUT /v1/catalog/register", body=_filled(body))


def _compact(check: Argument) -> dict[str, Any]:
    """Go sends every field. With the empty ones, some hundred checks would be more values than a body may have."""
    return _filled({**check.given, "Definition": _filled(check.part("Definition").given)})


def _filled(fields: dict[str, Any]) -> dict[str, Any]:
    return {name: item for name, item in fields.items() if item}


def _deregister(given: Argument) -> Asked:
    if given.text("PeerName"):
        raise DecodeError(mesh_reads.NO_PEERINGS)
    body = {name: given.text(name) for name in ("Datacenter", "Node", "ServiceID", "CheckID")}
    return Asked("PUT /v1/catalog/deregister", body=body)


def _coordinate(given: Argument) -> Asked:
    return Asked(
        "PUT /v1/coordinate/update",
        body={"Node": given.text("Node"), "Segment": given.text("Segment"), "Coord": given.part("Coord").given},
    )


# Sessions


def _change_session(given: Argument) -> Asked:
    session, operation = given.part("Session"), given.text("Op")
    if operation == "destroy":
        return Asked("PUT /v1/session/destroy/{id}", session.data("ID"))
    if operation != "create":
        raise DecodeError(f"Invalid session operation '{operation}'")
    body = {name: session.given.get(name) for name in ("Name", "Node", "Behavior", "TTL", "ServiceChecks")}
    body["NodeChecks"] = session.given.get("NodeChecks")  # null is not the same as nothing: that has a default
    if session.texts("Checks"):
        body["Checks"] = session.texts("Checks")
    return Asked("PUT /v1/session/create", body={**body, "LockDelay": f"{session.number('LockDelay')}ns"})


def _id_of(value: Any) -> str:
    """The ID of what was created; nothing for other changes."""
    found: str = value["ID"] if isinstance(value, dict) else ""
    return found


# Prepared queries


def _change_query(given: Argument) -> Asked:
    query, operation = given.part("Query"), given.text("Op")
    if operation == "create":
        return Asked("POST /v1/query", body=query.given)
    if operation == "update":
        return Asked("PUT /v1/query/{id}", query.data("ID"), body=query.given)
    if operation == "delete":
        return Asked("DELETE /v1/query/{id}", query.data("ID"))
    raise DecodeError(f"Invalid prepared query operation '{operation}'")


def _query(action: str, field: str, shape: Shape = same) -> Method:
    method = read(
        f"/v1/query/{{name}}/{action}", "QueryIDOrName", near, number("limit", "Limit"), flag("connect", "Connect"),
        field=field, shape=shape,
    )  # fmt: skip

    def ask(given: Argument) -> Asked:
        """For a query that is ``Near`` to ``_agent`` or ``_ip``."""
        return method.ask(given)._replace(node=given.part("Agent").text("Node"), client=given.part("Source").text("Ip"))

    return method._replace(ask=ask)


def _execute_for_others(given: Argument) -> Asked:
    query = tuple(pair for find in (number("limit", "Limit"), flag("connect", "Connect")) for pair in find(given))
    return Asked(f"POST {service_dump.FOR_OTHERS_PATH}", b"", query, given.part("Query").given, options(given))


# Transactions


def _operation(given: Argument) -> dict[str, Any]:
    """Only keys have other fields in HTTP."""
    found = {name: item for name, item in given.given.items() if item is not None}
    for name in found.keys() - {"KV", "Node", "Service", "Check"}:
        raise DecodeError(f"a transaction here has no operations on {name!r}")
    if "KV" not in found:
        return found
    changed = given.part("KV")
    entry = changed.part("DirEnt")
    return {
        "KV": {
            "Verb": changed.text("Verb"),
            "Key": entry.text("Key"),
            "Value": b64encode(entry.data("Value")).decode(),
            "Flags": entry.number("Flags"),
            "Index": entry.number("ModifyIndex"),
            "Session": entry.text("Session"),
        }
    }


def _transaction(given: Argument) -> Asked:
    return Asked("PUT /v1/txn", body=list(map(_operation, given.parts("Ops"))), options=options(given))


_RESULTS = shapes.record(Results=each(shapes.RESULT))

# Administration


def _some(**fields: Any) -> Any:
    """The fields that are not empty; if there are none, there is no body."""
    return _filled(fields) or b""


def _set_autopilot(given: Argument) -> Asked:
    config = given.part("Config").given
    cas = (("cas", str(config.get("ModifyIndex", 0))),) if given.flag("CAS") else ()
    return Asked("PUT /v1/operator/autopilot/configuration", query=cas, body=config)


_KEYRING = {"list": "GET", "install": "POST", "use": "PUT", "remove": "DELETE"}


def _keyring(given: Argument) -> Asked:
    operation = given.text("Operation")
    if operation not in _KEYRING:
        raise DecodeError(f"Invalid keyring operation '{operation}'")
    query = (("relay-factor", str(given.number("RelayFactor"))),)
    if operation == "list":
        return Asked("GET /v1/operator/keyring", query=(*query, ("local-only", str(given.flag("LocalOnly")).lower())))
    return Asked(f"{_KEYRING[operation]} /v1/operator/keyring", query=query, body={"Key": given.text("Key")})


def _operator(method: str, path: str, *parameters: Parameter, shape: Shape = nothing) -> Method:
    def ask(given: Argument) -> Asked:
        return Asked(f"{method} /v1/operator/{path}", query=tuple(pair for one in parameters for pair in one(given)))

    return write(ask, shape)


# Access control


def _without_hash(record: dict[str, Any]) -> dict[str, Any]:
    """What a record of access control has in a request. Its times are bytes in calls."""
    body = {name: item for name, item in record.items() if item and name not in ("Hash", "CreateTime")}
    expires = body.get("ExpirationTime")
    if isinstance(expires, str):
        body["ExpirationTime"] = format_time(unpack_time(expires.encode("utf-8", "surrogateescape")))
    return body


def _set(path: str, field: str, id_: str, shape: Shape = same) -> Method:
    """Creates or replaces a record."""

    def ask(given: Argument) -> Asked:
        record = given.part(field)
        known = record.data(id_) if not given.flag("Create") else b""
        place = f"{path}/{{{_ARGUMENTS[path]}}}" if known else path
        return Asked(f"PUT /v1/acl/{place}", known, body=_without_hash(record.given))

    return write(ask, shape)


_ARGUMENTS = {"token": "accessor", "policy": "id", "role": "id", "auth-method": "method", "binding-rule": "id"}


def _login(given: Argument) -> Asked:
    auth = given.part("Auth")
    body = {name: auth.text(name) for name in ("AuthMethod", "BearerToken")}
    return Asked("POST /v1/acl/login", body={**body, "Meta": dict(auth.pairs("Meta"))})


def _clone(given: Argument) -> Asked:
    token = given.part("ACLToken")
    body = _some(Description=token.text("Description")) or {}
    return Asked("PUT /v1/acl/token/{accessor}", token.data("AccessorID") + CLONE.encode(), body=body)


def _delete(path: str, field: str, result: Any = "") -> Method:
    """``result``: of the type that is expected, although it means nothing."""
    endpoint = f"DELETE /v1/acl/{path}/{{{_ARGUMENTS[path]}}}"
    return write(lambda given: Asked(endpoint, given.data(field)), lambda value: result)


def _by_id_or_name(path: str, id_: str, name: str, field: str) -> Method:
    by_id = read(f"/v1/acl/{path}/{{id}}", id_, field=field, shape=shapes.POLICY, may_miss=True)
    by_name = read(f"/v1/acl/{path}/name/{{name}}", name, field=field, shape=shapes.POLICY, may_miss=True)
    return one_of(lambda given: "id" if given.text(id_) else "name", {"id": by_id, "name": by_name})


_EXPANDED = {
    "ExpandedPolicies": each(shapes.POLICY),
    "ExpandedRoles": each(shapes.ROLE),
    **dict.fromkeys(("ResolvedByAgent", "AgentACLDefaultPolicy", "AgentACLDownPolicy"), same),
}


def _token(value: Any) -> Any:
    """In HTTP, what gives a token its rights stands among its own fields."""
    if value is None:
        return None
    expanded = {name: shape(value.pop(name)) for name, shape in _EXPANDED.items() if name in value}
    return {"SourceDatacenter": value.pop("SourceDatacenter", ""), "Token": shapes.TOKEN(value), **expanded}


def _read_token(path: str) -> Method:
    return read(path, "TokenID", flag("expanded", "Expanded"), field="", shape=_token)


def _batch(path: str, ids: str, field: str, shape: Shape) -> Method:
    """Records by their IDs."""
    return read(path, "", for_secondaries.ids(ids), field=field, shape=shape)


# Config entries


def _config(argument: Callable[[Argument], str], join: Callable[[Any, dict[str, Any]], Any], may_miss: bool) -> Method:
    def ask(given: Argument) -> Asked:
        place = argument(given).encode("utf-8", "surrogateescape")
        return Asked("GET /v1/config/{entry}", place, tuple(FILTER(given)), options=options(given))

    return Method(ask, None, same, may_miss, join)


# Intentions

_INTENTIONS = "/v1/connect/intentions"


def _match(given: Argument) -> Asked:
    wanted = given.part("Match")
    names = tuple(("name", entry.text("Name")) for entry in wanted.parts("Entries"))
    return Asked(f"GET {_INTENTIONS}/match", query=(("by", wanted.text("Type")), *names), options=options(given))


def _matches(value: Any) -> list[Any]:
    """The matches in the order of the names."""
    return [each(shapes.INTENTION)(intentions) or None for intentions in value.values()]


def _intention(given: Argument) -> Asked:
    id_, exact = given.data("IntentionID"), given.part("Exact")
    if id_:
        return Asked(f"GET {_INTENTIONS}/{{id}}", id_, options=options(given))
    if exact.text("SourcePeer"):
        raise DecodeError("Intention not found")
    ends = (("source", exact.text("SourceName")), ("destination", exact.text("DestinationName")))
    return Asked(f"GET {_INTENTIONS}/exact", query=ends, options=options(given))


def _check(given: Argument) -> Asked:
    asked = given.part("Check")
    ends = (("source", asked.text("SourceName")), ("destination", asked.text("DestinationName")))
    return Asked(f"GET {_INTENTIONS}/check", query=ends, options=options(given))


def _change_intention(given: Argument) -> Asked:
    operation, intention = given.text("Op"), given.part("Intention")
    if intention.text("SourcePeer"):
        raise DecodeError("SourcePeer field is not supported on this endpoint. Use config entries instead")
    id_, exact = intention.data("ID"), given.part("Mutation")
    source, destination = intention.text("SourceName"), intention.text("DestinationName")
    if exact.given:
        source = exact.part("Source").text("Name")
        destination = exact.part("Destination").text("Name")
    ends = (("source", source), ("destination", destination))
    not_given = ("ID", "Hash", "CreatedAt", "UpdatedAt", "Precedence", "CreateIndex", "ModifyIndex")
    fields = exact.part("Value").given or intention.given
    body = {name: item for name, item in fields.items() if item and name not in not_given}
    if operation == "create":
        return Asked(f"POST {_INTENTIONS}", body=body)
    if operation == "update":
        return Asked(f"PUT {_INTENTIONS}/{{id}}", id_, body=body)
    if operation == "upsert":
        return Asked(f"PUT {_INTENTIONS}/exact", query=ends, body=body)
    if operation != "delete":
        raise DecodeError(f"Invalid Intention operation: {operation}")
    if id_:
        return Asked(f"DELETE {_INTENTIONS}/{{id}}", id_)
    return Asked(f"DELETE {_INTENTIONS}/exact", query=ends)


def _one_intention(value: Any) -> list[Any]:
    return [shapes.INTENTION(value)]


def _service_config(given: Argument) -> Asked:
    return Asked(
        f"GET {service_config.PATH}", given.data("Name"), body=service_config.about(given), options=options(given)
    )


def _chain(given: Argument) -> Asked:
    where = given.text("EvaluateInDatacenter")
    names = ("OverrideMeshGateway", "OverrideProtocol", "OverrideConnectTimeout")
    overrides = {name: item for name in names if (item := given.given.get(name)) is not None}
    return Asked(
        "POST /v1/discovery-chain/{service}",
        given.data("Name"),
        (("compile-dc", where),) if where else (),
        overrides,
        options(given),
    )


def _behind_gateway(given: Argument) -> Asked:
    """The intentions of all its services."""
    names = [entry.data("Name") for entry in given.part("Match").parts("Entries")]
    if len(names) != 1:
        raise DecodeError(f"Expected 1 gateway name, got {len(names)}")
    return Asked("GET /v1/internal/ui/gateway-intentions/{gateway}", names[0], options=options(given))


# What this server does not have


def refused(why: str) -> Method:
    def ask(given: Argument) -> Asked:
        raise DecodeError(why)

    return write(ask)


_NO_GATEWAYS_BETWEEN = (
    "this server keeps no federation states: mesh gateways between datacenters find nobody through it"
)

METHODS: dict[str, Method] = {
    "Status.Leader": read("/v1/status/leader", "", field=None),
    "Status.Peers": read("/v1/status/peers", "", field=None),
    "Catalog.ListDatacenters": read("/v1/catalog/datacenters", "", field=None),
    "Catalog.ListNodes": unless_of_peer(read("/v1/catalog/nodes", "", near, node_meta, field="Nodes")),
    "Catalog.ListServices": read("/v1/catalog/services", "", node_meta, _no_peer, field="Services"),
    "Catalog.ServiceNodes": unless_of_peer(
        one_of(
            lambda given: "at" if given.text("ServiceAddress") else _kind_of_instances(given),
            {
                **{kind: _catalog(kind) for kind in ("service", "connect")},
                "at": read(service_dump.AT_ADDRESS_PATH, "ServiceAddress", *_FOUND, field="ServiceNodes"),
            },
        )
    ),
    "Catalog.NodeServices": unless_of_peer(read("/v1/catalog/node/{node}", "Node", field="NodeServices")),
    "Catalog.NodeServiceList": unless_of_peer(
        read("/v1/catalog/node-services/{node}", "Node", MERGED, field="NodeServices")
    ),
    "Catalog.GatewayServices": read("/v1/catalog/gateway-services/{gateway}", "ServiceName", field="Services"),
    "Catalog.ServiceList": unless_of_peer(read(mesh_reads.SERVICE_NAMES, "", field="Services")),
    "Catalog.VirtualIPForService": read(mesh_reads.VIRTUAL_ADDRESS, "ServiceName", field=None),
    "Catalog.Register": write(_register, nothing),
    "Catalog.Deregister": write(_deregister, nothing),
    "Health.ServiceNodes": one_of(
        _kind_of_instances, {kind: _health(kind) for kind in ("service", "connect", "ingress")}
    ),
    "Health.ServiceChecks": _checks("/v1/health/checks/{service}", "ServiceName"),
    "Health.NodeChecks": _checks("/v1/health/node/{node}", "Node"),
    "Health.ChecksInState": _checks("/v1/health/state/{state}", "State"),
    "KVS.Get": read(_KEY, "Key", field="Entries", shape=shapes.ENTRY, may_miss=True),
    "KVS.List": read(_KEY, "Key", lambda given: [("recurse", "")], field="Entries", shape=shapes.ENTRY, may_miss=True),
    "KVS.ListKeys": read(
        _KEY, "Prefix", lambda given: [("keys", "")], text("separator", "Seperator"), field="Keys", may_miss=True
    ),
    "KVS.Apply": write(_change_key),
    "Session.Apply": write(_change_session, _id_of),
    "Session.Get": read("/v1/session/info/{id}", "SessionID", field="Sessions"),
    "Session.List": read("/v1/session/list", "", field="Sessions"),
    "Session.NodeSessions": read("/v1/session/node/{node}", "Node", field="Sessions"),
    "Session.Renew": Method(
        lambda given: Asked("PUT /v1/session/renew/{id}", given.data("SessionID")), "Sessions", same, True
    ),
    "Txn.Apply": write(_transaction, _RESULTS),
    "Txn.Read": write(_transaction, _RESULTS, ""),
    "Coordinate.ListDatacenters": read("/v1/coordinate/datacenters", "", field=None),
    "Coordinate.ListNodes": read("/v1/coordinate/nodes", "", field="Coordinates"),
    "Coordinate.Node": read("/v1/coordinate/node/{node}", "Node", field="Coordinates", may_miss=True),
    "Coordinate.Update": write(_coordinate, nothing),
    "PreparedQuery.Apply": write(_change_query, _id_of),
    "PreparedQuery.Get": read("/v1/query/{id}", "QueryID", field="Queries"),
    "PreparedQuery.List": read("/v1/query", "", field="Queries"),
    "PreparedQuery.Execute": _query("execute", "", shapes.record(Nodes=each(shapes.INSTANCE))),
    "PreparedQuery.ExecuteRemote": Method(_execute_for_others, "", shapes.record(Nodes=each(shapes.INSTANCE)), False),
    "PreparedQuery.Explain": _query("explain", ""),
    "ConnectCA.Roots": read("/v1/connect/ca/roots", "", field="", shape=shapes.record(Roots=each(shapes.ROOT))),
    "ACL.TokenRead": one_of(
        lambda given: given.text("TokenIDType") or "accessor",
        {"accessor": _read_token("/v1/acl/token/{accessor}"), "secret": _read_token(token_resolution.TOKEN_PATH)},
    ),
    "ACL.PolicyResolve": _batch(token_resolution.POLICIES_PATH, "PolicyIDs", "Policies", shapes.POLICY),
    "ACL.RoleResolve": _batch(token_resolution.ROLES_PATH, "RoleIDs", "Roles", shapes.ROLE),
    "ACL.TokenList": one_of(
        for_secondaries.kind_of_tokens,
        {
            "all": read(
                "/v1/acl/tokens",
                "",
                text("policy", "Policy"),
                text("role", "Role"),
                text("authmethod", "AuthMethod"),
                field="Tokens",
                shape=shapes.TOKEN,
            ),
            "one": read(
                for_secondaries.OF_ONE_KIND_PATH, "", flag("local", "IncludeLocal"), field="Tokens", shape=shapes.TOKEN
            ),
        },
    ),
    "ACL.TokenBatchRead": _batch(for_secondaries.TOKENS_PATH, "AccessorIDs", "Tokens", shapes.TOKEN),
    "ACL.PolicyBatchRead": _batch(for_secondaries.POLICIES_PATH, "PolicyIDs", "Policies", shapes.POLICY),
    "ACL.RoleBatchRead": _batch(for_secondaries.ROLES_PATH, "RoleIDs", "Roles", shapes.ROLE),
    "ACL.TokenSet": _set("token", "ACLToken", "AccessorID", shapes.TOKEN),
    "ACL.TokenClone": write(_clone, shapes.TOKEN),
    "ACL.TokenDelete": _delete("token", "TokenID"),
    "ACL.PolicyRead": _by_id_or_name("policy", "PolicyID", "PolicyName", "Policy"),
    "ACL.PolicyList": read("/v1/acl/policies", "", field="Policies", shape=shapes.POLICY),
    "ACL.PolicySet": _set("policy", "Policy", "ID", shapes.POLICY),
    "ACL.PolicyDelete": _delete("policy", "PolicyID"),
    "ACL.RoleRead": _by_id_or_name("role", "RoleID", "RoleName", "Role"),
    "ACL.RoleList": read("/v1/acl/roles", "", text("policy", "Policy"), field="Roles", shape=shapes.ROLE),
    "ACL.RoleSet": _set("role", "Role", "ID", shapes.ROLE),
    "ACL.RoleDelete": _delete("role", "RoleID"),
    "ACL.Authorize": write(
        lambda given: Asked("POST /v1/internal/acl/authorize", body=[each.given for each in given.parts("Requests")])
    ),
    "ACL.Login": write(_login, shapes.TOKEN),
    "ACL.Logout": write(lambda given: Asked("POST /v1/acl/logout"), lambda value: True),
    "ACL.AuthMethodRead": read(
        "/v1/acl/auth-method/{method}", "AuthMethodName", field="AuthMethod", shape=shapes.AUTH_METHOD, may_miss=True
    ),
    "ACL.AuthMethodList": read("/v1/acl/auth-methods", "", field="AuthMethods", shape=shapes.AUTH_METHOD),
    "ACL.AuthMethodSet": write(
        lambda given: Asked("PUT /v1/acl/auth-method", body=_without_hash(given.part("AuthMethod").given)),
        shapes.AUTH_METHOD,
    ),
    "ACL.AuthMethodDelete": _delete("auth-method", "AuthMethodName", result=True),
    "ACL.BindingRuleRead": read("/v1/acl/binding-rule/{id}", "BindingRuleID", field="BindingRule", may_miss=True),
    "ACL.BindingRuleList": read("/v1/acl/binding-rules", "", text("authmethod", "AuthMethod"), field="BindingRules"),
    "ACL.BindingRuleSet": _set("binding-rule", "BindingRule", "ID"),
    "ACL.BindingRuleDelete": _delete("binding-rule", "BindingRuleID", result=True),
    "ConnectCA.ConfigurationGet": read("/v1/connect/ca/configuration", "", field=None),
    "ConnectCA.ConfigurationSet": write(
        lambda given: Asked("PUT /v1/connect/ca/configuration", body=given.part("Config").given), nothing
    ),
    "ACL.BootstrapTokens": write(
        lambda given: Asked("PUT /v1/acl/bootstrap", body=_some(BootstrapSecret=given.text("BootstrapSecret"))),
        shapes.TOKEN,
    ),
    "ACL.ReplicationStatus": read("/v1/acl/replication", "", field=None, shape=shapes.REPLICATION),
    "ConfigEntry.Get": _config(
        lambda given: f"{given.text('Kind')}/{given.text('Name')}", config_entries.one, may_miss=True
    ),
    "ConfigEntry.List": _config(lambda given: given.text("Kind"), config_entries.of_kind, may_miss=False),
    "DiscoveryChain.Get": Method(_chain, "", shapes.CHAIN, False),
    "ConfigEntry.ResolveServiceConfig": Method(
        _service_config, None, same, False, lambda found, told: pack({**found, **told})
    ),
    "ConfigEntry.ListAll": read(for_secondaries.ENTRIES_PATH, "", for_secondaries.wanted_kinds, field=None)._replace(
        join=config_entries.of_all_kinds
    ),
    "ConfigEntry.Apply": write(config_entries.change),
    "ConfigEntry.Delete": write(config_entries.change, lambda deleted: {"Deleted": deleted is not False}),
    "Intention.List": read(_INTENTIONS, "", field="Intentions", shape=shapes.INTENTION),
    "Intention.Get": Method(_intention, "Intentions", _one_intention, False),
    "Intention.Match": Method(_match, "Matches", _matches, False),
    "Intention.Apply": write(_change_intention, _id_of),
    "Intention.Check": Method(_check, "", same, False),
    "Internal.NodeInfo": unless_of_peer(
        read("/v1/internal/ui/node/{node}", "Node", field="Dump", shape=shapes.node_in_list, may_miss=True)
    ),
    "Internal.NodeDump": unless_of_peer(read("/v1/internal/ui/nodes", "", field="Dump", shape=shapes.NODE)),
    "Internal.ServiceDump": unless_of_peer(read(service_dump.PATH, "", _of_kind, field="Nodes", shape=shapes.INSTANCE)),
    "Internal.ServiceTopology": read(
        mesh_reads.TOPOLOGY, "ServiceName", text("kind", "ServiceKind"), field="ServiceTopology", shape=shapes.TOPOLOGY
    ),
    "Internal.ServiceGateways": read(
        mesh_reads.GATEWAYS_OF, "ServiceName", text("kind", "ServiceKind"), field="Nodes", shape=shapes.INSTANCE
    ),
    "Internal.GatewayServiceDump": unless_of_peer(
        read(mesh_reads.BEHIND_GATEWAY, "ServiceName", field="Dump", shape=shapes.INSTANCE)
    ),
    "Internal.GatewayIntentions": Method(_behind_gateway, "Intentions", shapes.INTENTION, False),
    "Internal.IntentionUpstreams": read(mesh_reads.UPSTREAMS, "ServiceName", field="Services"),
    "Internal.IntentionUpstreamsDestination": read(mesh_reads.DESTINATIONS, "ServiceName", field="Services"),
    "Internal.PeeredUpstreams": read(mesh_reads.FROM_PEERS, "", field="Services"),
    "Internal.ExportedPeeredServices": read(mesh_reads.FOR_PEERS, "", field="Services"),
    "Internal.ExportedServicesForPeer": read(mesh_reads.FROM_PEERS, "", field="Services"),
    "Internal.AssignManualServiceVIPs": refused("this server gives services no virtual IP addresses"),
    "Internal.CatalogOverview": read("/v1/internal/ui/catalog-overview", "", field=None),
    "Operator.RaftGetConfiguration": read("/v1/operator/raft/configuration", "", field=""),
    "Operator.AutopilotGetConfiguration": read(
        "/v1/operator/autopilot/configuration", "", field=None, shape=shapes.AUTOPILOT
    ),
    "Operator.AutopilotState": read("/v1/operator/autopilot/state", "", field=None, shape=shapes.autopilot_state),
    "Operator.ServerHealth": read("/v1/operator/autopilot/health", "", field=None, shape=shapes.server_health),
    "Internal.KeyringOperation": Method(_keyring, "Responses", same, False),
    "Operator.AutopilotSetConfiguration": write(_set_autopilot),
    "Operator.Usage": read("/v1/operator/usage", "", flag("global", "Global"), field=None),
    "Operator.RaftRemovePeerByAddress": _operator("DELETE", "raft/peer", text("address", "Address")),
    "Operator.TransferLeader": _operator("PUT", "raft/transfer-leader", text("id", "ID"), shape=same),
    "Operator.RaftRemovePeerByID": _operator("DELETE", "raft/peer", text("id", "ID")),
    **{f"FederationState.{name}": refused(_NO_GATEWAYS_BETWEEN) for name in ("Get", "List", "ListMeshGateways")},
}
