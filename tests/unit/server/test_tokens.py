"""Tokens as a server resolves them: every change holds for the next request."""

from random import Random

import pytest

from pyconsul.acl.resolver import ANONYMOUS_ID, LocalTokenError, UnknownTokenError
from pyconsul.acl.rules import parse_rules
from pyconsul.errors import CallerError
from pyconsul.model.acl import Policy, Role, Rule, Token
from pyconsul.server.tokens import TokenResolver, forwarded_secret, policies_in
from pyconsul.state.acl import POLICIES, TOKENS
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import AclBootstrap, AclDelete, AclSet
from pyconsul.state.store import Store
from pyconsul.telemetry.metrics import Metrics
from pyconsul.telemetry.names import ACL_RESOLVE
from tests.support.set_clock import SetClock
from tests.support.steps import steps_of


class AclState:
    def __init__(self, *, default: bool = False) -> None:
        self.machine = StateMachine(Store())
        self.clock = SetClock(1000.0)
        self.metrics = Metrics()
        self.resolver = TokenResolver(
            lambda: self.machine.store, self.clock, "dc1", default=default, metrics=self.metrics
        )

    def apply(self, command: AclSet | AclDelete | AclBootstrap) -> None:
        self.machine.apply(self.machine.applied_index + 1, command)

    def policy(self, text: str, datacenters: list[str] | None = None) -> None:
        self.apply(AclSet(Policy("p", "p", "", text, parse_rules(text), datacenters or [])))

    def may(self, secret: str, right: str, name: str = "a") -> bool:
        return self.resolver.resolve(secret).allows(right, name)


@pytest.fixture
def server() -> AclState:
    made = AclState()
    made.policy('key "a" { policy = "write" }')
    made.apply(AclSet(Role("r", "r", policies=["p"])))
    made.apply(AclSet(Token("t", "secret", roles=["r"])))
    return made


def test_policy_and_token_changes_apply_to_the_next_request(server: AclState) -> None:
    assert server.may("secret", "key:write")
    server.policy('key "a" { policy = "read" }')
    assert not server.may("secret", "key:write")
    assert server.may("secret", "key:read")
    server.apply(AclDelete(POLICIES, ["p"]))
    assert not server.may("secret", "key:read")
    server.apply(AclDelete(TOKENS, ["secret"]))
    with pytest.raises(UnknownTokenError, match=r"must be bootstrapped.*: ACL not found$"):
        server.resolver.resolve("secret")
    server.apply(AclBootstrap(Token("m", "first")))
    with pytest.raises(UnknownTokenError, match=r"^ACL not found$"):
        server.resolver.resolve("secret")


def test_a_policy_that_an_earlier_version_misread_no_longer_grants_access(server: AclState) -> None:
    """It took ``acl = "Write"`` for full rights."""
    server.apply(AclSet(Policy("p", "p", "", 'acl = "Write"', [Rule("acl", "", False, "write")])))
    assert not server.may("secret", "acl:write")


def test_each_token_resolution_adds_a_sample_to_the_acl_resolve_metric(server: AclState) -> None:
    for secret in ("secret", "secret", ""):
        server.resolver.resolve(secret)
    with pytest.raises(UnknownTokenError):
        server.resolver.resolve("nobody's")
    assert server.metrics.sample(ACL_RESOLVE).totals[0] == 4


def test_tokens_are_resolved_from_a_replaced_state_at_once(server: AclState) -> None:
    assert server.may("secret", "key:write")
    snapshot = b"".join(StateMachine(Store()).snapshot())
    server.machine.restore([snapshot])
    with pytest.raises(UnknownTokenError):
        server.resolver.resolve("secret")
    server.machine = StateMachine(Store())
    server.apply(AclSet(Token("u", "secret")))
    assert server.resolver.resolve("secret").accessor_id == "u"


def test_a_restored_policys_rules_apply_although_its_index_equals_that_of_the_old_policy(server: AclState) -> None:
    other = AclState()
    other.policy('key "a" { policy = "deny" }')
    other.apply(AclSet(Token("t", "secret", policies=["p"])))
    assert server.may("secret", "key:read")
    server.machine.restore(list(other.machine.snapshot()))
    assert not server.may("secret", "key:read")


def test_a_local_token_is_valid_only_in_its_datacenter(server: AclState) -> None:
    local = Token("l", "local", local=True)
    server.apply(AclSet(local))
    server.apply(AclSet(Token("e", "expired", local=True, expires_ns=1)))
    secrets = ("local", "secret", "expired", "unknown")
    assert [forwarded_secret(server.resolver, each) for each in secrets] == ["", *secrets[1:]]
    assert policies_in("dc1", local, "dc1", []) == []
    with pytest.raises(LocalTokenError, match='This is a local token in datacenter "dc1"'):
        policies_in("dc2", local, "dc1", [])


def test_an_expired_token_is_unknown(server: AclState) -> None:
    server.apply(AclSet(Token("e", "short", expires_ns=1060 * 10**9)))
    assert server.resolver.resolve("short").accessor_id == "e"
    server.clock.now = 1060.0
    with pytest.raises(UnknownTokenError):
        server.resolver.resolve("short")


def test_a_request_without_a_token_uses_the_anonymous_token(server: AclState) -> None:
    assert server.resolver.resolve("").accessor_id == ANONYMOUS_ID
    assert not server.may("", "key:read")
    server.apply(AclSet(Token(ANONYMOUS_ID, "anonymous", policies=["p"])))
    assert server.may("", "key:read")
    assert AclState(default=True).may("", "key:write")


def test_a_policy_scoped_to_another_datacenter_grants_nothing(server: AclState) -> None:
    server.policy('key "a" { policy = "write" }', datacenters=["dc2"])
    assert not server.may("secret", "key:write")


@pytest.mark.parametrize("secret", ["allow", "deny", "manage"])
def test_the_names_of_root_acls_are_refused_as_tokens(server: AclState, secret: str) -> None:
    with pytest.raises(CallerError, match="Cannot resolve root ACL"):
        server.resolver.resolve(secret)


def test_a_request_costs_the_same_however_many_tokens_and_policies_there_are(server: AclState) -> None:
    def cost() -> int:
        resolver = TokenResolver(lambda: server.machine.store, server.clock, "dc1", default=False)
        return steps_of(lambda: resolver.resolve("secret").allows("key:write", "a"))

    before = cost()
    for number in range(1000):
        server.apply(AclSet(Policy(f"p{number}", f"p{number}", "", "", parse_rules('key "b" { policy = "read" }'))))
        server.apply(AclSet(Token(f"t{number}", f"s{number}", policies=[f"p{number}"])))
    assert server.may("secret", "key:write") and cost() <= before + 10


def test_writing_a_token_leaves_the_others_cached(server: AclState) -> None:
    resolved = server.resolver.resolve("secret")
    server.apply(AclSet(Token("u", "other")))
    assert server.resolver.resolve("secret") is resolved


@pytest.mark.access_control
@pytest.mark.parametrize("seed", range(5))
def test_cached_tokens_equal_fresh_ones_after_random_changes(server: AclState, seed: int) -> None:
    random, secrets = Random(seed), ["secret", "a", "b", "anonymous"]

    def seen(resolver: TokenResolver, secret: str) -> object:
        try:
            found = resolver.resolve(secret)
        except UnknownTokenError:
            return None
        return found.accessor_id, found.name, found.authorizer.rules

    server.apply(AclDelete(TOKENS, ["secret"]))
    for _ in range(200):
        for _ in range(random.choice([1, 1, 2, 8])):
            secret, links = random.choice(secrets), random.sample(["p"], random.randrange(2))
            text = f'key "a" {{ policy = "{random.choice(["read", "write"])}" }}'
            server.apply(random.choice([
                *[AclSet(Token(secret, secret, str(random.random()), policies=links, roles=["r"]))] * 6,
                *[AclDelete(TOKENS, [secret])] * 3,
                AclSet(Policy("p", "p", "", text, parse_rules(text))),
                AclSet(Role("r", "r", policies=links)),
            ]))  # fmt: skip
        fresh = TokenResolver(lambda: server.machine.store, server.clock, "dc1", default=False)
        for secret in random.sample([*secrets, ""], 3):
            assert seen(server.resolver, secret) == seen(fresh, secret)
