"""Parses the rules of an ACL policy, in HCL or JSON: ``key_prefix "app/" { policy = "write" }``.

Rules have the same meaning as in Consul, including these quirks:

- Unknown resources are accepted and ignored.
- ``acl = "Write"`` grants nothing: on unnamed resources, access levels with capital letters grant no permissions.
- ``node { policy = "read" }`` is a rule for the node that is called ``policy``.

But a level with capital letters restricts access even where Consul ignores it: on an unnamed resource, or as a
``"Deny"`` beside another rule for the same name (see ``rules_of``). ``policy_lint`` warns the author of a policy about
these quirks.
"""

import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from itertools import zip_longest
from typing import Any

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
"""A policy's HCL or JSON, parsed but not yet interpreted as rules."""


class RuleBlock(msgspec.Struct, gc=False):
    """A rule as it is written in a policy: ``resource "name" { … }``.

    ``body`` holds the items in the braces, with keys in lower case. ``named`` is False if the rule lacked a name, so
    that a key of its body was taken as the name.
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
"""The deny-all rules without ``claim``, as they were stored while a cluster had a server from before 0.2.0."""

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
    """Parses a policy's text into rules. Raises RulesError if it is invalid."""
    document, _ = parse_document(text)
    return rules_in(document)


def rules_of(policy: Policy) -> list[Rule]:
    """Returns the rules to enforce for a stored policy, normally the ones that were parsed when it was written.

    Two kinds of policies are parsed again:

    - A policy with capitalized levels, because an earlier version granted everything for ``acl = "Write"``. Its stored
      deny rules stay in force.
    - A policy that was stored as unparsable, because this version may be able to parse it.
    """
    unread = policy.rules in (DENY_ALL_RULES, _DENY_ALL_WITHOUT_CLAIMS)
    if not _has_capitals(policy.text):
        return readable_rules(policy.text) if unread else policy.rules
    denials = [] if unread else [rule for rule in policy.rules if rule.level == "deny" and not rule.claim]
    return [*readable_rules(policy.text), *_restrictions(policy.text), *denials]


def has_capital_levels(policy: Policy) -> bool:
    """Returns whether the policy has a capitalized level such as ``"Deny"``, which Consul may enforce differently."""
    return _has_capitals(policy.text) and any(rule.claim == WEAK for rule in rules_of(policy))


@lru_cache(256)
def _restrictions(text: str) -> list[Rule]:
    """Returns extra rules that make a policy's capitalized levels, such as ``"Deny"``, restrict access.

    Consul adds no such rules.
    """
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
    """Returns a warning if a stored policy cannot be parsed, and otherwise an empty string."""
    if policy.rules != DENY_ALL_RULES:
        return ""
    try:
        parse_rules(policy.text)
    except RulesError as error:
        return f"ACL policy {quote(policy.name)}: {error}. Tokens with this policy may do nothing until it is mended"
    return ""


def _has_capitals(text: str) -> bool:
    """Returns whether a policy's text might spell an access level or an unnamed resource with capital letters."""
    return (text != text.lower() or "\\" in text) and _CAPITALS.search(text) is not None


@lru_cache(256)
def readable_rules(text: str) -> list[Rule]:
    """Parses a policy's text, falling back to ``DENY_ALL_RULES`` if it is invalid.

    The result is cached, so callers must not modify it.
    """
    try:
        return parse_rules(text)
    except RulesError:
        return DENY_ALL_RULES


def policy_from_msgpack(value: Any) -> Policy:
    """Decodes a policy from a snapshot archive or another datacenter, and parses its rules. Raises DecodeError."""
    policy = POLICY.from_msgpack(value)
    return msgspec.structs.replace(policy, rules=readable_rules(policy.text))


def parse_document(text: str) -> tuple[Document, str]:
    """Parses a policy's HCL or JSON, and returns the document and a tolerated syntax error.

    At some JSON syntax errors, Consul just stops reading. The second result is the message of such an error, or an
    empty string. Raises RulesError for any other syntax error.
    """
    try:
        return parse_hcl(text), ""
    except ConfigError as error:
        try:
            return parse_hcl(text, drops=True), str(error)
        except ConfigError:
            raise RulesError(f"Failed to parse ACL rules: {error}") from error


def rules_in(document: Document) -> list[Rule]:
    """Converts a parsed policy document to rules. Raises RulesError if a rule is invalid."""
    rules: list[Rule] = []
    for resource, level in levels_in(document).items():
        if _level(resource, level, LEVELS, level) == level:
            rules.append(Rule(resource, "", False, level))
    for block in blocks_in(document):
        rules += _rules(block)
    return rules


def levels_in(document: Document) -> dict[str, Any]:
    """Returns the access levels that a policy gives to unnamed resources, such as ``operator``, as they are spelled.

    If a resource appears several times, its last level wins. An empty level is ignored.
    """
    levels = {word.lower(): value for word, value in document.items() if word.lower() in UNNAMED}
    return {resource: value for resource, value in levels.items() if value not in ("", None)}


def blocks_in(document: Document) -> Iterator[RuleBlock]:
    """Yields a policy's blocks for named resources, such as ``key``. Raises RulesError for a malformed block."""
    for word, value in document.items():
        resource = word.lower()
        if resource.removesuffix("_prefix") not in NAMED:
            continue
        for names in _objects(resource, value):
            for name, content in names.items():
                if isinstance(content, (list, dict)):
                    for body in _objects(resource, content):
                        yield RuleBlock(resource, name, _with_lower_keys(body), True)
                else:
                    yield RuleBlock(resource, name, {name.lower(): content}, False)


def _with_lower_keys(body: dict[str, Any]) -> dict[str, Any]:
    return body if "".join(body).islower() else {word.lower(): item for word, item in body.items()}


def _rules(block: RuleBlock) -> tuple[Rule, ...]:
    """Returns the rule that a block defines, and for a service also the rule for its intentions."""
    resource, name, body = block.resource, block.name, block.body
    kind = resource.removesuffix("_prefix")
    prefix = resource != kind
    level = body.get("policy")
    rule = _rule(kind, name, prefix, level, _level(resource, level, KEY_LEVELS if kind == "key" else LEVELS, body))
    if kind != "service":
        return (rule,)
    given = body.get("intentions")
    if given in ("", None):
        return rule, implied_intention_rule(rule)
    return rule, _rule("intention", name, prefix, given, _level(f"{resource} intentions", given, LEVELS, body))


def _rule(kind: str, name: str, prefix: bool, given: Any, level: str) -> Rule:
    return Rule(kind, name, prefix, level, "" if given == level else WEAK)


def _level(resource: str, value: object, levels: tuple[str, ...], shown: object) -> str:
    """Validates a level and returns it in lower case."""
    level = value.lower() if isinstance(value, str) else ""
    if level not in levels:
        raise RulesError(f"Invalid {resource} policy: {json.encode(shown).decode()}")
    return level


def _objects(resource: str, value: object) -> list[dict[str, Any]]:
    """Normalizes an object or a list of objects to a list. Raises RulesError for any other value."""
    objects: list[Any] = value if isinstance(value, list) else [value]
    for item in objects:
        if not isinstance(item, dict):
            raise RulesError(f"Failed to parse ACL rules: {resource} needs a name and a block with its policy")
    return objects
