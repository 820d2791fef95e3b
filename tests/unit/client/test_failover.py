"""Which requests a client with several addresses sends to the next agent."""

import asyncio

import pytest

import pyconsul
from pyconsul import Answer, AsyncClient
from pyconsul.client.threads import run
from pyconsul.testing import server
from tests.kit.memory import MemoryAgent
from tests.kit.virtual_time import elapsed, until
from tests.unit.client.memory_transport import MemoryTransport, in_background
from tests.unit.client.scripted_responses import REFUSED, Script

TRUE = Answer(200, {}, b"true")
AGENTS = ["own:1", "second:1", "third:1"]


def asked(script):
    return [call.address for call in script.calls]


def test_an_unexecuted_write_fails_over_at_once_and_later_requests_go_to_the_new_agent():
    script = Script(REFUSED, Answer(500, {}, b"No known Consul servers"), TRUE)
    client = AsyncClient(AGENTS, transport=script)
    run(client.kv.put("a", "1"))
    run(client.kv.put("a", "2"))
    assert asked(script) == ["", "second:1", "third:1", "third:1"] and script.time == 0


@pytest.mark.parametrize("unknown", [pyconsul.RequestError("EOF", sent=True), Answer(500, {}, b"leadership lost")])
def test_after_a_write_with_an_unknown_outcome_only_the_next_request_fails_over(unknown):
    script = Script(unknown, TRUE)
    client = AsyncClient(AGENTS, transport=script)
    with pytest.raises(pyconsul.ClientError):
        run(client.kv.put("a", "1"))
    run(client.kv.put("b", "1"))
    assert [(call.address, call.path) for call in script.calls] == [("", "/v1/kv/a"), ("second:1", "/v1/kv/b")]


@pytest.mark.parametrize("path", ["agent/service/register", "session/create", "session/renew/1", "session/destroy/1"])
def test_agent_and_session_requests_never_fail_over(path):
    script = Script(REFUSED)
    with pytest.raises(pyconsul.RequestError):
        run(AsyncClient(AGENTS, transport=script).request("PUT", f"/v1/{path}"))
    assert set(asked(script)) == {""}


class SeveralAgents(MemoryTransport):
    """``faults``: by address. ``session_calls``: the verb and the address of each."""

    def __init__(self, **faults):
        super().__init__(MemoryAgent())
        self.client = AsyncClient(["own", "second", "third"], transport=self)
        self.faults, self.session_calls = faults, []

    async def request(self, call):
        address = call.address or "own"
        if call.path.startswith("/v1/session/"):
            self.session_calls.append((call.path.split("/")[3], address))
        if address in self.faults:
            raise self.faults[address]
        return await super().request(call)


@pytest.mark.virtual_time
async def test_session_stays_with_its_fallback_agent_and_the_next_session_tries_the_first_agent(caplog):
    agents = SeveralAgents(own=REFUSED, second=REFUSED)
    async with agents.client.lock("a") as lock:
        assert "The session is created at third instead" in caplog.text
        agents.faults.clear()
        await asyncio.sleep(6)
    assert agents.session_calls[2:] == [("create", "third"), ("renew", "third"), ("destroy", "third")]
    async with lock:
        assert agents.session_calls[5:] == [("create", "own")]


@pytest.mark.virtual_time
@pytest.mark.consensus
async def test_a_lock_is_released_at_once_although_the_agent_of_its_session_has_died():
    agents = SeveralAgents(own=REFUSED)
    async with agents.client.lock("a"):
        agents.faults = {"second": REFUSED}
    assert await agents.client.lock("a").acquire(0) and elapsed() < 1


@pytest.mark.virtual_time
async def test_leader_whose_agent_dies_is_reelected_through_another_agent():
    agents, terms = SeveralAgents(), []

    async def work(leadership):
        terms.append(leadership)
        await leadership.sleep()

    async with in_background(agents.client.election("a").campaign(work)):
        await until(lambda: terms)
        agents.faults["own"] = REFUSED
        await until(lambda: len(terms) == 2, "the next term", 60)


@pytest.mark.virtual_time
async def test_lock_waits_for_the_first_agent_if_the_other_agents_deny_the_session():
    denied = pyconsul.PermissionDenied(403, b"Permission denied")
    agents = SeveralAgents(own=pyconsul.RequestError("refused", refused=True), second=denied, third=denied)
    lock = agents.client.lock("a")
    waiting = asyncio.create_task(lock.acquire())
    await asyncio.sleep(100)
    agents.faults.clear()
    assert await waiting
    await lock.release()


def test_invalid_fallback_address_is_refused_when_the_client_is_created():
    with pytest.raises(pyconsul.SettingsError):
        pyconsul.Client(["own:1", "ftp://second"])


async def test_sync_and_async_clients_use_the_second_agent_if_the_first_is_down(tmp_path):
    with server() as consul:
        addresses = [f"unix://{tmp_path}/gone", consul.url]
        with pyconsul.Client(addresses, retry_s=0) as client:
            assert next(client.follow("")).kind == "end-of-snapshot"
            client.kv["a"] = "1"
        async with AsyncClient(addresses, retry_s=0) as client, client.kv_view("") as view:
            assert await client.kv.get("a") == view.value["a"].value == b"1"


@pytest.mark.virtual_time
@pytest.mark.parametrize("kind", ["lock", "semaphore"])
@pytest.mark.consensus
async def test_waiter_whose_agent_has_failed_acquires_with_a_session_that_it_can_renew(kind):
    agents = SeveralAgents()

    def make(client):
        return client.lock("a", ttl_s=600) if kind == "lock" else client.semaphore("a", 1, ttl_s=600)

    waiter = make(agents.client)
    async with make(MemoryTransport(agents.agent).client):
        waiting = asyncio.create_task(waiter.acquire())
        await asyncio.sleep(1)
        agents.faults = {"own": REFUSED}
        await asyncio.sleep(10)
    assert await waiting
    await asyncio.sleep(1000)
    assert waiter.held
    await waiter.release()


class HangingAgent(SeveralAgents):
    """A request to an address in ``faults`` fails only at its timeout."""

    async def request(self, call):
        if (call.address or "own") in self.faults:
            await asyncio.sleep(call.timeout_s)
        return await super().request(call)


TIMED_OUT = pyconsul.RequestError("timeout", sent=True)


@pytest.mark.virtual_time
@pytest.mark.parametrize("limit", [1, 20], ids=["lock", "semaphore"])
@pytest.mark.parametrize("timeout_s", [2, 10, 30])
async def test_queued_lock_waiters_wait_out_a_first_agent_that_hangs_only_once(limit, timeout_s):
    client = AsyncClient(["own", "second"], transport=HangingAgent(own=TIMED_OUT), timeout_s=timeout_s)

    async def take():
        async with client.lock("a") if limit == 1 else client.semaphore("a", limit):
            await asyncio.sleep(0.05)

    await asyncio.gather(*(take() for _ in range(20)))
    assert elapsed() < timeout_s + 20 * 0.05 + 0.5


@pytest.mark.virtual_time
async def test_lock_waiter_that_arrives_after_a_failover_creates_its_session_at_the_first_agent():
    agents = SeveralAgents(own=REFUSED)
    async with agents.client.lock("a"), in_background(agents.client.lock("a").acquire()):
        await asyncio.sleep(1)
        agents.faults.clear()
        assert not await agents.client.lock("a").acquire(1)
        assert agents.session_calls[-2:] == [("create", "own"), ("destroy", "own")]


@pytest.mark.virtual_time
async def test_queued_lock_waiter_returns_to_the_first_agent_if_the_fallback_agent_fails():
    agents = SeveralAgents()
    async with agents.client.lock("a"):
        agents.faults = {"own": REFUSED}
        agents.delay_seconds = 0.1
        waiters = [asyncio.create_task(agents.client.lock("a").acquire(seconds)) for seconds in (2, 2, None)]
        await asyncio.sleep(1)
        agents.faults = {"second": REFUSED}
        agents.session_calls.clear()
        await asyncio.sleep(3)
        assert [address for verb, address in agents.session_calls if verb == "create"] == ["second", "own"]
    assert await waiters[-1]
    await asyncio.gather(*waiters, return_exceptions=True)
