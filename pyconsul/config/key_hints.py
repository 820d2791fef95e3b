"""Suggests corrections ("did you mean …?") for unknown configuration keys and for an invalid gossip key.

The hints are derived from the error's text, so they also work for a reload, whose error comes over HTTP.
"""

import re
from collections.abc import Iterator
from difflib import get_close_matches

from pyconsul.config.deprecated import MOVED
from pyconsul.config.keys import CONFIG
from pyconsul.config.schema import DEFINITIONS, NAMED, OBJECT, OBJECTS, Key, Schema

HINTS_MAX = 10
CANDIDATES_MAX = 3
_FILE = re.compile(r"failed to parse (.*): \d+ errors? occurred:")
_UNKNOWN = re.compile(r"^\t\* invalid config key ([\w.\[\]-]{1,200})\)?$", re.MULTILINE)
_INDEX = re.compile(r"\[[^]]*\]")
_BLOCKS = (OBJECT, OBJECTS, NAMED)

KeyPath = tuple[str, ...]


def key_hints(error: str) -> str:
    """Returns hints for a ConfigError's message: one line per unknown key that resembles a known key.

    An invalid gossip key gets a hint too. The result is empty if there is nothing to suggest.
    """
    if "encrypt has invalid key" in error or "key size must be" in error:
        return "encrypt is no password, but the key that all agents share. For a new cluster, make one: pyconsul keygen"
    file, paths = _FILE.search(error), _UNKNOWN.findall(error)
    if file is None:
        return ""
    is_json = file[1].endswith(".json")
    hints = (_of_key(path, is_json) for path in paths[:HINTS_MAX])
    return _of_bare_definition(paths, is_json) or "\n".join(filter(None, hints))


def _of_bare_definition(paths: list[str], is_json: bool) -> str:
    """Returns a hint if the unknown top-level keys look like the fields of a service, a check or a config entry."""
    names = {_plain(path) for path in paths if "." not in path}
    if "name" not in names:
        return ""
    service, check = ({_plain(key.name) for key in CONFIG.child(kind).keys} for kind in ("service", "check"))
    if "kind" in names and not names <= service:
        return "This looks like a config entry. Apply it with: pyconsul config write FILE"
    if len(names) == 1 and len(paths) == 1:
        return f"A service needs {_nested(('service', 'name'), is_json)}. The agent's own name is node_name."
    if 2 * len(names & (service | check)) <= len(names):
        return ""
    kind = "check" if len(names & check) > len(names & service) else "service"
    around = f'{{"{kind}": {{…}}}}' if is_json else f"{kind} {{ … }}"
    return f"This is a {kind} as the HTTP API takes it. A file needs {around} around it."


def _of_key(path: str, is_json: bool) -> str:
    schema, parents, written = _split(path)
    found = _candidates(schema, parents, written)[:CANDIDATES_MAX]
    if found:
        meant = (each[-1] if each[:-1] == parents else _nested(each, is_json) for each in found)
        outside = "" if all(each[: len(parents)] == parents for each in found) else f", outside of {parents[-1]}"
        return f"{path}: did you mean {' or '.join(meant)}{outside}?"
    if parents in (("service",), ("check",)) and not is_json:
        return f'{path}: a block takes no label. If "{written}" is one, write {parents[0]} {{ name = "{written}" … }}'
    return ""


def _split(path: str) -> tuple[Schema, KeyPath, str]:
    """Splits an unknown key's path into the innermost known block's schema, that block's path, and the unknown rest."""
    schema, parents = CONFIG, list[str]()
    names = _INDEX.sub("", path).split(".")
    while len(names) > 1 and (key := schema.find(names[0])) and (key.keys or key.name == "sidecar_service"):
        schema = schema.child(key.name)
        parents.append(key.name)
        names.pop(0)
    # The path is valid, so the file must have written it as one dotted name instead of as nested blocks.
    if schema.find(".".join(names)):
        return CONFIG, (), path
    return schema, tuple(parents), ".".join(names)


def _candidates(schema: Schema, parents: KeyPath, written: str) -> list[KeyPath]:
    """Returns the paths of the keys that the user may have meant by the unknown key ``written``.

    Only the best kind of match is returned. From best to worst, the kinds are: another spelling of a key, a typo, a key
    that belongs in another block, and a typo of such a key.
    """
    wanted = _plain(written)
    below = [((*parents, *path), key) for path, key in _all(schema.keys)]
    everywhere = list(_all(CONFIG.keys))
    beside = {_plain(path[-1]): path for path, _ in below if path[:-1] == parents}

    def named(keys: list[tuple[KeyPath, Key]], name: str) -> list[KeyPath]:
        paths = sorted((path for path, _ in keys if _plain(path[-1]) == name and not _is_old(path)), key=len)
        return [path for path in paths if len(path) == len(paths[0])]

    def like(names: list[str], cutoff: float) -> str:
        return next(iter(get_close_matches(wanted, names, 1, cutoff)), "")

    spelt = [path for path, key in below if wanted in (_plain("".join(path[len(parents) :])), _plain(key.flag))]
    found = (
        spelt
        or ([beside[name]] if (name := like(list(beside), 0.88)) else [])
        or named(below, wanted)
        or named(everywhere, wanted)
        or ([beside[name]] if (name := like(list(beside), 0.75)) else [])
        or named(everywhere, like([_plain(path[-1]) for path, _ in everywhere], 0.88))
    )
    current = (tuple(MOVED.get(".".join(path), ".".join(path)).split(".")) for path in found)
    return list(dict.fromkeys(current)) if wanted else []


def _all(keys: tuple[Key, ...]) -> Iterator[tuple[KeyPath, Key]]:
    for key in keys:
        yield (key.name,), key
        # Do not descend into `services` and `checks`, which have the same keys as `service` and `check`.
        if key.kind in _BLOCKS and key.name not in DEFINITIONS.values():
            yield from (((key.name, *path), inner) for path, inner in _all(key.keys))


def _is_old(path: KeyPath) -> bool:
    return any(".".join(path[:length]) in MOVED for length in range(1, len(path) + 1))


def _plain(name: str) -> str:
    return re.sub(r"[_.-]", "", name.lower())


def _nested(path: KeyPath, is_json: bool) -> str:
    """Formats a key's path as nested JSON objects or HCL blocks, to show the user how to write the key."""
    if len(path) == 1:
        return path[0]
    if is_json:
        return "".join(f'{{"{name}": ' for name in path) + "…" + "}" * len(path)
    return " { ".join(path) + " = …" + " }" * (len(path) - 1)
