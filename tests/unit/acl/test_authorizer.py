"""Who may do what, with many rules too."""

from __future__ import annotations

import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.acl.authorizer import ALLOW_ALL, DENY_ALL, MANAGE_ALL, Authorizer
from pyconsul.acl.resolver import ANONYMOUS_ID, ResolvedToken
from pyconsul.acl.rules import DENY_ALL_RULES, parse_rules
from pyconsul.errors import CallerError
from pyconsul.model.acl import Rule

ORDER = ("deny", "read", "list", "write")


def may(rules: str, right: str, name: str = "", *, default: bool = False) -> bool:
    return Authorizer(parse_rules(rules), default=default).allows(right, name)


def test_an_exact_rule_takes_precedence_over_the_longest_prefix() -> None:
    rules = 'key_prefix "a" { policy = "write" } key_prefix "ab" { policy = "read" } key "abc" { policy = "deny" }'
    assert may(rules, "key:write", "a")
    assert not may(rules, "key:write", "abd")
    assert may(rules, "key:read", "abcd")
    assert not may(rules, "key:read", "abc")
    assert not may(rules, "key:read", "b")


def test_the_strictest_of_equal_rules_counts() -> None:
    twice = 'key "a" {{ policy = "{}" }} key "a" {{ policy = "{}" }}'
    assert not may(twice.format("deny", "write"), "key:read", "a")
    assert not may(twice.format("write", "deny"), "key:read", "a")
    assert may(twice.format("read", "write"), "key:write", "a")
    assert may(twice.format("list", "read"), "key:list", "a")


def test_levels_in_capital_letters_give_way() -> None:
    twice = 'key "a" {{ policy = "{}" }} key "a" {{ policy = "{}" }}'
    assert not may(twice.format("Write", "read"), "key:write", "a")
    assert may(twice.format("Deny", "write"), "key:write", "a")
    assert may(twice.format("Write", "Deny"), "key:write", "a")


def test_intentions_follow_from_all_rules_for_the_service() -> None:
    """Each policy may speak of another part of it."""
    read, deny = 'service "a" { policy = "read" }', 'service "a" { policy = "deny" }'
    written = 'service "a" { policy = "write" intentions = "write" }'
    assert may(read, "intention:read", "a")
    assert not may(read + deny, "intention:read", "a")
    assert may(deny + written, "intention:write", "a")
    assert not may('service "a" { policy = "Read" }', "intention:read", "a")


@pytest.mark.parametrize("kind", ["node", "query", "service", "session"])
def test_a_denial_matches_names_case_insensitively(kind: str) -> None:
    """To the state these names are the same."""
    rules = Authorizer(
        parse_rules(f'{kind}_prefix "" {{ policy = "write" }} {kind} "dB" {{ policy = "read" }}'), default=False
    )
    for name in ("Db", b"dB"):
        assert rules.allows(f"{kind}:read", name) and not rules.allows(f"{kind}:write", name)
    assert rules.as_written(f"{kind}:write", "Db")
    assert not may(f'{kind} "db" {{ policy = "deny" }}', f"{kind}:read", "DB", default=True)


@pytest.mark.parametrize("kind", ["node", "query", "service", "session"])
def test_a_grant_matches_names_case_sensitively(kind: str) -> None:
    assert may(f'{kind} "dB" {{ policy = "write" }}', f"{kind}:write", "dB")
    assert not may(f'{kind} "dB" {{ policy = "write" }}', f"{kind}:read", "db")


@pytest.mark.parametrize("default", [True, False])
def test_a_token_with_an_unreadable_policy_may_do_nothing(default: bool) -> None:
    """It may forbid what the others allow. Client agents learn only the rules."""
    rules = [*MANAGE_ALL.rules, *DENY_ALL_RULES, *parse_rules('key "a" { policy = "write" }')]
    judge = Authorizer(Authorizer(rules, default=default).rules, default=default)
    for kind in ("acl", "agent", "event", "intention", "keyring", "mesh", "node", "operator", "peering", "query"):
        assert not judge.allows(f"{kind}:read", "a")
    for right in ("key:read", "key_prefix:write", "service:read", "session:read"):
        assert not judge.allows(right, "a")


def test_keys_that_differ_in_their_case_are_apart() -> None:
    assert may('key "a" { policy = "deny" } key "A" { policy = "write" }', "key:write", "A")


def test_levels_include_the_lower_ones() -> None:
    allowed = {
        level: [
            right
            for right in ("read", "list", "write")
            if may(f'key "a" {{ policy = "{level}" }}', f"key:{right}", "a")
        ]
        for level in ORDER
    }
    assert allowed == {"deny": [], "read": ["read"], "list": ["read", "list"], "write": ["read", "list", "write"]}


def test_a_tree_needs_write_on_all_of_it() -> None:
    rules = 'key_prefix "a/" { policy = "write" }'
    assert may(rules, "key_prefix:write", "a/")
    assert may(rules, "key_prefix:write", "a/b")
    assert not may(rules, "key_prefix:write", "a")
    assert not may(rules + 'key "a/b/c" { policy = "read" }', "key_prefix:write", "a/")
    assert may(rules + 'key "a/b/c" { policy = "read" }', "key_prefix:write", "a/c")
    assert not may('key "a/" { policy = "write" }', "key_prefix:write", "a/")
    assert may("", "key_prefix:write", "a", default=True)
    assert not may('key "ab" { policy = "read" }', "key_prefix:write", "a", default=True)


def test_mesh_follows_operator() -> None:
    assert may('operator = "write"', "mesh:write")
    assert not may('operator = "write"\nmesh = "read"', "mesh:write")
    assert may("", "peering:read", default=True)


def test_the_mesh_has_one_rule_whatever_its_entries_are_called() -> None:
    assert may('mesh = "write"', "mesh:write", "global")
    assert not may('mesh = "deny"\noperator = "write"', "mesh:write", "mesh", default=True)


@pytest.mark.parametrize(
    ("rules", "default", "reads", "writes"),
    [
        ("", False, False, False),
        ("", True, True, True),
        ('service "a" { policy = "read" }', False, True, False),
        ('service "a" { policy = "deny" }', True, True, False),
        ('service "a" { policy = "write" intentions = "write" }', False, True, False),
        ('service_prefix "" { policy = "write" intentions = "write" }', False, True, True),
        (
            'service_prefix "" { policy = "write" intentions = "write" } service "a" { policy = "deny" }',
            True,
            True,
            False,
        ),
        ('service_prefix "" { policy = "deny" }', True, False, False),
    ],
)
def test_an_intention_for_all_services_concerns_each_of_them(
    rules: str, default: bool, reads: bool, writes: bool
) -> None:
    judged = [may(rules, f"intention:{access}", "*", default=default) for access in ("read", "write")]
    assert judged == [reads, writes]


def test_keys_that_are_not_utf_8_stay_apart() -> None:
    authorizer = Authorizer([Rule("key", "a\ufffd", False, "write")], default=False)
    assert authorizer.allows("key:write", "a\ufffd".encode())
    assert not authorizer.allows("key:write", b"a\xff")


def test_questions_about_long_names_take_no_memory() -> None:
    rules = Authorizer(parse_rules('key_prefix "" { policy = "read" }'), default=False)
    tracemalloc.start()
    try:
        for number in range(5):
            assert rules.allows("key:read", str(number) * 1_000_000)
        assert tracemalloc.get_traced_memory()[0] < 1_000_000
    finally:
        tracemalloc.stop()


def test_access_control_itself_is_never_open_by_default() -> None:
    assert ALLOW_ALL.allows("key:write", "a")
    assert not ALLOW_ALL.allows("acl:read")
    assert MANAGE_ALL.allows("acl:write")
    assert not DENY_ALL.allows("key:read", "a")


names = st.text("ab/", max_size=4)
key_rules = st.lists(st.builds(Rule, st.just("key"), names, st.booleans(), st.sampled_from(ORDER)), max_size=8)


@given(key_rules, names, st.booleans())
def test_agrees_with_a_search_through_all_rules(rules: list[Rule], name: str, default: bool) -> None:
    def strictest(found: list[Rule]) -> int:
        levels = [ORDER.index(rule.level) for rule in found]
        return 0 if 0 in levels else max(levels)

    best = [rule for rule in rules if not rule.prefix and rule.name == name]
    if not best:
        fitting = [rule for rule in rules if rule.prefix and name.startswith(rule.name)]
        best = [rule for rule in fitting if len(rule.name) == max(len(other.name) for other in fitting)]
    for level, access in enumerate(ORDER[1:], 1):
        expected = strictest(best) >= level if best else default
        assert Authorizer(rules, default=default).allows(f"key:{access}", name) == expected


@pytest.mark.parametrize(
    ("accessor", "right", "text"),
    [
        ("1-2", "key:read", "Permission denied: token with AccessorID '1-2' lacks permission 'key:read' on \"a\""),
        (
            "1-2",
            "key_prefix:write",
            "Permission denied: token with AccessorID '1-2' lacks permission 'key:write' on \"a\"",
        ),
        ("1-2", "operator:write", "Permission denied: token with AccessorID '1-2' lacks permission 'operator:write'"),
        (
            ANONYMOUS_ID,
            "node:read",
            (
                "Permission denied: anonymous token lacks permission 'node:read' on \"a\". "
                "The anonymous token is used implicitly when a request does not specify a token."
            ),
        ),
    ],
)
def test_a_refusal_names_token_and_right(accessor: str, right: str, text: str) -> None:
    with pytest.raises(CallerError) as refused:
        ResolvedToken(accessor, DENY_ALL).require(right, "a")
    assert str(refused.value) == text
    assert refused.value.status == 403


NAMES = st.one_of(st.binary(max_size=3), st.sampled_from(["é".encode(), "éa".encode(), "èb".encode(), b"a/b"]))
RULES = st.lists(
    st.builds(
        lambda name, prefix, level: Rule("key", name, prefix, level),
        st.sampled_from(["", "a", "ab", "a/", "é", "éa", "è"]),
        st.booleans(),
        st.sampled_from(["deny", "read", "write"]),
    ),
    max_size=6,
)


def seen(authorizer: Authorizer, prefix: bytes, keys: list[bytes]) -> list[bytes]:
    """Of keys that begin with the prefix."""
    ranges = authorizer.readable(prefix)
    return [key for first, end in ranges for key in keys if first <= key and (not end or key < end)]


@given(rules=RULES, keys=st.sets(NAMES, max_size=20), prefix=st.sampled_from([b"", b"a", b"\xff", b"\xc3"]))
def test_many_keys_are_judged_like_each_of_them(rules: list[Rule], keys: set[bytes], prefix: bytes) -> None:
    authorizer = Authorizer(rules, default=False)
    listed = [key for key in sorted(keys) if key.startswith(prefix)]
    expected = [key for key in listed if authorizer.allows("key:read", key)]
    assert seen(authorizer, prefix, listed) == expected
    if authorizer.allows("key_prefix:read", prefix):
        assert expected == listed


def test_a_prefix_that_ends_within_a_letter_opens_nothing() -> None:
    authorizer = Authorizer(
        parse_rules('key_prefix "" { policy = "write" } key_prefix "é" { policy = "deny" }'), default=False
    )
    half = "é".encode()[:1]
    assert not authorizer.allows("key_prefix:write", half)
    assert not authorizer.allows("key_prefix:read", half)
    assert seen(authorizer, half, ["è".encode(), "é".encode()]) == ["è".encode()]
