"""All configuration keys and agent flags in Markdown, for docs/reference/configuration.md (packaging/reference.py)."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator

import msgspec

from pyconsul.config.deprecated import MOVED
from pyconsul.config.flags import AGENT_FLAGS, key_of_flag
from pyconsul.config.keys import CHECK_KEYS, CONFIG, SERVICE_KEYS
from pyconsul.config.schema import IGNORED, OBJECT, OBJECTS, REFUSED, Key, go_text

_REFUSED = """
*Refused*: the key asks for a protection that pyconsul does not have, so an agent does not start with it.
"""

_DEFINITIONS = """
## Services and checks

`service` is one service, `services` a list of them. `check` and `checks` are the same for checks, also in a service.

The HTTP API says what the keys of [services](http-api.md#services-of-the-agent) and of
[checks](http-api.md#checks-of-the-agent) mean. There, `alias_node` is `AliasNode`, and `args` is `ScriptArgs`.
"""

_FLAGS = """
## Flags

The [command line](cli.md#agent) says what each flag does. `-log-level` stands for the key `log_level`, and so on, but
for these:
"""

_OLD_NAMES = """
## Old names

They work. For most of them, a warning names the new one.
"""

_NOT_SERVED = """
## Not served

These keys are checked like the others and have no effect. An agent whose configuration sets one names it in a warning
at its start, unless the value asks for what pyconsul does anyway.
"""

_MEANINGLESS = """
## Without meaning

These keys are read, and that is all. They belong to Consul's Enterprise edition or to its own tests, are obsolete, or
switch off what pyconsul does not do.
"""


def reference() -> str:
    """In Markdown."""
    parts: dict[str, list[tuple[str, Key]]] = {"old": [], "unserved": [], "meaningless": [], "served": []}
    for path, key in _keys(key for key in CONFIG.keys if key.name not in _HOLDERS):
        parts[_part(path, key)].append((path, key))
    flags = {flag.name: key_of_flag(flag.name) for flag in AGENT_FLAGS}
    definitions = [(f"{name}.{path}", key) for name, inner in _HOLDERS.items() if inner for path, key in _keys(inner)]
    old = {path: MOVED[path] for path, _ in parts["old"]}
    old |= {alias: path for path, key in parts["served"] for alias in _aliases(path, key)}
    lines = [
        *_table("key | type | default | meaning", (_key_row(path, key) for path, key in parts["served"])),
        _REFUSED + _DEFINITIONS,
        *_table("key | type | other names", (_definition_row(path, key) for path, key in definitions)),
        _FLAGS,
        *_table(
            "flag | key",
            (f"`-{flag}` | `{path}`" for flag, path in flags.items() if path and path != flag.replace("-", "_")),
        ),
        _OLD_NAMES,
        *_table("name | key", (f"`{name}` | `{path}`" for name, path in sorted(old.items()))),
        _NOT_SERVED,
        *_table("why | keys", _unserved_rows(parts["unserved"])),
        _MEANINGLESS,
        *_lists(path for path, _ in parts["meaningless"]),
    ]
    return "\n".join(lines) + "\n"


_HOLDERS = {"check": CHECK_KEYS, "checks": (), "service": SERVICE_KEYS, "services": ()}
"""The keys that hold definitions. Their inner keys are listed once, for the singular form."""


def _part(path: str, key: Key) -> str:
    """The section of the page that lists a key."""
    if key.effect == IGNORED:
        return "unserved"
    if path in MOVED:
        return "old"
    return "served" if key.help else "meaningless"


def _keys(keys: Iterable[Key], prefix: str = "") -> Iterator[tuple[str, Key]]:
    """The leaf keys with their paths, sorted by name."""
    for key in sorted(keys, key=lambda key: key.name):
        path = f"{prefix}{key.name}"
        if key.kind == OBJECT and key.keys is not CHECK_KEYS:
            yield from _keys(key.keys, f"{path}.")
        else:
            yield path, key
            if key.keys is not CHECK_KEYS:
                inner = (msgspec.structs.replace(each, effect=key.effect, reason=key.reason) for each in key.keys)
                yield from _keys(inner, f"{path}[]." if key.kind == OBJECTS else f"{path}.NAME.")


def _aliases(path: str, key: Key) -> list[str]:
    return [path.removesuffix(key.name) + alias for alias in key.aliases]


def _table(heads: str, rows: Iterable[str]) -> Iterator[str]:
    yield f"| {heads} |"
    yield "| " + " | ".join("---" for _ in heads.split(" | ")) + " |"
    yield from (f"| {row} |" for row in rows)


def _key_row(path: str, key: Key) -> str:
    default = "" if key.default is None else f"`{go_text(key.default)}`"
    refused = "*Refused.* " if key.effect == REFUSED else ""
    return f"`{path}` | {key.kind} | {default} | {refused}{key.help} {key.reason}".rstrip()


def _definition_row(path: str, key: Key) -> str:
    also = ", ".join(f"`{alias}`" for alias in key.aliases)
    return f"`{path}` | {key.name if key.keys is CHECK_KEYS else key.kind} | {also}"


def _unserved_rows(keys: Iterable[tuple[str, Key]]) -> Iterator[str]:
    """One row for each reason."""
    names: dict[str, list[str]] = {}
    for path, key in keys:
        names.setdefault(key.reason, []).extend(f"`{name}`" for name in (path, *_aliases(path, key)))
    yield from (f"{reason} | {', '.join(listed)}" for reason, listed in names.items())


def _lists(paths: Iterable[str]) -> Iterator[str]:
    """One list item for the top-level keys, then one for each top-level object."""
    sections: dict[str, list[str]] = {"": []}
    for path in paths:
        sections.setdefault(path.partition(".")[0] if "." in path else "", []).append(f"`{path}`")
    yield from (f"- {', '.join(names)}" for names in sections.values())


if __name__ == "__main__":
    sys.stdout.write(reference())
