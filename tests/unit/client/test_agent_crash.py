"""What becomes of a lock or semaphore when its holder outlives its agent."""

import json

import pytest

import pyconsul
from pyconsul.client import locks
from tests.kit.memory import MemoryAgent
from tests.unit.client.memory_transport import MemoryTransport
from tests.unit.client.scripted_responses import REFUSED

pytestmark = [pytest.mark.virtual_time, pytest.mark.consensus]


@pytest.fixture
async def link():
    return MemoryTransport(MemoryAgent())


async def set_health(agent, status):
    """Sets the check ``serfHealth`` of the agent's node, as the leader does when gossip reports a change."""
    (node,) = await MemoryTransport(agent).client.nodes()
    check = {"CheckID": "serfHealth", "Name": "Serf Health Status", "Status": status}
    body = json.dumps({"Node": node, "SkipNodeUpdate": True, "Check": check}).encode()
    assert (await agent.fetch("PUT", "/v1/catalog/register", body)).status == 200


@pytest.mark.parametrize("ttl_s", [10, 15, 16, 60])
@pytest.mark.parametrize("kind", ["lock", "command_lock", "semaphore"])
async def test_holder_learns_of_its_loss_before_the_next_holder_gets_in(link, kind, ttl_s):
    arguments = ("a", 1) if kind == "semaphore" else ("a",)
    clients = link.client, MemoryTransport(link.agent).client
    first, second = (getattr(client, kind)(*arguments, ttl_s=ttl_s) for client in clients)
    await first.acquire()
    link.fault = REFUSED
    await set_health(link.agent, "critical")
    await set_health(link.agent, "passing")  # The second contender's session needs the same node.
    assert await second.acquire(2 * ttl_s + 20)
    assert not first.held
    await second.release()


async def test_semaphore_of_the_lock_command_admits_no_next_holder_while_the_holders_agent_hangs(link):
    """The command gives up after a few errors, but an agent that hangs returns none until the requests time out."""
    clients = link.client, MemoryTransport(link.agent).client
    first, second = (pyconsul.AsyncSemaphore(client._requests, "a", 1, errors_max=3) for client in clients)
    await first.acquire()
    link.delay_seconds = 3600
    await set_health(link.agent, "critical")
    await set_health(link.agent, "passing")
    assert await second.acquire(50)
    assert not first.held
    await second.release()


@pytest.mark.parametrize(
    "make",
    [
        lambda client: client.lock("a"),
        lambda client: client.lock("a", ttl_s=0),
        lambda client: client.semaphore("a", 1, ttl_s=0),
        lambda client: client.ephemeral_key("a", ttl_s=60),
        lambda client: client.session(ttl_s=60),
        lambda client: pyconsul.AsyncLock(client._requests, "a", errors_max=3),
    ],
    ids=["default-lock", "lock-without-ttl", "semaphore-without-ttl", "ephemeral-key", "session", "lock-command"],
)
async def test_other_sessions_stay_bound_to_the_health_of_their_agent(link, make):
    async with make(link.client):
        (session,) = (await link.client.request("GET", "/v1/session/list")).json()
    assert session["NodeChecks"] == ["serfHealth"]


@pytest.mark.parametrize(("ttl_s", "timeout_s", "warnings"), [(61, 20, 1), (60, 20, 0), (61, 0, 0)])
async def test_waiter_with_a_long_ttl_warns_once_of_the_slow_takeover(link, caplog, ttl_s, timeout_s, warnings):
    locks._warn_of_slow_takeover.cache_clear()
    async with link.client.lock("a", ttl_s=ttl_s):
        assert not await link.client.lock("a", ttl_s=ttl_s).acquire(timeout_s)
    assert caplog.text.count("can stay taken for 122 s") == len(caplog.records) == warnings
