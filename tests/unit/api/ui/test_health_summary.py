"""The endpoints that tell the effect of failing checks, and since when."""

from typing import Any

import pytest

from pyconsul.formats import FORMAT_4
from pyconsul.model.catalog import CRITICAL, NODE_MAINTENANCE, PASSING, SERF_CHECK_ID, WARNING, Check, Node, Service
from pyconsul.state.fsm.commands import Deregister, Register
from pyconsul.system.time_slices import BATCH_ROWS
from pyconsul.testing.local_backend import LocalBackend
from tests.kit.memory import MemoryAgent
from tests.support.set_clock import SetClock

SUMMARY, HISTORY = "/v1/internal/ui/health-summary", "/v1/internal/ui/check-history"


class TimedAgent(MemoryAgent):
    def __init__(self) -> None:
        self.clock = SetClock()
        super().__init__(backend=LocalBackend(clock=self.clock), clock=self.clock)

    def report(self, minute: int, node: str, service: str, status: str, check_id: str = "") -> None:
        self.clock.now = minute * 60
        checks = [Check(node, check_id or service, "", status, service_id=service)]
        instance = Service(node, service, service) if service else None
        self.apply(Register(Node("", node, "10.0.0.1", "dc1"), instance, checks))

    async def effects(self, query: str = "", token: str | None = None) -> list[Any]:
        services = (await self.ask("GET", SUMMARY + query, token=token))["Services"]
        return [(each["Name"], each["Passing"], each["Instances"], each["Since"]) for each in services]


def at(minute: int) -> str:
    return f"1970-01-01T00:{minute:02}:00Z"


def with_dead_node() -> TimedAgent:
    agent = TimedAgent()
    for node, service in (("a", "postgres"), ("a", "api"), ("b", "api"), ("b", "web"), ("c", "web"), ("c", "batch")):
        agent.report(2, node, service, PASSING)
    agent.report(3, "b", "postgres", WARNING)
    agent.report(4, "A", "", CRITICAL, SERF_CHECK_ID)
    agent.report(5, "c", "", CRITICAL, NODE_MAINTENANCE)
    return agent


async def test_summary_lists_services_on_a_dead_node_and_services_with_all_instances_in_maintenance() -> None:
    agent = with_dead_node()
    postgres, batch, api = ("postgres", 0, 2, at(4)), ("batch", 0, 1, at(5)), ("api", 1, 2, None)
    assert await agent.effects() == [postgres, batch, api]
    assert await agent.effects("?node=B") == [postgres, api]
    assert await agent.effects("?service=API") == [api]
    checks = (await agent.forward("GET", f"{SUMMARY}?service=api")).json()["Checks"]
    assert [(each["CheckID"], each["Since"]) for each in checks] == [(SERF_CHECK_ID, at(4))]


async def test_summary_counts_an_unknown_status_as_a_warning() -> None:
    agent = TimedAgent()
    agent.report(2, "a", "web", "degraded")
    (web,) = (await agent.ask("GET", SUMMARY))["Services"]
    assert (web["Passing"], web["Warning"], web["Critical"]) == (0, 1, 0)


async def test_an_outage_dates_from_the_deregistration_of_the_last_passing_instance() -> None:
    agent = with_dead_node()
    agent.clock.now = 9 * 60
    agent.apply(Deregister("b", "api"))
    agent.report(10, "d", "api", CRITICAL)
    assert (await agent.effects())[0] == ("api", 0, 2, at(9))


@pytest.mark.access_control
async def test_a_token_learns_nothing_of_the_nodes_and_services_that_it_may_not_read() -> None:
    agent = await with_dead_node().with_acls()
    token = (await agent.create_token('node "b" { policy = "read" } service "postgres" { policy = "read" }'))[
        "SecretID"
    ]
    assert await agent.effects(token=token) == [("postgres", 0, 1, None)]
    for target, seen in ((SUMMARY, ["postgres"]), (f"{HISTORY}?node=b", ["postgres"]), (f"{HISTORY}?node=a", [])):
        reply = await agent.fetch("GET", target, token=token)
        assert [each["CheckID"] for each in reply.json()["Checks"]] == seen
        assert any("Filtered" in name for name in reply.headers)


async def test_a_check_is_flapping_while_it_has_four_status_changes_within_15_minutes() -> None:
    agent = TimedAgent()
    for minute in range(2, 7):
        assert not any(each["Flapping"] for each in (await agent.ask("GET", SUMMARY))["Checks"])
        agent.report(minute, "a", "web", (PASSING, CRITICAL)[minute % 2])
    (check,) = (await agent.ask("GET", SUMMARY))["Checks"]
    assert (check["Status"], check["Flapping"]) == (PASSING, {"Changes": 4, "Since": at(3)})
    agent.clock.now = (3 + 15) * 60
    assert (await agent.ask("GET", SUMMARY))["Checks"] == []
    (check,) = (await agent.ask("GET", f"{HISTORY}?node=a"))["Checks"]
    assert check["Changes"][4:] == [{"At": at(2), "Status": PASSING, "Registered": True}]
    await agent.ask("GET", HISTORY, status=400)


@pytest.mark.storage
async def test_since_timestamps_are_null_after_a_snapshot_restore() -> None:
    agent = with_dead_node()
    backup = await agent.fetch("GET", "/v1/snapshot")
    assert (await agent.fetch("PUT", "/v1/snapshot", backup.body)).status == 200
    summary = await agent.ask("GET", SUMMARY)
    assert [each["Since"] for each in summary["Services"] + summary["Checks"]] == [None] * 6


async def test_an_older_data_format_lists_all_failures_without_timestamps() -> None:
    agent, count = TimedAgent(), BATCH_ROWS + 1
    agent.store.use_format(FORMAT_4)
    for number in range(count):
        agent.report(2, "a", f"s{number}", CRITICAL)
    summary = (await agent.fetch("GET", SUMMARY)).json()
    assert not summary["RecordsTimes"]
    assert [each["Since"] for each in summary["Services"] + summary["Checks"]] == [None] * 2 * count
