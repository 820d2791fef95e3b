"""Finds the fields in a record of Consul that pyconsul does not know, and would drop.

Go sends every field, so one counts only if it is not empty. A restore refuses such a field in a record that decides
access, because it may restrict that access (``archive/dropped_fields.py``). Everywhere else, it is named in a warning.
"""

from collections.abc import Callable, Iterable
from typing import Any

from pyconsul.acl.binding import BIND_TYPES, bound_template
from pyconsul.acl.identities import TEMPLATES
from pyconsul.codec.fields import Field, a_list, an_object, as_json, is_empty, list_of, nested
from pyconsul.model import acl, catalog
from pyconsul.model.autopilot import AUTOPILOT
from pyconsul.model.kv import KV_ENTRY
from pyconsul.model.prepared_query import PREPARED_QUERY
from pyconsul.model.session import SESSION

Finder = Callable[[Any], list[str]]
"""Returns the dotted paths of a record's unknown fields. The record is a MessagePack map, with bytes or str as keys."""


def _finder(fields: Iterable[Field], unused: str = "") -> Finder:
    """``unused`` names the further fields that Consul has up to 1.16.1, and that pyconsul does not need."""
    inner = {field.name: (_finder(field.kind.inner), field.kind.in_files) for field in fields if field.kind.inner}
    plain = {field.name for field in fields if not field.kind.inner} | set(unused.split())
    known = plain | {name.encode() for name in plain}

    def find(record: Any) -> list[str]:
        if not isinstance(record, dict) or known.issuperset(record):
            return []
        found: list[str] = []
        for key in record.keys() - known:
            if not (value := record[key]):
                continue
            if (name := as_json(key)) in inner:
                find_within, shape = inner[name]
                is_map = shape == "named" and isinstance(value, dict)
                parts = value if isinstance(value, list) else value.values() if is_map else (value,)
                found += [f"{name}.{path}" for part in parts for path in find_within(part)]
            elif not is_empty(value):
                found.append(name)
        return found

    return find


_CHECK = nested(*catalog.CHECK.view(Definition={"kind": nested(*catalog.DEFINITION)}))
in_service = _finder(catalog.SERVICE)
in_check_definition = _finder(catalog.CHECK_OF_SERVICE)
in_registration = _finder(
    (
        *catalog.REGISTERED_NODE,
        Field("Service", "", nested(*catalog.SERVICE)),
        Field("Check", "", _CHECK),
        Field("Checks", "", list_of(_CHECK)),
    ),
    "SkipNodeUpdate Token WriteRequest Partition Hops",
)
in_key = _finder(KV_ENTRY)
in_session = _finder(SESSION)
in_prepared_query = _finder(PREPARED_QUERY)
in_autopilot = _finder(AUTOPILOT)
in_token = _finder(acl.TOKEN_REQUEST, "Type Rules")
in_role = _finder(acl.ROLE)
in_policy = _finder(acl.POLICY, "Syntax")
in_binding_rule = _finder(acl.BINDING_RULE)
in_auth_method = _finder(acl.AUTH_METHOD)


def dropped(path: str, records: str) -> str:
    """Returns the warning about an unknown field of these records."""
    return f"the field {path} of {records} is unknown to pyconsul, and is dropped"


def unknown_grants(record: object) -> list[str]:
    """Returns a warning for each template or bind type in an ACL record that is kept, but grants nothing here."""
    templates = record.templated if isinstance(record, acl.Token | acl.Role) else []
    if isinstance(record, acl.BindingRule):
        if record.bind_type not in BIND_TYPES:
            return [f"binding rule {record.id} has the unknown type {record.bind_type!r}, and grants nothing"]
        templates = list(filter(None, [bound_template(record)]))
    return [
        f"the templated policy {each.template!r} is unknown to pyconsul, and grants nothing: give its tokens, roles "
        "and binding rules a policy with its rules"
        for each in templates
        if each.template not in TEMPLATES
    ]


def with_default_port(service: Any) -> Any:
    """Returns a service's record with the default one of its named ports as ``Port``, if it has only named ones.

    Raises DecodeError if those are not a list of objects.
    """
    ports = service and (service.get("Ports") or service.get(b"Ports"))
    if not ports or service.get("Port") or service.get(b"Port"):
        return service
    default = max(map(an_object, a_list(as_json(ports))), key=lambda each: bool(each.get("Default")))
    return {**service, ("Port" if "Ports" in service else b"Port"): default.get("Port")}
