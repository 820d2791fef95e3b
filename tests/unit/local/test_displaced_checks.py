"""A service keeps its check, under another ID, when a check of another service takes its own."""

import pytest

from pyconsul.local.definitions import CheckDefinition
from pyconsul.model.catalog import CRITICAL, PASSING
from tests.unit.local.harness import AgentOnDisk, service, ttl


def probed(name, check_id="health"):
    """A service with a TCP check. The check of ``live`` begins as passing, and no check runs."""
    status = PASSING if name == "live" else CRITICAL
    check = CheckDefinition(check_id=check_id, service_id=name, tcp=f"{name}:80", interval_ns=10**9, status=status)
    return service(name, name), [check]


async def with_service(agent, name, check_id="health"):
    await agent.here.register_service(*probed(name, check_id))


async def as_separate_check(agent, name, check_id="health"):
    registered, [check] = probed(name, check_id)
    await agent.here.register_service(registered, [])
    await agent.here.register_check(check)


def owners(agent):
    return {check_id: each.definition.service_id for check_id, each in agent.here.state.checks.items()}


def turn(agent, name, status):
    """Gives the service's check a result that differs from its initial status."""
    [check] = agent.here.state.checks_of(name)
    agent.here.state.set_status(check, status, "", 0.0)


@pytest.fixture
async def agent(tmp_path):
    made = AgentOnDisk(tmp_path)
    await made.start()
    return made


@pytest.mark.parametrize("register", [with_service, as_separate_check])
@pytest.mark.parametrize("names", [("dead", "live"), ("live", "dead")])
@pytest.mark.parametrize("second_id", ["health", "Health"])
async def test_only_the_live_service_is_offered_also_after_repeated_registrations_and_a_restart(
    agent, register, names, second_id
):
    await register(agent, names[0])
    for name, check_id in [(names[1], second_id), (names[0], "health"), (names[1], second_id)]:
        await register(agent, name, check_id)
        assert agent.healthy() == {"live"}
    assert await agent.start() == {"live"}
    assert owners(agent) == {f"_displaced:{names[0]}:health": names[0], second_id: names[1]}


async def test_a_service_that_is_registered_with_another_check_loses_its_displaced_one(agent):
    await with_service(agent, "live")
    await with_service(agent, "dead")
    turn(agent, "live", CRITICAL)
    await with_service(agent, "live", "own")
    assert await agent.start() == {"live"}
    assert owners(agent) == {"own": "live", "health": "dead"}


async def test_a_service_that_takes_its_id_back_keeps_its_own_status(agent):
    await with_service(agent, "live")
    await with_service(agent, "dead")
    turn(agent, "live", CRITICAL)
    turn(agent, "dead", PASSING)
    await with_service(agent, "live")
    assert agent.healthy() == {"dead"}


@pytest.mark.parametrize("names", [("dead", "live"), ("live", "dead")])
async def test_each_configured_service_keeps_its_own_status_when_reloads_add_and_remove_another(agent, names):
    first, second = map(probed, names)
    await agent.start([first])
    turn(agent, names[0], PASSING if names[0] == "dead" else CRITICAL)
    healthy = {"dead"} & {names[0]}
    for services in ([first, second], [first, second], [second, first], [first, second], [first]):
        await agent.here.configure(services, [])
        assert await agent.here.sync.sync_full()
        assert agent.healthy() == healthy | ({"live"} & {names[1]} if second in services else set())
        assert sorted(owners(agent).values()) == sorted(each.id for each, _ in services)


async def test_a_check_that_the_files_move_to_another_service_leaves_no_copy(agent):
    await agent.start([probed("dead")])
    await agent.here.configure([(service("dead", "dead"), []), probed("live")], [])
    assert owners(agent) == {"health": "live"}


async def test_a_registered_check_that_a_file_displaces_outlasts_a_restart_and_the_file(agent):
    await with_service(agent, "dead")
    for services in ([probed("live")], [probed("live")], []):
        assert await agent.start(services) == {each.id for each, _ in services}
    assert owners(agent) == {"_displaced:dead:health": "dead"}


async def test_a_configured_check_that_a_registration_displaces_goes_with_its_definition(agent):
    await agent.start([probed("dead")])
    await with_service(agent, "live")
    assert agent.healthy() == {"live"}
    await agent.here.configure([(service("dead", "dead"), [])], [])
    assert owners(agent) == {"health": "live"}


async def test_the_dead_service_passes_after_no_write_of_the_sync(agent, monkeypatch):
    await with_service(agent, "dead")
    seen, apply = set(), agent.catalog.apply
    monkeypatch.setattr(agent.catalog, "apply", lambda command: (apply(command), seen.update(agent.healthy())))
    for name in ("live", "dead", "live"):
        await with_service(agent, name)
    assert seen == {"live"}


async def test_a_ttl_check_is_replaced_because_no_report_would_reach_another_id(agent):
    for name in ("shop", "mail"):
        await agent.here.register_service(service(name, name), [ttl("health", service_id=name)])
    assert owners(agent) == {"health": "mail"}
