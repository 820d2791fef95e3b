"""When an agent has joined others."""

import asyncio
import logging
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any

import pytest

from pyconsul.agent.auto_join.errors import DiscoveryError
from pyconsul.agent.joining import RetryJoin
from pyconsul.gossip.member import ALIVE
from pyconsul.gossip.pool.pool import GossipPool


class Pool:
    """Its member ``a`` reaches only itself until the network is there."""

    config = SimpleNamespace(name="a")
    has_other_members = GossipPool.has_other_members

    def __init__(self) -> None:
        self.joins = 0

    def members(self) -> list[Any]:
        return [SimpleNamespace(name=name, status=ALIVE) for name in ("a", "b")[: self.joins]]

    async def join(self, addresses: Sequence[str]) -> tuple[int, list[str]]:
        self.joins += 1
        return self.joins, ["no route to host"] if self.joins == 1 else []


async def test_a_join_that_reached_only_the_agent_itself_is_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    async def sleep(seconds: float) -> None:
        """No time passes."""

    monkeypatch.setattr(asyncio, "sleep", sleep)
    pool: Any = Pool()
    gave_up: list[bool] = []
    await RetryJoin(pool, ["a", "b"], 30.0, 0, logging.getLogger("test"), lambda: gave_up.append(True)).run()
    assert pool.joins == 2 and not gave_up


class Network:
    """A pool that reaches the addresses in ``up``, and lookups that give the items of ``results`` one by one."""

    config = SimpleNamespace(name="self")
    has_other_members = GossipPool.has_other_members

    def __init__(self, monkeypatch: pytest.MonkeyPatch, up: set[str], **results: list[Any]) -> None:
        self.up, self.results = up, results
        self.reached: list[str] = []
        self.gave_up = 0
        monkeypatch.setattr("pyconsul.agent.joining.lookups", self.lookups)

    async def lookups(self, entry: str, timeout_seconds: float) -> Any:
        while True:
            result = self.results[entry.removeprefix("exec=").split()[0]].pop(0)
            yield DiscoveryError("it failed") if result is None else await result() if callable(result) else result

    def members(self) -> list[Any]:
        return [SimpleNamespace(name=name, status=ALIVE) for name in self.reached]

    def count(self) -> int:
        return len({"self", *self.reached})

    async def join(self, addresses: Sequence[str]) -> tuple[int, list[str]]:
        reached = [address for address in addresses if address in self.up]
        self.reached += reached
        return len(reached), ["refused"] * (len(addresses) - len(reached))

    async def run(self, *entries: str, retry_max: int = 0) -> None:
        def give_up() -> None:
            self.gave_up += 1

        pool: Any = self
        await RetryJoin(pool, entries, 0.0, retry_max, logging.getLogger("test"), give_up).run()


async def test_retry_join_repeats_discovery_on_each_attempt(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    network = Network(monkeypatch, {"b"}, find=[None, [], ["a"], ["a", "b"]])
    await network.run("exec=find secret")
    assert network.reached == ["b"]
    error, warning, *_ = (vars(record)["pairs"] for record in caplog.records if record.levelno >= logging.WARNING)
    assert (error["address"], str(error["error"])) == ("exec=find hidden", "it failed")
    assert warning["error"] == "No servers to join"


async def test_hanging_discovery_does_not_delay_other_retry_join_entries(monkeypatch: pytest.MonkeyPatch) -> None:
    async def hang() -> list[str]:
        while not network.reached:
            await asyncio.sleep(0)
        return []

    network = Network(monkeypatch, {"b"}, slow=[hang], find=[None, None, ["b"]])
    await network.run("exec=slow", "a", "exec=find")
    assert network.reached == ["b"]


async def test_retry_join_joins_both_static_and_discovered_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    network = Network(monkeypatch, {"a", "b", "c"}, east=[["b"]], west=[["c"]])
    await network.run("a", "exec=east", "exec=west")
    assert sorted(network.reached) == ["a", "b", "c"]


async def test_discovery_continues_after_the_agent_has_joined_only_itself(monkeypatch: pytest.MonkeyPatch) -> None:
    network = Network(monkeypatch, {"self", "b"}, find=[None, None, ["b"]])
    await network.run("self", "exec=find", retry_max=1)
    assert (network.reached, network.gave_up) == (["self", "b"], 0)


async def test_retry_join_gives_up_only_after_every_entry_has_used_its_retries(monkeypatch: pytest.MonkeyPatch) -> None:
    async def slowly() -> list[str]:
        for _ in range(10):
            await asyncio.sleep(0)
        return []

    network = Network(monkeypatch, set(), find=[slowly] * 3)
    await network.run("a", "exec=find", retry_max=2)
    assert (network.results["find"], network.gave_up) == ([], 1)


async def test_retry_join_to_the_http_port_logs_a_warning_with_the_corrected_flag(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def join(addresses: Sequence[str]) -> tuple[int, list[str]]:
        return 0, ["Failed to join [::1]:8500: unexpected message type 72 on a stream"]

    pool: Any = SimpleNamespace(join=join)
    await RetryJoin(pool, ["[::1]:8500"], 0.0, 1, logging.getLogger("test"), lambda: None, "WAN").run()
    [warning] = [str(vars(record)) for record in caplog.records if record.levelno == logging.WARNING]
    assert "8500 is the HTTP port" in warning and "-retry-join-wan=::1" in warning


async def test_retry_max_does_not_stop_a_server_that_was_joined_manually(monkeypatch: pytest.MonkeyPatch) -> None:
    network = Network(monkeypatch, {"b"}, find=[["a"], ["a"], ["a"], ["b"]])
    network.reached.append("joined by hand")

    async def reap() -> list[str]:
        network.reached.clear()
        return ["a"]

    network.results["find"][2] = reap
    await network.run("exec=find", retry_max=1)
    assert not network.gave_up and "b" in network.reached
