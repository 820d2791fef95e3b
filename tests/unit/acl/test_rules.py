"""The text of policies: what is accepted, and the words for what is not."""

import msgspec
import pytest

from pyconsul.acl.authorizer import Authorizer
from pyconsul.acl.rules import DENY_ALL_RULES, RulesError, parse_rules, rules_of
from pyconsul.model.acl import FOLLOWS, WEAK, Policy, Rule


def key(name: str, level: str, *, prefix: bool = False, claim: str = "") -> Rule:
    return Rule("key", name, prefix, level, claim)


@pytest.mark.parametrize(
    ("text", "rules"),
    [
        ("", []),
        ("   \n", []),
        ("# nothing", []),
        ('zebra = "write"', []),
        ('key "a" { policy = "read" }', [key("a", "read")]),
        ('key_prefix "" { policy = "list" }', [key("", "list", prefix=True)]),
        ('key a { policy = "WRITE", }', [key("a", "write", claim=WEAK)]),
        ('key = { "a" = { Policy = "write" } }', [key("a", "write")]),
        ('key "a" { policy = "read" } key "a" { policy = "deny" }', [key("a", "read"), key("a", "deny")]),
        ('key "q\\"q" { policy = "read" }', [key('q"q', "read")]),
        ('{"key": {"a": {"policy": "read"}}}', [key("a", "read")]),
        ('{"key": [{"a": [{"policy": "read"}]}, {"b": {"policy": "list"}}]}', [key("a", "read"), key("b", "list")]),
        ('{"key": {"a": {"policy": "read"}, "a": {"policy": "deny"}}}', [key("a", "read"), key("a", "deny")]),
        (
            '{"key_prefix": [{"a": {"policy": "deny"}}], "key_prefix": {"": {"policy": "write"}}}',
            [key("a", "deny", prefix=True), key("", "write", prefix=True)],
        ),
        ('key { "a" { policy = "read" } }', [key("a", "read")]),
        ('key { policy = "read" }', [key("policy", "read")]),
        ('operator = ""', []),
        ('operator = "Read"\nacl = "WRITE"', []),
        ('acl = "write"\nACL = "read"', [Rule("acl", "", False, "read")]),
        ('{"operator": "read",}', [Rule("operator", "", False, "read")]),
        ('{"operator": "read" "acl": "write"}', [Rule("operator", "", False, "read")]),
        ('operator = "read"\nacl = "write"', [Rule("operator", "", False, "read"), Rule("acl", "", False, "write")]),
        (
            'service "w" { policy = "write" }',
            [Rule("service", "w", False, "write"), Rule("intention", "w", False, "read", FOLLOWS)],
        ),
        (
            'service_prefix "w" { policy = "read" intentions = "deny" }',
            [Rule("service", "w", True, "read"), Rule("intention", "w", True, "deny")],
        ),
    ],
)
def test_valid_rules_are_parsed(text: str, rules: list[Rule]) -> None:
    assert parse_rules(text) == rules


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("key 'a' { policy = \"read\" }", "Failed to parse ACL rules: At 1:5: illegal char"),
        ("operator = write", "Failed to parse ACL rules: At 1:12: Unknown token: 1:12 IDENT write"),
        ("[]", "Failed to parse ACL rules: At 1:1: "),
        ('key "a" = { policy = "read" }', "Failed to parse ACL rules: At 1:9: "),
        ('key "a" { policy = "read"', "Failed to parse ACL rules: At 1:27: "),
        ('key = "read"', "Failed to parse ACL rules: key needs a name and a block with its policy"),
        ('{"key": {"a": 1}}', 'Invalid key policy: {"a":1}'),
        ('key "a" { }', "Invalid key policy: {}"),
        ('key "a" { policy = "bogus" }', 'Invalid key policy: {"policy":"bogus"}'),
        ('session_prefix "" { policy = "list" }', 'Invalid session_prefix policy: {"policy":"list"}'),
        ('service "" { policy = "read" intentions = "x" }', "Invalid service intentions policy: "),
        ('service "" { policy = "read" intentions = 0 }', "Invalid service intentions policy: "),
        ('operator = "list"', 'Invalid operator policy: "list"'),
        ("operator = false", "Invalid operator policy: "),
        ('mesh = "some"', 'Invalid mesh policy: "some"'),
    ],
)
def test_invalid_rules_are_refused_with_status_500(text: str, error: str) -> None:
    with pytest.raises(RulesError) as refused:
        parse_rules(text)
    assert str(refused.value).startswith(error)
    assert refused.value.status == 500


@pytest.mark.parametrize(
    "text",
    [
        'acl = "Write"',
        'operator = "WRITE"',
        '{"keyring": "\\u0057rite"}',
        'mesh = "\\x57rite"',
        'ACL = ""',
        '{"Peering": ""}',
    ],
)
def test_stored_rules_that_an_earlier_version_misparsed_from_the_policy_text_are_dropped(text: str) -> None:
    stored = Policy("p", "p", text=text, rules=[Rule("acl", "", False, "write")])
    assert Authorizer(rules_of(stored), default=False).rules == []


def test_a_stored_policy_keeps_its_parsed_rules_even_if_its_text_disagrees() -> None:
    rules = [key("a", "write")]
    for text in ("", 'key "a" { politics = ', '# For Acme\nkey "A" { policy = "read" }'):
        assert rules_of(Policy("p", "p", text=text, rules=rules)) is rules


def test_a_policy_stored_as_unparsable_by_another_version_is_parsed_again() -> None:
    assert rules_of(Policy("p", "p", text='key "a" { policy = "read" }', rules=DENY_ALL_RULES)) == [key("a", "read")]
    assert rules_of(Policy("p", "p", text="{", rules=DENY_ALL_RULES)) == []
    assert rules_of(Policy("p", "p", text="key a", rules=DENY_ALL_RULES)) == DENY_ALL_RULES
    without_claims = [msgspec.structs.replace(rule, claim="") for rule in DENY_ALL_RULES]  # as servers of 0.1.0 keep it
    assert rules_of(Policy("p", "p", text="key a", rules=without_claims)) == DENY_ALL_RULES
