"""Serves ``/v1/config…``, which manages config entries. See docs/reference/http/mesh.md, "Config entries"."""

import asyncio
from typing import Any

from pyconsul.acl.config_entries import read_permission, write_permission
from pyconsul.api.bodies import Body, read_body
from pyconsul.api.call import Call
from pyconsul.api.catalog.queries import CatalogQuery
from pyconsul.api.endpoint import BlockingRead, PrimaryWrite, Route
from pyconsul.api.mesh.chain_validation import check_chains
from pyconsul.api.mesh.entries_query import EntriesQuery
from pyconsul.api.schemas import ANY_OBJECT, DONE
from pyconsul.api.warnings import logged_warnings
from pyconsul.codec import json
from pyconsul.codec.fields import Reader, an_object
from pyconsul.codec.filters import Filters
from pyconsul.codec.numbers import parse_uint
from pyconsul.errors import CallerError, DecodeError
from pyconsul.mesh.config_kinds import entry_of, raise_first, serialize_config_entry, unvalidated_entry
from pyconsul.mesh.config_rules.references import delete_conflicts, write_conflicts
from pyconsul.model.config_fields import check_kind, selectors
from pyconsul.model.unsupported import entry_warnings
from pyconsul.net.http.response import Response, json_response
from pyconsul.server.backend import ReadMode
from pyconsul.state.fsm.commands import ConfigEntryDelete, ConfigEntrySet
from pyconsul.state.store import Store

LONG_ENTRY_BYTES = 64 * 1024
"""The size above which a config entry is validated in a thread and only after authorization: it may take a second."""


class EntryBody(Body):
    """A request body with a config entry. It is parsed as a plain object, because its fields depend on its kind."""

    def read(self, call: Call) -> dict[str, Any]:
        try:
            return {"entry": an_object(json.decode(read_body(call)))}
        except DecodeError as error:
            raise CallerError(f"Request decoding failed: {error}") from error


def _may_read(call: Call) -> None:
    kind, _, name = call.argument_text.partition("/")
    permission = read_permission(kind)
    if name and permission:  # Without a name, the request lists entries, and the ACL filter applies instead.
        call.access.require(permission, name)


def _is_slow_to_validate(call: Call) -> bool:
    """Returns whether the entry is long, or has a certificate, whose library may still have to be imported."""
    body = read_body(call)
    return len(body) > LONG_ENTRY_BYTES or b"inline-certificate" in body


def _may_write(call: Call) -> None:
    entry = (unvalidated_entry if _is_slow_to_validate(call) else entry_of)(call.fields["entry"])
    call.access.require(write_permission(entry.kind), entry.name)


def _may_delete(call: Call) -> None:
    kind, _, name = call.argument_text.partition("/")
    call.access.require(write_permission(kind), name)


def read(call: Call) -> CatalogQuery:
    """Reads one config entry, or all entries of a kind if the URL path has no name."""
    kind, name = _named(call)

    def body(store: Store) -> bytes:
        if not name:
            return json.encode(
                list(call.apply_filter([serialize_config_entry(entry) for entry in store.config_entries.of_kind(kind)]))
            )
        entry = store.config_entries.get(kind, name)
        if entry is None:
            raise CallerError(f'Config entry not found for "{kind}" / "{name}"', 404)
        return json.encode(serialize_config_entry(entry))

    return EntriesQuery(call, body)


def _named(call: Call) -> tuple[str, str]:
    """Returns the kind and the name of the config entry in the URL path. The name may be empty."""
    kind, _, name = call.argument_text.partition("/")
    try:
        check_kind(kind)
    except DecodeError as error:
        raise CallerError(str(error), 500) from error
    return kind, name


async def write(call: Call) -> Response:
    given = call.fields["entry"]
    entry = await asyncio.to_thread(entry_of, given) if _is_slow_to_validate(call) else entry_of(given)
    command = ConfigEntrySet(entry, _cas_index(call))
    await call.read(ReadMode.DEFAULT)
    raise_first(write_conflicts(call.api.consensus.store.config_entries, command.entry))
    await check_chains(call, command.entry.kind, command.entry.name, command.entry.fields)
    written = await call.write(command)
    return json_response(
        written, info=logged_warnings("Config entry", entry_warnings(command.entry) if written else ())
    )


def check_named(call: Call) -> None:
    if not call.argument_text.partition("/")[2]:
        raise CallerError("Must provide both a kind and name to delete", 404)


async def delete(call: Call) -> Response:
    check_named(call)
    kind, name = _named(call)
    cas_index = _cas_index(call)
    await call.read(ReadMode.DEFAULT)
    raise_first(delete_conflicts(call.api.consensus.store.config_entries, kind, name))
    await check_chains(call, kind, name, None)
    deleted = await call.write(ConfigEntryDelete(kind, name, cas_index))
    return json_response({} if cas_index < 0 else deleted)


def _cas_index(call: Call) -> int:
    """Returns the index in ``?cas``, or -1 if the parameter is missing."""
    return parse_cas(call.query.get("cas")) if "cas" in call.query else -1


def parse_cas(text: str) -> int:
    try:
        return parse_uint(text)
    except DecodeError as error:
        raise CallerError(f"Invalid cas value: {error}") from error


_WRITE_PERMISSIONS = "mesh:write service:write intention:write operator:write"
"""The permissions that writing a config entry may require. The entry's kind decides which one applies."""

ROUTES = (
    Route(
        "/v1/config",
        PUT=PrimaryWrite(
            write,
            "Creates or replaces a config entry",
            _WRITE_PERMISSIONS,
            "cas",
            DONE,
            EntryBody(Reader(())),
            guard=_may_write,
        ),
    ),
    Route(
        "/v1/config/{entry}",
        GET=BlockingRead(
            read,
            "A config entry, or all of a kind",
            "mesh:read service:read intention:read",
            "",
            ANY_OBJECT,
            guard=_may_read,
            filters=Filters(selectors("service-defaults")),  # Consul supports ?filter only for this kind.
        ),
        DELETE=PrimaryWrite(
            delete,
            "Deletes a config entry",
            _WRITE_PERMISSIONS,
            "cas",
            ANY_OBJECT,
            guard=_may_delete,
            statuses={404: "The kind or the name is missing"},
        ),
    ),
)
