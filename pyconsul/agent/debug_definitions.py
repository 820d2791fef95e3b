"""What operators write freely, for ``agent/self``: services, checks, watches and the like, without their secrets."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from pyconsul.agent.configured import given_check, given_service
from pyconsul.codec.duration import format_duration
from pyconsul.codec.fields import Field, Kind
from pyconsul.codec.redact import HIDDEN, without_secrets
from pyconsul.model.catalog import AGENT_CHECK, AGENT_SERVICE

_EMPTY: Mapping[str, Any] = {"string": "", "boolean": False, "integer": 0, "array": [], "object": {}}
_ALWAYS: Mapping[str, Any] = {"EnterpriseMeta": {}, "Token": HIDDEN}
_NULL = ("Connect", "Locality", "Proxy")
"""Shown as null where they are not given."""
_NOT_SHOWN = (("Args", "script_args"), ("Namespace", ""), ("ServiceID", ""))
"""Names and attributes of fields that are only read."""


def shown_watch(watch: Mapping[str, Any]) -> dict[str, Any]:
    shown: dict[str, Any] = without_secrets(watch)
    return {**shown, "key": watch["key"]} if "key" in watch else shown  # that is what it watches


def shown_check(given: Mapping[str, object]) -> Any:
    return without_secrets({**_whole(AGENT_CHECK, given_check(given)), **_ALWAYS})


def shown_service(given: Mapping[str, object]) -> Any:
    return without_secrets(_service(given_service(given)))


def _service(given: Mapping[str, Any]) -> dict[str, Any]:
    shown = _whole(AGENT_SERVICE, {"weights": {"Passing": 1, "Warning": 1}, **given})
    if shown["Connect"] is not None:
        sidecar = given["connect"].get("SidecarService")
        own = None if sidecar is None else _service(sidecar)
        shown["Connect"] |= {"PeerMeta": None, "SidecarService": own}
    return {**shown, **_ALWAYS}


def _whole(fields: Iterable[Field], given: Mapping[str, Any]) -> dict[str, Any]:
    """All fields by their names, also those that were not ``given`` (by attributes)."""
    shown = {}
    for field in fields:
        if (field.name, field.attribute) not in _NOT_SHOWN:
            is_null = field.name in _NULL and field.attribute not in given
            shown[field.name] = None if is_null else _value(field.kind, given.get(field.attribute))
    return shown


def _value(kind: Kind, value: Any) -> Any:
    if kind.in_files == "duration":
        return format_duration(value or 0)
    if kind.in_files == "objects":
        return [_whole(kind.inner, item) for item in value or []]
    if kind.inner and "additionalProperties" not in kind.schema:
        return _whole(kind.inner, value or {})
    return _EMPTY[kind.schema["type"]] if value is None else value
