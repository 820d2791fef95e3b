"""How long locks and sessions keep trying while their agent is down, on virtual time."""

import asyncio
from contextlib import AsyncExitStack

import pytest

import pyconsul
from pyconsul.client.pool import _is_vital
from pyconsul.client.requests import CLEANUP_S, HURRIED_S
from tests.kit.memory import MemoryAgent
from tests.kit.virtual_time import elapsed
from tests.unit.client.memory_transport import MemoryTransport, in_background
from tests.unit.client.scripted_responses import REFUSED

pytestmark = pytest.mark.virtual_time

RETRY_S = 15
BLOCKS = {
    "lock": lambda client, **more: client.lock("a", **more),
    "semaphore": lambda client, **more: client.semaphore("a", 1, **more),
    "session": lambda client, **more: client.session(**more),
}
each_block = pytest.mark.parametrize("kind", BLOCKS)
each_lock = pytest.mark.parametrize("kind", ["lock", "semaphore"])


class Interruption(BaseException):
    """Stands for KeyboardInterrupt, which would end the event loop of the test."""


@pytest.fixture
async def link():
    return MemoryTransport(MemoryAgent())


@pytest.fixture
def other(link):
    return MemoryTransport(link.agent).client


def outage(link, seconds):
    link.fault = REFUSED
    asyncio.get_running_loop().call_later(seconds, setattr, link, "fault", None)


def hang(link):
    async def request(call):
        await asyncio.sleep(call.timeout_s)
        raise pyconsul.RequestError("no answer", sent=True)

    link.request = request


@each_lock
@pytest.mark.parametrize("has_session", [False, True], ids=["without a session", "with a session"])
@pytest.mark.parametrize("timeout_s", [0, 5, 40])
async def test_acquire_in_an_outage_raises_request_error_after_the_longer_of_timeout_s_and_retry_s(
    link, kind, has_session, timeout_s
):
    lock = BLOCKS[kind](link.client)
    if has_session:
        await lock.prepare()
    link.fault = REFUSED
    with pytest.raises(pyconsul.RequestError):
        await lock.acquire(timeout_s)
    assert elapsed() == pytest.approx(max(timeout_s, RETRY_S), abs=0.01)


@each_lock
async def test_acquire_raises_after_retry_s_if_only_its_writes_are_refused(link, kind):
    request = link.request

    async def refuse_writes(call):
        is_write = call.method == "PUT" and call.path.startswith("/v1/kv/")
        return pyconsul.Answer(429, {}, b"rate limit exceeded") if is_write else await request(call)

    link.request = refuse_writes
    with pytest.raises(pyconsul.StatusError, match="rate limit"):
        await BLOCKS[kind](link.client).acquire(20)
    assert elapsed() == pytest.approx(20, abs=0.01)


async def test_lock_prepare_creates_its_session_despite_an_outage_shorter_than_retry_s(link):
    outage(link, 12)
    lock = link.client.lock("a")
    await lock.prepare()
    assert lock.session


@each_block
@pytest.mark.parametrize("fails", [lambda link: outage(link, 100), hang], ids=["refused", "hung"])
@pytest.mark.parametrize("interruption", [Interruption, asyncio.CancelledError])
async def test_interrupted_lock_or_session_gives_up_cleanup_after_about_5_s_of_outage(link, kind, fails, interruption):
    with pytest.raises(interruption):
        async with BLOCKS[kind](link.client):
            fails(link)
            raise interruption
    assert elapsed() < CLEANUP_S + HURRIED_S + 0.01


async def test_outer_lock_gets_its_full_cleanup_time_after_an_inner_lock_has_given_up(link, other):
    with pytest.raises(Interruption):
        async with link.client.lock("a"), link.client.lock("b"):
            outage(link, 8)
            raise Interruption
    assert await other.lock("a").acquire(0)


@each_lock
async def test_a_cancelled_wait_for_a_lock_ends_within_five_seconds_in_an_outage(link, other, kind):
    async with BLOCKS[kind](other):
        waiter = asyncio.create_task(BLOCKS[kind](link.client).acquire())
        await asyncio.sleep(1)
        link.fault = REFUSED
        waiter.cancel()
        await asyncio.wait([waiter])
        assert elapsed() < 1 + CLEANUP_S + 0.01


@each_block
@pytest.mark.parametrize(
    ("raised", "ttl_s", "outage_seconds"),
    [
        pytest.param(None, 15, 12, id="normal end"),
        pytest.param(KeyError, 15, 12, id="error"),
        pytest.param(Interruption, 15, 3, id="interruption in a brief outage"),
        pytest.param(Interruption, 0, 12, id="interruption of a session without a TTL"),
    ],
)
async def test_lock_and_session_cleanup_is_retried_through_a_short_outage(
    link, other, kind, raised, ttl_s, outage_seconds
):
    async with AsyncExitStack() as stack:
        if raised:
            stack.enter_context(pytest.raises(raised))
        async with BLOCKS[kind](link.client, ttl_s=ttl_s):
            outage(link, outage_seconds)
            if raised:
                raise raised
    assert (await other.request("GET", "/v1/session/list")).json() == []
    assert kind == "session" or await BLOCKS[kind](other).acquire(0), "a lock-delay is running"


async def test_interrupted_lock_has_one_cleanup_deadline_for_its_release_and_session_destroy(link):
    request = link.request

    async def release_slowly_and_hang(call):
        await asyncio.sleep(4 if call.releases else call.timeout_s)
        if not call.releases:
            raise pyconsul.RequestError("no answer", sent=True)
        return await request(call)

    with pytest.raises(Interruption):
        async with link.client.lock("a"):
            link.request = release_slowly_and_hang
            raise Interruption
    assert elapsed() == pytest.approx(CLEANUP_S, abs=0.01)


@pytest.mark.parametrize("kind", ["lock", "semaphore", "term"])
async def test_a_lock_is_released_over_the_reserved_connection_while_all_other_requests_get_429(link, other, kind):
    request = link.request

    async def only_on_the_spare(call):
        return await request(call) if _is_vital(call) else pyconsul.Answer(429, {}, b"")

    async def work(_):
        link.request = only_on_the_spare

    if kind == "term":
        async with in_background(link.client.election("a").campaign(work)):
            await asyncio.sleep(3)
            assert link.request is only_on_the_spare and await other.election("a").leader() is None
    else:
        async with BLOCKS[kind](link.client):
            await work(None)
        assert await BLOCKS[kind](other).acquire(0)
