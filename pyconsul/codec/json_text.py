"""Parses hand-written JSON files, with the error messages of Go's decoder and the position of the error.

Comments and trailing commas are rejected. ``hcl_json`` is the lenient parser, for input that may also be HCL.
"""

import json
from typing import Any, NoReturn

from pyconsul.codec import go_json
from pyconsul.codec.hcl_values import Repeated
from pyconsul.codec.quote import visible
from pyconsul.errors import ConfigError


def parse_json_object(text: str) -> dict[str, Any]:
    """Parses the object of a configuration file. Raises ConfigError.

    The value of a duplicate key is ``Repeated``. All numbers are floats.
    """
    return require_object(_parse(text, _collect_duplicates, parse_int=float))


def require_object(value: Any) -> dict[str, Any]:
    """Returns a parsed JSON value if it is an object, and an empty dict for null. Raises ConfigError otherwise."""
    if isinstance(value, dict):
        return value
    if value is None:
        return {}
    kind = {list: "array", str: "string", bool: "bool"}.get(type(value), "number")
    raise ConfigError(f"json: cannot unmarshal {kind} into Go value of type map[string]interface {{}}")


def parse_json(text: str) -> Any:
    """Parses any value. Raises ConfigError, also for a duplicate key with different values."""
    return _parse(text, _reject_duplicates)


def _parse(text: str, pairs_hook: Any, **options: Any) -> Any:
    if go_json.is_too_deep(text):
        raise ConfigError(go_json.TOO_DEEP)

    def refuse(name: str) -> NoReturn:
        raise ConfigError(go_json.constant_with_position(name, text))

    try:
        return json.loads(text, parse_constant=refuse, object_pairs_hook=pairs_hook, **options)
    except json.JSONDecodeError as error:
        raise ConfigError(go_json.explain_with_position(error)) from error
    except ValueError as error:  # a number with more digits than Python converts
        raise ConfigError(f"invalid JSON: {error}") from error


def _reject_duplicates(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    for name, value in pairs if len(found) < len(pairs) else ():
        if value != found[name]:
            raise ConfigError(f"'{visible(name)}' is there twice, with different values")
    return found


def _collect_duplicates(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    if len(found) < len(pairs):
        values: dict[str, Repeated] = {}
        for name, value in pairs:
            values.setdefault(name, Repeated()).append(value)
        found |= {name: several for name, several in values.items() if len(several) > 1}
    return found
