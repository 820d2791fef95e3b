"""What a leader does for access control: it can be interrupted anywhere, and goes on where another one stopped."""

import logging

import pytest

from pyconsul.acl.builtin import BUILT_IN, MANAGEMENT_ID
from pyconsul.acl.resolver import ANONYMOUS_ID
from pyconsul.model.acl import Policy, Token
from pyconsul.server.leadership.acl_duties import AclDuties
from pyconsul.server.tokens import TokenResolver
from pyconsul.state.acl import TOKENS
from pyconsul.state.fsm.commands import AclBootstrap, AclDelete, AclSet
from pyconsul.testing.local_backend import LocalConsensus
from tests.support.set_clock import SetClock

DAY = 24 * 3600.0
NOW = 1_700_000_000.0
SECRET = "11111111-2222-3333-4444-555555555555"


@pytest.fixture
async def consensus() -> LocalConsensus:
    return LocalConsensus(SetClock(NOW), "n", "", "")


def leader(consensus: LocalConsensus, secret: str = SECRET) -> AclDuties:
    return AclDuties(consensus, SetClock(NOW), logging.getLogger("test"), secret)


def may_manage(consensus: LocalConsensus, secret: str) -> bool:
    resolver = TokenResolver(lambda: consensus.store, SetClock(NOW), "dc1", default=False)
    return resolver.resolve(secret).allows("acl:write")


async def test_missing_built_in_acl_records_are_created_once(consensus: LocalConsensus) -> None:
    await leader(consensus).begin()
    acl, index = consensus.store.acl, consensus.machine.applied_index
    assert acl.policies.values() == [consensus.store.acl.policies.get(policy.id) for policy in BUILT_IN]
    assert may_manage(consensus, SECRET)
    assert not may_manage(consensus, "")
    assert acl.token(ANONYMOUS_ID) is not None
    assert acl.bootstrap_index > 0
    await leader(consensus).begin()
    assert consensus.machine.applied_index == index


@pytest.mark.parametrize("done", range(5))
async def test_the_next_leader_completes_an_interrupted_acl_setup(consensus: LocalConsensus, done: int) -> None:
    whole = LocalConsensus(SetClock(NOW), "n", "", "")
    await leader(whole).begin()
    acl = whole.store.acl
    first = [
        AclSet(BUILT_IN[0]),
        AclSet(BUILT_IN[1]),
        AclBootstrap(acl.tokens.get(SECRET) or Token("", "")),
        AclSet(Token(ANONYMOUS_ID, "anonymous")),
    ]
    for command in first[:done]:
        consensus.apply(command)
    await leader(consensus).begin()
    assert len(consensus.store.acl.tokens) == 2
    assert len(consensus.store.acl.policies) == 2
    assert may_manage(consensus, SECRET)


async def test_a_new_initial_management_token_works_after_the_old_token_was_deleted(consensus: LocalConsensus) -> None:
    await leader(consensus).begin()
    consensus.apply(AclDelete(TOKENS, [SECRET]))
    other = "99999999-2222-3333-4444-555555555555"
    await leader(consensus, other).begin()
    assert may_manage(consensus, other)


async def test_a_deleted_initial_token_is_never_made_again(consensus: LocalConsensus) -> None:
    other = "99999999-2222-3333-4444-555555555555"
    for secret in (SECRET, other):
        await leader(consensus, secret).begin()
        assert may_manage(consensus, secret)
        consensus.apply(AclDelete(TOKENS, [secret]))
    for secret in (SECRET, other):
        await leader(consensus, secret).begin()
        assert secret not in consensus.store.acl.tokens


async def test_a_new_leader_leaves_the_built_in_policy_of_an_older_consul_unchanged(consensus: LocalConsensus) -> None:
    """A secondary datacenter of that version would refuse other rules, and then replicate no policy at all."""
    consensus.apply(AclSet(Policy(MANAGEMENT_ID, "renamed", "mine", 'acl = "write"')))
    before = consensus.store.acl.policies.get(MANAGEMENT_ID)
    await leader(consensus).begin()
    assert consensus.store.acl.policies.get(MANAGEMENT_ID) == before
    assert may_manage(consensus, SECRET)


async def test_tokens_are_deleted_an_hour_after_they_expire(consensus: LocalConsensus) -> None:
    """A clock that is wrong at the start, and set soon after, costs nobody a token."""
    clock, wall = SetClock(NOW), SetClock(NOW)
    clock.wall = lambda: wall.now  # type: ignore[method-assign]
    for at in range(2500):
        consensus.apply(AclSet(Token(f"gone-{at}", f"s-{at}", expires_ns=int(wall.now * 1e9) - at)))
    consensus.apply(AclSet(Token("stays", "s", expires_ns=int(wall.now * 1e9) + 1)))
    work = AclDuties(consensus, clock, logging.getLogger("test"), SECRET)
    wall.now += DAY
    await work.delete_expired()
    wall.now -= DAY
    clock.now += 1
    await work.delete_expired()
    clock.now += 3598
    await work.delete_expired()
    assert len(consensus.store.acl.tokens.values()) == 2501
    clock.now += 1
    await work.delete_expired()
    assert [token.accessor for token in consensus.store.acl.tokens.values()] == ["stays"]
