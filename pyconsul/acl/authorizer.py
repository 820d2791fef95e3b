"""Decides what a token may do, from all rules that it has through its policies, roles and identities.

For a name, the rule with exactly this name counts, otherwise the one with the longest prefix. Where there is no rule,
the default decides.

A decision costs a few look-ups, however many rules there are.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable
from itertools import zip_longest

from msgspec.structs import replace

from pyconsul.acl.builtin import MANAGEMENT
from pyconsul.acl.merging import merged
from pyconsul.acl.rules import UNNAMED
from pyconsul.codec.utf8 import to_text
from pyconsul.model.acl import WEAK, Rule

_DENY, _READ, _LIST, _WRITE = range(4)
_LEVELS = {"deny": _DENY, "read": _READ, "list": _LIST, "write": _WRITE}

Range = tuple[bytes, bytes | None]
"""Names from the first one up to, but without, the second. None: there is no end."""

DECIDED_MAX = 256
"""Decisions that are kept: servers keep thousands of authorizers."""
KEPT_NAME_MAX = 512
"""Anybody may ask for names of any length."""

_FALLBACK = {"mesh": "operator", "peering": "operator"}
"""Kinds that follow the rule for another one if they have none."""

_IN_ANY_CASE = frozenset(("intention", "node", "query", "service", "session"))
"""Kinds whose names are the same to the state if only their case differs. Whoever may not write ``web`` could do so as
``Web``: what a rule forbids is forbidden in any case."""

_NEVER_BY_DEFAULT = "acl"
"""What nobody may do without a rule, whatever the default is."""


class _Rules:
    """The rules for one kind of resource, each for another name. Names are bytes in UTF-8: a prefix may end within a
    letter."""

    __slots__ = ("_exact", "_lengths", "_prefixes", "_weaker")

    def __init__(self, rules: Iterable[Rule]) -> None:
        self._exact: dict[bytes, int] = {}
        self._prefixes: dict[bytes, int] = {}
        for rule in rules:
            (self._prefixes if rule.prefix else self._exact)[_bytes(rule.name)] = _LEVELS[rule.level]
        self._weaker: dict[int, list[bytes]] = {}
        self._lengths = sorted({len(name) for name in self._prefixes}, reverse=True)
        levels = [*self._exact.items(), *self._prefixes.items()]
        for least in (_READ, _LIST, _WRITE):
            self._weaker[least] = sorted(name for name, level in levels if level < least)

    def level(self, name: bytes) -> int | None:
        level = self._exact.get(name)
        return self.prefix_level(name) if level is None else level

    def turns(self, prefix: bytes) -> list[bytes]:
        """Sorted names from the prefix on. Between two of them, one level holds for all names."""
        exact = (turn for name in self._exact if name.startswith(prefix) for turn in (name, name + b"\0"))
        prefixes = (turn for name in self._prefixes if name.startswith(prefix) for turn in (name, _behind(name)))
        return sorted({prefix, *exact, *prefixes})

    def prefix_level(self, name: bytes) -> int | None:
        for length in self._lengths:
            if length <= len(name):
                level = self._prefixes.get(name[:length])
                if level is not None:
                    return level
        return None

    def strongest(self) -> int:
        return max(*self._exact.values(), *self._prefixes.values(), _DENY)

    def weaker_below(self, prefix: bytes, least: int) -> bool:
        """Whether any rule for a name that begins with the prefix gives less than the level."""
        names = self._weaker[least]
        at = bisect_left(names, prefix)
        return at < len(names) and names[at].startswith(prefix)


def _bytes(name: str | bytes) -> bytes:
    return name if isinstance(name, bytes) else name.encode("utf-8", "surrogatepass")


def _small(name: str | bytes) -> str:
    """The name in small letters."""
    return (to_text(name) if isinstance(name, bytes) else name).lower()


def _behind(prefix: bytes) -> bytes:
    """The least name that is greater than all that begin with the prefix."""
    kept = prefix.rstrip(b"\xff")
    return kept[:-1] + bytes([kept[-1] + 1]) if kept else b"\xff" * 1024


def _by_kind(rules: Iterable[Rule]) -> dict[str, _Rules]:
    kinds: dict[str, list[Rule]] = {}
    for rule in rules:
        kinds.setdefault(rule.kind, []).append(rule)
    return {kind: _Rules(of) for kind, of in kinds.items()}


def _without_weak_levels(rules: list[Rule], default: bool) -> list[Rule]:
    """For kinds without names, ``operator = "Read"`` gives nothing, but takes what ``"read"`` would take."""
    weak = [rule for rule in rules if rule.claim == WEAK and rule.kind in UNNAMED]
    if not weak:
        return rules
    others = [rule for rule in rules if rule.claim != WEAK or rule.kind not in UNNAMED]
    given = _unnamed_levels(others, default)
    meant = _unnamed_levels([*others, *(replace(rule, claim="") for rule in weak)], default)
    lower = [kind for kind in UNNAMED if _LEVELS[meant[kind]] < _LEVELS[given[kind]]]
    return [*others, *(Rule(kind, "", False, meant[kind]) for kind in lower)]


def _unnamed_levels(rules: Iterable[Rule], default: bool) -> dict[str, str]:
    """What holds for each kind without names, by a rule or without one."""
    ruled = {rule.kind: rule.level for rule in merged(rule for rule in rules if rule.kind in UNNAMED)}
    return {
        kind: ruled.get(kind)
        or ruled.get(_FALLBACK.get(kind, kind))
        or ("write" if default and kind != _NEVER_BY_DEFAULT else "deny")
        for kind in UNNAMED
    }


class Authorizer:
    """``default``: what holds without a rule."""

    __slots__ = ("_decided", "_default", "_in_small", "_kinds", "rules")

    def __init__(self, rules: Iterable[Rule], *, default: bool) -> None:
        self.rules = merged(_without_weak_levels(list(rules), default))
        self._decided: dict[tuple[str, str | bytes], bool] = {}
        """Clients ask for the same things again and again."""
        self._default = default
        self._kinds = _by_kind(self.rules)
        self._in_small = self._kinds
        """The same rules with names in small letters."""
        if any(rule.kind in _IN_ANY_CASE and rule.name != _small(rule.name) for rule in self.rules):
            small = (replace(rule, name=_small(rule.name)) for rule in self.rules if rule.kind in _IN_ANY_CASE)
            self._in_small = _by_kind(merged(small))

    def allows(self, right: str, name: str | bytes = "") -> bool:
        """``right``: a kind of resource with ``read``, ``list`` or ``write``, for example ``key:read``.

        ``key_prefix:write``: all keys that begin with ``name``, whether they exist or not. Intentions for ``*`` concern
        all services: writing them needs the right to each, reading them the right to any.
        """
        decided = self._decided.get((right, name))
        if decided is None:
            decided = self._decide(right, name)
            if len(name) > KEPT_NAME_MAX:
                return decided
            if len(self._decided) >= DECIDED_MAX:
                self._decided.clear()
            self._decided[right, name] = decided
        return decided

    def readable(self, prefix: bytes) -> list[Range]:
        """Which of the keys that begin with the prefix may be read. Takes a few steps for each rule."""
        rules = self._kinds.get("key")
        turns = [prefix] if rules is None else rules.turns(prefix)
        found: list[Range] = []
        for first, end in zip_longest(turns, turns[1:]):
            if not self._decide("key:read", first):
                continue
            if found and found[-1][1] == first:
                first, _ = found.pop()
            found.append((first, end))
        return found

    def as_written(self, right: str, name: str | bytes = "") -> bool:
        """As ``allows``, but only by the rules for the name as it is written. So Consul decides."""
        kind, _, access = right.partition(":")
        name = b"" if kind in UNNAMED else _bytes(name)
        least = _LEVELS[access]
        if kind == "key_prefix":
            return self._allows_all("key", name, least)
        if kind == "intention" and name == b"*":
            return self._allows_all(kind, b"", _WRITE) if access == "write" else self._allows_any(kind, _READ)
        if kind in _FALLBACK and kind not in self._kinds:
            kind = _FALLBACK[kind]
        return self._reaches(self._kinds, kind, name, least)

    def _decide(self, right: str, name: str | bytes) -> bool:
        allowed = self.as_written(right, name)
        kind, _, access = right.partition(":")
        if allowed and kind in _IN_ANY_CASE and name not in ("*", b"*"):
            return self._reaches(self._in_small, kind, _bytes(_small(name)), _LEVELS[access])
        return allowed

    def _reaches(self, kinds: dict[str, _Rules], kind: str, name: bytes, least: int) -> bool:
        """Whether the rule for the name gives the level, or the default where there is none."""
        rules = kinds.get(kind)
        level = None if rules is None else rules.level(name)
        return self._default and kind != _NEVER_BY_DEFAULT if level is None else level >= least

    def _allows_all(self, kind: str, prefix: bytes, least: int) -> bool:
        """Whether all names that begin with the prefix have this level."""
        rules = self._kinds.get(kind)
        if rules is None:
            return self._default
        level = rules.prefix_level(prefix)
        return (self._default if level is None else level >= least) and not rules.weaker_below(prefix, least)

    def _allows_any(self, kind: str, least: int) -> bool:
        """Whether some name has this level."""
        rules = self._kinds.get(kind)
        if rules is None:
            return self._default
        return rules.strongest() >= least or (self._default and rules.prefix_level(b"") is None)


class _Everything(Authorizer):
    """May do all there is, access control included."""

    def __init__(self) -> None:
        super().__init__(MANAGEMENT.rules, default=True)

    def allows(self, right: str, name: str | bytes = "") -> bool:
        return True

    as_written = allows


MANAGE_ALL: Authorizer = _Everything()
ALLOW_ALL = Authorizer((), default=True)
"""Everything but access control itself."""
DENY_ALL = Authorizer((), default=False)
