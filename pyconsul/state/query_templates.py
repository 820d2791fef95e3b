"""Renders prepared query templates. A template is one stored query that answers all names with a common prefix."""

from functools import lru_cache
from typing import Any

import msgspec

from pyconsul.codec.interpolation import interpolate
from pyconsul.codec.pattern import Pattern
from pyconsul.errors import DecodeError
from pyconsul.model.prepared_query import PreparedQuery, ServiceQuery

BY_PREFIX = "name_prefix_match"
PATTERNS_MAX = 64
PLACEHOLDERS_MAX = 256
"""The most ``${`` placeholders in one template. There is a limit because each may expand to a long name."""


def render_template(template: PreparedQuery, name: str) -> PreparedQuery:
    """Returns the prepared query that a template gives for ``name``, with its placeholders filled in.

    Raises DecodeError if the template is invalid, or if the name is too long for the template's ``Regexp``.
    """
    if template.template.type != BY_PREFIX:
        raise DecodeError(f"Bad Template.Type '{template.template.type}'")
    variables = {
        "name.full": name,
        "name.prefix": template.name,
        "name.suffix": name.removeprefix(template.name),
        "agent.segment": "",
    }
    groups = _groups(template.template.regexp, name)

    def filled(value: Any, where: str) -> Any:
        if isinstance(value, str):
            return interpolate(value, variables, groups, where)
        if isinstance(value, dict):
            return {key: filled(item, f"{where}.{key}") for key, item in value.items()}
        return [filled(item, where) for item in value] if isinstance(value, list) else value

    if msgspec.json.encode(template.service).count(b"${") > PLACEHOLDERS_MAX:
        raise DecodeError(f"Bad format: more than {PLACEHOLDERS_MAX} '${{' in a template")
    service = msgspec.convert(filled(msgspec.to_builtins(template.service), "Service"), ServiceQuery)
    if template.template.remove_empty_tags and service.tags is not None:
        service = msgspec.structs.replace(service, tags=[tag for tag in service.tags if tag])
    return msgspec.structs.replace(template, service=service)


def _groups(expression: str, name: str) -> list[str]:
    if not expression:
        return []
    try:
        return _pattern(expression).groups(name)
    except DecodeError as error:
        raise DecodeError(f"Bad Regexp: {error}") from None


@lru_cache(PATTERNS_MAX)
def _pattern(expression: str) -> Pattern:
    return Pattern(expression, captures=True)
