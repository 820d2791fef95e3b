"""What subscriptions cost, by counts; when they resume; and when they end."""

from typing import Any

import pytest

from pyconsul.acl.resolver import Resolver
from pyconsul.api.feed import event_encoder, publisher
from pyconsul.model.acl import Token
from pyconsul.model.catalog import Check, Node, Service
from pyconsul.rpc.wire.grpc_status import ABORTED, UNKNOWN
from pyconsul.server.tokens import TokenResolver
from pyconsul.state.acl import TOKENS
from pyconsul.state.changes import feed
from pyconsul.state.changes.topics import ServiceHealth
from pyconsul.state.fsm.commands import AclDelete, AclSet, Register
from pyconsul.telemetry.names import FEED_ENCODED, FEED_FILTERED, FEED_RESUMED, FEED_SNAPSHOTS, SUBSCRIPTIONS
from tests.support.feed_subscribers import Agent, FeedServer, set_policy, through_primary
from tests.unit.api.stream.reader import until

READ_WEB = 'node_prefix "" { policy = "read" } service "web" { policy = "read" }'


@pytest.fixture(autouse=True)
def _no_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(publisher, "PAUSE_SECONDS_MAX", 0)
    monkeypatch.setattr(publisher, "TICK_SECONDS", 0.001)


def register(server: FeedServer, node: int, port: int = 1) -> None:
    server.apply(Register(Node("", f"n{node}", "10.0.0.1", "dc1"), Service("", "web", "web", port=port)))


def grant(server: FeedServer, secret: str, rules: str = READ_WEB, **more: Any) -> None:
    server.apply(set_policy(secret, rules))
    server.apply(AclSet(Token(f"of-{secret}", secret, policies=[secret], **more)))


async def following(server: FeedServer, secret: str = "t") -> Agent:
    agent = Agent("web", secret).subscribe(server)
    await server.settle()
    return agent


@pytest.mark.access_control
@pytest.mark.parametrize(
    ("own_rule", "scopes"), [('node "n%d" { policy = "write" }', 1), ('service "s%d" { policy = "read" }', 30)]
)
async def test_subscribers_share_encoded_events_and_equivalent_tokens_share_acl_filtering(
    own_rule: str, scopes: int
) -> None:
    server = FeedServer()
    for number in range(30):
        register(server, number)
        grant(server, f"t{number}", f"{READ_WEB} {own_rule % number}")
    agents = [await following(server, f"t{number}") for number in range(30) for _ in range(2)]
    assert [server.count(each) for each in (FEED_SNAPSHOTS, FEED_ENCODED, FEED_FILTERED)] == [1, 30, 30 * scopes]
    assert len({id(agent.writes[0]) for agent in agents}) == 1
    assert server.metrics.gauges[SUBSCRIPTIONS, ()] == 60
    register(server, 0, port=2)
    await server.settle()
    assert [server.count(each) for each in (FEED_ENCODED, FEED_FILTERED)] == [31, 31 * scopes]
    assert len({id(agent.writes[-1]) for agent in agents}) == 1
    assert agents[-1].view == await server.plain_read(agents[-1])


@pytest.mark.parametrize("instances", [10, 600])
async def test_a_change_to_one_instance_rereads_and_encodes_only_that_instance(
    instances: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    server = FeedServer()
    grant(server, "t")
    for number in range(instances):
        register(server, number)
    agent, reads, read = await following(server), [], ServiceHealth.read
    monkeypatch.setattr(ServiceHealth, "read", lambda source, key: reads.append(key) or read(source, key))
    register(server, 3, port=2)
    await server.settle()
    assert reads == [("n3", "web")]
    assert server.count(FEED_ENCODED) == server.count(FEED_FILTERED) == instances + 1
    assert agent.view == await server.plain_read(agent)


async def test_the_cache_of_encoded_events_does_not_grow_once_its_entries_expire(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(event_encoder, "KEEP_SECONDS", 0)
    server, sizes = FeedServer(None), set()
    register(server, 1)
    agent = await following(server, "")
    for port in range(2, 9):
        register(server, 1, port)
        await server.settle()
        sizes.add(server.publisher.encoder.size)
    assert max(sizes) < 2 * min(sizes)
    assert agent.view == await server.plain_read(agent)


async def test_large_snapshots_and_events_are_encoded_in_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    server, node = FeedServer(None), Node("", "n", "10.0.0.1", "dc1")
    for number in range(100):
        server.apply(Register(node, Service("", f"web{number}", "web")))
    steps, serve = [], publisher.Subscription.serve

    def counted(subscription: publisher.Subscription) -> None:
        before = server.count(FEED_ENCODED)
        serve(subscription)
        steps.append(server.count(FEED_ENCODED) - before)

    monkeypatch.setattr(publisher.Subscription, "serve", counted)
    agents = [Agent("web").subscribe(server) for _ in range(3)]
    await server.settle()
    server.apply(Register(node, None, [Check("", "c", "c")]))
    await server.settle()
    assert (sum(steps), max(steps)) == (200, event_encoder.ENCODINGS_PER_STEP)
    assert all([agent.view == await server.plain_read(agent) for agent in agents])


async def test_a_lagging_subscriber_catches_up_in_one_write_and_a_stalled_one_is_aborted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(feed, "BUFFER_BYTES_MAX", 8 * feed.ITEM_BYTES)
    server = FeedServer(None)
    quick, behind, stuck = [await following(server) for _ in range(3)]
    behind.is_slow = stuck.is_slow = True
    for number in range(20):
        register(server, number)
        await server.settle()
        if number == 5:
            before = len(behind.writes)
            behind.drain()
            await server.settle()
            assert (len(behind.writes), len(behind.view)) == (before + 1, 6)
    assert (quick.status, behind.status, stuck.status) == (None, None, ABORTED)
    assert len(quick.view) == len(behind.view) == 20


async def test_the_first_change_is_sent_at_once_and_later_changes_wait_for_the_batch_delay(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(publisher, "PAUSE_SECONDS_MAX", 1000)
    monkeypatch.setattr(publisher, "PAUSE_SECONDS_PER_SUBSCRIBER", 1000)
    server = FeedServer(None)
    agent = await following(server)
    for number in range(3):
        register(server, number)
        await server.settle()
    assert len(agent.view) == 1, "the first change is sent at once"


@pytest.mark.access_control
@pytest.mark.parametrize("since", ["changes", "another token", "its policy", "hidden instances", "a restore", "lag"])
async def test_a_subscription_resumes_at_another_server_barring_lag_restore_acl_change_or_filtering(since: str) -> None:
    servers = first, second = FeedServer(), FeedServer()
    for server in servers:
        grant(server, "t", READ_WEB + (' node "n0" { policy = "deny" }' if since == "hidden instances" else ""))
        register(server, 0)
    if since == "lag":
        first.apply(set_policy("t", ""))
    agent = await following(first)
    await following(second)
    agent.disconnect()
    if since != "lag":
        register(second, 1)
    if since == "another token":
        grant(second, "other")
    elif since == "its policy":
        second.apply(set_policy("t", READ_WEB))
    elif since == "a restore":
        second.consensus.machine.restore(second.consensus.machine.snapshot())
    agent.subscribe(second)
    await second.settle()
    assert second.count(FEED_RESUMED) == (since in ("changes", "another token"))
    assert agent.view == await second.plain_read(agent)


@pytest.mark.access_control
@pytest.mark.parametrize("lenient", ["allow", "disabled"])
async def test_resubscribing_at_a_server_with_other_acl_settings_gives_the_instances_that_those_allow(
    lenient: str,
) -> None:
    def allowing(server: FeedServer, _: Resolver) -> Resolver:
        return TokenResolver(lambda: server.consensus.store, server.clock, "dc1", default=True)

    servers = denies, allows = FeedServer(), FeedServer(allowing if lenient == "allow" else None)
    for server in servers:
        grant(server, "t", "")
        register(server, 0)
    agent = await following(denies)
    for server, instances in ((allows, 1), (denies, 0)):
        agent.subscribe(server)
        await server.settle()
        assert len(agent.view) == instances


async def test_deleting_a_token_aborts_its_subscription_and_prevents_resuming() -> None:
    server = FeedServer()
    grant(server, "t")
    grant(server, "other")
    register(server, 0)
    agent, away, other = [await following(server, secret) for secret in ("t", "t", "other")]
    away.disconnect()
    writes = len(agent.writes)
    register(server, 1)
    server.apply(AclDelete(TOKENS, ["t"]))
    register(server, 2)
    away.subscribe(server)
    await server.settle()
    assert (agent.status, len(agent.writes)) == (ABORTED, writes)
    assert (away.status, away.view) == (UNKNOWN, {})
    assert (other.status, len(other.view)) == (None, 3)


@pytest.mark.access_control
@pytest.mark.parametrize("then", ["a change", "nothing"])
@pytest.mark.parametrize("how", ["expiry", "in the primary datacenter"])
async def test_token_expiry_or_revocation_in_the_primary_aborts_the_subscription(how: str, then: str) -> None:
    primary = FeedServer()
    server = (
        primary if how == "expiry" else FeedServer(lambda own, _: through_primary(own, primary.publisher.api.resolver))
    )
    grant(primary, "t", expires_ns=int((primary.clock.wall() + 3600) * 1e9))
    register(server, 0)
    agent = Agent("web", "t").subscribe(server)
    await until(lambda: agent.view)
    server.clock.offset_s += 60
    register(server, 1)
    await until(lambda: len(agent.view) == 2)
    writes = len(agent.writes)
    if how != "expiry":
        primary.apply(set_policy("t", ""))
    server.clock.offset_s += 3600
    if then == "a change":
        register(server, 2)
    await until(lambda: agent.status is not None)
    assert (agent.status, len(agent.writes)) == (ABORTED, writes)
