"""What an authorizer says about many names at once agrees with its decisions on each name."""

import tracemalloc
from itertools import combinations, product

import pytest

from pyconsul.acl.authorizer import MANAGE_ALL, Authorizer
from pyconsul.acl.rules import UNNAMED, parse_rules
from pyconsul.model.acl import WEAK, Rule

NAMES = ("", "a", "ab", "b")
"""One name for each way in which the rules of ``rule_sets`` can match."""


def rule_sets(kind: str) -> list[tuple[Rule, ...]]:
    """All sets of up to two rules, for every name, the prefix "a" and the name "a"."""
    scopes = (("", True), ("a", True), ("a", False))
    rules = [Rule(kind, name, prefix, level) for name, prefix in scopes for level in ("deny", "read", "write")]
    return [chosen for count in range(3) for chosen in combinations(rules, count)]


def catalog_authorizers() -> list[tuple[Authorizer, tuple[bool, ...]]]:
    """Authorizers with rules for nodes and services, each with the names that it may read."""
    found = []
    for nodes, services, default in product(rule_sets("node")[::2], rule_sets("service")[:13], (False, True)):
        authorizer = Authorizer(nodes + services, default=default)
        reads = tuple(authorizer.allows(right, name) for right in ("node:read", "service:read") for name in NAMES)
        found.append((authorizer, reads))
    return found


def test_reads_catalog_is_true_exactly_if_the_token_may_read_every_node_and_every_service() -> None:
    for authorizer, reads in catalog_authorizers():
        assert authorizer.reads_catalog == all(reads), authorizer.rules
        assert (authorizer.catalog_scope() is True) == all(reads), authorizer.rules


def test_tokens_with_the_same_catalog_scope_may_read_the_same_nodes_and_services() -> None:
    """They share cached responses. This holds across default policies, too."""
    by_scope: dict[object, tuple[bool, ...]] = {}
    for authorizer, reads in catalog_authorizers():
        assert by_scope.setdefault(authorizer.catalog_scope(), reads) == reads, authorizer.rules


@pytest.mark.parametrize(("open_kind", "limited"), [("node", "service"), ("service", "node")])
def test_rules_that_hide_no_node_or_service_do_not_change_the_catalog_scope(open_kind: str, limited: str) -> None:
    text = f'{open_kind}_prefix "" {{ policy = "read" }} {limited} "a" {{ policy = "read" }}'
    more = f'{open_kind} "own" {{ policy = "write" }} key "k" {{ policy = "write" }}'
    one, other = (Authorizer(parse_rules(rules), default=False) for rules in (text, text + more))
    assert one.catalog_scope() == other.catalog_scope()


@pytest.mark.parametrize("default", [False, True])
def test_wildcard_intention_permissions_agree_with_per_service_permissions(default: bool) -> None:
    for rules in rule_sets("intention"):
        authorizer = Authorizer(rules, default=default)
        reads, writes = ([authorizer.allows(f"intention:{to}", name) for name in NAMES] for to in ("read", "write"))
        assert authorizer.allows("any_intention:write") == any(writes), rules
        assert authorizer.allows("intention:write", "*") == all(writes), rules
        for star in ("*", b"*"):
            assert authorizer.allows("intention:read", star) == any(reads), rules


@pytest.mark.parametrize("right", ["key:read", "key:list"])
@pytest.mark.parametrize("default", [False, True])
def test_readable_key_ranges_are_maximal_and_hold_exactly_the_allowed_keys(right: str, default: bool) -> None:
    keys = [b"", b"\0", b"a", b"a\0", b"aX", b"aX\0", b"aY", b"ab", b"a\xff", b"b", b"b\0", b"c", b"\xff\xff"]
    for rules in [*rule_sets("key"), (Rule("key", "aX", True, "list"),), (Rule("key", "aX", True, "deny"),)]:
        authorizer = Authorizer(rules, default=default)
        ranges = authorizer.readable(b"", right)
        inside = [key for first, end in ranges for key in keys if first <= key and (end is None or key < end)]
        assert inside == [key for key in keys if authorizer.allows(right, key)], rules
        bounds = [bound for each in ranges for bound in each if bound is not None]
        assert bounds == sorted(set(bounds)), rules


def test_a_permission_check_without_a_name_uses_the_empty_name() -> None:
    authorizer = Authorizer([Rule("key", "", False, "read")], default=False)
    assert authorizer.allows("key:read") and authorizer.as_written("key:read")


def test_a_rule_with_a_lone_surrogate_matches_only_its_own_name() -> None:
    """JSON can spell such a name: ``"\\ud800"``."""
    authorizer = Authorizer([Rule("key", "\ud800", False, "read")], default=False)
    assert authorizer.allows("key:read", "\ud800") and not authorizer.allows("key:read", "\ud801")


@pytest.mark.parametrize("default", [False, True])
def test_a_level_with_capitals_never_grants_a_permission_but_restricts_like_its_lower_case(default: bool) -> None:
    """For resources without names. Rules with names beside them keep their meaning."""
    named = [Rule("key", "a", False, "read", WEAK), Rule("key", "b", False, "read")]
    rights = [f"{kind}:{access}" for kind in UNNAMED for access in ("read", "write")]
    levels = list(product(("acl", "operator", "mesh"), ("deny", "read", "write")))
    for (kind, level), beside in product(levels, [None, *levels]):
        others = [*named, *([Rule(beside[0], "", False, beside[1])] if beside else [])]
        weak, without, lower = (
            Authorizer([*others, *rule], default=default)
            for rule in ([Rule(kind, "", False, level, WEAK)], [], [Rule(kind, "", False, level)])
        )
        for right in rights:
            assert weak.allows(right) == (without.allows(right) and lower.allows(right)), (kind, level, beside, right)
        assert all(weak.allows("key:read", key) and not weak.allows("key:write", key) for key in "ab")


def test_the_management_authorizer_reads_everything_and_allows_by_default() -> None:
    assert MANAGE_ALL.allows_by_default and MANAGE_ALL.reads_catalog
    assert MANAGE_ALL.readable(b"a") == [(b"a", None)]


def test_permission_checks_on_many_distinct_names_take_bounded_memory() -> None:
    authorizer = Authorizer((), default=True)
    tracemalloc.start()
    try:
        assert all(authorizer.allows("key:read", f"{number:400}") for number in range(2000))
        assert tracemalloc.get_traced_memory()[0] < 400_000
    finally:
        tracemalloc.stop()
