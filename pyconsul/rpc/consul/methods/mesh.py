"""Binds Consul's RPC methods for the service mesh to their endpoints: the CA, config entries, intentions, proxies."""

from functools import partial
from typing import Any

from pyconsul.api.call import Call
from pyconsul.api.mesh.config_entries import check_named, parse_cas
from pyconsul.api.mesh.connect_ca import PEM_HEAD, wants_pem
from pyconsul.api.mesh.intentions import NO_PEER, NOT_FOUND, match_query, service_named
from pyconsul.api.warnings import warned
from pyconsul.errors import NotFoundError
from pyconsul.mesh.config_kinds import entry_of
from pyconsul.model.unsupported import entry_warnings
from pyconsul.net.http.response import FALSE, TRUE, Response, json_response, text_response
from pyconsul.rpc.consul import (
    config_entries,
    legacy_chain,
    legacy_intentions,
    mesh_reads,
    replication,
    responses,
    service_config,
    shapes,
)
from pyconsul.rpc.consul.methods import render
from pyconsul.rpc.consul.methods.binding import Refusal, Rows, RpcBinding, empty_reply, id_reply, primary_may_serve
from pyconsul.rpc.consul.methods.mappings import (
    FieldMap,
    Fields,
    body,
    body_fields,
    checked,
    fixed,
    having,
    if_set,
    in_response,
    number,
    path,
    text,
    unsupported,
)
from pyconsul.rpc.wire.argument import Argument
from pyconsul.rpc.wire.calls import as_bytes, pack, unpack_all
from pyconsul.state.archive.config_entry_records import config_entry_to_msgpack

ROOTS = shapes.record(Roots=shapes.each(shapes.ROOT))


def _roots_or_pem(call: Call, value: Any, reply: Fields) -> Response:
    if not wants_pem(call):
        return render.read(responses.ROOTS)(call, value, reply)
    certificates = "".join(root["RootCert"] for root in reply.get("Roots") or ())
    return Response(200, as_bytes(certificates), PEM_HEAD, info=render.reply_info(reply))


# Config entries

_ENTRY = "/v1/config/{entry}"


def _kind_and_name(call: Call) -> Fields:
    kind, _, name = call.argument_text.partition("/")
    return {"Kind": kind, "Name": name}


def _encode_entry(call: Call) -> Fields:
    fields = call.fields["entry"]
    return {"Kind": fields.get("Kind") or fields.get("kind"), "Entry": config_entry_to_msgpack(entry_of(fields))}


def _entry(call: Call, value: Any, reply: str) -> Response:
    kind, *entry, meta = unpack_all(reply)
    if not kind:
        missing = 'Config entry not found for "{Kind}" / "{Name}"'.format_map(_kind_and_name(call))
        return text_response(404, missing, info=render.full_info(call, meta))
    return json_response(responses.config_entry(kind, entry[0]), info=render.full_info(call, meta))


def _entries(call: Call, value: Any, reply: str) -> Response:
    _, kind, rest = unpack_all(reply)
    return render.read(partial(responses.config_entry, kind))(call, rest["Entries"], rest)


def _write_entry(method: str, endpoint: str, operation: str, *mappings: FieldMap, **more: Any) -> Rows:
    """Returns the two bindings of a config entry write or delete: with check-and-set, and without.

    As in Consul, the RPC method decides between writing and deleting, and the field ``Op`` does not.
    """
    cas = number("cas", "Entry.ModifyIndex", parse_cas)._replace(
        decode=lambda argument: [("cas", str(config_entries.entry_in(argument).number("ModifyIndex")))]
    )
    variants = (fixed("Op", f"{operation}-cas"), having(cas)), (FieldMap(encode=lambda call: {"Op": operation}),)
    return [
        RpcBinding(method, endpoint, *mappings, *each, pack=config_entries.packed_argument, **more) for each in variants
    ]


def _written(call: Call, value: Any, reply: Any) -> Response:
    """Builds the response to a forwarded config entry write, recomputing the warnings that the reply cannot carry."""
    return warned(TRUE, entry_warnings(entry_of(call.fields["entry"]))) if value else FALSE


def _deleted(call: Call, value: Any, reply: Fields) -> Response:
    return json_response(bool(reply.get("Deleted")) if "cas" in call.query else {})


_NAMED = FieldMap(
    (),
    lambda argument: b"%b/%b" % (argument.data("Kind"), argument.data("Name")),
    _kind_and_name,
    "argument",
    forwards=lambda call: _kind_and_name(call)["Name"],
)
_OF_KIND = path("Kind")._replace(encode=lambda call: {"Kind": _kind_and_name(call)["Kind"]})
_DELETED = FieldMap(
    (),
    lambda argument: b"%b/%b" % (argument.data("Kind"), config_entries.entry_in(argument).data("Name")),
    lambda call: {"Kind": _kind_and_name(call)["Kind"], "Entry": _kind_and_name(call)},
    "argument",
)

# Intentions

_INTENTIONS = "/v1/connect/intentions"
_DEFAULTS = {"SourceNS": "default", "DestinationNS": "default", "SourceType": "consul"}
_SET_BY_SERVERS = ("ID", "Hash", "CreatedAt", "UpdatedAt", "Precedence", "CreateIndex", "ModifyIndex")


def _ends(field: str) -> FieldMap:
    """Maps ``?source`` and ``?destination`` to the service names of the intention in ``field``.

    If a write has the field ``Mutation``, the names are taken from there instead.
    """

    def decode(argument: Argument) -> list[tuple[str, str]]:
        mutation, record = argument.part("Mutation"), argument.part(field)
        return [
            (end.lower(), mutation.part(end).text("Name") if mutation.fields else record.text(f"{end}Name"))
            for end in ("Source", "Destination")
        ]

    def encode(call: Call) -> Fields:
        names = {f"{end}Name": service_named(call, end.lower()) for end in ("Source", "Destination")}
        return {f"{field}.{name}": value for name, value in {**_DEFAULTS, **names}.items()}

    return FieldMap(("source", "destination"), decode, encode)


def _decode_intention(argument: Argument) -> Fields:
    fields = argument.part("Mutation").part("Value").fields or argument.part("Intention").fields
    return {name: item for name, item in fields.items() if item and name not in _SET_BY_SERVERS}


def _apply(operation: str, endpoint: str, *mappings: FieldMap, respond: render.Respond = render.true) -> RpcBinding:
    mappings = fixed("Op", operation), unsupported("Intention.SourcePeer", NO_PEER), *mappings
    return RpcBinding("Intention.Apply", endpoint, *mappings, shape=id_reply, respond=respond)


def _get(endpoint: str, *mappings: FieldMap) -> RpcBinding:
    def respond(call: Call, intentions: Any, reply: Fields) -> Response:
        if not intentions:
            raise NotFoundError(NOT_FOUND, 404)
        return json_response(responses.INTENTION(intentions[0]), info=render.full_info(call, reply))

    return RpcBinding(
        "Intention.Get", endpoint, *mappings, field="Intentions", shape=lambda value: [shapes.INTENTION(value)],
        respond=respond, on_error=render.not_found,
    )  # fmt: skip


def _decode_match(argument: Argument) -> list[tuple[str, str]]:
    match = argument.part("Match")
    return [("by", match.text("Type")), *(("name", entry.text("Name")) for entry in match.parts("Entries"))]


def _encode_match(call: Call) -> Fields:
    by, services = match_query(call)
    entries = [{"Namespace": "default", "Name": name} for name in dict.fromkeys(services.values())]
    return {"Match": {"Type": by, "Entries": entries}}


def _matches_reply(value: Any) -> list[Any]:
    """Converts the matching intentions from a map by service name to a list, in the order of the requested names."""
    return [shapes.each(shapes.INTENTION)(intentions) or None for intentions in value.values()]


def _matches(call: Call, matches: Any, reply: Fields) -> Response:
    _, services = match_query(call)
    of = dict(zip(dict.fromkeys(services.values()), matches or (), strict=False))
    found = {name: list(map(responses.INTENTION, of.get(service) or ())) for name, service in services.items()}
    return json_response(found, info=render.full_info(call, reply))


_INTENTION = body("", _decode_intention, lambda call: {"Intention": {**_DEFAULTS, **body_fields(call)}})

# Discovery chains and other data that proxies read


def _decode_overrides(argument: Argument) -> Fields:
    names = ("OverrideMeshGateway", "OverrideProtocol", "OverrideConnectTimeout")
    return {name: item for name in names if (item := argument.fields.get(name)) is not None}


def _encode_overrides(call: Call) -> Fields:
    return {
        "OverrideProtocol": call.fields.get("protocol", ""),
        "OverrideMeshGateway": {"Mode": call.fields.get("gateway_mode", "")},
        "OverrideConnectTimeout": call.fields.get("connect_timeout_ns", 0),
    }


_CHAIN = "/v1/discovery-chain/{service}"
_CHAIN_REQUEST = (
    path("Name"),
    text("compile-dc", "EvaluateInDatacenter"),
    body("", _decode_overrides, _encode_overrides),
)
_NO_FEDERATION_STATES = (
    "this server keeps no federation states: mesh gateways between datacenters find nobody through it"
)

_ENTRIES_AND_INTENTIONS = primary_may_serve(
    RpcBinding("ConfigEntry.Get", f"GET {_ENTRY}", _NAMED, join=config_entries.get_reply, may_miss=True,
               respond=_entry),
    RpcBinding("ConfigEntry.List", f"GET {_ENTRY}", _OF_KIND, join=config_entries.list_reply, respond=_entries),
    RpcBinding("ConfigEntry.ListAll", f"GET {replication.ENTRIES_PATH}",
               FieldMap(("kind",), replication.wanted_kinds), join=config_entries.list_all_reply),
    *_write_entry("ConfigEntry.Apply", "PUT /v1/config", "upsert", body("", config_entries.body_of, _encode_entry),
                  respond=_written),
    *_write_entry("ConfigEntry.Delete", f"DELETE {_ENTRY}", "delete", checked(check_named), _DELETED,
                  shape=lambda deleted: {"Deleted": deleted is not False}, respond=_deleted),
    RpcBinding("ConfigEntry.ResolveServiceConfig", f"GET {service_config.PATH}", path("Name"),
               body("", service_config.about), join=lambda value, meta: pack({**value, **meta})),

    _apply("create", f"POST {_INTENTIONS}", _INTENTION, respond=render.new_id),
    _apply("update", f"PUT {_INTENTIONS}/{{id}}", _INTENTION, path("Intention.ID"),
           respond=lambda call, value, reply: json_response({"ID": call.argument_text})),
    _apply("upsert", f"PUT {_INTENTIONS}/exact", _INTENTION, _ends("Intention")),
    _apply("delete", f"DELETE {_INTENTIONS}/{{id}}", if_set("Intention.ID"), path("Intention.ID")),
    _apply("delete", f"DELETE {_INTENTIONS}/exact", _ends("Intention")),
    Refusal("Intention.Apply", "Invalid Intention operation: {}", "Op"),
    _get(f"GET {_INTENTIONS}/{{id}}", if_set("IntentionID"), path("IntentionID")),
    _get(f"GET {_INTENTIONS}/exact", unsupported("Exact.SourcePeer", NOT_FOUND), _ends("Exact")),
    RpcBinding("Intention.List", f"GET {legacy_intentions.PATH}", FieldMap(serves=legacy_intentions.is_caller),
               field="Intentions", shape=legacy_intentions.with_hash),
    RpcBinding("Intention.List", f"GET {_INTENTIONS}",
               field="Intentions", shape=shapes.INTENTION, respond=render.read(responses.INTENTION)),
    RpcBinding("Intention.Match", f"GET {_INTENTIONS}/match", FieldMap(("by", "name"), _decode_match, _encode_match),
               field="Matches", shape=_matches_reply, respond=_matches),
    RpcBinding("Intention.Check", f"GET {_INTENTIONS}/check", _ends("Check"),
               field="", respond=render.read(responses.form("Allowed"))),
)  # fmt: skip

ROWS: Rows = (
    RpcBinding("ConnectCA.Roots", "GET /v1/connect/ca/roots", in_response("pem"),
               field="", shape=ROOTS, respond=_roots_or_pem),
    RpcBinding("ConnectCA.Roots", "GET /v1/agent/connect/ca/roots", respond=render.read(responses.ROOTS)),
    RpcBinding("ConnectCA.ConfigurationGet", "GET /v1/connect/ca/configuration",
               respond=render.plain(responses.CA_CONFIG)),
    RpcBinding("ConnectCA.ConfigurationSet", "PUT /v1/connect/ca/configuration", body("Config"),
               shape=empty_reply, respond=render.no_body),

    *_ENTRIES_AND_INTENTIONS,
    RpcBinding("DiscoveryChain.Get", f"POST {legacy_chain.PATH}", FieldMap(serves=legacy_chain.is_caller),
               *_CHAIN_REQUEST, field="", shape=shapes.CHAIN, repeatable=True),
    *(RpcBinding("DiscoveryChain.Get", f"{verb} {_CHAIN}", *_CHAIN_REQUEST,
                 field="", shape=shapes.CHAIN, repeatable=True,
                 respond=render.read(lambda reply: {"Chain": responses.chain(reply["Chain"])}))
      for verb in ("POST", "GET")),
    RpcBinding("Internal.ServiceGateways", f"GET {mesh_reads.GATEWAYS_OF}", path("ServiceName"),
               text("kind", "ServiceKind"), field="Nodes", shape=shapes.INSTANCE),
    RpcBinding("Internal.IntentionUpstreams", f"GET {mesh_reads.UPSTREAMS}", path("ServiceName"), field="Services"),
    RpcBinding("Internal.IntentionUpstreamsDestination", f"GET {mesh_reads.DESTINATIONS}", path("ServiceName"),
               field="Services"),
    RpcBinding("Internal.PeeredUpstreams", f"GET {mesh_reads.FROM_PEERS}", field="Services"),
    RpcBinding("Internal.ExportedPeeredServices", f"GET {mesh_reads.FOR_PEERS}", field="Services"),
    RpcBinding("Internal.ExportedServicesForPeer", f"GET {mesh_reads.FROM_PEERS}", field="Services"),
    Refusal("Internal.AssignManualServiceVIPs", "this server gives services no virtual IP addresses"),
    *(Refusal(f"FederationState.{name}", _NO_FEDERATION_STATES) for name in ("Get", "List", "ListMeshGateways")),
)  # fmt: skip
