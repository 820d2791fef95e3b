"""Defines the types of configuration keys, and decodes and merges configuration documents by them.

A ``Key`` describes one key. ``decode`` strictly type-checks a parsed document, and turns it into a tree: nested dicts
with normalized key names, which hold only what was set. ``merge`` combines two trees. The keys themselves are declared
in the ``keys`` module.
"""

from collections.abc import Iterable, Iterator, Sized

import msgspec

from pyconsul.codec.go_numbers import WHOLE_MAX
from pyconsul.codec.hcl_values import HclBlocks, Repeated, unwrap_blocks
from pyconsul.codec.quote import shortened
from pyconsul.codec.redact import HIDDEN, is_secret, without_secrets
from pyconsul.errors import ConfigError

STRING = "string"
BOOL = "bool"
INT = "int"
FLOAT = "float64"
DURATION = "duration"
"""A string such as ``10s``; it stays a plain string until the whole configuration is built."""
STRINGS = "strings"
MAP = "map"
"""A map of strings."""
DURATIONS = "durations"
"""A MAP whose values are durations."""
LISTS = "lists"
"""A map of string lists."""
OBJECT = "object"
OBJECTS = "objects"
NAMED = "named"
"""A map of objects."""
SERVICE = "service"
"""A service definition nested in another one, with the same keys."""
MAPS = "maps"
"""A list of free-form objects."""
ANY = "any"
"""Any value; its consumer validates it."""

Value = str | bool | int | float | list[object] | dict[str, object]
Tree = dict[str, object]

SERVED = "served"
IGNORED = "ignored"
"""Parsed and validated, but without effect: this version lacks the feature. Setting it causes a warning."""
REFUSED = "refused"
"""Like IGNORED, but for a security feature: the agent refuses to start, so that no one relies on it."""


class Key(msgspec.Struct, frozen=True):
    """A configuration key, and its command-line flag if it has one.

    ``name`` may be a dotted path (``ports.http``), which ``nested`` turns into nested objects. ``default`` is written
    as in a file, so a duration is a string. None means that there is no default.
    """

    name: str
    kind: str
    default: Value | None = None
    help: str = ""
    flag: str = ""
    effect: str = SERVED
    keys: tuple[Key, ...] = ()
    aliases: tuple[str, ...] = ()
    reason: str = ""
    """Why the key is not supported. The configuration reference shows this text."""
    live: bool = False
    """Whether a reload applies a change of the key. Otherwise the change needs a restart."""
    moot: tuple[Value, ...] = ()
    """The values of an unsupported key that match what pyconsul does anyway, and so cause no warning.

    If none are listed, these are false, empty values, zero and negative numbers.
    """

    def asks_for_more(self, value: object) -> bool:
        """Returns whether setting this unsupported key to ``value`` requests behavior that pyconsul lacks."""
        if value in (None, "", [], {}):
            return False
        if self.moot:
            return value not in self.moot
        return value > 0 if isinstance(value, int | float) else True


def of_kind(kind: str, names: str) -> tuple[Key, ...]:
    """Creates keys of one type, without defaults, from a string of space-separated names."""
    return tuple(Key(name, kind) for name in names.split())


def under(group: str, *keys: Key) -> tuple[Key, ...]:
    """Returns copies of the keys with the block name ``group`` and a dot prepended to their names."""
    return tuple(msgspec.structs.replace(key, name=f"{group}.{key.name}") for key in keys)


def nested(keys: Iterable[Key]) -> tuple[Key, ...]:
    """Groups keys with dotted names into objects."""
    groups: dict[str, list[Key]] = {}
    found: dict[str, Key | None] = {}
    for key in keys:
        first, dot, rest = key.name.partition(".")
        if dot:
            found[first] = None
            groups.setdefault(first, []).append(msgspec.structs.replace(key, name=rest))
        else:
            found[key.name] = key
    return tuple(key or Key(name, OBJECT, keys=nested(groups[name])) for name, key in found.items())


def leaves(keys: Iterable[Key], prefix: str = "") -> Iterator[tuple[str, Key]]:
    """Walks the nested blocks, and yields each key that holds a value or a list, with its dotted path."""
    for key in keys:
        if key.kind == OBJECT:
            yield from leaves(key.keys, f"{prefix}{key.name}.")
        else:
            yield f"{prefix}{key.name}", key


class Document(msgspec.Struct):
    """The result of decoding one configuration file or ``-hcl`` fragment."""

    tree: Tree
    unknown: list[str] = []
    """Paths of keys that do not exist, as written."""


class Schema:
    """The keys of one configuration block, which can be looked up by name or alias.

    ``around`` is the schema of the enclosing block.
    """

    def __init__(self, keys: tuple[Key, ...], around: Schema | None = None) -> None:
        self.keys = keys
        self._by_name = {name: key for key in keys for name in (key.name, *key.aliases)}
        self._children = {key.name: Schema(key.keys, self) for key in keys if key.kind in (OBJECT, OBJECTS, NAMED)}
        if around is not None:
            self._children |= {key.name: around for key in keys if key.kind == SERVICE}

    def find(self, written: str) -> Key | None:
        """Looks up a key as it is spelled in a file, or returns None. Case is ignored, but underscores matter."""
        return self._by_name.get(written.lower())

    def child(self, name: str) -> Schema:
        return self._children[name]

    def default(self, path: str) -> Value | None:
        """Returns the default of the key at a dotted path.

        An unknown path is a programming error and raises KeyError.
        """
        schema = self
        *parents, last = path.split(".")
        for parent in parents:
            schema = schema.child(parent)
        return schema._by_name[last].default


def decode(schema: Schema, document: dict[str, object]) -> Document:
    """Type-checks a parsed configuration document, and normalizes its key names.

    Unknown keys are listed in the result. Raises a ConfigError that lists all values of a wrong type.
    """
    decoder = _Decoder()
    tree = decoder.decode_object(schema, document, "")
    if decoder.errors:
        listed = "\n".join(f"* {error}" for error in sorted(decoder.errors))
        raise ConfigError(f"{len(decoder.errors)} error(s) decoding:\n\n{listed}")
    return Document(tree, decoder.unknown)


class _WrongType(Exception):
    pass


class _Decoder:
    def __init__(self) -> None:
        self.errors: list[str] = []
        self.unknown: list[str] = []

    def decode_object(self, schema: Schema, given: dict[str, object], path: str) -> Tree:
        tree: Tree = {}
        unknown = []
        spelt: dict[str, str] = {}
        for written, value in given.items():
            name = f"{path}.{written}" if path else written
            key = schema.find(written)
            if key is None:
                unknown.append(name)
                continue
            other = spelt.setdefault(written.lower(), written)
            if other != written:
                self.errors.append(f"'{name}' is there twice, also as '{other}'")
            for one in value if isinstance(value, Repeated) else (value,):
                if one is not None:
                    try:
                        _add(schema, tree, key.name, self.decode_value(schema, key, one, name))
                    except _WrongType as error:
                        self.errors.append(str(error))
        self.unknown.extend(sorted(unknown))
        return tree

    def decode_value(self, schema: Schema, key: Key, value: object, name: str) -> Value:
        if key.kind in (STRINGS, OBJECTS, MAPS):
            return self.decode_list(schema, key, value, name)
        # A one-element list is accepted where a single value is expected.
        if isinstance(value, list) and len(value) == 1:
            value = value[0] if key.kind != ANY or isinstance(value, HclBlocks) else unwrap_blocks(value)
        if key.kind == ANY:
            return plain(value)
        if key.kind in (OBJECT, SERVICE):
            return self.decode_object(schema.child(key.name), _mapping(value, name), name)
        if key.kind in (MAP, DURATIONS):
            kind = STRING if key.kind == MAP else DURATION
            return {text: _scalar(kind, item, where) for text, item, where in _items(value, name)}
        if key.kind == LISTS:
            return {text: _strings(item, where) for text, item, where in _items(value, name)}
        if key.kind == NAMED:
            child = schema.child(key.name)
            return {
                text: self.decode_object(child, _mapping(item, where), where)
                for text, item, where in _items(value, name)
            }
        return _scalar(key.kind, value, name)

    def decode_list(self, schema: Schema, key: Key, value: object, name: str) -> list[object]:
        if key.kind == STRINGS:
            return _strings(value, name)
        # Below the top level, as in a service definition, a single object is accepted in place of a list.
        if isinstance(value, dict) and "." in name:
            value = [value]
        if not isinstance(value, list):
            raise _WrongType(f"'{name}': source data must be an array or slice, got {_go_kind(value)}")
        if key.kind == MAPS:
            return [plain(_mapping(item, f"{name}[{at}]")) for at, item in enumerate(value)]
        child = schema.child(key.name)
        return [
            self.decode_object(child, _mapping(item, f"{name}[{at}]"), f"{name}[{at}]") for at, item in enumerate(value)
        ]


DEFINITIONS = {"service": "services", "check": "checks"}
"""Maps each key that holds a single definition to the key that holds a list of them."""


def _add(schema: Schema, tree: Tree, name: str, value: Value) -> None:
    """Stores a key's value in the tree. A duplicate key is merged as if its values came from several files."""
    several = DEFINITIONS.get(name, "")
    if name not in tree:
        tree[name] = value
    else:
        _merge_into(schema, tree, {several: [value]} if several else {name: value})


def repeated_keys(schema: Schema, value: object, path: str = "") -> Iterator[str]:
    """Yields a warning for each duplicate JSON key that is handled differently than in Consul, where the last wins."""
    if isinstance(value, list):
        for at, item in enumerate(value):
            yield from repeated_keys(schema, item, path if isinstance(value, Repeated) else f"{path}[{at}]")
    for written, item in value.items() if isinstance(value, dict) else ():
        name = f"{path}.{written}" if path else written
        key = schema.find(written)
        if key is None:
            continue
        if isinstance(item, Repeated) and (meaning := _meaning(key, item)):
            yield f"'{name}' is there {_times(item)}: {meaning} (for Consul, only the last counts)"
        if key.kind in (OBJECT, OBJECTS, SERVICE):
            yield from repeated_keys(schema.child(key.name), item, name)


def _meaning(key: Key, values: Repeated) -> str:
    """Describes how the values of a duplicate key are combined. Returns an empty string if the last value wins."""
    if values[-1] is None:
        return "null is skipped"
    if key.name in DEFINITIONS:
        return "each of them counts"
    if key.kind in (OBJECT, MAP, DURATIONS, LISTS):
        return "the objects are merged"
    return "the lists are appended" if key.kind in (STRINGS, OBJECTS, MAPS) else ""


def _times(values: Sized) -> str:
    return "twice" if len(values) == 2 else f"{len(values)} times"


def _mapping(value: object, name: str) -> dict[str, object]:
    if isinstance(value, list) and len(value) == 1:
        value = value[0]
    if isinstance(value, dict):
        return value
    message = ""
    if isinstance(value, HclBlocks) and value:
        several = DEFINITIONS.get(name.rpartition(".")[2].lower(), "")
        message = f"\n\t'{name}' is there {_times(value)}; "
        message += f"write '{several}' for several" if several else "put them together"
    raise _WrongType(f"'{name}' expected a map, got '{_go_kind(value)}'{message}")


def _items(value: object, name: str) -> Iterator[tuple[str, object, str]]:
    """Yields (key, value, path) for each non-null entry of a map. If a key is repeated, its last value wins."""
    for text, given in _mapping(value, name).items():
        item = given[-1] if isinstance(given, Repeated) else given
        if item is not None:
            yield text, item, f"{name}[{shortened(text)}]"


def _strings(value: object, name: str) -> list[object]:
    if not isinstance(value, list):
        raise _WrongType(f"'{name}': source data must be an array or slice, got {_go_kind(value)}")
    return [_scalar(STRING, item, f"{name}[{at}]") for at, item in enumerate(value)]


def _scalar(kind: str, value: object, name: str) -> str | bool | int | float:
    if kind in (STRING, DURATION) and isinstance(value, str):
        return value
    if kind == BOOL and isinstance(value, bool):
        return value
    if isinstance(value, int | float) and not isinstance(value, bool):
        if kind == INT:
            return int(value)
        if kind == FLOAT:
            return float(value)
    expected = STRING if kind == DURATION else kind
    shown = HIDDEN if is_secret(name) else go_text(without_secrets(value))
    message = f"'{name}' expected type '{expected}', got unconvertible type '{_go_type(value)}', value: '{shown}'"
    hint = _hint(kind, value)
    raise _WrongType(message + (f"\n\t{hint}" if hint else ""))


def _hint(kind: str, value: object) -> str:
    """Suggests how to correct a value of the wrong type, or returns an empty string."""
    if isinstance(value, str):
        meant = ("true", "false") if kind == BOOL else (value,) if kind in (INT, FLOAT) and value.isdecimal() else ()
        return f"write {value.lower()} without quotes" if value.lower() in meant else ""
    if isinstance(value, int | float) and not isinstance(value, bool):
        return f'write "{go_text(value)}s" for seconds' if kind == DURATION else ""
    return ""


def plain(value: object) -> Value:
    """Converts a free-form value from the parser's types to plain Python types. A single HCL block becomes a dict.

    Whole numbers become integers, because all numbers in JSON files are parsed as floats, and consumers may need
    integers.
    """
    if isinstance(value, Repeated):
        return plain(value[-1])
    if isinstance(value, HclBlocks):
        return plain(value[0]) if len(value) == 1 else [plain(item) for item in value]
    if isinstance(value, list):
        return [plain(item) for item in value]
    if isinstance(value, dict):
        return {name: plain(item) for name, item in value.items() if item is not None}
    if isinstance(value, float) and value.is_integer() and abs(value) <= WHOLE_MAX:
        return int(value)
    if isinstance(value, str | bool | int | float):
        return value
    return ""


def _go_kind(value: object) -> str:
    return "slice" if isinstance(value, list) else "map" if isinstance(value, dict) else _go_type(value)


def _go_type(value: object) -> str:
    if isinstance(value, HclBlocks):
        return "[]map[string]interface {}"
    for python, name in ((bool, "bool"), (int, "int"), (float, "float64"), (str, "string"), (list, "[]interface {}")):
        if isinstance(value, python):
            return name
    return "map[string]interface {}" if isinstance(value, dict) else "<nil>"


def go_text(value: object) -> str:
    """Formats a value like Go's ``%v``."""
    if value is None:
        return "<nil>"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, float):
        return _go_float(value)
    if isinstance(value, list):
        return "[" + " ".join(go_text(item) for item in value) + "]"
    if isinstance(value, dict):
        return "map[" + " ".join(f"{name}:{go_text(value[name])}" for name in sorted(value)) + "]"
    return str(value)


def _go_float(value: float) -> str:
    if value.is_integer() and abs(value) < 1e21:
        return str(int(value))
    return repr(value)


def look_up(tree: Tree, path: str) -> object:
    """Returns the value at a dotted path, or None if it is not set."""
    *parents, last = path.split(".")
    for parent in parents:
        inner = tree.get(parent)
        if not isinstance(inner, dict):
            return None
        tree = inner
    return tree.get(last)


def put(tree: Tree, path: str, value: object) -> None:
    """Sets the value at a dotted path. None is stored like any value, and ``look_up`` treats it as not set."""
    *parents, last = path.split(".")
    for parent in parents:
        inner = tree.setdefault(parent, {})
        if isinstance(inner, dict):
            tree = inner
    tree[last] = value


def merge(schema: Schema, below: Tree, above: Tree) -> Tree:
    """Combines two trees. Scalars of ``above`` win, objects and maps are merged by key, lists are appended.

    An object of the kind ``ANY``, such as ``connect.ca_config``, or of the kind ``NAMED`` is replaced as a whole.
    """
    result = _copied(below)
    _merge_into(schema, result, above)
    return result


def _copied(tree: Tree) -> Tree:
    """Copies a tree's dicts and lists. The items of lists are shared, since merging never modifies them."""
    return {
        name: _copied(each) if isinstance(each, dict) else list(each) if isinstance(each, list) else each
        for name, each in tree.items()
    }


def _merge_into(schema: Schema, result: Tree, above: Tree) -> None:
    for name, value in above.items():
        earlier = result.get(name)
        key = schema.find(name)
        if key is None or earlier is None:
            result[name] = value
        elif key.kind == OBJECT and isinstance(earlier, dict) and isinstance(value, dict):
            _merge_into(schema.child(name), earlier, value)
        elif key.kind in (MAP, DURATIONS, LISTS) and isinstance(earlier, dict) and isinstance(value, dict):
            earlier.update(value)
        elif isinstance(earlier, list) and isinstance(value, list):
            earlier.extend(value)
        else:
            result[name] = value
