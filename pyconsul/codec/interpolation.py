"""Interpolates ``${…}`` in prepared query templates. docs/reference/http/prepared-queries.md, "Templates"."""

import re
from collections.abc import Mapping, Sequence

from pyconsul.errors import DecodeError

_part = re.compile(r"\$\$\{|\$\{(?:([^{}]*)\})?")
_match = re.compile(r"match\(\s*([0-9]{1,9})\s*\)").fullmatch


def interpolate(text: str, variables: Mapping[str, str], groups: Sequence[str], where: str) -> str:
    """Substitutes ``${name}`` and ``${match(1)}``. ``$${`` is an escaped ``${``.

    Raises DecodeError. ``where``: the field's name, for the message.
    """

    def value(found: re.Match[str]) -> str:
        expression = found[1]
        if found[0] == "$${":
            return "${"
        if expression is None:
            raise DecodeError(f"Bad format '{text}' in {where}: '${{' without '}}'")
        expression = expression.strip()
        if expression in variables:
            return variables[expression]
        wanted = _match(expression)
        if wanted is None:
            known = ", ".join((*variables, "match(<number>)"))
            raise DecodeError(f"Bad evaluation for '{text}' in {where}: unknown '{expression}'. There are {known}")
        number = int(wanted[1])
        return groups[number] if number < len(groups) else ""

    return _part.sub(value, text)
