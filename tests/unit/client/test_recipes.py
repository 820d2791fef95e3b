"""Locks and recipes through outages, on virtual time."""

import asyncio

import pytest

import pyconsul
from pyconsul import Answer
from pyconsul.client import txn
from tests.kit.memory import MemoryAgent
from tests.kit.virtual_time import block, elapsed, until
from tests.unit.client.memory_transport import MemoryTransport, in_background
from tests.unit.client.scripted_responses import REFUSED

pytestmark = pytest.mark.virtual_time

TEXTS = [b"No cluster leader", b"No known Consul servers", b"Missing node registration", b"rpc error making call: EOF"]
both_ways = pytest.mark.parametrize("has_streams", [True, False], ids=["stream", "blocking queries"])


@pytest.fixture
async def agent():
    return MemoryAgent()


@pytest.fixture
def link(agent):
    return MemoryTransport(agent)


@pytest.fixture
def other(agent):
    """A client without faults."""
    return MemoryTransport(agent).client


async def outage(link, seconds, fault=REFUSED):
    link.fault = fault
    await asyncio.sleep(seconds)
    link.fault = None


class Candidate:
    def __init__(self, client, stops_in_seconds=0):
        self.terms, self.began, self.ended = [], [], []
        self.campaign = in_background(client.election("leader").campaign(self._work))
        self._stops_in_seconds = stops_in_seconds

    async def _work(self, leadership):
        self.terms.append(leadership)
        self.began.append(elapsed())
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(self._stops_in_seconds)
            self.ended.append(elapsed())

    async def elected(self, times=1, seconds=60):
        await until(lambda: len(self.terms) == times, "the election", seconds)


# Locks


@pytest.mark.parametrize("fault", [REFUSED, *(Answer(500, {}, text) for text in TEXTS)])
@pytest.mark.parametrize("make", [lambda client: client.lock("a"), lambda client: client.semaphore("a", 1)])
async def test_acquire_without_a_timeout_succeeds_despite_long_outages(link, other, fault, make):
    lock = make(link.client)
    async with make(other):
        waiting = asyncio.create_task(lock.acquire())
        await outage(link, 100, fault)
        await until(lambda: lock.session)
        await outage(link, 100, fault)
    assert await waiting and lock.held
    await lock.release()


async def test_acquire_with_a_timeout_raises_request_error_if_an_outage_lasts_longer(link):
    link.fault = REFUSED
    with pytest.raises(pyconsul.RequestError):
        await link.client.lock("a").acquire(100)
    assert 98 < elapsed() < 116


@pytest.mark.consensus
async def test_a_waiter_replaces_a_session_that_was_invalidated_unnoticed(link, other):
    lock = link.client.lock("a")
    await lock.prepare()
    await other.request("PUT", f"/v1/session/destroy/{lock.session}")
    async with lock:
        assert lock.held and elapsed() < 1


async def test_invalid_session_ttl_fails_the_acquire_without_retries(other):
    with pytest.raises(pyconsul.StatusError, match="Invalid Session TTL"):
        await asyncio.wait_for(other.lock("a", ttl_s=1).acquire(), 1)


@pytest.mark.consensus
async def test_a_lock_whose_session_has_no_ttl_is_held_until_it_is_released_or_lost(other):
    async with other.lock("a", ttl_s=0) as lock:
        await asyncio.sleep(100)
        assert lock.held and not await other.lock("a").acquire(0)
    await lock.acquire(0)
    assert lock.held
    await other.request("PUT", f"/v1/session/destroy/{lock.session}")
    await until(lambda: not lock.held)
    await lock.release()


# Elections


async def test_leader_work_is_cancelled_12_s_after_the_last_successful_renewal_was_sent(link):
    one = Candidate(link.client)
    async with one.campaign:
        await one.elected()
        link.delay_seconds = 4
        await asyncio.sleep(62)
        assert not one.ended
        link.delay_seconds = 1000
        renewed = max(at for at, path in link.sent if "renew" in path)
        await until(lambda: one.ended)
        assert one.ended == [pytest.approx(renewed + 12, abs=0.01)]


async def test_a_leader_that_misses_the_invalidation_of_its_session_stops_before_the_next_begins(link, other):
    one, two = Candidate(link.client), Candidate(other)
    async with one.campaign:
        await one.elected()
        link.fault = REFUSED
        await other.request("PUT", f"/v1/session/destroy/{(await other.kv.entry('leader')).session}")
        async with two.campaign:
            await two.elected()
            assert one.ended[0] < two.began[0]


async def test_leadership_is_not_held_right_after_a_process_pause_past_its_deadline(other):
    one = Candidate(other)
    async with one.campaign:
        await one.elected()
        block(13)
        assert not one.terms[0].held


async def test_next_leader_begins_only_when_the_work_of_a_cancelled_leader_has_stopped(link, other):
    one, two = Candidate(link.client, stops_in_seconds=40), Candidate(other)
    async with one.campaign as task:
        await one.elected()
        task.cancel()
        async with two.campaign:
            await two.elected()
            assert 0 <= two.began[0] - one.ended[0] < 1


@pytest.mark.consensus
async def test_fencing_tokens_grow_across_a_lost_response_an_outage_and_a_deletion(link, other):
    one = Candidate(link.client)
    link.loses = "acquire"
    async with one.campaign:
        await one.elected(seconds=1)
        await outage(link, 20)
        await one.elected(2, seconds=3)  # it has released the key of its former session
        await other.kv.delete("leader")
        await one.elected(3)
        assert one.terms[0].token < one.terms[1].token < one.terms[2].token
        assert [term.held for term in one.terms] == [False, False, True]


async def test_exception_in_the_leaders_work_ends_the_campaign_unless_it_is_an_outage_error(other):
    errors = [REFUSED, KeyError("a bug")]

    async def work(_):
        raise errors.pop(0)

    election = other.election("leader", "me")
    with pytest.raises(KeyError):
        await election.campaign(work)
    assert await election.leader() is None


async def test_failed_fencing_check_ends_the_term_and_other_txn_errors_end_the_campaign(link, other):
    async def work(leadership):
        if await other.kv.cas("first", "", 0):
            link.delay_seconds = 0.1  # it has not noticed yet
            await other.kv.delete("leader")
        await other.transaction([txn.check("leader", leadership.token)])
        await other.transaction([txn.check("missing", 1)])

    with pytest.raises(pyconsul.TransactionError, match="missing"):
        await link.client.election("leader").campaign(work)


# Registrations and keys


async def test_externally_deregistered_service_is_reregistered_with_its_last_reported_status(link, other):
    async with link.client.services.registered("web") as registration:
        await registration.report("warning")
        await other.services.deregister("web")
        await outage(link, 100)
        await asyncio.sleep(100)
        assert [each.status for each in await other.services.find("web", passing=False)] == ["warning"]
    assert await other.services.find("web", passing=False) == []


async def test_service_registration_survives_403_from_an_agent_without_servers(link, other, monkeypatch):
    async def without_servers(call):
        return Answer(403, {}, b"Permission denied") if "/agent/" in call.path else Answer(500, {}, TEXTS[1])

    async with link.client.services.registered("web") as registration:
        monkeypatch.setattr(link, "request", without_servers)
        await registration.wait(100)
        monkeypatch.undo()
        await registration.wait(2)
        assert await other.services.find("web")


async def test_an_ephemeral_key_expires_in_an_outage_and_comes_back(link, other):
    async with link.client.ephemeral_key("a", "1") as key:
        with pytest.raises(pyconsul.NotAcquired):
            await other.ephemeral_key("a", timeout_s=1).__aenter__()
        await outage(link, 100)
        assert not key.held and await other.kv.get("a") is None
        await until(lambda: key.held, seconds=2)
        assert await other.kv.get("a") == b"1"
    assert await other.kv.get("a") is None


@pytest.mark.parametrize("seconds", [20, 100], ids=["the session survives", "the session expires"])
async def test_ephemeral_key_is_restored_after_an_outage_with_its_last_written_value(link, other, seconds):
    async with link.client.ephemeral_key("a", "starting") as key:
        await other.kv.put("a", "ready")
        await asyncio.sleep(1)
        await outage(link, seconds)
        await until(lambda: key.held)
        assert await other.kv.get("a") == b"ready"
    assert await other.kv.get("a") is None


async def test_ephemeral_key_waits_for_a_held_rewritten_key_but_conflicts_with_a_plain_key(other):
    async with other.ephemeral_key("a"):
        await other.kv.put("a", "ready")
        with pytest.raises(pyconsul.NotAcquired):
            await other.ephemeral_key("a", timeout_s=1).__aenter__()
        with pytest.raises(pyconsul.ConflictError):
            await other.lock("a").acquire(1)
    await other.kv.put("a", "somebody's data")
    with pytest.raises(pyconsul.ConflictError):
        await other.ephemeral_key("a").__aenter__()


async def test_a_key_held_by_a_session_with_delete_behavior_is_deleted_when_the_session_ends(other):
    async with other.session(delete=True) as one, other.session() as two:
        assert await one.put("a", "1") and not await two.put("a", "2")
        assert await other.kv.get("a") == b"1"
    assert await other.kv.get("a") is None


# Views


@both_ways
async def test_an_idle_kv_view_stays_under_20_s_stale_and_logs_no_warning(link, has_streams, caplog):
    link.has_streams = has_streams
    async with link.client.kv_view("") as view:
        for _ in range(1000):
            await asyncio.sleep(1)
            assert view.staleness_s < 20
    assert not caplog.records


@both_ways
@pytest.mark.parametrize("fault", [{"fault": REFUSED}, {"delay_seconds": 20}], ids=["outage", "backlog"])
async def test_kv_view_never_understates_its_staleness_and_catches_up_after_an_outage_or_delay(
    link, other, has_streams, fault
):
    link.has_streams = has_streams
    written = {}
    async with link.client.kv_view("") as view:
        before = view.value
        vars(link).update(fault)
        for key in map(str, range(40)):
            await other.kv.put(key, "")
            written[key] = elapsed()
            await asyncio.sleep(7)
            assert {key for key, at in written.items() if elapsed() - at > view.staleness_s} <= set(view.value)
        link.fault, link.delay_seconds = None, 0
        await until(lambda: set(view.value) == set(written) and view.staleness_s < 20)
        assert not before and not view.rollbacks


@both_ways
async def test_kv_view_yields_the_new_keys_and_reports_a_rollback_after_the_cluster_is_rebuilt(
    link, other, has_streams, caplog
):
    link.has_streams = has_streams
    for key in "abc":
        await other.kv.put(key, "")
    async with link.client.kv_view("") as view:
        link.agent = MemoryAgent()
        await link.agent.ask("PUT", "/v1/kv/new")
        values = view.watch()
        assert set(await anext(values)) == set("abc")
        await outage(link, 20)
        assert set(await anext(values)) == {"new"}
        assert view.rollbacks == 1 and "back in time" in caplog.text
    assert [each async for each in values] == []


async def test_kv_view_falls_back_to_blocking_queries_when_the_stream_endpoint_disappears(link, other):
    async with link.client.kv_view("") as view:
        link.has_streams = False
        await outage(link, 20)
        await other.kv.put("a", "")
        await until(lambda: "a" in view.value)


# Permanent errors


async def within(recipe):
    async with recipe:
        await recipe.wait()


@pytest.mark.access_control
@both_ways
@pytest.mark.parametrize(
    "use",
    [
        lambda client: within(client.kv_view("")),
        lambda client: within(client.service_view("web")),
        lambda client: within(client.ephemeral_key("a")),
        lambda client: within(client.services.registered("web")),
        lambda client: client.election("a").campaign(lambda leadership: leadership.sleep()),
    ],
)
async def test_a_deleted_token_raises_permission_denied_in_running_and_new_high_level_helpers(agent, has_streams, use):
    await agent.with_acls()
    rules = [f'{kind}_prefix "" {{ policy = "write" }}' for kind in ("key", "session", "service", "node")]
    token = await agent.create_token("\n".join(rules))
    client = MemoryTransport(agent, token["SecretID"], has_streams).client
    running = asyncio.create_task(use(client))
    await asyncio.sleep(30)
    assert not running.done()
    await agent.ask("DELETE", f"/v1/acl/token/{token['AccessorID']}")
    for attempt in (running, use(client)):
        with pytest.raises(pyconsul.PermissionDenied):
            await asyncio.wait_for(attempt, 20)
