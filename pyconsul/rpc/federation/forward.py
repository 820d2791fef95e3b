"""What endpoints are asked for another datacenter: each is a method of its servers, and the answer is as from here."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from itertools import chain
from typing import Any, NamedTuple

from pyconsul.api.agent.events import show_event
from pyconsul.api.bodies import read_body
from pyconsul.api.call import Call
from pyconsul.api.catalog.as_json import show_health
from pyconsul.api.catalog.health import only_passing
from pyconsul.api.catalog.reads import consistency_head
from pyconsul.api.catalog.ui import Summaries, Summary
from pyconsul.api.endpoint import BlockingRead
from pyconsul.api.errors import error_response
from pyconsul.api.reading import read_head
from pyconsul.api.steps import Steps, answer_around, answer_in_steps
from pyconsul.api.steps import shown as in_steps
from pyconsul.api.waiting import in_task
from pyconsul.codec import json
from pyconsul.errors import CallerError, PyconsulError
from pyconsul.model.catalog import PASSING
from pyconsul.model.kv import encode_entries
from pyconsul.net.http.large_answers import in_parts
from pyconsul.net.http.response import (
    EMPTY,
    FALSE,
    JSON_HEAD,
    RAW_HEAD,
    TRUE,
    Deferred,
    Response,
    json_response,
    text_response,
)
from pyconsul.rpc.consul.config_entries import packed_argument
from pyconsul.rpc.consul.endpoints import ENDPOINTS
from pyconsul.rpc.consul.methods import METHODS
from pyconsul.rpc.consul.own import REQUEST
from pyconsul.rpc.federation import requests, responses, snapshots
from pyconsul.rpc.federation.responses import Form
from pyconsul.rpc.wire.calls import as_bytes, as_sent, unpack_all
from pyconsul.rpc.wire.hops import PARAMETER, one_more
from pyconsul.rpc.wire.router import Exchange, Neighbours, seconds_for
from pyconsul.server.backend import ReadMeta, ReadMode
from pyconsul.system.time_slices import part_by_part

Fields = dict[str, Any]


class Way(NamedTuple):
    """``tell``: the argument, without what all have. ``answer``: makes the response of the result."""

    method: str
    tell: Callable[[Call], Fields]
    answer: Callable[[Call, Any], Response]
    repeatable: bool = True
    send: Callable[[Fields], Any] = dict
    """Makes the argument of its fields, where they are not sent as they are."""
    missing: str = ""
    """What is told with 404 when the servers know no such record of access control."""


def head_of(call: Call, told: Fields) -> bytes:
    """What a read tells of itself, as headers."""
    meta = ReadMeta(told.get("KnownLeader", True), told.get("LastContact", 0) // 1_000_000, True)
    filtered = b"X-Consul-Results-Filtered-By-Acls: true\r\n" if told.get("ResultsFilteredByACLs") else b""
    return read_head(told.get("Index", 0), meta) + filtered


def read(
    method: str,
    form: Form = responses.as_it_is,
    missing: str | None = None,
    says_mode: bool = True,
    empty: Any = (),
    **more: Any,
) -> Way:
    """A read whose answer is in one field of the result. ``form``: of an item, if that is a list. ``missing``: the text
    for 404, if there may be no such thing. ``empty``: in place of null."""
    known = METHODS[method]

    def answer(call: Call, result: Any) -> Response:
        if known.field is None:
            return json_response(form(result))
        head = _head_and_mode(call, result) if says_mode else head_of(call, result)
        value = result.get(known.field) if known.field else result
        if value is None:
            value = empty
        if missing is not None and not value:
            return text_response(404, missing, head)
        if isinstance(value, list | tuple):
            return answer_in_steps(in_steps(value, form), head)
        return json_response(form(value), head=head)

    return Way(method, lambda call: {**known.tell(call), **more}, answer)


def write(method: str, tell: Callable[[Call], Fields], answer: Callable[[Call, Any], Response]) -> Way:
    return Way(method, tell, answer, repeatable=False)


def named(field: str) -> Callable[[Call], Fields]:
    """The argument in the path, as this field."""
    return lambda call: {field: as_sent(call.argument)}


def nothing(call: Call) -> Fields:
    return {}


def done(call: Call, result: Any) -> Response:
    return TRUE


def empty(call: Call, result: Any) -> Response:
    return EMPTY


def flag(call: Call, result: Any) -> Response:
    return TRUE if result else FALSE


def _changed(call: Call, result: Any) -> Response:
    """Servers of Consul tell only whether a change with a condition was made."""
    return TRUE if result or not {"cas", "acquire", "release"} & set(call.query.names) else FALSE


def new_id(call: Call, result: Any) -> Response:
    return json_response({"ID": result})


def record(form: Form) -> Callable[[Call, Any], Response]:
    return lambda call, result: json_response(form(result))


# Reads with an answer of their own


def _keys(call: Call, result: Fields) -> Response:
    head = head_of(call, result)
    if "keys" in call.query:
        names = result.get("Keys")
        if not names and call.argument:
            return Response(404, b"", head)
        return answer_in_steps(in_steps(names or [], responses.readable), head)
    entries = result.get("Entries")
    if not entries:
        return Response(404, b"", head)
    if "raw" in call.query and "recurse" not in call.query:
        return Response(200, responses.entry(entries[0]).value, RAW_HEAD + head)
    return answer_in_steps(_entries(entries), head)


def _entries(found: Sequence[Any]) -> Steps:
    parts = in_parts(map(responses.entry, found), lambda entry: len(entry.value))
    first, second = next(parts), next(parts, None)
    if second is None:
        yield encode_entries(first)
        return
    yield b""
    for part in chain((first, second), parts):
        yield encode_entries(part)


def _key_method(call: Call) -> Way:
    name = "KVS.ListKeys" if "keys" in call.query else "KVS.List" if "recurse" in call.query else "KVS.Get"
    return Way(name, METHODS[name].tell, _keys)


def _instances(**more: Any) -> Way:
    def answer(call: Call, result: Fields) -> Response:
        rows: list[Any] = result.get("Nodes") or []
        if only_passing(call):
            rows = [each for each in rows if all(check["Status"] == PASSING for check in each["Checks"] or ())]
        head = _head_and_mode(call, result)
        return answer_in_steps(in_steps(rows, lambda row: show_health(responses.health(row))), head)

    return Way("Health.ServiceNodes", lambda call: {**METHODS["Health.ServiceNodes"].tell(call), **more}, answer)


def _node_services(value: Fields | None) -> Any:
    if value is None or value.get("Node") is None:
        return None
    services = value.get("Services") or {}
    if isinstance(services, dict):
        return {
            "Node": responses.node(value["Node"]),
            "Services": {name: responses.service(item) for name, item in services.items()},
        }
    return {"Node": responses.node(value["Node"]), "Services": [responses.service(item) for item in services]}


def _of_gateway(call: Call) -> Fields:
    return {"Match": {"Type": "destination", "Entries": [{"Namespace": "default", "Name": call.argument_text}]}}


def _topology(call: Call, result: Fields) -> Response:
    found = responses.readable(result["ServiceTopology"] or {})
    shows = {"Protocol": found["MetricsProtocol"] or "", "TransparentProxy": bool(found["TransparentProxy"])}
    for end in ("Upstream", "Downstream"):
        decisions, sources = found[f"{end}Decisions"] or {}, found[f"{end}Sources"] or {}
        summaries = Summaries(responses.health(item) for item in found[f"{end}s"] or ()).sorted()
        shows[f"{end}s"] = [
            {**Summary.shown(each), "Source": sources[each.name], "Intention": decisions[each.name]}
            for each in summaries
            if each.name in decisions
        ]
    shows["FilteredByACLs"] = bool(result.get("ResultsFilteredByACLs"))
    return json_response(shows, head=head_of(call, result))


def _summaries(call: Call, result: Fields) -> Response:
    def steps() -> Steps:
        summaries, rows = Summaries(), result.get("Nodes") or result.get("Dump") or ()
        rows = [row for row in rows if row.get("Node")]  # a gateway's service may have no instance
        yield from part_by_part(rows, lambda part: summaries.add(map(responses.health, part)))
        yield from in_steps(summaries.sorted(), Summary.shown)

    return answer_in_steps(steps(), head_of(call, result))


_NODE = responses.form(
    "ID Node Address TaggedAddresses Meta Services Checks",
    Services=responses.each(responses.service_as_stored), Checks=responses.each(responses.check_as_stored),
)  # fmt: skip


def _one_node(call: Call, result: Fields) -> Response:
    found = result.get("Dump")
    head = head_of(call, result)
    return json_response(_NODE(found[0]), head=head) if found else Response(404, b"", head)


def _executed(call: Call, result: Fields) -> Response:
    nodes: list[Any] = result.get("Nodes") or []
    found = responses.readable({**result, "Nodes": None})
    names = ("Service", "DNS", "Datacenter", "PeerName", "Failovers")
    shows = {name: found[name] for name in names if found[name] is not None}
    frame = json.encode({**shows, "Nodes": [], **_told(call, found)})
    return answer_around(frame, b"Nodes", in_steps(nodes, responses.found_instance), _head_and_mode(call, found))


def _explained(call: Call, result: Fields) -> Response:
    found = responses.readable(result)
    return json_response({"Query": found["Query"], **_told(call, found)}, head=_head_and_mode(call, found))


def _head_and_mode(call: Call, found: Fields) -> bytes:
    return head_of(call, found) + consistency_head(call.options.mode)


def _told(call: Call | None, found: Fields) -> Fields:
    """What Consul says in the headers, and here once more."""
    names = (
        "Index",
        "LastContact",
        "KnownLeader",
        "ConsistencyLevel",
        "NotModified",
        "Backend",
        "ResultsFilteredByACLs",
    )
    told = {name: found[name] for name in names if found[name] is not None}
    return told if call is None else {**told, "ConsistencyLevel": call.options.mode.value}


def _renewed(call: Call, result: Fields) -> Response:
    found = result.get("Sessions")
    if not found:
        return text_response(404, f"Session id '{call.argument_text}' not found")
    return json_response([responses.session(item) for item in found])


_RESULT_OF: dict[str, Callable[[Any], bytes]] = {
    "KV": lambda value: b'{"KV":%b}' % responses.one_entry(value),
    "Node": lambda value: json.encode({"Node": responses.node(value)}),
    "Service": lambda value: json.encode({"Service": responses.service_as_stored(value)}),
    "Check": lambda value: json.encode({"Check": responses.check_as_stored(value)}),
}


def _transaction(call: Call) -> Way:
    reads = requests.only_reads(call)

    def answer(call: Call, result: Fields) -> Response:
        found = responses.readable(result)
        head = b""
        more = b""
        if reads:
            told = _told(None, found)
            more = b"," + json.encode(told)[1:-1] if told else b""
            known, contact = told.get("KnownLeader", True), told.get("LastContact", 0) // 1_000_000
            head = b"X-Consul-Knownleader: %b\r\nX-Consul-Lastcontact: %d\r\n" % (
                b"true" if known else b"false",
                contact,
            )
        if found["Errors"]:
            errors = json.encode([{"OpIndex": one["OpIndex"], "What": one["What"]} for one in found["Errors"]])
            return Response(409, b'{"Results":null,"Errors":%b%b}' % (errors, more), JSON_HEAD + head, True)
        rows = [
            show(one[name]) for one in result.get("Results") or () for name, show in _RESULT_OF.items() if one.get(name)
        ]
        body = b'{"Results":[%b],"Errors":null%b}' % (b",".join(rows), more)
        return Response(200, body, JSON_HEAD + head, True)

    return Way("Txn.Read" if reads else "Txn.Apply", requests.operations, answer, reads)


def _event(call: Call) -> Way:
    event = requests.event_of(call)
    return write(
        "Internal.EventFire", lambda call: requests.event(event), lambda call, result: json_response(show_event(event))
    )


def _token(call: Call) -> Way:
    if requests.is_clone(call):
        return write("ACL.TokenClone", requests.clone, record(responses.TOKEN))
    return write("ACL.TokenSet", requests.token, record(responses.TOKEN))


def _read_token(kind: str) -> Way:
    def tell(call: Call) -> Fields:
        wanted = call.argument_text if kind == "accessor" else call.judged_token
        return {"TokenID": wanted, "TokenIDType": kind, "Expanded": "expanded" in call.query}

    def answer(call: Call, result: Fields) -> Response:
        if result.get("Token") is None:
            raise CallerError("token does not exist: ACL not found", 403)
        form: Form = responses.expanded_token if "expanded" in call.query else responses.only_token
        return json_response(form(result), head=head_of(call, result))

    return Way("ACL.TokenRead", tell, answer)


def _acl(method: str, field: str, form: Form, id_: str, kind: str = "") -> Way:
    """One record by its ID or name."""

    def answer(call: Call, result: Fields) -> Response:
        found = result.get(field)
        if found is None:
            return text_response(404, f"Requested {kind} does not exist: ACL not found")
        return json_response(form(found), head=head_of(call, result))

    return Way(method, named(id_), answer)


def _revoked(method: str, field: str, kind: str) -> Way:
    return write(method, named(field), done)._replace(missing=f"Cannot find {kind} to delete")


def _list(method: str, field: str, form: Form, *filters: tuple[str, str], **more: Any) -> Way:
    def tell(call: Call) -> Fields:
        return {**more, **{into: call.query.get(name) for name, into in filters if call.query.get(name)}}

    def answer(call: Call, result: Fields) -> Response:
        return answer_in_steps(in_steps(result.get(field) or (), form), head_of(call, result))

    return Way(method, tell, answer)


def _tokens(call: Call) -> Way:
    """The primary's list stands in for that of a datacenter without tokens, but not with its local ones."""
    filters = ("policy", "Policy"), ("role", "Role"), ("authmethod", "AuthMethod")
    way = _list("ACL.TokenList", "Tokens", responses.TOKEN, *filters, IncludeLocal=True, IncludeGlobal=True)
    if call.api.primary_of_tokens in ("", call.datacenter):
        return way

    def answer(call: Call, result: Fields) -> Response:
        tokens = [each for each in result.get("Tokens") or () if not each.get("Local")]
        return way.answer(call, {**result, "Tokens": tokens})

    return way._replace(answer=answer)


def _authorized(call: Call, result: Any) -> Response:
    return json_response(list(map(responses.form("Resource Segment? Access Allow"), result or ())))


def _health_of_servers(call: Call, result: Fields) -> Response:
    return json_response(responses.SERVER_HEALTH(result), 200 if result.get("Healthy") else 429)


# Config entries and intentions


def _read_config(call: Call) -> Way:
    kind, _, name = call.argument_text.partition("/")

    def one(call: Call, result: str) -> Response:
        found, *rest = unpack_all(result)
        if not found:
            missing = CallerError(f'Config entry not found for "{kind}" / "{name}"', 404)
            return error_response(missing, head=_head_and_mode(call, rest[-1]))
        return json_response(responses.config_entry(found, rest[0]), head=_head_and_mode(call, rest[-1]))

    def several(call: Call, result: str) -> Response:
        _, of_kind, told = unpack_all(result)
        entries = in_steps(told["Entries"] or (), partial(responses.config_entry, of_kind))
        return answer_in_steps(entries, _head_and_mode(call, told))

    if name:
        return Way("ConfigEntry.Get", lambda call: {"Kind": kind, "Name": name}, one)
    return Way("ConfigEntry.List", lambda call: {"Kind": kind, "Filter": call.filter}, several)


def _change_config(method: str, tell: Callable[[Call], Fields], answer: Callable[[Call, Any], Response]) -> Way:
    return Way(method, tell, answer, repeatable=False, send=packed_argument)


def _deleted(call: Call, result: Fields) -> Response:
    return json_response(bool(result.get("Deleted")) if "cas" in call.query else {})


def _ends(call: Call) -> Fields:
    for name in ("source", "destination"):
        if not call.query.get(name):
            raise CallerError(f"required query parameter '{name}' not set")
    return requests.ends(call)


def _one_intention(tell: Callable[[Call], Fields]) -> Way:
    def answer(call: Call, result: Fields) -> Response:
        found = result.get("Intentions")
        if not found:
            raise CallerError("Intention not found", 404)
        return json_response(responses.INTENTION(found[0]), head=_head_and_mode(call, result))

    return Way("Intention.Get", tell, answer)


def _match(call: Call) -> Way:
    names = call.query.all("name")

    def answer(call: Call, result: Fields) -> Response:
        found = zip(names, result.get("Matches") or (), strict=False)
        shows = {name: [responses.INTENTION(item) for item in each or ()] for name, each in found}
        return json_response(shows, head=_head_and_mode(call, result))

    wanted = {"Type": call.query.get("by"), "Entries": [{"Namespace": "default", "Name": name} for name in names]}
    return Way("Intention.Match", lambda call: {"Match": wanted}, answer)


def _chain(call: Call) -> Fields:
    given = call.given
    return {
        "Name": call.argument_text,
        "EvaluateInDatacenter": call.query.get("compile-dc"),
        "OverrideProtocol": given.get("protocol", ""),
        "OverrideMeshGateway": {"Mode": given.get("gateway_mode", "")},
        "OverrideConnectTimeout": given.get("connect_timeout_ns", 0),
    }


_CHAIN = Way(
    "DiscoveryChain.Get",
    _chain,
    lambda call, result: json_response({"Chain": responses.chain(result["Chain"])}, head=_head_and_mode(call, result)),
)

_ACL = "/v1/acl"
_INTENTIONS = "/v1/connect/intentions"
_QUERY = "/v1/query"
_OPERATOR = "/v1/operator"

_HAND_OVER = write("Operator.TransferLeader", lambda call: {"ID": call.query.get("id")}, record(responses.as_it_is))

WAYS: dict[str, Way | Callable[[Call], Way]] = {
    "GET /v1/kv/{key}": _key_method,
    "PUT /v1/kv/{key}": write("KVS.Apply", requests.set_key, _changed),
    "DELETE /v1/kv/{key}": write("KVS.Apply", requests.delete_key, _changed),
    "PUT /v1/txn": _transaction,
    "PUT /v1/session/create": write("Session.Apply", requests.new_session, new_id),
    "PUT /v1/session/destroy/{id}": write("Session.Apply", requests.end_session, done),
    "PUT /v1/session/renew/{id}": Way("Session.Renew", named("SessionID"), _renewed),
    "GET /v1/session/info/{id}": read("Session.Get", responses.session, says_mode=False),
    "GET /v1/session/node/{node}": read("Session.NodeSessions", responses.session, says_mode=False),
    "GET /v1/session/list": read("Session.List", responses.session, says_mode=False),
    "PUT /v1/event/fire/{name}": _event,
    "GET /v1/status/leader": read("Status.Leader"),
    "GET /v1/status/peers": read("Status.Peers"),
    "PUT /v1/catalog/register": write("Catalog.Register", requests.registration, done),
    "PUT /v1/catalog/deregister": write("Catalog.Deregister", requests.given, done),
    "GET /v1/catalog/nodes": read("Catalog.ListNodes", responses.node),
    "GET /v1/catalog/node/{node}": read("Catalog.NodeServices", _node_services, empty=None),
    "GET /v1/catalog/node-services/{node}": read("Catalog.NodeServiceList", _node_services, empty=None),
    "GET /v1/catalog/services": read("Catalog.ListServices", empty={}),
    "GET /v1/catalog/service/{service}": read("Catalog.ServiceNodes", responses.instance),
    "GET /v1/catalog/connect/{service}": read("Catalog.ServiceNodes", responses.instance, Connect=True),
    "GET /v1/catalog/gateway-services/{gateway}": read("Catalog.GatewayServices", responses.BEHIND_GATEWAY),
    "GET /v1/health/node/{node}": read("Health.NodeChecks", responses.check),
    "GET /v1/health/checks/{service}": read("Health.ServiceChecks", responses.check),
    "GET /v1/health/state/{state}": read("Health.ChecksInState", responses.check),
    "GET /v1/health/service/{service}": _instances(),
    "GET /v1/health/connect/{service}": _instances(Connect=True),
    "GET /v1/health/ingress/{service}": _instances(Ingress=True),
    "GET /v1/internal/ui/nodes": read("Internal.NodeDump", _NODE, says_mode=False),
    "GET /v1/internal/ui/node/{node}": Way("Internal.NodeInfo", named("Node"), _one_node),
    "GET /v1/internal/ui/services": Way("Internal.ServiceDump", METHODS["Internal.ServiceDump"].tell, _summaries),
    "GET /v1/internal/ui/catalog-overview": read("Internal.CatalogOverview", responses.OVERVIEW),
    "GET /v1/internal/ui/gateway-services-nodes/{gateway}": Way(
        "Internal.GatewayServiceDump", METHODS["Internal.GatewayServiceDump"].tell, _summaries
    ),
    "GET /v1/internal/ui/gateway-intentions/{gateway}": Way(
        "Internal.GatewayIntentions",
        _of_gateway,
        read("Internal.GatewayIntentions", responses.INTENTION, says_mode=False).answer,
    ),
    "GET /v1/internal/ui/service-topology/{service}": Way(
        "Internal.ServiceTopology", METHODS["Internal.ServiceTopology"].tell, _topology
    ),
    f"GET {_QUERY}": read("PreparedQuery.List"),
    f"POST {_QUERY}": write("PreparedQuery.Apply", requests.new_query, new_id),
    f"GET {_QUERY}/{{id}}": read("PreparedQuery.Get"),
    f"PUT {_QUERY}/{{id}}": write("PreparedQuery.Apply", requests.changed_query, empty),
    f"DELETE {_QUERY}/{{id}}": write("PreparedQuery.Apply", requests.no_query, empty),
    f"GET {_QUERY}/{{name}}/execute": Way("PreparedQuery.Execute", METHODS["PreparedQuery.Execute"].tell, _executed),
    f"GET {_QUERY}/{{name}}/explain": Way("PreparedQuery.Explain", METHODS["PreparedQuery.Explain"].tell, _explained),
    "GET /v1/coordinate/nodes": read("Coordinate.ListNodes", responses.COORDINATE, says_mode=False),
    "GET /v1/coordinate/node/{node}": read("Coordinate.Node", responses.COORDINATE, "", says_mode=False),
    "PUT /v1/coordinate/update": write("Coordinate.Update", requests.given, empty),
    "GET /v1/connect/ca/roots": read("ConnectCA.Roots", responses.ROOTS),
    "GET /v1/agent/connect/ca/roots": read("ConnectCA.Roots", responses.ROOTS),
    "GET /v1/connect/ca/configuration": read("ConnectCA.ConfigurationGet", responses.AUTHORITY),
    "PUT /v1/connect/ca/configuration": write(
        "ConnectCA.ConfigurationSet", lambda call: {"Config": requests.given(call)}, empty
    ),
    f"GET {_INTENTIONS}": read("Intention.List", responses.INTENTION),
    f"POST {_INTENTIONS}": write("Intention.Apply", requests.new_intention, new_id),
    f"PUT {_INTENTIONS}/{{id}}": write(
        "Intention.Apply", requests.changed_intention, lambda call, result: json_response({"ID": call.argument_text})
    ),
    f"DELETE {_INTENTIONS}/{{id}}": write("Intention.Apply", requests.no_intention, done),
    f"PUT {_INTENTIONS}/exact": write("Intention.Apply", requests.exact_intention, done),
    f"DELETE {_INTENTIONS}/exact": write("Intention.Apply", requests.no_exact_intention, done),
    f"GET {_INTENTIONS}/exact": _one_intention(lambda call: {"Exact": _ends(call)}),
    f"GET {_INTENTIONS}/{{id}}": _one_intention(named("IntentionID")),
    f"GET {_INTENTIONS}/match": _match,
    f"GET {_INTENTIONS}/check": read("Intention.Check", responses.form("Allowed"))._replace(
        tell=lambda call: {"Check": _ends(call)}
    ),
    "GET /v1/discovery-chain/{service}": _CHAIN,
    "POST /v1/discovery-chain/{service}": _CHAIN,
    "GET /v1/config/{entry}": _read_config,
    "PUT /v1/config": _change_config("ConfigEntry.Apply", requests.config_entry, flag),
    "DELETE /v1/config/{entry}": _change_config("ConfigEntry.Delete", requests.no_config_entry, _deleted),
    f"GET {_ACL}/replication": read("ACL.ReplicationStatus", responses.REPLICATION),
    f"PUT {_ACL}/bootstrap": write("ACL.BootstrapTokens", requests.given, record(responses.TOKEN)),
    f"GET {_ACL}/tokens": _tokens,
    "POST /v1/internal/acl/authorize": Way("ACL.Authorize", requests.questions, _authorized),
    f"PUT {_ACL}/token": _token,
    f"GET {_ACL}/token/self": _read_token("secret"),
    f"GET {_ACL}/token/{{accessor}}": _read_token("accessor"),
    f"PUT {_ACL}/token/{{accessor}}": _token,
    f"DELETE {_ACL}/token/{{accessor}}": _revoked("ACL.TokenDelete", "TokenID", "token"),
    f"GET {_ACL}/policies": _list("ACL.PolicyList", "Policies", responses.LISTED_POLICY),
    f"PUT {_ACL}/policy": write("ACL.PolicySet", requests.record("Policy"), record(responses.POLICY)),
    f"GET {_ACL}/policy/{{id}}": _acl("ACL.PolicyRead", "Policy", responses.POLICY, "PolicyID", "policy"),
    f"GET {_ACL}/policy/name/{{name}}": _acl("ACL.PolicyRead", "Policy", responses.POLICY, "PolicyName", "policy"),
    f"PUT {_ACL}/policy/{{id}}": write("ACL.PolicySet", requests.record("Policy"), record(responses.POLICY)),
    f"DELETE {_ACL}/policy/{{id}}": _revoked("ACL.PolicyDelete", "PolicyID", "policy"),
    f"GET {_ACL}/roles": _list("ACL.RoleList", "Roles", responses.ROLE, ("policy", "Policy")),
    f"PUT {_ACL}/role": write("ACL.RoleSet", requests.record("Role"), record(responses.ROLE)),
    f"GET {_ACL}/role/{{id}}": _acl("ACL.RoleRead", "Role", responses.ROLE, "RoleID", "role"),
    f"GET {_ACL}/role/name/{{name}}": _acl("ACL.RoleRead", "Role", responses.ROLE, "RoleName", "role"),
    f"PUT {_ACL}/role/{{id}}": write("ACL.RoleSet", requests.record("Role"), record(responses.ROLE)),
    f"DELETE {_ACL}/role/{{id}}": _revoked("ACL.RoleDelete", "RoleID", "role"),
    f"POST {_ACL}/login": write("ACL.Login", requests.login, record(responses.TOKEN)),
    f"POST {_ACL}/logout": write("ACL.Logout", nothing, empty),
    f"GET {_ACL}/auth-methods": _list("ACL.AuthMethodList", "AuthMethods", responses.LISTED_METHOD),
    f"PUT {_ACL}/auth-method": write("ACL.AuthMethodSet", requests.record("AuthMethod"), record(responses.AUTH_METHOD)),
    f"GET {_ACL}/auth-method/{{method}}": _acl(
        "ACL.AuthMethodRead", "AuthMethod", responses.AUTH_METHOD, "AuthMethodName", "auth method"
    ),
    f"PUT {_ACL}/auth-method/{{method}}": write(
        "ACL.AuthMethodSet", requests.record("AuthMethod", "Name"), record(responses.AUTH_METHOD)
    ),
    f"DELETE {_ACL}/auth-method/{{method}}": _revoked("ACL.AuthMethodDelete", "AuthMethodName", "auth method"),
    f"GET {_ACL}/binding-rules": _list(
        "ACL.BindingRuleList", "BindingRules", responses.BINDING_RULE, ("authmethod", "AuthMethod")
    ),
    f"PUT {_ACL}/binding-rule": write(
        "ACL.BindingRuleSet", requests.record("BindingRule"), record(responses.BINDING_RULE)
    ),
    f"GET {_ACL}/binding-rule/{{id}}": _acl(
        "ACL.BindingRuleRead", "BindingRule", responses.BINDING_RULE, "BindingRuleID", "binding rule"
    ),
    f"PUT {_ACL}/binding-rule/{{id}}": write(
        "ACL.BindingRuleSet", requests.record("BindingRule"), record(responses.BINDING_RULE)
    ),
    f"DELETE {_ACL}/binding-rule/{{id}}": _revoked("ACL.BindingRuleDelete", "BindingRuleID", "binding rule"),
    f"GET {_OPERATOR}/raft/configuration": read(
        "Operator.RaftGetConfiguration", responses.form("Servers Index")
    )._replace(answer=record(responses.form("Servers Index"))),
    f"PUT {_OPERATOR}/raft/transfer-leader": _HAND_OVER,
    f"POST {_OPERATOR}/raft/transfer-leader": _HAND_OVER,
    f"DELETE {_OPERATOR}/raft/peer": lambda call: write(
        f"Operator.RaftRemovePeerBy{'ID' if 'id' in call.query else 'Address'}",
        lambda call: {"ID": call.query.get("id"), "Address": call.query.get("address")},
        empty,
    ),
    f"GET {_OPERATOR}/autopilot/configuration": read("Operator.AutopilotGetConfiguration", responses.AUTOPILOT),
    f"PUT {_OPERATOR}/autopilot/configuration": write(
        "Operator.AutopilotSetConfiguration", requests.autopilot, _changed
    ),
    f"GET {_OPERATOR}/autopilot/health": Way("Operator.ServerHealth", nothing, _health_of_servers),
    f"GET {_OPERATOR}/autopilot/state": read("Operator.AutopilotState", responses.autopilot_state),
    f"GET {_OPERATOR}/usage": Way(
        "Operator.Usage", nothing, lambda call, result: json_response(result, head=_head_and_mode(call, result))
    ),
}
"""By method and path of the endpoint. Some depend on what is asked. The others have no method in Consul, so
``_as_request`` serves them."""


def _as_request(name: str) -> Way:
    """Only servers of pyconsul answer this."""

    def tell(call: Call) -> Fields:
        pairs = [pair for pair in call.query.pairs if pair[0] not in (b"dc", b"datacenter", b"token")]
        query = [as_sent(part) for pair in pairs for part in pair]
        return {"Endpoint": name, "Argument": as_sent(call.argument), "Query": query, "Body": read_body(call)}

    def answer(call: Call, result: Fields) -> Response:
        body, head = as_bytes(result["Body"]), as_bytes(result["Head"])
        return Response(result["Status"], body, head, bool(result["IsJson"]))

    return Way(REQUEST, tell, answer, repeatable=name.startswith("GET "))


WITH_ADDRESSES = frozenset(
    (
        "Catalog.ListNodes", "Catalog.ServiceNodes", "Catalog.NodeServices", "Catalog.NodeServiceList",
        "Health.ServiceNodes", "PreparedQuery.Execute",
    )
)  # fmt: skip
"""Their answers are shown with WAN addresses, if the agent translates them."""


class Elsewhere:
    """Answers requests that are for other datacenters."""

    def __init__(self, neighbours: Neighbours) -> None:
        self._neighbours = neighbours
        self._ways = {id(endpoint): WAYS.get(name) or _as_request(name) for name, endpoint in ENDPOINTS.items()}

    def __call__(self, call: Call, datacenter: str) -> Deferred:
        """Raises CallerError if the datacenter is not known, or has no such endpoint."""
        self._neighbours.servers(datacenter)
        secret = self._neighbours.forwarded_secret(call.judged_token)
        if call.terms is ENDPOINTS["GET /v1/snapshot"]:
            stale = call.options.mode is ReadMode.STALE
            return in_task(snapshots.save(self._neighbours, datacenter, secret, stale))
        if call.terms is ENDPOINTS["PUT /v1/snapshot"]:
            return in_task(snapshots.restore(self._neighbours, datacenter, secret, call.pieces()))
        way = self._ways[id(call.terms)]
        if not isinstance(way, Way):
            way = way(call)
        hops = call.query.get(PARAMETER)
        passed_on = one_more(int(hops) if hops.isdecimal() else 0)
        argument = {**way.tell(call), **_how(call), **passed_on, "Token": secret}
        return _Asked(self._neighbours, datacenter, call, way, argument)


def _how(call: Call) -> Fields:
    options = call.options
    return {
        "AllowStale": options.mode is ReadMode.STALE,
        "RequireConsistent": options.mode is ReadMode.CONSISTENT,
        "MinQueryIndex": options.index if isinstance(call.terms, BlockingRead) or "index" in call.query else 0,
        "MaxQueryTime": max(0, options.wait_ns),
    }


class _Asked(Deferred):
    """The response to a request that waits for another datacenter."""

    __slots__ = ("_argument", "_call", "_exchange", "_neighbours", "_way")

    def __init__(self, neighbours: Neighbours, datacenter: str, call: Call, way: Way, argument: Fields) -> None:
        super().__init__(self._end)
        self._neighbours = neighbours
        self._call = call
        self._way = way
        self._argument = {**argument, "Datacenter": datacenter}
        self._exchange = self._begin()

    def _begin(self) -> Exchange:
        way, argument = self._way, self._argument
        return self._neighbours.begin(
            argument["Datacenter"], way.method, way.send(argument), self._told, way.repeatable, seconds_for(argument)
        )

    def _end(self) -> None:
        self._exchange.cancel()

    @property
    def waits_for_news(self) -> bool:
        return bool(self._argument["MinQueryIndex"])

    def hurry(self) -> None:
        """Asks once more, for what there is now."""
        if self.waits_for_news:
            self._exchange.cancel()
            self._argument["MinQueryIndex"] = 0
            try:
                self._exchange = self._begin()
            except CallerError as error:  # nobody there can be reached any more
                self.resolve(self._call.failed(error))

    def _told(self, result: Any) -> None:
        if isinstance(result, PyconsulError):
            self.resolve(self._refused(result))
        elif self._call.api.config.translate_wan_addrs and self._way.method in WITH_ADDRESSES:
            self.follow(in_task(self._translated(result)))
        else:
            self.resolve(self._answer_with(result))

    async def _translated(self, result: Any) -> Response:
        return self._answer_with(await responses.all_over_wan(result))

    def _answer_with(self, result: Any) -> Response:
        try:
            return self._way.answer(self._call, result)
        except PyconsulError as error:
            return self._call.failed(error)
        except Exception as error:  # what servers answer may be of any form
            return error_response(error)

    def _refused(self, error: PyconsulError) -> Response:
        if self._way.method == REQUEST and "can't find" in str(error):
            error = CallerError("the servers of that datacenter do not have this: they are Consul's", 501)
        if isinstance(error, CallerError):
            if self._way.missing and ("ACL not found" in str(error) or self._way.missing in str(error)):
                return text_response(404, self._way.missing)
            if any(text in str(error) for text in _MISSING):
                error.status = 404
        return self._call.failed(error)


_MISSING = ("Query not found", "Intention not found", "Config entry not found")
"""Errors of which callers learn only the text."""
