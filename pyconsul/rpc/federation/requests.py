"""Changes that are for another datacenter: the arguments of the methods that carry them out there."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from pyconsul.api.acl.tokens import CLONE
from pyconsul.api.bodies import Body, read_body
from pyconsul.api.call import Call
from pyconsul.api.catalog.registering import registration_of
from pyconsul.api.keys.kv import value_of
from pyconsul.api.keys.sessions import session_of
from pyconsul.api.mesh.config_kinds import entry_of
from pyconsul.codec.duration import parse_duration
from pyconsul.codec.fields import Field, Kind
from pyconsul.codec.numbers import parse_uint
from pyconsul.codec.times import pack_time
from pyconsul.errors import CallerError, DecodeError
from pyconsul.model.autopilot import DEFAULTS
from pyconsul.model.catalog import CHECK, NODE, REGISTERED_NODE, SERVICE
from pyconsul.model.session import SESSION
from pyconsul.model.user_event import UserEvent, encode_user_event
from pyconsul.rpc.wire.calls import as_sent
from pyconsul.state.archive.config_entry_records import config_entry_to
from pyconsul.state.fsm.commands import CheckOp, KVOp, NodeOp, ServiceOp, TxnOp
from pyconsul.state.txn import is_read
from pyconsul.system.clock import random_uuid

Fields = dict[str, Any]


def given(call: Call) -> Fields:
    """The body by the names of its fields, with durations and times as calls have them."""
    body = call.terms.body if hasattr(call.terms, "body") else None
    assert isinstance(body, Body)
    return _named(body.fields, call.given)


def _named(fields: Iterable[Field], found: Fields) -> Fields:
    return {
        field.name: _sent(field, found[field.attribute])
        for field in fields
        if field.attribute and field.attribute in found
    }


def _sent(field: Field, value: Any) -> Any:
    if field.attribute == "expires_ns":
        return pack_time(value)
    return _inner(field.kind, value)


def _inner(kind: Kind, value: Any) -> Any:
    if isinstance(value, list):
        return [_inner(kind, item) for item in value]
    return _named(kind.inner, value) if kind.inner and isinstance(value, dict) else value


def _number(call: Call, name: str) -> int:
    try:
        return parse_uint(call.query.get(name))
    except DecodeError as error:
        raise CallerError(str(error), 500) from error


# Keys


def set_key(call: Call) -> Fields:
    query = call.query
    ways = {"cas": "cas", "acquire": "lock", "release": "unlock"}
    chosen = [name for name in ways if name in query]
    if not call.argument:
        raise CallerError("Missing key name")
    if len(chosen) > 1:
        raise CallerError(f"Conflicting flags: {query.encoded()}")
    entry: Fields = {"Key": as_sent(call.argument), "Value": value_of(call)}
    if "flags" in query:
        entry["Flags"] = _number(call, "flags")
    if "cas" in query:
        entry["ModifyIndex"] = _number(call, "cas")
    session = query.get("acquire") or query.get("release")
    return {"Op": ways[chosen[0]] if chosen else "set", "DirEnt": {**entry, "Session": session}}


def delete_key(call: Call) -> Fields:
    query, key = call.query, as_sent(call.argument)
    if "recurse" in query and "cas" in query:
        raise CallerError(f"Conflicting flags: {query.encoded()}")
    if "recurse" in query:
        return {"Op": "delete-tree", "DirEnt": {"Key": key}}
    if not key:
        raise CallerError("Missing key name")
    if "cas" in query:
        return {"Op": "delete-cas", "DirEnt": {"Key": key, "ModifyIndex": _number(call, "cas")}}
    return {"Op": "delete", "DirEnt": {"Key": key}}


# Transactions


def only_reads(call: Call) -> bool:
    return is_read(call.given["operations"])


def operations(call: Call) -> Fields:
    return {"Ops": [_operation(each) for each in call.given["operations"]]}


def _operation(op: TxnOp) -> Fields:
    if isinstance(op, KVOp):
        entry = {"Key": as_sent(op.key), "Value": op.value, "Flags": op.flags}
        return {"KV": {"Verb": op.verb, "DirEnt": {**entry, "ModifyIndex": op.index, "Session": op.session}}}
    if isinstance(op, NodeOp):
        return {"Node": {"Verb": op.verb, "Node": NODE.to_msgpack(op.node)}}
    if isinstance(op, ServiceOp):
        return {"Service": {"Verb": op.verb, "Node": op.service.node, "Service": SERVICE.to_msgpack(op.service)}}
    assert isinstance(op, CheckOp)
    return {"Check": {"Verb": op.verb, "Check": CHECK.to_msgpack(op.check)}}


# The catalog, sessions and events


def registration(call: Call) -> Fields:
    command = registration_of(call.api, call.given)
    service = {} if command.service is None else {"Service": SERVICE.to_msgpack(command.service)}
    return {
        **REGISTERED_NODE.to_msgpack(command.node),
        **service,
        "Checks": [CHECK.to_msgpack(check) for check in command.checks],
        "SkipNodeUpdate": command.skip_node_update,
    }


def new_session(call: Call) -> Fields:
    return {"Op": "create", "Session": {**SESSION.to_msgpack(session_of(call.api, call.given)), "ID": ""}}


def end_session(call: Call) -> Fields:
    return {"Op": "destroy", "Session": {"ID": call.argument_text}}


def event_of(call: Call) -> UserEvent:
    """What is fired. Its ID is new each time."""
    query = call.query
    return UserEvent(
        id=random_uuid(),
        name=call.argument_text,
        payload=read_body(call) if call.announced else b"",
        node_filter=query.get("node"),
        service_filter=query.get("service"),
        tag_filter=query.get("tag"),
    )


def event(found: UserEvent) -> Fields:
    return {"Name": found.name, "Payload": encode_user_event(found)}


# Prepared queries, intentions and config entries


def new_query(call: Call) -> Fields:
    return {"Op": "create", "Query": given(call)}


def changed_query(call: Call) -> Fields:
    return {"Op": "update", "Query": {**given(call), "ID": call.argument_text}}


def no_query(call: Call) -> Fields:
    return {"Op": "delete", "Query": {"ID": call.argument_text}}


_DEFAULTS = {"SourceNS": "default", "DestinationNS": "default", "SourceType": "consul"}


def ends(call: Call) -> Fields:
    """The source and destination of an intention, which the query names."""
    return {**_DEFAULTS, "SourceName": call.query.get("source"), "DestinationName": call.query.get("destination")}


def new_intention(call: Call) -> Fields:
    return {"Op": "create", "Intention": {**_DEFAULTS, **given(call)}}


def changed_intention(call: Call) -> Fields:
    return {"Op": "update", "Intention": {**_DEFAULTS, **given(call), "ID": call.argument_text}}


def no_intention(call: Call) -> Fields:
    return {"Op": "delete", "Intention": {"ID": call.argument_text}}


def exact_intention(call: Call) -> Fields:
    return {"Op": "upsert", "Intention": {**given(call), **ends(call)}}


def no_exact_intention(call: Call) -> Fields:
    return {"Op": "delete", "Intention": ends(call)}


def config_entry(call: Call) -> Fields:
    entry = config_entry_to(entry_of(call.given["entry"]))
    kind = call.given["entry"].get("Kind") or call.given["entry"].get("kind")
    if "cas" not in call.query:
        return {"Kind": kind, "Op": "upsert", "Entry": entry}
    return {"Kind": kind, "Op": "upsert-cas", "Entry": {**entry, "ModifyIndex": _number(call, "cas")}}


def no_config_entry(call: Call) -> Fields:
    kind, _, name = call.argument_text.partition("/")
    entry: Fields = {"Kind": kind, "Name": name}
    if "cas" not in call.query:
        return {"Kind": kind, "Op": "delete", "Entry": entry}
    return {"Kind": kind, "Op": "delete-cas", "Entry": {**entry, "ModifyIndex": _number(call, "cas")}}


# Access control


def questions(call: Call) -> Fields:
    asked, names = call.given["questions"], ("Resource", "Segment", "Access")
    return {"Requests": [{name: each.get(name.lower(), "") for name in names} for each in asked]}


def token(call: Call) -> Fields:
    accessor = call.argument_text
    fields = given(call)
    if accessor and (fields.get("AccessorID") or accessor) != accessor:
        raise CallerError("Token Accessor ID in URL and payload do not match")
    return {"ACLToken": {**fields, **({"AccessorID": accessor} if accessor else {})}, "Create": not accessor}


def is_clone(call: Call) -> bool:
    return call.argument_text.endswith(CLONE)


def clone(call: Call) -> Fields:
    accessor = call.argument_text.removesuffix(CLONE)
    return {"ACLToken": {"AccessorID": accessor, "Description": given(call).get("Description", "")}, "Create": True}


def record(field: str, id_: str = "ID") -> Any:
    """A policy, role, auth method or binding rule."""

    def tell(call: Call) -> Fields:
        place = {id_: call.argument_text} if call.argument else {}
        return {field: {**given(call), **place}}

    return tell


def login(call: Call) -> Fields:
    return {"Auth": given(call)}


# Servers


def autopilot(call: Call) -> Fields:
    config = {
        name: parse_duration(value) if name in ("LastContactThreshold", "ServerStabilizationTime") else value
        for name, value in {**DEFAULTS, **given(call)}.items()
    }
    if "cas" in call.query:
        return {"Config": {**config, "ModifyIndex": _number(call, "cas")}, "CAS": True}
    return {"Config": config}
