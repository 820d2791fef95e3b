"""Who may do what, with many rules too."""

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


def test_rules_for_the_same_key_merge_to_deny_or_else_the_highest_level() -> None:
    twice = 'key "a" {{ policy = "{}" }} key "a" {{ policy = "{}" }}'
    assert not may(twice.format("deny", "write"), "key:read", "a")
    assert not may(twice.format("write", "deny"), "key:read", "a")
    assert may(twice.format("read", "write"), "key:write", "a")
    assert may(twice.format("list", "read"), "key:list", "a")


def test_a_capitalized_level_loses_to_a_lowercase_or_earlier_rule_for_the_same_key() -> None:
    twice = 'key "a" {{ policy = "{}" }} key "a" {{ policy = "{}" }}'
    assert not may(twice.format("Write", "read"), "key:write", "a")
    assert may(twice.format("Deny", "write"), "key:write", "a")
    assert may(twice.format("Write", "Deny"), "key:write", "a")


def test_intention_permissions_derive_from_the_merged_rules_of_the_service() -> None:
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


def test_key_rules_are_case_sensitive() -> None:
    assert may('key "a" { policy = "deny" } key "A" { policy = "write" }', "key:write", "A")


def test_write_permission_implies_list_and_list_implies_read() -> None:
    allowed = {
        level: [
            right
            for right in ("read", "list", "write")
            if may(f'key "a" {{ policy = "{level}" }}', f"key:{right}", "a")
        ]
        for level in ORDER
    }
    assert allowed == {"deny": [], "read": ["read"], "list": ["read", "list"], "write": ["read", "list", "write"]}


def test_writing_a_key_prefix_needs_write_permission_on_every_key_under_it() -> None:
    rules = 'key_prefix "a/" { policy = "write" }'
    assert may(rules, "key_prefix:write", "a/")
    assert may(rules, "key_prefix:write", "a/b")
    assert not may(rules, "key_prefix:write", "a")
    assert not may(rules + 'key "a/b/c" { policy = "read" }', "key_prefix:write", "a/")
    assert may(rules + 'key "a/b/c" { policy = "read" }', "key_prefix:write", "a/c")
    assert not may('key "a/" { policy = "write" }', "key_prefix:write", "a/")
    assert may("", "key_prefix:write", "a", default=True)
    assert not may('key "ab" { policy = "read" }', "key_prefix:write", "a", default=True)


def test_mesh_permission_falls_back_to_the_operator_rule() -> None:
    assert may('operator = "write"', "mesh:write")
    assert not may('operator = "write"\nmesh = "read"', "mesh:write")
    assert may("", "peering:read", default=True)


def test_the_mesh_rule_applies_regardless_of_the_config_entry_name() -> None:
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
def test_the_wildcard_intention_is_readable_if_any_intention_is_and_writable_only_if_all_are(
    rules: str, default: bool, reads: bool, writes: bool
) -> None:
    judged = [may(rules, f"intention:{access}", "*", default=default) for access in ("read", "write")]
    assert judged == [reads, writes]


def test_an_invalid_utf_8_key_does_not_match_a_rule_with_the_replacement_character() -> None:
    authorizer = Authorizer([Rule("key", "a\ufffd", False, "write")], default=False)
    assert authorizer.allows("key:write", "a\ufffd".encode())
    assert not authorizer.allows("key:write", b"a\xff")


def test_permission_checks_do_not_keep_long_names_in_memory() -> None:
    rules = Authorizer(parse_rules('key_prefix "" { policy = "read" }'), default=False)
    tracemalloc.start()
    try:
        for number in range(5):
            assert rules.allows("key:read", str(number) * 1_000_000)
        assert tracemalloc.get_traced_memory()[0] < 1_000_000
    finally:
        tracemalloc.stop()


def test_default_allow_does_not_grant_acl_permissions() -> None:
    assert ALLOW_ALL.allows("key:write", "a")
    assert not ALLOW_ALL.allows("acl:read")
    assert MANAGE_ALL.allows("acl:write")
    assert not DENY_ALL.allows("key:read", "a")


names = st.text("ab/", max_size=4)
key_rules = st.lists(st.builds(Rule, st.just("key"), names, st.booleans(), st.sampled_from(ORDER)), max_size=8)


@given(key_rules, names, st.booleans())
def test_key_decisions_agree_with_a_linear_search_through_all_rules(
    rules: list[Rule], name: str, default: bool
) -> None:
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
def test_permission_denied_names_the_token_and_the_missing_permission(accessor: str, right: str, text: str) -> None:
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
def test_readable_key_ranges_agree_with_per_key_permission_checks(
    rules: list[Rule], keys: set[bytes], prefix: bytes
) -> None:
    authorizer = Authorizer(rules, default=False)
    listed = [key for key in sorted(keys) if key.startswith(prefix)]
    expected = [key for key in listed if authorizer.allows("key:read", key)]
    assert seen(authorizer, prefix, listed) == expected
    if authorizer.allows("key_prefix:read", prefix):
        assert expected == listed


def test_a_prefix_ending_inside_a_utf_8_character_does_not_bypass_a_deny_rule() -> None:
    authorizer = Authorizer(
        parse_rules('key_prefix "" { policy = "write" } key_prefix "é" { policy = "deny" }'), default=False
    )
    half = "é".encode()[:1]
    assert not authorizer.allows("key_prefix:write", half)
    assert not authorizer.allows("key_prefix:read", half)
    assert seen(authorizer, half, ["è".encode(), "é".encode()]) == ["è".encode()]
