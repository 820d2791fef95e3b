"""Whoever writes a policy is told what in it has no effect."""

import pytest

from pyconsul.acl.policy_lint import WARNINGS_MAX, lint_policy, lost_restriction
from pyconsul.acl.rules import parse_document, rules_in


def doubts(text: str) -> list[str]:
    document, mistake = parse_document(text)
    rules_in(document)
    return lint_policy(document, mistake)


@pytest.mark.parametrize(
    ("text", "doubt"),
    [
        (
            'key_prefx "secret/" { policy = "deny" }',
            'There is no resource "key_prefx", so its rules have no effect. Did you mean key_prefix?',
        ),
        ('{"Zebra": 1}', 'There is no resource "Zebra", so its rules have no effect'),
        (
            'namespace_prefix "" { key "a" { policy = "deny" } }',
            'There is no resource "namespace_prefix", so its rules have no effect: only Consul Enterprise has it',
        ),
        ('operator = "Write"', 'operator = "Write" has no effect: write "write"'),
        (
            'service "a" { policy = "read" intention = "deny" }',
            'In service "a", "intention" has no effect. Did you mean intentions?',
        ),
        (
            'key "a" { policy = "Read" }',
            'key "a" with "Read" gives way to any other rule for this name: write "read"',
        ),
        ('node { policy = "read" }', 'node lacks a name, so this is the rule node "policy" { … }'),
        (
            '{"operator": "read"\\n"acl": "deny"}'.replace("\\n", "\n"),
            "What follows has no effect: invalid character '\"' after object key:value pair at line 2, column 1",
        ),
    ],
)
def test_a_misspelled_or_ineffective_rule_gets_a_warning(text: str, doubt: str) -> None:
    [found] = doubts(text)
    assert found.startswith(doubt)


@pytest.mark.parametrize(
    "text",
    [
        "",
        'KEY "a" { Policy = "list" } service_prefix "" { policy = "read" intentions = "deny" } acl = "write" mesh = ""',
        '{"node": {"a": {"policy": "read"}}}',
    ],
)
def test_an_unambiguous_rule_gets_no_warning(text: str) -> None:
    assert doubts(text) == []


def test_warnings_are_limited_in_number_and_length() -> None:
    text = "\n".join(f"{'x' * 100}{number} = 1" for number in range(2000))
    document, mistake = parse_document(text)
    found = lint_policy(document, mistake)
    assert len(found) == WARNINGS_MAX + 1
    assert all(len(doubt) < 200 for doubt in found)


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ('key_prefx "a" { policy = "deny" }', "Did you mean key_prefix?"),
        ('keys "a" { policy = "Read" }', "Did you mean key?"),
        ('key-prefix "a" { policy = "list" }', "Did you mean key_prefix?"),
        ('namespace "a" { key "b" { policy = "deny" } }', "only Consul Enterprise has it"),
        ('key_prefix { policy = "deny" }', "lacks a name"),
        ('operator = "deny" operator = "Write"', '"operator" is given twice, and "write" replaces "deny"'),
        ('key "a" { policy = "deny" policy = "read" }', '"policy" is given twice'),
        ('{"key": {"": {"policy": "read"}, "a": {"policy": "deny", "policy": "write"}}}', '"policy" is given twice'),
        ('service "a" { policy = "write" intention = "deny" }', "Did you mean intentions?"),
        ('key_prefix "" { policy = "write" key "a" { policy = "deny" } }', '"key" has no effect'),
        ('{"key": {"a": {"policy": "write"}}} {"key": {"b": {"policy": "deny"}}}', "What follows has no effect"),
    ],
)
def test_a_restriction_without_effect_is_reported_with_its_cause(text: str, cause: str) -> None:
    assert cause in lost_restriction(*parse_document(text), text)


@pytest.mark.parametrize(
    "text",
    [
        'key_prefx "a" { policy = "write" }',
        'identity_prefix "" { policy = "read" } intention_prefix "" { policy = "read" }',
        'namespace_prefix "" { key_prefix "" { policy = "read" } }',
        'node { policy = "read" }',
        '{"key": {"a": {"policy": "deny"}}} {"key": {"b": {"policy": "write"}}}',
        'Key "deny" { Policy = "Deny" } # policy = "deny"',
    ],
)
def test_a_mistake_that_loses_no_restriction_is_only_a_warning(text: str) -> None:
    assert doubts(text) and not lost_restriction(*parse_document(text), text)


@pytest.mark.parametrize(
    "text",
    [
        'acl = "deny" acl = "deny"',
        'acl = "write" acl = "deny"',
        '# acl = "deny"\nacl = "write"',
        'key "a" { policy = "deny" } key "a" { policy = "write" }',
    ],
)
def test_a_repeated_field_or_rule_is_accepted_if_no_deny_is_replaced(text: str) -> None:
    assert not lost_restriction(*parse_document(text), text)
