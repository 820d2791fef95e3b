"""Tokens, policies and roles: links, unique names and secrets, expiry."""

import pytest

from pyconsul.errors import ApplyError
from pyconsul.model.acl import AuthMethod, BindingRule, NodeIdentity, Policy, Role, ServiceIdentity, Token
from pyconsul.state.acl import AUTH_METHODS, BINDING_RULES, POLICIES, TOKENS, AclTables
from pyconsul.state.store import Store

MINUTE_NS = 60 * 10**9


@pytest.fixture
def acl() -> AclTables:
    return Store().acl


def test_an_updated_policy_keeps_its_create_index(acl: AclTables) -> None:
    acl.set(5, Policy("p", "one"))
    acl.set(7, Policy("p", "two"))
    assert acl.policies.get("p") == Policy("p", "two", create_index=5, modify_index=7)
    assert acl.index(POLICIES) == 7
    assert acl.index(TOKENS) == 1


def test_duplicate_policy_names_role_names_and_token_ids_are_refused(acl: AclTables) -> None:
    acl.set(5, Policy("p", "One"))
    acl.set(5, Role("r", "One"))
    acl.set(5, Token("a", "s"))
    for record, error in (
        (Policy("q", "one"), 'Invalid Policy: A Policy with Name "one" already exists'),
        (Role("q", "ONE"), 'Invalid Role: A Role with Name "ONE" already exists'),
        (Token("b", "s"), "Invalid Token: SecretID is already in use"),
        (Token("b", "a"), "Invalid Token: SecretID is already in use"),
        (Token("a", "t"), "Invalid Token: AccessorID is already in use"),
        (Token("s", "b"), "Invalid Token: AccessorID is already in use"),
    ):
        with pytest.raises(ApplyError) as refused:
            acl.set(6, record)
        assert str(refused.value) == error
    acl.set(6, Token("a", "s", "changed"))


def test_rights_come_from_policies_roles_and_identities(acl: AclTables) -> None:
    acl.set(1, Policy("p", "own"))
    acl.set(2, Policy("q", "of the role"))
    acl.set(3, Role("r", "r", policies=["q", "p", "gone"], nodes=[NodeIdentity("n", "dc1")]))
    token = Token("a", "s", policies=["p"], roles=["r", "gone"], services=[ServiceIdentity("web", ["dc2"])])
    own, service, role, node = acl.policies_of(token)
    assert (own.name, role.name) == ("own", "of the role")
    assert 'service "web-sidecar-proxy"' in service.text and service.datacenters == ["dc2"]
    assert 'node "n"' in node.text and node.datacenters == ["dc1"]


def test_expired_tokens_are_found_by_time(acl: AclTables) -> None:
    acl.set(1, Token("never", "1"))
    acl.set(1, Token("late", "2", expires_ns=90 * MINUTE_NS))
    acl.set(1, Token("soon", "3", expires_ns=10 * MINUTE_NS + 5))
    acl.set(1, Token("first", "4", expires_ns=2 * MINUTE_NS))
    assert [token.accessor for token in acl.expired(10 * MINUTE_NS)] == ["first"]
    assert [token.accessor for token in acl.expired(10 * MINUTE_NS + 5)] == ["first", "soon"]


def test_deleting_an_auth_method_deletes_its_binding_rules_and_tokens(acl: AclTables) -> None:
    with pytest.raises(ApplyError, match='No such auth method with name "ci"'):
        acl.set(1, BindingRule("b", "ci"))
    acl.set(1, AuthMethod("ci", "jwt"))
    acl.set(2, BindingRule("b", "ci"))
    acl.set(3, Token("a", "s", auth_method="ci"))
    acl.set(4, Token("b", "t"))
    acl.delete(9, AUTH_METHODS, ["ci"])
    assert [token.secret for token in acl.tokens.values()] == ["t"]
    assert not acl.binding_rules.values()
    assert acl.index(AUTH_METHODS) == acl.index(BINDING_RULES) == acl.index(TOKENS) == 9


def test_a_second_acl_bootstrap_succeeds_only_with_the_reset_index(acl: AclTables) -> None:
    acl.bootstrap(5, Token("a", "s"), 0)
    with pytest.raises(ApplyError, match=r"ACL bootstrap no longer allowed \(reset index: 5\)"):
        acl.bootstrap(6, Token("b", "t"), 0)
    acl.bootstrap(7, Token("b", "t"), 5)
    assert acl.bootstrap_index == 7
    assert len(acl.tokens) == 2


def test_dangling_policy_link_raises_the_token_read_index_only_on_policy_deletes(acl: AclTables) -> None:
    acl.set(5, Policy("gone", "gone"))
    acl.set(6, Token("a", "s", policies=["gone"]))
    acl.delete(7, POLICIES, ["gone"])
    acl.set(8, Policy("other", "other"))
    acl.set(9, Policy("other", "renamed"))
    assert acl.read_index(TOKENS) == acl.permissions_index("s") == 7
    acl.set(10, Policy("gone", "back"))
    acl.delete(10, POLICIES, ["gone"])
    acl.set(11, Policy("third", "third"))
    assert acl.read_index(TOKENS) == 10
