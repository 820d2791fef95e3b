"""Requests through a client agent with ACLs stay at their budgets (docs/design/testing.md, "Budgets of requests").

All that the client agent and three servers run in pyconsul/ counts. A single request shares no message and no sync with
others, so its budget is mostly that of Raft and of the connections.
"""

import asyncio
import logging
from functools import partial

import pytest

from tests.kit.deployment import AGENT, deployed
from tests.unit.costs.budget import check_budget, counting

pytestmark = [pytest.mark.gate, pytest.mark.virtual_time]

WATCHERS = 32
WARM_UP_ROUNDS = 12
ROUNDS = 25
"""The cheapest counts. Timers, such as Raft's tick, fall into many of the others."""
QUIET_SECONDS = 0.004
"""Until the followers have applied a write."""


@pytest.fixture
async def deployment(tmp_path, monkeypatch, caplog):
    caplog.set_level(logging.INFO, "agent.http")  # at the level DEBUG, each request is logged
    async with deployed(tmp_path, monkeypatch) as made:
        yield made


async def wake(deployment, watchers):
    """The wait is short, because long ones share their timers at random."""
    index = await deployment.get()
    target = f"/v1/kv/app/0?index={index}&wait=1s"
    blocked = asyncio.gather(*(deployment.ask("GET", target, connection=each) for each in watchers))
    await asyncio.sleep(2 * QUIET_SECONDS)
    await deployment.put()
    assert all(entry["ModifyIndex"] > index for (entry,) in await blocked)


@pytest.mark.parametrize(
    ("kind", "role"),
    [("get", "leader"), ("get", "follower"), ("put", "leader"), ("put", "follower"), ("woken_query", "leader")],
)
async def test_the_instructions_of_a_forwarded_request_match_its_budget(deployment, kind, role):
    deployment.use(role)
    watchers = [await deployment.connect(AGENT) for _ in range(WATCHERS if kind == "woken_query" else 0)]
    run_round = partial(wake, deployment, watchers) if watchers else getattr(deployment, kind)
    for _ in range(WARM_UP_ROUNDS):
        await run_round()
    costs = []
    for _ in range(ROUNDS):
        await asyncio.sleep(QUIET_SECONDS)
        with counting() as cost:
            await run_round()
            await asyncio.sleep(QUIET_SECONDS)
        costs.append(cost)
    cost = min(costs, key=lambda each: (each.calls.total(), each.instructions.total())).per_request(len(watchers) or 1)
    check_budget(f"forwarded_{kind}_{role}", cost)
