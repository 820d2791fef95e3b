"""Locks and recipes under cancellation, by asyncio and by AnyIO, and their cleanup in an outage."""

import asyncio
import logging
import threading
from contextlib import AsyncExitStack

import anyio
import pytest

import pyconsul
from pyconsul.client import txn
from pyconsul.client.requests import CLEANUP_S, HURRIED_S
from tests.kit.memory import MemoryAgent
from tests.kit.virtual_time import elapsed, until
from tests.unit.client.memory_transport import MemoryTransport, in_background
from tests.unit.client.scripted_responses import REFUSED

pytestmark = pytest.mark.virtual_time

BLOCKS = {
    "lock": lambda client: client.lock("a"),
    "semaphore": lambda client: client.semaphore("a", 1),
    "session": lambda client: client.session(),
    "ephemeral key": lambda client: client.ephemeral_key("a"),
    "registration": lambda client: client.services.registered("a"),
}


def delay_sending(link):
    """As while connecting, a cancellation keeps a request from being executed."""
    request = link.request

    async def delayed(call):
        await asyncio.sleep(0.2)
        return await request(call)

    link.request = delayed


@pytest.fixture
async def link():
    return MemoryTransport(MemoryAgent())


@pytest.fixture
def other(link):
    return MemoryTransport(link.agent).client


async def use(client, kind, entered):
    async def stay(*_):
        entered.set()
        await asyncio.Event().wait()

    if kind == "campaign":
        await client.election("a").campaign(stay)
    async with BLOCKS[kind](client):
        await stay()


async def assert_nothing_is_left(client, kind):
    assert (await client.request("GET", "/v1/session/list")).json() == []
    assert (await client.request("GET", "/v1/agent/services")).json() == {}
    if kind in ("lock", "campaign"):
        assert await client.lock("a").acquire(0), "a lock-delay is running"


@pytest.mark.parametrize("kind", [*BLOCKS, "campaign"])
async def test_repeatedly_cancelled_task_leaves_no_session_lock_or_service(link, other, kind):
    entered = asyncio.Event()
    task = asyncio.create_task(use(link.client, kind, entered))
    await entered.wait()
    delay_sending(link)
    while task.cancel():
        await asyncio.sleep(0.01)
    assert task.cancelled()
    await assert_nothing_is_left(other, kind)


@pytest.mark.parametrize("turns", [0, 1, 2, 3, 5, 8, 0.1, 0.3], ids="{} turns or seconds later".format)
@pytest.mark.parametrize("kind", [*BLOCKS, "campaign"])
async def test_cleanup_completes_even_if_all_tasks_are_cancelled_during_it(link, other, kind, turns, caplog):
    entered, before = asyncio.Event(), asyncio.all_tasks()
    task = asyncio.create_task(use(link.client, kind, entered))
    await entered.wait()
    await asyncio.sleep(1)
    delay_sending(link)
    task.cancel()
    for seconds in [0] * turns if isinstance(turns, int) else [turns]:
        await asyncio.sleep(seconds)
    for each in asyncio.all_tasks() - before:
        each.cancel()
    await asyncio.wait([task])
    await assert_nothing_is_left(other, kind)
    assert "TTL" not in caplog.text


@pytest.mark.parametrize("kind", [*BLOCKS, "campaign"])
async def test_cancelled_anyio_scope_cleans_up_without_a_busy_loop(link, other, kind):
    entered = asyncio.Event()
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(use, link.client, kind, entered)
        await entered.wait()
        delay_sending(link)  # virtual time would stand still while AnyIO cancels in every turn
        tasks.cancel_scope.cancel()
    await assert_nothing_is_left(other, kind)


@pytest.mark.parametrize("kind", ["lock", "campaign", "registration"])
async def test_cancellation_while_acquiring_leaves_no_session_lock_or_service(link, other, kind):
    link.delay_seconds = 1
    async with in_background(use(link.client, kind, asyncio.Event())):
        while not (await other.request("GET", "/v1/agent/services")).json() and not await other.kv.entry("a"):
            await asyncio.sleep(0.1)
    await assert_nothing_is_left(other, kind)


async def test_a_cancellation_waits_only_a_bounded_time_for_a_cleanup(link, caplog):
    lock = link.client.lock("a")
    await lock.acquire()
    link.fault = REFUSED
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(lock.release(), 1)
    assert elapsed() == pytest.approx(1 + CLEANUP_S)
    assert "The cleanup of a cancelled task is left to a TTL" in caplog.text
    assert not lock.held and not lock.session


async def test_cleanup_of_several_keys_and_services_takes_about_one_timeout_when_requests_hang(link, monkeypatch):
    async def hang(call):
        await asyncio.sleep(call.timeout_s)
        raise pyconsul.RequestError("no answer", sent=True)

    async with AsyncExitStack() as stack:
        for name in "ab":
            await stack.enter_async_context(link.client.ephemeral_key(name))
            await stack.enter_async_context(link.client.services.registered(name))
        monkeypatch.setattr(link, "request", hang)
    assert elapsed() == pytest.approx(CLEANUP_S + 3 * HURRIED_S)


@pytest.mark.parametrize("stranger", [None, KeyError("of the work"), pyconsul.PermissionDenied(403, b"of the work")])
async def test_campaign_survives_an_exception_group_only_if_all_its_errors_are_recoverable(other, stranger, caplog):
    terms = []

    async def work(leadership):
        terms.append(leadership)
        if len(terms) > 1:
            await leadership.sleep()
        await other.kv.put("a", "a write that outdates the token", flags=(await other.kv.entry("a")).flags)
        with pytest.raises(pyconsul.TransactionError) as fenced:
            await other.transaction([txn.check("a", leadership.token)])
        raise ExceptionGroup("", [REFUSED, ExceptionGroup("", [fenced.value, *filter(None, [stranger])])])

    if stranger is None:
        async with in_background(other.election("a").campaign(work)):
            await until(lambda: len(terms) == 2)
    else:
        with pytest.raises(ExceptionGroup):
            await other.election("a").campaign(work)
        assert "The campaign for a has failed for good" in caplog.text and "of the work" in caplog.text


async def test_cancelled_campaign_and_closed_view_are_logged(other, caplog):
    caplog.set_level(logging.INFO, "pyconsul")
    async with in_background(other.election("a").campaign(pyconsul.AsyncLeadership.sleep)), other.kv_view("a"):
        pass
    assert (
        "The campaign for a is cancelled" in caplog.text and "The view of /v1/kv/a ends with its block" in caplog.text
    )


@pytest.mark.parametrize("cancels_all", [False, True], ids=["its task", "all tasks, as asyncio.run does"])
async def test_a_cancelled_leader_keeps_its_session_until_its_thread_has_ended(
    link, other, cancels_all, monkeypatch, caplog
):
    loop, before = asyncio.get_running_loop(), asyncio.all_tasks()
    thread = loop.create_future()  # a real one would stop the virtual time
    monkeypatch.setattr(loop, "run_in_executor", lambda _, call: (call(), thread)[1])
    campaign = asyncio.create_task(link.client.election("a", "first").campaign(lambda term: term.to_thread(int)))
    await asyncio.sleep(1)
    for task in asyncio.all_tasks() - before if cancels_all else [campaign]:
        task.cancel()
    for _ in range(60):
        await asyncio.sleep(10)
        assert campaign.cancel() and (await other.election("a").leader()).name == "first"
    thread.set_exception(KeyError("of the thread"))
    await asyncio.wait([campaign])
    assert campaign.cancelled() and "KeyError('of the thread')" in caplog.text
    await assert_nothing_is_left(other, "campaign")


async def test_leadership_to_thread_calls_the_function_with_its_arguments_in_another_thread(other, monkeypatch):
    monkeypatch.setattr(other._requests.transport, "now", asyncio.get_running_loop().time)  # for other threads, too

    def step(leadership, *, name):
        return leadership.token > 0, name, threading.current_thread() is threading.main_thread()

    async def work(leadership):
        raise LookupError(*await leadership.to_thread(step, leadership, name="a"))

    with pytest.raises(LookupError) as raised:
        await other.election("a").campaign(work)
    assert raised.value.args == (True, "a", False)


@pytest.fixture
async def queue(monkeypatch):
    """The calls that wait for a thread of the executor, each with its future."""
    loop, calls = asyncio.get_running_loop(), []

    def submit(_, call):
        calls.append((call, loop.create_future()))
        return calls[-1][1]

    monkeypatch.setattr(loop, "run_in_executor", submit)
    return calls


@pytest.mark.parametrize("ending", ["call", "campaign", "term"])
async def test_blocking_work_that_is_queued_at_a_cancellation_or_the_end_of_its_term_never_begins(other, queue, ending):
    begun, terms, calls = [], [], []

    async def work(leadership):
        terms.append(leadership)
        calls.append(asyncio.create_task(leadership.to_thread(begun.append, 1)))  # which outlives the work
        await asyncio.Event().wait()

    campaign = asyncio.create_task(other.election("a").campaign(work))
    await until(lambda: queue)
    {"call": calls[0].cancel, "campaign": campaign.cancel, "term": terms[0].end}[ending]()
    await until(calls[0].cancelled)
    queue[0][0]()
    campaign.cancel()
    await until(campaign.cancelled)  # although the executor is still busy
    with pytest.raises(asyncio.CancelledError):
        await terms[0].to_thread(begun.append, 2)
    assert begun == []


async def test_to_thread_work_does_not_start_if_the_session_has_expired_unnoticed(other, queue):
    begun = []

    async def work(leadership):
        if queue:
            raise LookupError("the next term")
        async with asyncio.TaskGroup() as group:
            group.create_task(leadership.to_thread(begun.append, "the call"))
            await until(lambda: queue)
            leadership._candidacy._session._alive_until = 0  # as after a pause of the process
            call, future = queue[0]
            future.set_result(call())
        begun.append("what follows it")

    with pytest.raises(LookupError):
        await other.election("a").campaign(work)
    assert begun == []


@pytest.mark.parametrize("caller", ["cleanup", "fan-out"])
async def test_to_thread_after_leadership_ends_warns_once_unless_the_call_was_scheduled_before_the_end(
    other, queue, caplog, caller
):
    terms = []

    async def work(leadership):
        terms.append(leadership)
        if caller == "fan-out":
            calls = asyncio.gather(leadership.to_thread(print), leadership.to_thread(print))
            leadership.end()
            await calls
        try:
            await asyncio.Event().wait()
        finally:
            try:
                await leadership.to_thread(print)
            finally:
                await leadership.to_thread(print)

    campaign = asyncio.create_task(other.election("a").campaign(work))
    await until(lambda: terms)
    campaign.cancel()
    await until(campaign.cancelled)
    warnings = [line for line in caplog.messages if "run print" in line and "use asyncio.to_thread" in line]
    assert len(queue) == 2 and len(warnings) == (caller == "cleanup")
