"""Makes one rule of all that speak of the same name, as Consul combines them.

The strictest counts: deny, then write, list, read. Two kinds of rules give way to any other:

- one whose level is written with capital letters, such as ``"Write"``. Of several such rules the first one counts.
  (For ``"Deny"``, ``rules_of`` adds a rule that counts fully.)
- one for intentions that only follows from the right to the service. It follows from what that right is in the end.

A policy that cannot be read may forbid what others allow. So whoever has one may do nothing.
"""

from __future__ import annotations

from collections.abc import Iterable

from pyconsul.model.acl import FOLLOWS, UNREADABLE, Rule

_STRENGTH = {"read": 1, "list": 2, "write": 3, "deny": 4}


def merged(rules: Iterable[Rule]) -> list[Rule]:
    """At most one rule for each kind, name and use as a prefix."""
    given = list(rules)
    found: dict[tuple[str, str, bool], Rule] = {}
    for rule in [rule for rule in given if rule.claim == UNREADABLE] or given:
        named = (rule.kind, rule.name, rule.prefix)
        old = found.get(named)
        if old is None or _strength(rule) > _strength(old):
            found[named] = rule
    for named, rule in found.items():
        if rule.claim == FOLLOWS:
            found[named] = following(found["service", rule.name, rule.prefix])
    return list(found.values())


def following(service: Rule) -> Rule:
    """What the right to a service gives on its intentions, unless a rule says it."""
    level = "read" if not service.claim and service.level in ("read", "write") else "deny"
    return Rule("intention", service.name, service.prefix, level, FOLLOWS)


def _strength(rule: Rule) -> int:
    return 0 if rule.claim else _STRENGTH[rule.level]
