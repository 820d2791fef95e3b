"""Serves ``/v1/connect/intentions…``, which manages the rules on which services may connect to each other.

Intentions are stored as the sources of service-intentions config entries, with one entry per destination. See
docs/reference/http/mesh.md, "Intentions".
"""

from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

import msgspec

from pyconsul.api.bodies import Body
from pyconsul.api.call import Call
from pyconsul.api.catalog.queries import CachedRead, CatalogQuery
from pyconsul.api.chunked_json import Chunks, encode_rows
from pyconsul.api.context import Api
from pyconsul.api.endpoint import BlockingRead, PrimaryWrite, Route
from pyconsul.api.guards import body_field
from pyconsul.api.mesh.chain_validation import check_chains
from pyconsul.api.mesh.connect_ca import check_enabled
from pyconsul.api.mesh.entries_query import EntriesQuery
from pyconsul.api.mesh.intention_match import (
    Intention,
    Source,
    all_intentions,
    by_precedence,
    decide,
    matching_intentions,
)
from pyconsul.api.schemas import ANY_OBJECT, DONE, list_of
from pyconsul.codec import json
from pyconsul.codec.duration import SECOND
from pyconsul.codec.fields import ANY, INTEGER, TEXT, TEXT_MAP, Field, Reader, as_dict
from pyconsul.codec.filters import Filters, always_empty
from pyconsul.codec.uuid import derived_uuid, is_uuid
from pyconsul.errors import CallerError, DecodeError, NotFoundError, PyconsulError
from pyconsul.mesh.config_kinds import raise_first, validated_entry
from pyconsul.mesh.config_rules.intentions import ACTIONS, NO_PARTIAL_WILDCARD, partial_wildcard
from pyconsul.mesh.config_rules.parts import Errors, multierror
from pyconsul.mesh.config_rules.references import write_conflicts
from pyconsul.model.config_entry import INTENTIONS, ConfigEntry
from pyconsul.model.config_fields import from_record, read
from pyconsul.net.http.response import Response, json_response
from pyconsul.server.backend import ReadMode
from pyconsul.state.fsm.commands import ConfigEntryDelete, ConfigEntrySet
from pyconsul.state.store import Store
from pyconsul.system.clock import random_uuid

SourcesEdit = Callable[[list[Source]], list[Source] | None]
"""A function that takes the local sources of a destination, and returns the new list, or None to change nothing."""

NAMES_IN_ONE_STEP_MAX = 4
"""The most names that a match request handles without yielding to the event loop. Each name scans all intentions."""

REFRESH_WAIT_NS = 600 * SECOND
"""The ``wait`` with which agents refresh their caches."""

NOT_FOUND = "Intention not found"
NO_PEER = "SourcePeer field is not supported on this endpoint. Use config entries instead"

INTENTION = Reader(
    [
        Field("SourceNS", "source_ns", TEXT),
        Field("SourceName", "source", TEXT),
        Field("SourcePeer", "source_peer", TEXT),
        Field("SourceSamenessGroup", "SamenessGroup", TEXT),
        Field("DestinationNS", "destination_ns", TEXT),
        Field("DestinationName", "destination", TEXT),
        Field("SourceType", "Type", TEXT),
        Field("Action", "Action", TEXT),
        Field("Permissions", "Permissions", ANY),
        Field("Description", "Description", TEXT),
        Field("Meta", "LegacyMeta", TEXT_MAP),
    ],
    strict=False,
)

SELECTABLE = (
    *(Field(name, name, TEXT) for name in ("ID", "Description", "SourceType", "Action")),
    *(Field(f"{end}{part}", f"{end}{part}", TEXT) for end in ("Source", "Destination") for part in ("NS", "Name")),
    Field("Precedence", "Precedence", INTEGER),
    Field("Meta", "Meta", TEXT_MAP),
    *always_empty("SourcePartition", "SourcePeer", "SourceSamenessGroup", "DestinationPartition"),
)
"""The selectors that filters can use on a serialized intention."""


# ACL enforcement


def _destination(call: Call) -> str:
    return service_named(call, "destination")


def _may_change_id(call: Call) -> None:
    wanted = _uuid(call)
    for entry, source in all_intentions(call.api.consensus.store):
        if legacy_id(entry.name, source) == wanted:
            call.access.require("intention:write", entry.name)


def _may_match(call: Call) -> None:
    for name in call.query.all("name"):
        call.access.require("intention:read", _local(name))


def legacy_id(destination: str, source: Source) -> str:
    """Returns the ID by which Consul before 1.9 identifies an intention.

    Those versions need an ID for every intention, so a missing one is derived from the source and the destination.
    """
    return source.get("LegacyID") or derived_uuid("intention", source["Name"], destination.lower())


class _IntentionJson(msgspec.Struct, omit_defaults=True, gc=False):
    """An intention in a response. Fields that are None are omitted."""

    ID: str | None = None
    Description: str | None = None
    SourceNS: str | None = None
    SourceName: str | None = None
    DestinationNS: str | None = None
    DestinationName: str | None = None
    SourcePeer: str | None = None
    SourceType: str | None = None
    Action: str | None = None
    Permissions: list[Any] | None = None
    JWT: dict[str, Any] | None = None
    Meta: dict[str, str] | None = None
    Precedence: int | None = None
    CreatedAt: str | None = None
    UpdatedAt: str | None = None
    CreateIndex: int | None = None
    ModifyIndex: int | None = None


def serialize_intention(rule: Intention) -> _IntentionJson:
    entry, source = rule
    get = source.get
    return _IntentionJson(  # Keyword arguments would take twice as long.
        get("LegacyID") or None,
        get("Description") or None,
        "default",
        source["Name"] or None,
        "default",
        entry.name or None,
        get("Peer") or None,
        source["Type"] or None,
        get("Action") or None,
        get("Permissions"),
        entry.fields.get("JWT"),
        get("LegacyMeta") or (None if "LegacyID" in source else entry.fields.get("Meta")),
        source["Precedence"],
        get("LegacyCreateTime") or None,
        get("LegacyUpdateTime") or None,
        entry.create_index,
        entry.modify_index,
    )


def intention_fields(rule: Intention) -> dict[str, Any]:
    """Serializes an intention as a dict, for callers that filter or extend it."""
    return as_dict(serialize_intention(rule))


def intentions_query(call: Call, body: Callable[[Store], Any]) -> CatalogQuery:
    return _encoded_query(call, lambda store: json.encode(body(store)))


def _encoded_query(call: Call, body: Callable[[Store], bytes | Chunks]) -> CatalogQuery:
    check_enabled(call.api)
    return EntriesQuery(call, body)


def service_named(call: Call, parameter: str) -> str:
    """Returns the service name in a query parameter, without its namespace.

    Raises CallerError if the parameter is missing, or names another namespace than "default".
    """
    value = call.query.get(parameter)
    if not value:
        raise CallerError(f"required query parameter '{parameter}' not set")
    return _local(value)


def _local(name: str) -> str:
    *where, last = name.split("/")
    if any(part != "default" for part in where) or len(where) > 2:
        raise CallerError(f'"{name}" is in another namespace: this edition has "default" only')
    return last


# Reads


def intentions(call: Call) -> CatalogQuery:
    def body(store: Store) -> bytes | Chunks:
        rules = by_precedence(all_intentions(store, peered=True))
        if call.record_filter is None:
            return encode_rows(rules, serialize_intention)
        return json.encode(list(call.apply_filter(map(intention_fields, rules))))

    return _encoded_query(call, body)


def match_query(call: Call) -> tuple[str, dict[str, str]]:
    """Parses the ``by`` and ``name`` parameters of a request to match intentions.

    Returns ``by``, and a map from each given name to that name without its namespace. Raises CallerError if a parameter
    is missing or invalid.
    """
    by = call.query.get("by")
    if not by:
        raise CallerError("required query parameter 'by' not set")
    if by not in ("source", "destination"):
        raise CallerError("'by' parameter must be one of 'source' or 'destination'")
    names = {name: _local(name) for name in call.query.all("name")}
    if not names:
        raise CallerError("required query parameter 'name' not set")
    return by, names


def match(call: Call) -> CatalogQuery:
    """Lists, for each ``?name``, the intentions with that source or destination, highest precedence first."""
    by, names = match_query(call)

    def encode(store: Store) -> Chunks:
        members = []
        for name, service in names.items():
            if len(names) > NAMES_IN_ONE_STEP_MAX:
                yield b""
            rules = [serialize_intention(rule) for rule in matching_intentions(store, by, service)]
            members.append(json.encode({name: rules})[1:-1])
        yield b"{%b}" % b",".join(members)

    return _encoded_query(call, encode)


class MatchRead(CachedRead):
    """The endpoint that matches intentions, with an extra rate limit allowance for the caches of client agents.

    Consul's client agents authorize connections from their cached result of this read, and keep an outdated result if a
    refresh is refused. Refreshes are not fully exempt from the limit, because an agent's HTTP clients can imitate them.
    """

    def admit(self, call: Call, limit: str) -> None:
        api, caller = call.api, call.caller
        if not caller.is_local and call.options.wait_ns == REFRESH_WAIT_NS and len(call.query.all("name")) == 1:
            try:
                accessor_id = "" if api.resolver is None else call.resolve_token().accessor_id
            except PyconsulError:  # Anybody can make up secrets, so all invalid tokens share one allowance.
                accessor_id = ""
            index = api.consensus.store.config_entries.index
            if api.request_limits.intentions_reserve.take(caller.time_slices.address, accessor_id, index):
                return
        super().admit(call, limit)


def check(call: Call) -> CatalogQuery:
    source, destination = service_named(call, "source"), service_named(call, "destination")
    return intentions_query(call, lambda store: {"Allowed": decide(call.api, source, destination).authorized})


def exact(call: Call) -> CatalogQuery:
    source, destination = service_named(call, "source"), service_named(call, "destination")
    return intentions_query(call, lambda store: _found(store, lambda rule: _is(rule, source, destination)))


def by_id(call: Call) -> CatalogQuery:
    wanted = _uuid(call)
    return intentions_query(call, lambda store: _found(store, lambda rule: legacy_id(rule[0].name, rule[1]) == wanted))


def _is(rule: Intention, source: str, destination: str) -> bool:
    return rule[0].name.lower() == destination.lower() and rule[1]["Name"] == source


def _found(store: Store, wanted: Callable[[Intention], bool]) -> dict[str, Any]:
    rule = next(filter(wanted, all_intentions(store)), None)
    if rule is None:
        raise NotFoundError(NOT_FOUND, 404)
    return intention_fields(rule)


def _uuid(call: Call) -> str:
    text = call.argument_text
    if not is_uuid(text):
        raise CallerError(f'failed intention lookup: "{text}" is not a UUID')
    return text.lower()


# Writes


async def create(call: Call) -> Response:
    given, new_id = dict(call.fields), random_uuid()
    source, destination = _pair(given)
    raise_first(multierror(_errors(source, destination, given)))

    def add(sources: list[Source]) -> list[Source]:
        now = _now(call.api)
        return [*sources, _source(source, given, LegacyID=new_id, LegacyCreateTime=now, LegacyUpdateTime=now)]

    await _change(call, destination, add)
    return json_response({"ID": new_id})


def _errors(source: str, destination: str, given: dict[str, Any]) -> Errors:
    """Yields the validation errors of an intention that is created through the legacy, ID-based API."""
    for field, name in (("SourceName", source), ("DestinationName", destination)):
        if partial_wildcard(name):
            yield f"{field}: {NO_PARTIAL_WILDCARD}"
    if given.get("Action") not in ACTIONS:
        yield "Action must be set to 'allow' or 'deny'"
    if given.get("Permissions"):
        yield "Permissions must not be set when using the legacy APIs"


async def update(call: Call) -> Response:
    wanted, given = _uuid(call), dict(call.fields)
    source, destination = _pair(given)

    def replace(sources: list[Source]) -> list[Source]:
        old = next((each for each in sources if legacy_id(destination, each) == wanted), None)
        if old is None:
            raise CallerError("Cannot modify non-existent intention, or its destination", 500)
        now = _now(call.api)
        kept = {"LegacyID": wanted, "LegacyCreateTime": old.get("LegacyCreateTime", now), "LegacyUpdateTime": now}
        new = _source(source, given, **(kept if "LegacyID" in old else {}))
        return [new if each is old else each for each in sources]

    await _change(call, destination, replace)
    return json_response({"ID": wanted})


async def delete_by_id(call: Call) -> Response:
    wanted = _uuid(call)
    await call.read()
    for entry, source in list(all_intentions(call.api.consensus.store)):
        if legacy_id(entry.name, source) == wanted:
            await _change(call, entry.name, _without(source["Name"]))
    return json_response(True)


async def upsert(call: Call) -> Response:
    """Creates or replaces the intention for a source and a destination."""
    source, destination, given = service_named(call, "source"), service_named(call, "destination"), dict(call.fields)
    _pair(given)  # Remove the source and destination from the body's fields: the query string names them.

    def replace(sources: list[Source]) -> list[Source]:
        new = _source(source, given)
        entry = call.api.consensus.store.config_entries.get(INTENTIONS, destination)
        if entry is not None and new.get("LegacyMeta") == entry.fields.get("Meta"):
            # The client has only echoed the config entry's metadata, which reads show on each intention.
            new.pop("LegacyMeta", None)
        return list(({each["Name"]: each for each in sources} | {source: new}).values())

    await _change(call, destination, replace)
    return json_response(True)


async def delete_exact(call: Call) -> Response:
    source, destination = service_named(call, "source"), service_named(call, "destination")
    await _change(call, destination, _without(source))
    return json_response(True)


def _pair(given: dict[str, Any]) -> tuple[str, str]:
    """Removes the source and the destination from the fields of a request body, and returns their names.

    Raises CallerError for a source in a peered cluster, and for any namespace other than "default".
    """
    if given.pop("source_peer", ""):
        raise CallerError(NO_PEER, 500)
    for field in ("source_ns", "destination_ns"):
        if given.pop(field, "") not in ("", "default"):
            raise CallerError('Invalid namespace: this edition has "default" only')
    return given.pop("source", ""), given.pop("destination", "")


def _source(name: str, given: dict[str, Any], **more: str) -> Source:
    """Builds one source of a service-intentions entry from request fields. Raises CallerError if they are invalid."""
    try:
        return read("Source", {"Name": name, **given, **more})
    except DecodeError as error:
        raise CallerError(f"Request decoding failed: {error}") from error


def _without(name: str) -> SourcesEdit:
    def change(sources: list[Source]) -> list[Source] | None:
        left = [each for each in sources if each["Name"] != name]
        return left if len(left) < len(sources) else None

    return change


def _now(api: Api) -> str:
    return datetime.fromtimestamp(api.clock.wall(), UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


async def _change(call: Call, destination: str, change: SourcesEdit) -> None:
    """Applies ``change`` to the sources in a destination's service-intentions entry.

    The write is a check-and-set, and is retried after a conflict. An entry that is left without sources is deleted.
    """
    check_enabled(call.api)
    written = False
    while not written:
        await call.read(ReadMode.DEFAULT)
        entries = call.api.consensus.store.config_entries
        old = entries.get(INTENTIONS, destination)
        # Parsing the stored entry again drops fields that only older versions stored.
        fields = {} if old is None else from_record(INTENTIONS, old.fields)
        stored = [each for each in fields.get("Sources", ()) if "Peer" not in each]
        peered = [each for each in fields.get("Sources", ()) if "Peer" in each]
        sources = change(stored)
        if sources is None:
            return
        cas_index = old.modify_index if old is not None else 0
        if sources or peered:
            name, fields = old.name if old is not None else destination, {**fields, "Sources": sources}
            # A deletion skips validation, so that data written by another version cannot block it.
            if len(sources) < len(stored):
                new = ConfigEntry(INTENTIONS, name, fields)
            else:
                new = validated_entry(INTENTIONS, name, fields)
                raise_first(write_conflicts(entries, new))
                await check_chains(call, INTENTIONS, name, new.fields)
            if peered:  # Sources of cluster peers must be kept, but would fail validation, so they are added last.
                new.fields["Sources"] = sorted([*new.fields["Sources"], *peered], key=lambda each: -each["Precedence"])
            written = await call.write(ConfigEntrySet(new, cas_index))
        else:
            written = await call.write(ConfigEntryDelete(INTENTIONS, destination, cas_index))


_BODY = Body(INTENTION)
_PAIR = "source destination"
_ONE_OF = list_of(ANY_OBJECT)

ROUTES = (
    Route(
        "/v1/connect/intentions",
        GET=BlockingRead(
            intentions, "Lists the intentions", "intention:read", "", _ONE_OF, filters=Filters(SELECTABLE)
        ),
        POST=PrimaryWrite(
            create,
            "Creates an intention with an ID",
            "intention:write",
            "",
            ANY_OBJECT,
            _BODY,
            resource=body_field("destination"),
        ),
    ),
    Route(
        "/v1/connect/intentions/exact",
        GET=BlockingRead(exact, "The intention for a source and a destination", "intention:read", _PAIR, ANY_OBJECT),
        PUT=PrimaryWrite(
            upsert, "Creates or replaces an intention", "intention:write", _PAIR, DONE, _BODY, resource=_destination
        ),
        DELETE=PrimaryWrite(
            delete_exact, "Deletes an intention", "intention:write", _PAIR, DONE, resource=_destination
        ),
    ),
    Route(
        "/v1/connect/intentions/match",
        GET=MatchRead(
            match, "The intentions that concern services", "intention:read", "by name", ANY_OBJECT, guard=_may_match
        ),
    ),
    Route(
        "/v1/connect/intentions/check",
        GET=BlockingRead(
            check, "Whether a service may connect to another", "service:read", _PAIR, ANY_OBJECT, resource=_destination
        ),
    ),
    Route(
        "/v1/connect/intentions/{id}",
        GET=BlockingRead(
            by_id,
            "An intention by its ID",
            "intention:read",
            "",
            ANY_OBJECT,
            statuses={404: "Unknown ID"},
        ),
        PUT=PrimaryWrite(
            update, "Replaces an intention", "intention:write", "", ANY_OBJECT, _BODY, guard=_may_change_id
        ),
        DELETE=PrimaryWrite(delete_by_id, "Deletes an intention", "intention:write", "", DONE, guard=_may_change_id),
    ),
)
