"""Connections share the time slices by the time that they have used. Work moves a clock that otherwise stands still."""

import asyncio
from functools import partial
from random import Random

import pytest

from pyconsul.system.time_slices import EARLY_STEPS, SLICE_SECONDS, SerialSlices, TimeSlices
from tests.support.set_clock import SetClock

CHEAP_SECONDS, EXPENSIVE_SECONDS = 0.00005, 0.004


class Port:
    def __init__(self, kind):
        self.clock = SetClock(0.0)
        self.slices = TimeSlices(self.clock)
        self.connect = partial(kind, self.clock, self.slices)
        self.is_open = True
        self.tasks = []

    def flood(self, seconds, *, in_large_steps=False):
        """A connection that always has work. Returns a list that gets the duration of each step."""
        connection, steps = self.connect(), []

        def step():
            self.clock.now += seconds
            steps.append(seconds)

        def request():
            step()
            if self.is_open:
                asyncio.get_running_loop().call_soon(connection.later, request)

        async def long_response():
            while self.is_open:
                await connection.next()
                step()

        if in_large_steps:
            self.tasks.append(asyncio.create_task(connection.charged(long_response())))
        else:
            connection.later(request)
        return steps

    async def run_for(self, seconds):
        end = self.clock.now + seconds
        while self.clock.now < end:
            await asyncio.sleep(0)

    async def latency(self, connection):
        began, served = self.clock.now, asyncio.get_running_loop().create_future()
        connection.later(lambda: served.set_result(self.clock.now))
        return await served - began


@pytest.fixture(params=[TimeSlices, SerialSlices])
async def port(request):
    yield (port := Port(request.param))
    port.is_open = False
    await asyncio.gather(*port.tasks)


@pytest.mark.parametrize("in_large_steps", [False, True])
@pytest.mark.parametrize("connections", [10, 100])
async def test_a_quiet_connection_does_not_wait_behind_a_flood(port, connections, in_large_steps):
    for _ in range(connections):
        port.flood(EXPENSIVE_SECONDS, in_large_steps=in_large_steps)
    await port.run_for(4 * connections * EXPENSIVE_SECONDS)
    quiet = port.connect()
    for _ in range(20):
        assert await port.latency(quiet) <= 2 * SLICE_SECONDS
        assert await port.latency(port.connect()) <= 2 * SLICE_SECONDS
        await port.run_for(0.03)


@pytest.mark.gate
@pytest.mark.parametrize("seconds", [0.00015, 0.00025, 0.0005, 0.001])
async def test_quiet_connection_is_answered_within_one_time_slice_during_a_flood(port, seconds):
    for _ in range(64):
        port.flood(seconds)
    await port.run_for(2)
    quiet, loop = port.connect(), asyncio.get_running_loop()
    for _ in range(20):
        began, sent = port.clock.now, loop.create_future()
        quiet.later(partial(loop.call_soon, lambda sent=sent: sent.set_result(port.clock.now)))
        assert await sent - began <= SLICE_SECONDS + seconds
        await port.run_for(0.03)


async def test_cheap_requests_that_each_end_their_time_slice_early_do_not_delay_a_quiet_connection(port):
    def request(connection):
        connection.end()
        port.clock.now += CHEAP_SECONDS
        if port.is_open:
            asyncio.get_running_loop().call_soon(port.slices.later_for, connection, partial(request, connection))

    for _ in range(64):
        request(port.connect())
    await port.run_for(0.5)
    assert await port.latency(port.connect()) <= 3 * CHEAP_SECONDS


async def test_short_responses_on_new_connections_do_not_starve_a_long_response(port):
    async def short_lists():
        while port.is_open:
            connection = port.connect()
            for _ in range(EARLY_STEPS):
                await connection.next()
                port.clock.now += 0.0005

    port.tasks += [asyncio.create_task(short_lists()) for _ in range(50)]
    steps = port.flood(0.0005, in_large_steps=True)
    await port.run_for(0.5)
    steps.clear()
    await port.run_for(2)
    assert sum(steps) >= 2 / 51 / 5, "a fifth of an equal share"


async def test_short_response_does_not_wait_behind_long_responses(port):
    for _ in range(50):
        port.flood(0.001, in_large_steps=True)
    quiet = port.connect()
    for _ in range(3):
        await port.run_for(1)
        began = port.clock.now
        for _ in range(EARLY_STEPS):
            await quiet.next()
        assert port.clock.now - began <= EARLY_STEPS * 0.003


async def test_busy_connections_get_equal_time_whatever_their_requests_cost(port):
    floods = [port.flood(seconds) for seconds in (0.001, 0.002, 0.004) * 10]
    await port.run_for(6)
    assert [sum(steps) for steps in floods] == pytest.approx([0.2] * 30, rel=0.25)


@pytest.mark.parametrize("in_large_steps", [False, True])
async def test_cheap_requests_do_not_starve_expensive_ones(port, in_large_steps):
    for _ in range(300):
        port.flood(CHEAP_SECONDS)
    steps = port.flood(EXPENSIVE_SECONDS, in_large_steps=in_large_steps)
    await port.run_for(0.2)
    steps.clear()
    await port.run_for(0.2)
    assert len(steps) >= 5


async def test_one_slow_step_does_not_delay_the_next_request_of_its_connection(port):
    for _ in range(50):
        port.flood(EXPENSIVE_SECONDS)
    await port.run_for(1)
    unlucky = port.connect()
    unlucky.charge(0.5)
    assert await port.latency(unlucky) <= 2 * SLICE_SECONDS


@pytest.mark.parametrize("seed", range(10))
async def test_all_work_of_a_connection_runs_once_and_in_order(port, seed):
    random, queues = Random(seed), [port.slices]
    for _ in range(8):
        queues.append(random.choice(queues).child())
    given, done = ({queue: [] for queue in queues} for _ in range(2))

    def work(queue, number):
        port.clock.now += random.choice((CHEAP_SECONDS, EXPENSIVE_SECONDS, 0.02))
        done[queue].append(number)

    for number in range(300):
        queue = random.choice(queues)
        given[queue].append(number)
        queue.later(lambda queue=queue, number=number: work(queue, number))
        random.choice((TimeSlices.hold, TimeSlices.release, TimeSlices.release))(random.choice(queues))
        if random.random() < 0.2:
            port.tasks.append(asyncio.create_task(queue.next()))
            await asyncio.sleep(0)
    for queue in queues:
        queue.release()
    for _ in range(1000):
        await asyncio.sleep(0)
    assert done == given
    assert all(task.done() for task in port.tasks)
