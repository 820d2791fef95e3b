"""Random commands, made from their declared types, so that a new command or field needs no change here.

Most values come from a few ordinary ones, so that commands meet each other's records. The others are extreme.
"""

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from functools import cache
from random import Random
from types import NoneType, UnionType
from typing import Any, Union, get_args, get_origin

import msgspec

from pyconsul.formats import FORMAT
from pyconsul.state import txn
from pyconsul.state.fsm import commands as c
from pyconsul.state.fsm.state_stream import encode_rows
from pyconsul.state.store import HISTORY, Store

COMMANDS: Sequence[type[c.Command[Any]]] = get_args(c.AnyCommand)
ROW_TYPES = {kind: part.row_type for kind, part in Store().parts.items()}

UUIDS = [f"aaaaaaaa-0000-4000-8000-00000000000{number}" for number in (1, 2)]
NAMES = ["a", "b"]
KEYS = [b"a", b"a/", b"a/b", b"b"]
ODD_TEXTS = [
    "",
    "A",
    UUIDS[0].upper(),
    "İ",
    "i̇",
    "ß",
    "ẞ",
    "aΣ",
    "\0",
    "a\0",
    "\U0010ffff",
    "::1",
    "::",
    "%",
    "x" * 600,
]
LONE_SURROGATE = "\udc80"
ODD_KEYS = [b"", b"\0", b"\xff", b"\xff\xff", b"a\xff", b"a/\xc3", b"k" * 70_000]
ODD_NUMBERS = [-1, -(2**63), 2**31, 2**32, 2**63 - 1, 2**63, 2**64 - 2, 2**64 - 1]
ODD_FLOATS = ["nan", "inf", "-inf", "-0.0", "1e308", "5e-324"]
MAP_KEYS = ["a", "DestinationServiceName", "Native"]

TEXTS = {
    "id": [*UUIDS, *UUIDS, "a", ""],
    "session": [*UUIDS, "a", ""],
    "secret": UUIDS,
    "service_id": ["", "", "a", UUIDS[0]],
    "check_id": [*NAMES, "serfHealth"],
    "verb": [*sorted(txn.KV_READS | txn.KV_WRITES), *["set"] * 12, "delete", "delete"],
    "status": ["passing", "passing", "passing", "warning", "critical"],
    "behavior": ["release", "delete"],
    "kind": ["", "connect-proxy", "mesh-gateway"],
    "type": ["", "name_prefix_match"],
    "table": list(Store().acl.tables),
    "keys": [*NAMES, *UUIDS],
}
"""The ordinary values of the fields with these names. Those of all others are ``NAMES``."""

fields_of = cache(msgspec.structs.fields)


class RandomCommands:
    """An endless walk. Each prefers other commands, and has its own share of extreme values."""

    def __init__(self, random: Random) -> None:
        self.index = 0
        """The state's index, which the caller keeps up to date: numbers are near it, so that check-and-set succeeds."""
        self._random = random
        self._odd_share = random.choice([0.01, 0.05, 0.3])
        self._weights = [random.choice([1, 1, 1, 8]) * (6 if each.tells_release else 1) for each in COMMANDS]

    def __iter__(self) -> Iterator[c.Command[Any]]:
        while True:
            (kind,) = self._random.choices(COMMANDS, self._weights)
            if kind is c.RestorePiece and not self._is_odd():
                yield from self._restore()
            else:
                yield self.value(kind)

    def _restore(self) -> Iterator[c.Command[Any]]:
        """A complete restore of rows that may repeat, and refer to rows that do not exist."""
        kinds = [kind for kind in ROW_TYPES if kind != HISTORY or self._is_odd()]
        count = 0
        for kind in self._random.choices(kinds, k=self._random.choice([2, 25])):
            rows = [self.value(ROW_TYPES[kind]) for _ in range(self._random.randint(1, 5))]
            try:
                payloads = list(encode_rows(rows))
            except UnicodeEncodeError:
                continue
            for payload in payloads:
                yield c.RestorePiece("a", count, kind, payload)
                count += 1
        yield c.RestoreEnd("a", count, self.value(int), self.value(int))

    def _is_odd(self) -> bool:
        return self._random.random() < self._odd_share

    def value(self, kind: Any, name: str = "") -> Any:
        """A value of this type, for a field with this name."""
        random, origin, inner = self._random, get_origin(kind), get_args(kind)
        if origin in (Union, UnionType):
            return self.value(random.choice(inner), name)
        if origin is list:
            return [self.value(inner[0], name) for _ in range(random.choice([0, 0, 1, 1, 2, 4]))]
        if origin is tuple:
            return tuple(self.value(each, name) for each in inner)
        if origin is dict:
            names = random.sample(MAP_KEYS, random.randint(0, 2))
            return {self.value(inner[0]) if self._is_odd() else key: self.value(inner[1]) for key in names}
        if kind is Any:
            return self._untyped()
        if issubclass(kind, msgspec.Struct):
            return kind(**{field.name: self.value(field.type, field.name) for field in fields_of(kind)})
        return self._scalar(kind, name)

    def _scalar(self, kind: type, name: str) -> Any:
        random, is_odd = self._random, self._is_odd()
        if kind is str:
            if is_odd:
                return LONE_SURROGATE if random.random() < 0.01 else random.choice(ODD_TEXTS)
            return random.choice(TEXTS.get(name, NAMES))
        if kind is bytes:
            return random.choice(ODD_KEYS if is_odd else KEYS)
        if kind is int:
            near = max(0, min(self.index, 2**64 - 1) - random.randint(0, 9))
            return random.choice(ODD_NUMBERS if is_odd else [0, 0, -1, random.randint(1, FORMAT), near, near])
        if kind is float:
            return float(random.choice(ODD_FLOATS)) if is_odd else random.random()
        if kind is bool:
            return random.random() < 0.5
        assert kind is NoneType, f"no values of the type {kind} are made yet"
        return None

    def _untyped(self) -> Any:
        random = self._random
        if not self._is_odd():
            return self.value(random.choice([str, str, bool, int, float, NoneType, list[str], dict[str, bool]]))
        nested: Any = self.value(float)
        for _ in range(random.choice([1, 2, 200, 300])):
            nested = random.choice([[nested], {"a": nested}])
        others = [{1: 2, None: 3, (4, 5): 6}, b"\xff", msgspec.msgpack.Ext(1, b"a"), datetime.fromtimestamp(0, UTC)]
        return random.choice([nested, nested, *others])
