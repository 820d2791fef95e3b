"""Parses the rules of a policy, in HCL or JSON: ``key_prefix "app/" { policy = "write" }``.

They mean what they mean in Consul, also where that is odd:

- Unknown resources are accepted and ignored.
- ``acl = "Write"`` grants nothing: for resources without names, levels with capital letters grant no permissions.
- ``node { policy = "read" }`` is a rule for the node that is called ``policy``.

But a level with capital letters still restricts (``rules_of``). ``policy_lint`` warns the author of such a policy.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from itertools import zip_longest
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from pyconsul.acl.merging import implied_intention_rule
from pyconsul.codec import json
from pyconsul.codec.hcl import parse_hcl
from pyconsul.codec.quote import quote
from pyconsul.errors import CallerError, ConfigError
from pyconsul.model.acl import FOLLOWS, POLICY, UNREADABLE, WEAK, Policy, Rule

NAMED = ("agent", "event", "key", "node", "query", "service", "session")
UNNAMED = ("acl", "keyring", "mesh", "operator", "peering")
LEVELS = ("deny", "read", "write")
KEY_LEVELS = (*LEVELS, "list")

Document = Mapping[str, Any]
"""The parsed text."""


class RuleBlock(NamedTuple):
    """A rule as it is written: ``resource "name" { … }``. ``body``: the items in the braces, with keys in lower case.

    ``named`` False: the name was missing, so a key of the body was taken for it.
    """

    resource: str
    name: str
    body: Mapping[str, Any]
    named: bool


DENY_ALL_RULES = [
    *(Rule(kind, "", False, "deny", UNREADABLE) for kind in UNNAMED),
    *(Rule(kind, "", True, "deny", UNREADABLE) for kind in (*NAMED, "intention")),
]
"""The deny-all rules that replace a policy that cannot be parsed."""

_DENY_ALL_WITHOUT_CLAIMS = [Rule(rule.kind, rule.name, rule.prefix, rule.level) for rule in DENY_ALL_RULES]
"""The same as older servers store it (``DISPENSABLE`` in state/fsm/since.py)."""

_CAPITALS = re.compile(
    r"""\\ | "(?!deny"|read"|list"|write") (?i:deny|read|list|write)"
    | \b(?!acl|keyring|mesh|operator|peering) (?i:acl|keyring|mesh|operator|peering) "?\s*[=:]""",
    re.VERBOSE,
)


class RulesError(CallerError):
    """A policy's rules are invalid; the message names the position or the rule."""

    def __init__(self, text: str) -> None:
        super().__init__(text, 500)


def parse_rules(text: str) -> list[Rule]:
    """The rules of a policy. Raises RulesError."""
    document, _ = parse_document(text)
    return rules_in(document)


def rules_of(policy: Policy) -> list[Rule]:
    """The effective rules of a stored policy: normally those that were parsed when it was written.

    But an earlier version granted everything for ``acl = "Write"``, and this version may parse what another could not.
    Such policies are parsed again. What they denied stays denied.
    """
    unread = policy.rules in (DENY_ALL_RULES, _DENY_ALL_WITHOUT_CLAIMS)
    if not _has_capitals(policy.text):
        return readable_rules(policy.text) if unread else policy.rules
    denials = [] if unread else [rule for rule in policy.rules if rule.level == "deny" and not rule.claim]
    return [*readable_rules(policy.text), *_restrictions(policy.text), *denials]


def has_capital_levels(policy: Policy) -> bool:
    """Whether a level is written like ``"Deny"``, so that it may mean something else than in Consul."""
    return _has_capitals(policy.text) and any(rule.claim == WEAK for rule in rules_of(policy))


@lru_cache(256)
def _restrictions(text: str) -> list[Rule]:
    """The extra rules that make levels with capital letters restrict. Consul does not have them."""
    rules = readable_rules(text)
    if rules is DENY_ALL_RULES:
        return []
    levels = levels_in(parse_document(text)[0])
    found = [Rule(kind, "", False, level.lower(), WEAK) for kind, level in levels.items() if level not in LEVELS]
    for rule, next_rule in zip_longest(rules, rules[1:]):
        if rule.claim == WEAK and rule.level == "deny":
            found.append(replace(rule, claim=""))
            if next_rule is not None and next_rule.claim == FOLLOWS:
                found.append(replace(next_rule, claim=""))
    return found


def why_unreadable(policy: Policy) -> str:
    """The warning for a stored policy that cannot be parsed; empty if it can."""
    if policy.rules != DENY_ALL_RULES:
        return ""
    try:
        parse_rules(policy.text)
    except RulesError as error:
        return f"ACL policy {quote(policy.name)}: {error}. Tokens with this policy may do nothing until it is mended"
    return ""


def _has_capitals(text: str) -> bool:
    """Whether a level, or a resource without names, may be written with capital letters."""
    return (text != text.lower() or "\\" in text) and _CAPITALS.search(text) is not None


@lru_cache(256)
def readable_rules(text: str) -> list[Rule]:
    """Returns ``DENY_ALL_RULES`` if the text cannot be parsed. The result is cached: do not modify it."""
    try:
        return parse_rules(text)
    except RulesError:
        return DENY_ALL_RULES


def policy_from_msgpack(value: Any) -> Policy:
    """A policy from an archive or from another datacenter, with its rules parsed. Raises DecodeError."""
    policy = POLICY.from_msgpack(value)
    return msgspec.structs.replace(policy, rules=readable_rules(policy.text))


def parse_document(text: str) -> tuple[Document, str]:
    """Also returns the JSON syntax error at which Consul stops reading; empty if there is none. Raises RulesError."""
    try:
        return parse_hcl(text), ""
    except ConfigError as error:
        try:
            return parse_hcl(text, drops=True), str(error)
        except ConfigError:
            raise RulesError(f"Failed to parse ACL rules: {error}") from error


def rules_in(document: Document) -> list[Rule]:
    """Raises RulesError."""
    rules: list[Rule] = []
    for resource, level in levels_in(document).items():
        if _level(resource, level, LEVELS, level) == level:
            rules.append(Rule(resource, "", False, level))
    for block in blocks_in(document):
        rules.extend(_rules(block))
    return rules


def levels_in(document: Document) -> dict[str, Any]:
    """The levels of resources without names, as written. The last one wins; an empty one is ignored."""
    levels = {word.lower(): value for word, value in document.items() if word.lower() in UNNAMED}
    return {resource: value for resource, value in levels.items() if value not in ("", None)}


def blocks_in(document: Document) -> Iterator[RuleBlock]:
    """The rules of resources with names. Raises RulesError."""
    for word, value in document.items():
        resource = word.lower()
        if resource.removesuffix("_prefix") not in NAMED:
            continue
        for names in _objects(resource, value):
            for name, content in names.items():
                if isinstance(content, list | Mapping):
                    for body in _objects(resource, content):
                        yield RuleBlock(resource, name, {word.lower(): item for word, item in body.items()}, True)
                else:
                    yield RuleBlock(resource, name, {name.lower(): content}, False)


def _rules(block: RuleBlock) -> Iterator[Rule]:
    """A rule and, for services, the one for their intentions."""
    resource, name, body, _ = block
    kind = resource.removesuffix("_prefix")
    prefix = resource != kind
    level = body.get("policy")
    rule = _rule(kind, name, prefix, level, _level(resource, level, KEY_LEVELS if kind == "key" else LEVELS, body))
    yield rule
    if kind == "service":
        given = body.get("intentions")
        if given in ("", None):
            yield implied_intention_rule(rule)
        else:
            lower = _level(f"{resource} intentions", given, LEVELS, body)
            yield _rule("intention", name, prefix, given, lower)


def _rule(kind: str, name: str, prefix: bool, given: Any, level: str) -> Rule:
    return Rule(kind, name, prefix, level, "" if given == level else WEAK)


def _level(resource: str, value: object, levels: tuple[str, ...], shown: object) -> str:
    """Validates a level and returns it in lower case."""
    level = value.lower() if isinstance(value, str) else ""
    if level not in levels:
        raise RulesError(f"Invalid {resource} policy: {json.encode(shown).decode()}")
    return level


def _objects(resource: str, value: object) -> list[Mapping[str, Any]]:
    """An object, or a list of them."""
    objects: list[Any] = value if isinstance(value, list) else [value]
    if not all(isinstance(item, Mapping) for item in objects):
        raise RulesError(f"Failed to parse ACL rules: {resource} needs a name and a block with its policy")
    return objects
