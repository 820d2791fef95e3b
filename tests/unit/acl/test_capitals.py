"""What a level with capital letters forbids is forbidden, and it gives no more than in Consul."""

import logging

import pytest

from pyconsul.acl.authorizer import Authorizer
from pyconsul.acl.rules import parse_rules, rules_of
from pyconsul.model.acl import Policy, Rule
from pyconsul.server.leadership.acl_duties import AclDuties
from pyconsul.state.fsm.commands import AclSet
from pyconsul.system.clock import SystemClock
from pyconsul.testing.local_backend import LocalConsensus

WEB = 'service "web" { policy = "write" intentions = "write" }'


def policy(text, name="p"):
    return Policy(name, name, "", text, parse_rules(text))


@pytest.mark.parametrize(
    ("texts", "default", "question", "allowed"),
    [
        (['key_prefix "a" { policy = "write" }', 'key_prefix "a" { policy = "Deny" }'], False, "key:read ab", False),
        (['key "a" { policy = "Write" } key "a" { policy = "DENY" }'], False, "key:read a", False),
        (['key "a" { policy = "read" }', 'key "a" { policy = "Write" }'], False, "key:write a", False),
        (['key "a" { policy = "Write" }'], False, "key:write a", True),
        (['key_prefix "" { policy = "write" }', 'key "a" { policy = "Read" }'], False, "key:write a", False),
        ([WEB, 'service "web" { policy = "Deny" }'], False, "intention:read web", False),
        ([WEB, 'service "Web" { policy = "Deny" }'], False, "service:read web", False),
        ([WEB, 'service "web" { policy = "read" intentions = "Deny" }'], False, "intention:read web", False),
        (['service "web" { policy = "Deny" intentions = "read" }'], False, "intention:read web", True),
        (['operator = "write"', 'operator = "Deny"'], False, "operator:read", False),
        (['acl = "write"', '{"acl": "Deny"}'], False, "acl:read", False),
        (['keyring = "Deny"'], True, "keyring:read", False),
        (['operator = "Deny"'], True, "peering:read", False),
        (['operator = "Read"'], True, "operator:write", False),
        (['operator = "Read"'], True, "operator:read", True),
        (['operator = "Read"'], False, "operator:read", False),
        (['operator = "Read"', 'operator = "write"'], False, "operator:write", True),
        (['operator = "write"', 'mesh = "Read"'], False, "mesh:write", False),
        (['operator = "read"', 'mesh = "Write"'], True, "mesh:write", False),
        (['acl = "Write"'], True, "acl:read", False),
    ],
)
def test_servers_and_client_agents_give_a_capitalized_access_level_the_same_permissions(
    texts, default, question, allowed
):
    for ordered in (texts, texts[::-1]):
        server = Authorizer([rule for text in ordered for rule in rules_of(policy(text))], default=default)
        client = Authorizer(server.rules, default=default)
        assert [each.allows(*question.split()) for each in (server, client)] == [allowed, allowed]


def test_a_stored_deny_rule_survives_reparsing_of_the_policy_text():
    stored = Policy("p", "p", "", 'Operator = "deny"\noperator = "write"', [Rule("operator", "", False, "deny")])
    assert not Authorizer(rules_of(stored), default=True).allows("operator:read")


async def test_each_stored_policy_with_a_capitalized_access_level_is_named_in_a_warning(caplog):
    consensus = LocalConsensus(SystemClock(), "n", "", "")
    texts = {
        "named": 'key "a" { policy = "Deny" }',
        "unnamed": 'acl = "Write"',
        "plain": 'key "Deny" { policy = "deny" }',
    }
    for name, text in texts.items():
        consensus.apply(AclSet(policy(text, name)))
    await AclDuties(consensus, SystemClock(), logging.getLogger("test"), "").warn_of_capitals()
    assert [record.pairs["policy"] for record in caplog.records] == ["named", "unnamed"]
