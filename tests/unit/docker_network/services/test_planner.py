"""The planned requests, sent to the real handlers of an agent."""

import asyncio

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.docker_network.services.core import records
from pyconsul.docker_network.services.core.containers import LiveContainer
from pyconsul.docker_network.services.core.planner import AgentListing, ServicePlanner, wrong_port_problems
from tests.kit.memory import MemoryAgent
from tests.unit.docker_network.services.engine_answers import STARTED_AT, WEB, described, health

ID = "app:web"


def live(*arguments, bound="0.0.0.0", signal=0, **options):
    container = described(*arguments, **options).after_signals({signal: STARTED_AT + 1})
    return LiveContainer(container, {one.declared.port: frozenset(bound.split()) for one in container.services})


class PlannedAgent:
    """An agent that runs no checks, and a planner for it."""

    def __init__(self):
        self.agent, self.planner, self.token = MemoryAgent(), ServicePlanner(), ""

    async def plan(self, *containers, ended=()):
        services = records.decode_services((await self.agent.fetch("GET", records.SERVICES_PATH)).body)
        checks = records.decode_checks((await self.agent.fetch("GET", records.CHECKS_PATH)).body)
        return self.planner.plan(containers, ended, AgentListing("192.0.2.1", self.token, services, checks))

    async def sync(self, *containers, ended=()):
        """Returns the requests that were sent, each with what the catalog has offered after it."""
        steps = []
        for change in await self.plan(*containers, ended=ended):
            for request in change.requests:
                await self.agent.fetch("PUT", *request)
                steps.append((request, await self.offered()))
            self.planner.applied(change)
        return steps

    async def offered(self):
        rows = await self.agent.ask("GET", "/v1/health/service/web?passing")
        return [f"{row['Service']['Address']}:{row['Service']['Port']}" for row in rows]

    async def checks(self):
        checks = await self.agent.ask("GET", records.CHECKS_PATH)
        return {id_.removeprefix(f"{ID}:"): check["Status"] for id_, check in checks.items()}

    def fail_port_check(self):
        state = self.agent.backend.local.state
        state.set_status(state.checks[f"{ID}:port"], "critical", "timeout", 0)


@pytest.fixture
async def host():
    return PlannedAgent()


async def test_a_healthy_container_is_registered_with_its_tags_metadata_and_two_checks(host):
    compose = {"com.docker.compose.project": "shop", "com.docker.compose.service": "front"}
    await host.sync(live(WEB | compose | {"pyconsul.service.web.tag.blue": ""}))
    service = await host.agent.ask("GET", f"/v1/agent/service/{ID}")
    assert (service["Service"], service["Tags"]) == ("web", ["blue"])
    assert service["Meta"] == {
        "docker-process": "100 1 boot",
        "docker-container": "app",
        "docker-network": "prod",
        "compose-project": "shop",
        "compose-service": "front",
    }
    assert await host.checks() == {"container": "passing", "port": "passing"}
    assert await host.offered() == ["10.77.0.2:80"]


async def test_a_service_stays_until_its_process_is_known_to_have_ended_and_others_are_never_touched(host):
    await host.agent.ask("PUT", "/v1/agent/service/register", {"Name": "web", "Address": "192.0.2.7", "Port": 1})
    await host.sync(live())
    host.planner = ServicePlanner()
    assert await host.sync() == []
    await host.sync(ended={"100 1 boot", ""})
    assert await host.offered() == ["192.0.2.7:1"]


async def test_a_renamed_container_keeps_only_the_service_with_its_new_name(host):
    await host.sync(live())
    await host.sync(live(name="renamed"))
    assert list(await host.agent.ask("GET", records.SERVICES_PATH)) == ["renamed:web"]


async def test_a_stop_signal_and_maintenance_outlast_a_restart_of_the_plugin_but_not_of_the_container(host):
    await host.sync(live(signal=15))
    await host.agent.ask("PUT", f"/v1/agent/service/maintenance/{ID}?enable=true")
    host.planner = ServicePlanner()
    await host.sync(live())
    assert await host.checks() == {"container": "critical", "port": "passing", f"_service_maintenance:{ID}": "critical"}
    await host.sync(live(process="200 2 boot"))
    assert await host.offered() == ["10.77.0.2:80"]


async def test_a_second_shared_network_keeps_a_registered_address_but_none_is_guessed_for_a_new_run(host):
    await host.sync(live(WEB, ["shop_back"]))
    host.planner = ServicePlanner()
    await host.sync(live(WEB, ["prod", "shop_back"]))
    assert await host.offered() == ["10.77.1.2:80"]
    await host.sync(live(WEB, ["prod", "shop_back"], process="200 2 boot"), ended={"100 1 boot"})
    assert await host.checks() == {}


@pytest.mark.parametrize(("process", "status"), [("100 1 boot", "critical"), ("200 2 boot", "passing")])
async def test_a_service_that_the_agent_removed_for_its_port_returns_as_failing_unless_it_has_restarted(
    host, process, status
):
    await host.sync(live())
    host.fail_port_check()
    assert await host.sync(live()) == []
    await host.agent.ask("PUT", f"/v1/agent/service/deregister/{ID}")
    await host.plan(live(process=process))  # Its requests are lost.
    await host.sync(live(process=process))
    assert await host.checks() == {"container": "passing", "port": status}


async def test_a_recovering_container_gets_a_new_check_and_its_service_and_port_check_are_not_registered_again(host):
    await host.sync(live(Paused=True))
    paths = [request.path for request, _ in await host.sync(live())]
    assert paths == [f"/v1/agent/check/deregister/{ID}:container", "/v1/agent/check/register"]
    assert await host.checks() == {"container": "passing", "port": "passing"}


@pytest.mark.parametrize("accident", ["", "plugin restarts", "agent loses the service"])
@pytest.mark.parametrize("before", ["healthy", "unhealthy", "starting"])
async def test_a_container_that_outlives_docker_keeps_its_health_until_docker_has_probed_it(host, before, accident):
    await host.sync(live(Health=health(before)))
    if accident == "plugin restarts":
        host.planner = ServicePlanner()
    elif accident == "agent loses the service":
        await host.agent.ask("PUT", f"/v1/agent/service/deregister/{ID}")
    await host.sync(live(Health=health("starting")))
    assert bool(await host.offered()) == (before == "healthy")
    await host.sync(live(Health=health("starting"), process="200 2 boot"))
    assert not await host.offered()


async def test_a_new_token_registers_each_service_again_once(host):
    await host.sync(live())
    host.token = "new"
    assert [request.path for request, _ in await host.sync(live())] == ["/v1/agent/service/register"]
    assert await host.sync(live()) == []


async def test_changes_that_take_a_service_from_clients_come_before_registrations(host):
    def containers(names, **options):
        return [live(name=name, process=name, **options) for name in names]

    await host.sync(*containers("yz"))
    changes = await host.plan(*containers("ab"), *containers("y", signal=15), ended={"z"})
    assert [change.id for change in changes] == ["z:web", "y:web", "a:web", "b:web"]


def test_a_closed_port_is_a_problem_only_if_the_label_has_the_published_port():
    ports = {"8000/tcp": "0.0.0.0:80"}
    assert wrong_port_problems([live(bound=""), live(ports=ports)]) == []
    (problem,) = wrong_port_problems([live(ports=ports, bound="")])
    assert problem.endswith("set the label pyconsul.service.web to the port inside the container, 8000")


STATES = st.fixed_dictionaries(
    {
        "networks": st.sampled_from([["prod"], ["shop_back"], ["bridge"]]),
        "bound": st.sampled_from(["0.0.0.0", "0.0.0.0", "127.0.0.1", ""]),
        "Paused": st.booleans(),
    }
)
ACCIDENTS = st.sampled_from(["", "container restarts", "plugin restarts", "agent loses the service", "cut off"])


@given(st.lists(st.tuples(STATES, ACCIDENTS), min_size=1, max_size=8))
def test_after_any_history_one_plan_offers_exactly_a_serving_container_without_a_passing_update(history):
    async def play():
        host, run = PlannedAgent(), 0
        for state, accident in history:
            run += accident == "container restarts"
            container, ended = live(WEB, process=f"run {run}", **state), {f"run {each}" for each in range(run)}
            if accident == "plugin restarts":
                host.planner = ServicePlanner()
            elif accident == "agent loses the service":
                await host.agent.fetch("PUT", f"/v1/agent/service/deregister/{ID}")
            elif accident == "cut off":
                for change in await host.plan(container, ended=ended):
                    await host.agent.fetch("PUT", *change.requests[0])
            steps = await host.sync(container, ended=ended)
            address = {"prod": ["10.77.0.2:80"], "shop_back": ["10.77.1.2:80"], "bridge": []}[state["networks"][0]]
            expected = address if state["bound"] == "0.0.0.0" and not state["Paused"] else []
            assert await host.offered() == expected
            assert expected or not any(offered for _, offered in steps)
            assert all(body["Status"] == "critical" for (path, body), _ in steps if "/check/update/" in path)
            assert await host.plan(container, ended=ended) == []

    asyncio.run(play())
