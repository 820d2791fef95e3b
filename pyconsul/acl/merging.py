"""Merges all rules for the same name into one, with Consul's precedence.

The order is deny, write, list, read. Two kinds of rules yield to any other:

- one whose level has capital letters, such as ``"Write"``. Of several such rules the first wins. (For ``"Deny"``,
``rules_of`` adds a rule with full precedence.)
- an intention rule that is only implied by the service rule. It is derived from the merged service rule.

A policy that cannot be parsed might deny what others allow. So a token with such a policy is denied everything.
"""

from collections.abc import Iterable

from pyconsul.model.acl import FOLLOWS, UNREADABLE, Rule

_PRECEDENCE = {"read": 1, "list": 2, "write": 3, "deny": 4}


def merged(rules: Iterable[Rule]) -> list[Rule]:
    """Merges rules by precedence, leaving at most one exact rule and one prefix rule per resource kind and name."""
    given = list(rules)
    found: dict[tuple[str, str, bool], Rule] = {}
    for rule in [rule for rule in given if rule.claim == UNREADABLE] or given:
        named = (rule.kind, rule.name, rule.prefix)
        old = found.get(named)
        if old is None or _precedence(rule) > _precedence(old):
            found[named] = rule
    for named, rule in found.items():
        if rule.claim == FOLLOWS:
            found[named] = implied_intention_rule(found["service", rule.name, rule.prefix])
    return list(found.values())


def implied_intention_rule(service: Rule) -> Rule:
    """Returns the intention rule that a service rule implies when it does not set ``intentions``."""
    level = "read" if not service.claim and service.level in ("read", "write") else "deny"
    return Rule("intention", service.name, service.prefix, level, FOLLOWS)


def _precedence(rule: Rule) -> int:
    return 0 if rule.claim else _PRECEDENCE[rule.level]
