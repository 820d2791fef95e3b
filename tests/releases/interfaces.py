"""The public interfaces of released versions. Scripts and programs that use them keep working with later versions.

``interfaces/KIND.txt`` has a line for each command and flag, each request and parameter of the HTTP API, each
setting, each Python name, each type of an argument, each exception with its base classes, each import of a typed
program, and each entry point. Lines are added, never changed. ``dev.py release`` adds those of a release:

    python -m tests.releases.interfaces
"""

from __future__ import annotations

import inspect
import re
import tomllib
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from pathlib import Path
from typing import Any

from pyconsul.api import openapi
from pyconsul.api.routes import GROUPS
from pyconsul.codec import json
from pyconsul.codec.go_flags import BOOL
from pyconsul.config import schema
from pyconsul.config.keys import CONFIG
from pyconsul.errors import ConfigError
from pyconsul_cli import registry
from tests.releases import python_types
from tests.releases.python_types import offered, signature_of, value_of

FOLDER = Path(__file__).parent / "interfaces"
ROOT = Path(__file__).parents[2]


def path_of(kind: str) -> Path:
    return FOLDER / f"{kind}.txt"


# Commands: `kv get`, `kv get -recurse`, and `kv get -separator=` for a flag with a value


def commands() -> Iterator[str]:
    for name in registry.COMMANDS:
        yield name
        for flag in registry.load(name).flags:
            yield f"{name} -{flag.name}{'' if flag.type == BOOL else '='}"


# Requests: `GET /v1/kv/{}`, and `GET /v1/kv/{}?recurse` for a parameter


def requests(description: dict[str, Any] | None = None) -> Iterator[str]:
    """``description``: an OpenAPI document."""
    for path, methods in (description or openapi.description(GROUPS))["paths"].items():
        for method, operation in methods.items():
            request = f"{method.upper()} {re.sub('{.*?}', '{}', path)}"
            yield request
            yield from (f"{request}?{each['name']}" for each in operation["parameters"] if each["in"] == "query")


# Settings: a configuration file with one key, in JSON

EXAMPLES: dict[str, Any] = {
    schema.STRING: "x", schema.BOOL: True, schema.INT: 3, schema.FLOAT: 1.5, schema.DURATION: "3s",
    schema.STRINGS: ["x"], schema.MAP: {"a": "b"}, schema.DURATIONS: {"a": "3s"}, schema.LISTS: {"a": ["b"]},
    schema.MAPS: [{}], schema.ANY: {}, schema.SERVICE: {},
}  # fmt: skip


def settings(keys: Iterable[schema.Key] = CONFIG.keys) -> Iterator[str]:
    return (json.encode(document).decode() for document in _documents(keys))


def _documents(keys: Iterable[schema.Key]) -> Iterator[dict[str, Any]]:
    for key in keys:
        inner = [EXAMPLES[key.kind]] if key.kind in EXAMPLES else _documents(key.keys)
        for value in inner:
            for name in (key.name, *key.aliases):
                yield {name: {schema.OBJECTS: [value], schema.NAMED: {"a": value}}.get(key.kind, value)}


def is_setting(line: str) -> bool:
    try:
        return not schema.decode(CONFIG, json.decode(line.encode())).unknown
    except ConfigError:
        return False


# Python: `pyconsul.client.locks Lock(make_client, key, name, retries=...)`, and `… Lock.acquire(…)` for a member


def names() -> Iterator[str]:
    return (f"{name}{_arguments(value)}" for name, value in offered())


def _arguments(value: object) -> str:
    signature = signature_of(value)
    if signature is None:
        return ""
    bare = [
        each.replace(annotation=each.empty, default=each.empty if each.default is each.empty else ...)
        for each in signature.parameters.values()
    ]
    return str(inspect.Signature(bare)).replace("Ellipsis", "...")


def is_name(line: str) -> bool:
    """Whether it can be imported, and takes every call that fitted the line."""
    name, parenthesis, arguments = line.partition("(")
    value = value_of(name)
    if value is None:
        return False
    now = signature_of(value)
    if not parenthesis or now is None:
        return not parenthesis
    return fits(inspect.signature(eval(f"lambda {arguments.removesuffix(')')}: None")), now)


def fits(before: inspect.Signature, now: inspect.Signature) -> bool:
    """Whether every call of the one before fits the one of today."""
    by_place = [each.name for each in before.parameters.values() if each.kind <= each.POSITIONAL_OR_KEYWORD]
    places = [each.name for each in now.parameters.values() if each.kind <= each.POSITIONAL_OR_KEYWORD]
    rest = {each.kind for each in now.parameters.values()}
    known = [each for each in before.parameters.values() if each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD)]
    if {each.kind for each in before.parameters.values() if each not in known} - rest:
        return False
    if places[: len(by_place)] != by_place and inspect.Parameter.VAR_POSITIONAL not in rest:
        return False
    for given in (known, [each for each in known if each.default is each.empty]):
        only_by_place = [0 for each in given if each.kind is each.POSITIONAL_ONLY]
        by_name = {each.name: 0 for each in given if each.kind is not each.POSITIONAL_ONLY}
        try:
            now.bind(*only_by_place, **by_name)
        except TypeError:
            return False
    return True


# Entry points: `python -m pyconsul`, and `console_scripts pyconsul = pyconsul_cli.main:main` for those of the package


def entry_points() -> Iterator[str]:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    for group, entries in {"console_scripts": project["scripts"], **project["entry-points"]}.items():
        yield from (f"{group} {name} = {target}" for name, target in entries.items())
    for package in (ROOT / "pyconsul", ROOT / "cli/pyconsul_cli"):
        for path in sorted(package.rglob("*.py")):
            if path.stem == "__main__" or '\nif __name__ == "__main__":' in path.read_text():
                module = ".".join(path.relative_to(package.parent).with_suffix("").parts)
                yield f"python -m {module.removesuffix('.__main__')}"


KINDS: dict[str, Callable[[], Iterator[str]]] = {
    "commands": commands,
    "requests": requests,
    "settings": settings,
    "python": names,
    "arguments": python_types.arguments,
    "exceptions": python_types.exceptions,
    "imports": python_types.imports,
    "entry-points": entry_points,
}


@cache
def _today(kind: str) -> frozenset[str]:
    return frozenset(KINDS[kind]())


def has(kind: str, line: str) -> bool:
    """Whether this version still has what a line stands for."""
    checks: dict[str, Callable[[str], bool]] = {
        "settings": is_setting,
        "python": is_name,
        "arguments": python_types.is_argument,
        "imports": python_types.is_import,
        "exceptions": lambda line: python_types.is_exception(line, read("exceptions")),
    }
    return checks[kind](line) if kind in checks else line in _today(kind)


def read(kind: str) -> list[str]:
    path = path_of(kind)
    return path.read_text().splitlines() if path.exists() else []


def add(kind: str, lines: Iterable[str]) -> None:
    """Those that are not there yet."""
    known = read(kind)
    FOLDER.mkdir(exist_ok=True)
    path_of(kind).write_text("".join(f"{line}\n" for line in dict.fromkeys([*known, *lines])))


if __name__ == "__main__":
    for each, lines in KINDS.items():
        add(each, lines())
