"""Decodes, validates and serializes config entries of all kinds."""

from typing import Any

from pyconsul.errors import CallerError, DecodeError, InvalidError
from pyconsul.mesh.config_rules.parts import Errors, meta, multierror
from pyconsul.model.config_entry import INTENTIONS, ConfigEntry
from pyconsul.model.config_fields import ONLY_NAMES, check_kind, read, whole

_NOT_STORED = ("Kind", "Name", "CreateIndex", "ModifyIndex")

_UNSUPPORTED = {
    "control-plane-request-limit": ("control-plane-request-limit is an enterprise-only feature", 500),
    "bound-api-gateway": ("Permission denied: only writeable by controller", 403),
    "sameness-group": ("sameness-groups are an enterprise-only feature", 500),
}

"""The kinds of config entries that cannot be written, each with its error message and HTTP status."""


class UndecodableEntryError(InvalidError):
    heading = "Request decoding failed"


def decode(given: dict[str, Any], by_hand: bool = False) -> tuple[str, dict[str, Any]]:
    """Decodes a config entry, and returns its kind and its fields under their canonical names.

    ``by_hand`` says that the entry comes from a handwritten file (see ``config_fields.read``). Raises DecodeError.
    """
    kind = given.get("Kind", given.get("kind"))
    if kind is None:
        raise DecodeError("Payload does not contain a kind/Kind key at the top level")
    if not isinstance(kind, str):
        raise DecodeError("Kind value in payload is not a string")
    check_kind(kind)
    return kind, read(kind, given, by_hand)


def serialize_config_entry(entry: ConfigEntry) -> dict[str, Any]:
    """Returns the entry as a JSON object, in which some fields appear even if they are empty."""
    indexes = {"CreateIndex": entry.create_index, "ModifyIndex": entry.modify_index}
    return whole(entry.kind, {"Kind": entry.kind, "Name": entry.name, **entry.fields, **indexes})


def entry_of(given: dict[str, Any]) -> ConfigEntry:
    """Decodes and validates the config entry in a request body. Raises CallerError."""
    entry = unvalidated_entry(given)
    return validated_entry(entry.kind, entry.name, entry.fields)


def unvalidated_entry(given: dict[str, Any]) -> ConfigEntry:
    """Decodes the config entry in a request body, without applying the validation rules of its kind."""
    try:
        kind, fields = decode(given)
    except DecodeError as error:
        raise UndecodableEntryError(str(error)) from error
    if kind in _UNSUPPORTED:
        raise CallerError(*_UNSUPPORTED[kind])
    name = fields.get("Name") or ONLY_NAMES.get(kind, "")
    if not name:
        raise CallerError("Name is required", 500)
    only = ONLY_NAMES.get(kind, name)
    if name != only:
        raise CallerError(f'invalid name ("{name}"), only "{only}" is supported', 500)
    raise_first(multierror(meta(fields.get("Meta", {}))))
    stored = {field: value for field, value in fields.items() if field not in _NOT_STORED}
    if kind == INTENTIONS:
        stored["Sources"] = _without_legacy(stored.get("Sources", []))
    return ConfigEntry(kind, name, stored)


def validated_entry(kind: str, name: str, fields: dict[str, Any]) -> ConfigEntry:
    """Normalizes and validates the fields, and returns the entry. Raises CallerError."""
    # The rules are imported lazily: they are large, and most agents never need them.
    from pyconsul.mesh.config_rules.by_kind import RULES

    raise_first(RULES[kind](name, fields))
    return ConfigEntry(kind, name, fields)


def raise_first(errors: Errors) -> None:
    """Turns the first validation error, if there is any, into a CallerError with status 500, and raises it."""
    for error in errors:
        raise CallerError(error, 500)


def _without_legacy(sources: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Drops the ``Legacy*`` fields of intention sources. Raises CallerError if ``LegacyMeta`` is set.

    Only the legacy intention endpoints, which find an intention by its ID, may set these fields.
    """
    for at, source in enumerate(sources):
        if source.get("LegacyMeta"):
            raise CallerError(f"Sources[{at}].LegacyMeta must be omitted", 500)
    return [{name: value for name, value in source.items() if not name.startswith("Legacy")} for source in sources]
