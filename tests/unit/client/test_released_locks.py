"""A released lock leaves no key, and ``once_per`` records only a job that has succeeded."""

import asyncio

import pytest

import pyconsul
from pyconsul import testing
from pyconsul.testing.config import agent_config
from tests.kit.memory import MemoryAgent
from tests.unit.client.memory_transport import MemoryTransport

pytestmark = pytest.mark.consensus


@pytest.mark.virtual_time
@pytest.mark.parametrize("blocked", [[], ["/v1/txn"]])
async def test_a_released_lock_leaves_no_key_and_no_lock_delay_and_its_index_rises(blocked):
    client = MemoryTransport(MemoryAgent(agent_config(http_config={"block_endpoints": blocked}))).client
    indexes = []
    for _ in range(2):
        async with client.lock("order", timeout_s=0), client.semaphore("pool", 2, timeout_s=0):
            indexes.append((await client.kv.entry("order")).modify_index)
        assert await client.kv.keys() == []
    assert indexes[0] < indexes[1]


@pytest.mark.virtual_time
async def test_a_semaphore_keeps_its_list_while_another_holder_remains():
    client = MemoryTransport(MemoryAgent()).client
    async with client.semaphore("pool", 2) as remaining:
        async with client.semaphore("pool", 2):
            pass
        await asyncio.sleep(1)
        assert remaining.held and "pool/.lock" in await client.kv.keys()


@pytest.mark.virtual_time
async def test_the_release_of_a_broken_lock_leaves_the_next_holder_alone():
    client = MemoryTransport(MemoryAgent()).client
    first, second = client.lock("order"), client.lock("order")
    await first.acquire()
    await client.kv.delete("order")
    await second.acquire()
    await first.release()
    assert (await client.kv.entry("order")).session == second.session
    await second.release()


@pytest.fixture
def address():
    with testing.server() as server:
        yield server.address


def test_once_per_runs_a_job_once_under_its_lock(client):
    held = []
    assert [client.once_per("job", 3600, lambda lock: held.append(lock.held)) for _ in range(2)] == [True, False]
    assert held == [True] and client.kv.keys() == ["job/.done"]


async def is_never_awaited(lock):
    raise AssertionError


@pytest.mark.parametrize(
    ("work", "error"),
    [
        (lambda lock: 1 / 0, ZeroDivisionError),
        (is_never_awaited, TypeError),
        (lambda lock: (yield), TypeError),
        (lambda lock: lock.release(), pyconsul.ClientError),
    ],
    ids=["raises", "is async", "is a generator", "loses the lock"],
)
def test_once_per_does_not_record_a_job_that_has_failed(client, work, error):
    with pytest.raises(error):
        client.once_per("job", 3600, work)
    assert client.kv.keys() == []


@pytest.mark.parametrize(("prefix", "period_s"), [("", 60), ("/", 60), ("job", 0)])
def test_once_per_refuses_an_empty_prefix_or_period(client, prefix, period_s):
    with pytest.raises(ValueError, match="once_per needs"):
        client.once_per(prefix, period_s, print)
