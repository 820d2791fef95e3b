"""What client agents know of tokens: from a server, for a while, and while none answers."""

import asyncio
import weakref

import pytest

from pyconsul.acl.resolver import LocalTokenError, ResolvedToken, UnknownTokenError
from pyconsul.errors import CallerError, NoLeaderError, NoServersError, PyconsulError
from pyconsul.model.acl import Rule
from pyconsul.rpc.forwarding.tokens import GRACE_SECONDS, RECHECK_SECONDS, RETRY, RemoteResolver, TokenRules
from pyconsul.telemetry.metrics import Metrics
from pyconsul.telemetry.names import ACL_CACHE_HIT, ACL_CACHE_MISS, ACL_RESOLVE
from tests.kit.virtual_time import elapsed, settle
from tests.support.set_clock import SetClock

pytestmark = pytest.mark.access_control

READS = TokenRules("some", [Rule("key", "a", False, "read")])
NOT_FOUND = TokenRules("", [])
DOWN_POLICIES = ["extend-cache", "async-cache", "deny", "allow"]


class TokenSource:
    """Answers with ``says``, or raises it. While ``is_responsive`` is cleared, lookups hang."""

    def __init__(self) -> None:
        self.says: TokenRules | PyconsulError = READS
        self.is_responsive = asyncio.Event()
        self.is_responsive.set()
        self.asked = 0
        self.clock = SetClock()
        self.metrics = Metrics()

    async def ask(self, secret: str) -> TokenRules:
        self.asked += 1
        self.clock.now += 0.002
        await self.is_responsive.wait()
        if isinstance(self.says, PyconsulError):
            raise self.says
        return self.says

    def tokens(self, down_policy: str = "extend-cache") -> RemoteResolver:
        return RemoteResolver(self.ask, self.clock, 30.0, down_policy, default=False, metrics=self.metrics)


async def resolved(tokens: RemoteResolver, secret: str = "secret") -> ResolvedToken:
    """As a request does it."""
    ask = tokens.prefetch(secret)
    if ask is not None:
        known: asyncio.Future[PyconsulError | None] = asyncio.get_running_loop().create_future()
        ask(known.set_result)
        error = await known
        if error is not None:
            raise error
    return tokens.resolve(secret)


async def assert_rejected(tokens: RemoteResolver) -> None:
    with pytest.raises(CallerError) as rejection:
        await resolved(tokens)
    assert rejection.value.status == 403


@pytest.mark.virtual_time
@pytest.mark.parametrize("down_policy", DOWN_POLICIES)
@pytest.mark.parametrize("rejection", [NOT_FOUND, LocalTokenError("dc1")])
@pytest.mark.parametrize("pause_seconds", [0.9, 10, 100])
async def test_a_rejected_token_works_within_a_second_after_the_servers_accept_it(
    down_policy: str, rejection: TokenRules | PyconsulError, pause_seconds: float
) -> None:
    server = TokenSource()
    server.says = rejection
    tokens = server.tokens(down_policy)
    await assert_rejected(tokens)
    server.says = READS
    server.clock.now += pause_seconds
    assert [each.accessor_id for each in await asyncio.gather(resolved(tokens), resolved(tokens))] == ["some"] * 2
    assert server.asked == 2


@pytest.mark.virtual_time
@pytest.mark.parametrize("down_policy", DOWN_POLICIES)
@pytest.mark.parametrize("later", [NOT_FOUND, NoServersError(), NoLeaderError(), CallerError("rate limit", 429)])
async def test_an_unknown_token_is_rejected_from_the_cache_with_at_most_two_server_lookups_a_second(
    down_policy: str, later: TokenRules | PyconsulError
) -> None:
    server = TokenSource()
    server.says = NOT_FOUND
    tokens = server.tokens(down_policy)
    await assert_rejected(tokens)
    server.says = later
    for _ in range(290):
        server.clock.now += 0.1
        await assert_rejected(tokens)
    assert server.asked <= 60
    assert elapsed() == 0


@pytest.mark.virtual_time
@pytest.mark.parametrize("down_policy", DOWN_POLICIES)
async def test_a_hanging_lookup_delays_the_rejection_of_a_wrong_token_only_briefly(down_policy: str) -> None:
    server = TokenSource()
    server.says = NOT_FOUND
    tokens = server.tokens(down_policy)
    await assert_rejected(tokens)
    server.is_responsive.clear()
    for _ in range(29):
        server.clock.now += 1
        await assert_rejected(tokens)
    assert elapsed() < 0.3
    server.says = READS
    server.is_responsive.set()
    await settle()
    assert (await resolved(tokens)).accessor_id == "some"
    assert server.asked == 2


@pytest.mark.parametrize("down_policy", ["allow", "extend-cache", "async-cache"])
async def test_a_server_rejection_replaces_cached_permissions_and_persists_in_an_outage(down_policy: str) -> None:
    server = TokenSource()
    tokens = server.tokens(down_policy)
    await resolved(tokens)
    for says in (LocalTokenError("dc1"), NoLeaderError()):
        server.says = says
        server.clock.now += 100
        asked = server.asked
        ask = tokens.prefetch("secret")
        if ask is not None:
            ask(lambda error: None)
        while server.asked == asked:
            await asyncio.sleep(0)
        with pytest.raises(CallerError, match="local token in datacenter"):
            await resolved(tokens)
        assert server.asked == asked + 1


@pytest.mark.parametrize("down_policy", ["extend-cache", "async-cache", "deny"])
@pytest.mark.parametrize(("default", "is_client"), [(True, True), (False, True), (True, False)])
async def test_during_an_outage_a_client_agent_gives_requests_without_a_token_the_default_policy(
    down_policy: str, default: bool, is_client: bool, caplog: pytest.LogCaptureFixture
) -> None:
    server = TokenSource()
    server.says = NoServersError()
    tokens = RemoteResolver(
        server.ask, server.clock, 30.0, down_policy, default=default, metrics=server.metrics, is_client_agent=is_client
    )
    is_allowed = is_client and default and down_policy != "deny"
    for _ in range(3):
        assert (await resolved(tokens, "")).allows("key:read", "b") == is_allowed
        server.clock.now += 100
    assert caplog.text.count("requests without a token get the default policy") == is_allowed
    assert not (await resolved(tokens, "made up")).allows("key:read", "b")
    server.says = TokenRules("anonymous", [])
    assert (await resolved(tokens, "")).accessor_id == "anonymous"


async def test_a_resolved_token_is_cached_for_its_ttl() -> None:
    server = TokenSource()
    tokens = server.tokens()
    first, second = await asyncio.gather(resolved(tokens), resolved(tokens))
    assert first is second and first.accessor_id == "some"
    assert first.allows("key:read", "a") and not first.allows("key:read", "b")
    number, total_ms = server.metrics.sample(ACL_RESOLVE).totals
    assert number == 2 and total_ms == pytest.approx(4.0)
    server.says = NOT_FOUND
    server.clock.now += 29
    assert await resolved(tokens) is first and server.asked == 1
    assert (server.metrics.count(ACL_CACHE_HIT).total, server.metrics.count(ACL_CACHE_MISS).total) == (1, 2)
    server.clock.now += 2
    with pytest.raises(UnknownTokenError):
        await resolved(tokens)


@pytest.mark.parametrize(
    ("policy", "known", "unknown"),
    [("extend-cache", True, False), ("async-cache", True, False), ("deny", False, False), ("allow", True, True)],
)
async def test_the_acl_down_policy_decides_permissions_when_there_is_no_server_or_no_leader(
    policy: str, known: bool, unknown: bool
) -> None:
    server = TokenSource()
    tokens = server.tokens(policy)
    await resolved(tokens)
    server.clock.now += 31
    for error in (NoLeaderError(), NoServersError()):
        server.says = error
        server.clock.now += RETRY.first_seconds
        assert (await resolved(tokens)).allows("key:read", "a") is known
        assert (await resolved(tokens, f"never seen {error}")).allows("key:read", "a") is unknown
    await tokens.stop()


@pytest.mark.parametrize("policy", ["extend-cache", "async-cache", "deny"])
async def test_a_token_denied_during_a_server_outage_works_as_soon_as_the_outage_ends(policy: str) -> None:
    server = TokenSource()
    tokens = server.tokens(policy)
    for says in (NoServersError(), NoLeaderError(), READS):
        server.says = says
        assert (await resolved(tokens)).allows("key:read", "a") is (says is READS)


@pytest.mark.virtual_time
async def test_only_the_first_request_with_an_unresolved_token_waits_long_during_an_outage() -> None:
    async def ask(secret: str) -> TokenRules:
        await asyncio.sleep(7)
        raise NoLeaderError

    tokens = RemoteResolver(ask, SetClock(), 30.0, "extend-cache", default=False, metrics=Metrics())
    for _ in range(11):
        assert not (await resolved(tokens)).allows("key:read", "a")
    assert elapsed() < 7.1 + 10 * RECHECK_SECONDS
    await tokens.stop()


async def test_after_one_failed_refresh_a_cached_token_is_used_without_waiting() -> None:
    server = TokenSource()
    tokens = server.tokens()
    await resolved(tokens)
    server.says = NoLeaderError()
    server.clock.now += 31
    assert tokens.prefetch("secret") is not None
    await resolved(tokens)
    await resolved(tokens, "new")
    server.clock.now += RETRY.first_seconds
    assert tokens.prefetch("new") is not None, "it may be good"
    assert tokens.prefetch("secret") is None and tokens.resolve("secret").allows("key:read", "a")
    server.says = NOT_FOUND
    while server.asked < 4:
        await asyncio.sleep(0)
    with pytest.raises(UnknownTokenError):
        tokens.resolve("secret")
    await tokens.stop()


async def test_unknown_secrets_do_not_evict_cached_tokens(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyconsul.rpc.forwarding.tokens.CACHE_ENTRIES_MAX", 8)
    server = TokenSource()
    tokens = server.tokens()
    for number in range(9):
        await resolved(tokens, f"token {number}")
    server.says = NoLeaderError()
    server.clock.now += 31
    for number in range(20):
        await resolved(tokens, f"guessed {number}")
    assert [(await resolved(tokens, f"token {number}")).allows("key:read", "a") for number in range(9)] == [
        number > 1 for number in range(9)
    ]


async def test_an_expired_cache_entry_is_revalidated_before_use_after_the_grace_period() -> None:
    server = TokenSource()
    tokens = server.tokens()
    await resolved(tokens)
    server.says = NoLeaderError()
    server.clock.now += 31
    await resolved(tokens)
    server.says = NOT_FOUND
    server.clock.now += RETRY.first_seconds + GRACE_SECONDS
    with pytest.raises(UnknownTokenError):
        await resolved(tokens)


@pytest.mark.parametrize("policy", ["extend-cache", "async-cache"])
async def test_a_token_expires_although_no_server_answers(policy: str) -> None:
    server = TokenSource()
    server.says = TokenRules("some", READS.rules, expires=150.0)
    tokens = server.tokens(policy)
    await resolved(tokens)
    server.says = NoLeaderError()
    server.clock.now = 140.0
    await resolved(tokens)
    server.clock.now = 150.0
    with pytest.raises(UnknownTokenError):
        await resolved(tokens)
    await tokens.stop()


async def test_an_oversized_secret_is_rejected_without_a_server_lookup() -> None:
    server = TokenSource()
    with pytest.raises(UnknownTokenError):
        await resolved(server.tokens(), "x" * 1_000_000)
    assert not server.asked


async def test_a_management_token_keeps_all_permissions_at_a_client_agent() -> None:
    server = TokenSource()
    server.says = TokenRules("manager", None)
    assert (await resolved(server.tokens())).allows("acl:write")


async def test_a_servers_token_resolution_error_is_raised_to_the_caller() -> None:
    server = TokenSource()
    server.says = CallerError("Cannot resolve root ACL", 500)
    with pytest.raises(CallerError, match="root"):
        await resolved(server.tokens(), "allow")


async def test_tokens_with_the_same_rules_share_an_authorizer_until_the_rules_of_one_change() -> None:
    source = TokenSource()
    tokens = source.tokens()
    first = await resolved(tokens, "first")
    source.says = TokenRules("other", [Rule("key", "a", False, "read")])
    second = await resolved(tokens, "second")
    assert second.authorizer is first.authorizer
    assert (first.accessor_id, second.accessor_id) == ("some", "other")

    source.clock.now += 31
    source.says = TokenRules("other", [Rule("key", "a", False, "deny")])
    assert not (await resolved(tokens, "second")).allows("key:read", "a")
    source.says = NoServersError()
    assert (await resolved(tokens, "first")).allows("key:read", "a")


async def test_an_authorizer_is_freed_when_no_cached_token_has_its_rules() -> None:
    source = TokenSource()
    tokens = source.tokens()
    authorizer = weakref.ref((await resolved(tokens)).authorizer)
    assert authorizer() is not None
    source.clock.now += 31
    source.says = NOT_FOUND
    await assert_rejected(tokens)
    assert authorizer() is None


async def idle_for(server: TokenSource, seconds: int) -> None:
    for _ in range(seconds):
        server.clock.now += 1
        await asyncio.sleep(1)


@pytest.mark.virtual_time
@pytest.mark.parametrize("down_policy", ["extend-cache", "async-cache"])
@pytest.mark.parametrize("rejection", [NOT_FOUND, LocalTokenError("dc1")])
async def test_an_unused_token_that_was_deleted_long_before_an_outage_stays_rejected(down_policy, rejection):
    server = TokenSource()
    tokens = server.tokens(down_policy)
    await resolved(tokens)
    server.says = rejection
    await idle_for(server, 301)
    server.says = NoServersError()
    await idle_for(server, 600)
    await assert_rejected(tokens)


@pytest.mark.virtual_time
async def test_an_unused_token_has_its_latest_permissions_in_an_outage():
    server = TokenSource()
    tokens = server.tokens()
    await resolved(tokens)
    server.says = TokenRules("some", [Rule("key", "b", False, "read")])
    await idle_for(server, 301)
    server.says = NoServersError()
    await idle_for(server, 600)
    token = await resolved(tokens)
    assert [token.allows("key:read", key) for key in "ab"] == [False, True]


@pytest.mark.virtual_time
@pytest.mark.parametrize("idle_lookup", [READS, NoServersError()])
async def test_the_lookup_of_an_unused_token_does_not_replace_that_of_its_next_request(idle_lookup):
    server = TokenSource()
    tokens = server.tokens()
    await resolved(tokens)
    server.says = idle_lookup
    await idle_for(server, 301)
    assert server.asked == 2
    server.says = NOT_FOUND
    await assert_rejected(tokens)


@pytest.mark.virtual_time
@pytest.mark.parametrize(("is_client_agent", "lookups"), [(True, 4), (False, 50)])
async def test_only_a_client_agent_looks_up_no_more_than_one_unused_token_per_ttl(is_client_agent, lookups):
    server = TokenSource()
    tokens = RemoteResolver(
        server.ask,
        server.clock,
        30.0,
        "extend-cache",
        default=False,
        metrics=Metrics(),
        is_client_agent=is_client_agent,
    )
    for number in range(50):
        await resolved(tokens, str(number))
    await idle_for(server, 400)
    assert server.asked == 50 + lookups
