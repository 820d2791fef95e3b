"""When a client agent uses ``retry_join``, and what that costs in an outage."""

import asyncio
import logging
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any

import pytest

from pyconsul.agent.auto_join.errors import DiscoveryError
from pyconsul.agent.client_join import ClientJoin
from pyconsul.gossip.member import ALIVE, FAILED, LEFT
from pyconsul.system.retry import JITTER_SOURCE
from pyconsul.testing.config import agent_config
from tests.kit.virtual_time import elapsed, settle

pytestmark = pytest.mark.virtual_time

HOUR = 3600
LOOKUP = "exec=find secret"
each_source = pytest.mark.parametrize("entry", ["the-server", LOOKUP])


class Pool:
    """The view that all agents of a test share, and their cloud. ``answers``: who is at the address to join."""

    config = SimpleNamespace(name="self")

    def __init__(self) -> None:
        self.others = [SimpleNamespace(name="peer", status=ALIVE)] * 3
        self.answers = "server"
        self.has_server = self.cloud_hangs = self.cloud_fails = False
        self.agents: list[ClientJoin] = []
        self.attempts: list[float] = []
        self.processes = self.exits = 0
        self._known: list[Any] = []

    def members(self) -> list[Any]:
        return [SimpleNamespace(name="self", status=ALIVE), *self._known]

    def count(self) -> int:
        return 1 + len(self._known)

    def has_other_members(self) -> bool:
        return bool(self._known)

    def gossip(self, has_server: bool) -> None:
        self._known, self.has_server = self.others, has_server
        for agent in self.agents:
            agent.members_changed(has_server)

    async def join(self, addresses: Sequence[str]) -> tuple[int, list[str]]:
        self.attempts.append(elapsed())
        if not self.answers:
            return 0, ["refused"]
        self.gossip(self.answers == "server")
        return 1, []

    async def lookups(self, entry: str, timeout_seconds: float) -> Any:
        self.processes += 1
        try:
            while True:
                await asyncio.sleep(timeout_seconds * self.cloud_hangs)
                yield DiscoveryError("throttled") if self.cloud_fails else ["the-server"]
        finally:
            self.processes -= 1

    def lose_servers(self) -> None:
        self.answers = ""
        self.attempts.clear()
        self.gossip(has_server=False)

    @asynccontextmanager
    async def running(self, entry: str, agents: int = 1, **settings: Any) -> AsyncIterator[None]:
        def exit_agent() -> None:
            self.exits += 1

        pool: Any = self
        config, logger = agent_config(retry_join=entry.split(","), **settings).join, logging.getLogger("test")
        self.agents = [ClientJoin(pool, config, logger, exit_agent) for _ in range(agents)]
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(agent.run()) for agent in self.agents]
            await settle()
            yield
            for task in tasks:
                task.cancel()


@pytest.fixture
def pool(monkeypatch: pytest.MonkeyPatch) -> Pool:
    JITTER_SOURCE.seed(1)
    pool = Pool()
    monkeypatch.setattr("pyconsul.agent.joining.lookups", pool.lookups)
    monkeypatch.setattr("pyconsul.agent.client_join.lookups", pool.lookups)
    return pool


@each_source
async def test_client_agent_in_a_small_cluster_rejoins_its_server_soon_after_each_outage(
    pool: Pool, entry: str
) -> None:
    async with pool.running(entry, retry_max=1):
        for outage_seconds, found_within_seconds in ((HOUR, 38), (0, 13), (HOUR, 38)):
            pool.lose_servers()
            await asyncio.sleep(outage_seconds)
            pool.answers = "server"
            await asyncio.sleep(found_within_seconds)
            assert pool.has_server
            pool.attempts.clear()
            await asyncio.sleep(HOUR)
            assert (pool.attempts, pool.processes, pool.exits) == ([], 0, 0)


@each_source
async def test_retry_join_continues_after_finding_only_client_agents(pool: Pool, entry: str) -> None:
    pool.answers = "client agent"
    async with pool.running(entry):
        await asyncio.sleep(HOUR)
        pool.answers = "server"
        await asyncio.sleep(38)
        assert pool.has_server


@pytest.mark.parametrize("entries", ["the-server", f"{LOOKUP},the-server"])
@pytest.mark.parametrize("size", [2, 100])
async def test_a_starting_agent_whose_pool_has_only_client_agents_retries_joining_until_a_server_answers(
    pool: Pool, size: int, entries: str
) -> None:
    """After a power cut, client agents may be up before the servers."""
    pool.others, pool.answers = [SimpleNamespace(name="peer", status=ALIVE)] * (size - 1), ""
    async with pool.running(entries, retry_max=1):
        pool.gossip(has_server=False)
        await asyncio.sleep(2)
        pool.answers = "server"
        await asyncio.sleep(1.1)
        assert (pool.has_server, pool.exits) == (True, 0)


async def test_brief_server_outage_causes_no_join_attempt_or_log_line(
    pool: Pool, caplog: pytest.LogCaptureFixture
) -> None:
    async with pool.running(LOOKUP, agents=100, retry_interval="100ms"):
        caplog.clear()
        pool.lose_servers()
        await asyncio.sleep(3.9)
        pool.gossip(has_server=True)
        await asyncio.sleep(HOUR)
        assert (pool.attempts, caplog.records) == ([], [])


async def test_cloud_discovery_is_cancelled_when_gossip_reports_a_live_server(pool: Pool) -> None:
    """Its result may name the servers from before a migration."""
    async with pool.running(LOOKUP):
        pool.cloud_hangs = True
        pool.lose_servers()
        await asyncio.sleep(13)
        assert pool.processes == 1
        pool.gossip(has_server=True)
        await settle()
        assert pool.processes == 0
        await asyncio.sleep(HOUR)
        assert pool.attempts == []


@pytest.mark.parametrize(("size", "status"), [(100, ALIVE), (2000, ALIVE), (100, FAILED)])
async def test_cloud_discovery_rate_in_an_outage_is_about_one_per_second_for_any_pool_size(
    pool: Pool, size: int, status: int
) -> None:
    pool.others = [SimpleNamespace(name="peer", status=status)] * (size - 1)
    pool.answers = ""
    async with pool.running(LOOKUP, agents=size, retry_interval="1s"):
        pool.lose_servers()
        began = elapsed()
        await asyncio.sleep(3 * size)  # the rate peaks at two thirds of this
        per_minute = Counter((each - began) // 60 for each in pool.attempts)
        assert per_minute[0] > 15 and max(per_minute.values()) < 110
        assert pool.processes == 0


async def test_left_members_do_not_delay_the_rejoin(pool: Pool) -> None:
    pool.others += [SimpleNamespace(name="gone", status=LEFT)] * 5000
    async with pool.running("the-server"):
        pool.lose_servers()
        await asyncio.sleep(13)
        assert pool.attempts


async def test_discovery_that_fails_for_a_day_logs_only_twelve_lines(
    pool: Pool, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    async with pool.running(LOOKUP):
        caplog.clear()
        pool.cloud_fails = True
        pool.lose_servers()
        await asyncio.sleep(24 * HOUR)
    fields = [vars(record)["pairs"] for record in caplog.records]
    assert [(each["address"], str(each["error"])) for each in fields] == [("exec=find hidden", "throttled")] * 12


@each_source
@pytest.mark.parametrize("has_joined", [False, True])
async def test_agent_exits_after_retry_max_attempts_only_if_it_has_never_joined(
    pool: Pool, entry: str, has_joined: bool
) -> None:
    pool.answers = ""
    async with pool.running(entry, retry_max=1):
        if has_joined:
            pool.gossip(has_server=True)
            await settle()
            assert pool.processes == 0
        await asyncio.sleep(HOUR)
        assert (len(pool.attempts), pool.exits) == ((1, 0) if has_joined else (2, 1))
