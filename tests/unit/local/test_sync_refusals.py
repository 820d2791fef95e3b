"""An agent that does not own its node changes nothing, and one that cannot sync says so."""

from collections.abc import Callable
from unittest import mock

import msgspec
import pytest

from pyconsul.errors import ApplyError, CallerError, NoLeaderError, RateLimitError
from pyconsul.local.services import LocalServices
from pyconsul.local.sync_status import LASTING_SECONDS
from pyconsul.model.catalog import CRITICAL, PASSING, SERF_CHECK_ID, Check, Node
from pyconsul.rpc.forwarding.own_catalog import ServerCatalog
from pyconsul.server.backend import ReadMeta, ReadMode
from pyconsul.state.fsm.commands import Command, Deregister, Register
from pyconsul.telemetry.names import ACL_BLOCKED
from tests.unit.local.harness import NODE, Member, Replicated, WallClock, local, service, ttl

OTHER_ID = "99999999-2222-3333-4444-555555555555"
EXPIRED = CallerError("ACL not found", 403)


def held_by(status: str = PASSING, **fields: str) -> Replicated:
    """A catalog in which the node has these fields, and the service ``theirs``."""
    replicated = Replicated()
    holder: Node = msgspec.structs.replace(NODE, **fields)
    replicated.apply(Deregister("here"))
    replicated.apply(Register(holder, service("theirs"), [Check("here", SERF_CHECK_ID, "", status)]))
    replicated.written.clear()
    return replicated


async def sync_in_every_way(here: LocalServices) -> None:
    await here.register_service(service("theirs", port=1), [ttl(service_id="theirs")])
    await here.set_maintenance("", True, "")
    await here.deregister_service("theirs")
    await here.node_changed()
    assert not await here.sync.sync_full()


@pytest.mark.parametrize(
    ("holder", "rivals"),
    [
        ({"id": OTHER_ID, "address": "10.0.0.2"}, []),
        ({"id": OTHER_ID}, ["10.0.0.1:9301"]),
        ({"id": OTHER_ID, "node": "HERE", "address": "10.0.0.2"}, []),
        ({"address": "10.0.0.2"}, []),
        ({"address": "10.0.0.2", "status": CRITICAL}, ["10.0.0.2:8301"]),
        ({}, ["10.0.0.1:9301"]),
        ({"id": "", "address": "10.0.0.2"}, ["10.0.0.2:8301"]),
    ],
    ids=["other ID", "same host", "other case", "clone", "clone of a suspect", "clone on the same host", "no ID"],
)
async def test_agent_writes_nothing_if_another_live_agent_owns_its_node_name(
    holder: dict[str, str], rivals: list[str]
) -> None:
    replicated = held_by(**holder)
    # In a split pool, the servers may list this agent for the name although another agent owns it.
    here = local(replicated, member=Member(rivals, has_name=bool(rivals or holder.get("id"))))
    await sync_in_every_way(here)
    assert replicated.written == [] and here.sync.ownership.is_left_out and here.sync.status.is_failing
    assert NODE.address in here.sync.problem() and (rivals or [holder["address"]])[0] in here.sync.problem()


@pytest.mark.parametrize("rivals", [[], ["10.0.0.2:8301"]])
async def test_agent_syncs_despite_another_catalog_address_if_servers_confirm_its_name(rivals: list[str]) -> None:
    replicated = held_by(id="", address="here.example.test")
    here = local(replicated, member=Member(rivals, has_name=True))
    await here.register_service(service(), [])
    assert await here.sync.sync_full() and set(replicated.services()) == {"web"} and not here.sync.ownership.is_left_out


async def test_an_agent_that_has_announced_its_leave_does_not_revive_its_node() -> None:
    """Its instances came back without ``serfHealth``, and stayed in DNS for up to a minute after it had exited."""
    replicated = Replicated()
    here = local(replicated, member=(member := Member()))
    await here.register_service(service(), [])
    member.is_leaving = True
    replicated.apply(Deregister("here"))
    replicated.written.clear()
    await here.register_service(service(port=1), [ttl(status=PASSING)])
    assert await here.sync.sync_full()
    assert replicated.written == [] and not here.sync.status.is_failing


@pytest.mark.access_control
async def test_name_conflict_in_gossip_blocks_the_sync_if_the_node_is_not_visible() -> None:
    replicated = Replicated()
    replicated.apply(Deregister("here"))
    replicated.written.clear()
    here = local(replicated, member=Member(["10.0.0.2:8301"]))
    await sync_in_every_way(here)
    assert replicated.written == []


@pytest.mark.parametrize("error", [ApplyError("Node name here is reserved"), EXPIRED])
async def test_sync_stops_if_the_node_registration_is_refused(
    error: Exception, monkeypatch: pytest.MonkeyPatch
) -> None:
    replicated = held_by(CRITICAL, id=OTHER_ID)

    async def write(command: Command[bool]) -> bool:
        assert command == Register(NODE)
        raise error

    monkeypatch.setattr(replicated, "write", write)
    here = local(replicated)
    await sync_in_every_way(here)
    assert here.sync.problem() == str(error)


async def test_sync_takes_over_a_failed_agents_node_before_writing_services() -> None:
    replicated = held_by(id=OTHER_ID, address="10.0.0.2")
    here = local(replicated)
    await here.register_service(service(), [])
    replicated.apply(Register(NODE, None, [Check("here", SERF_CHECK_ID, "", CRITICAL)], skip_node_update=True))
    replicated.written.clear()
    assert await here.sync.sync_full()
    assert replicated.written[0] == Register(NODE) and set(replicated.services()) == {"web"}
    assert not here.sync.status.is_failing and not here.sync.ownership.is_left_out


@pytest.mark.parametrize("rival", ["10.0.0.2:8301", "10.0.0.1:9301"])
async def test_owner_of_a_node_name_keeps_syncing_when_another_agent_claims_it(rival: str) -> None:
    replicated = Replicated()
    here = local(replicated, member=(member := Member()))
    assert await here.sync.sync_full()
    member.claimed_by = [rival]
    await here.register_service(service(), [])
    assert set(replicated.services()) == {"web"} and not here.sync.ownership.is_left_out


async def test_agent_stops_syncing_once_another_agent_has_taken_over_its_node_name() -> None:
    replicated = Replicated()
    here = local(replicated, member=(member := Member()))
    assert await here.sync.sync_full()
    replicated.machine = held_by(id=OTHER_ID, address="10.0.0.2").machine
    member.claimed_by = ["10.0.0.2:8301"]
    await sync_in_every_way(here)
    assert replicated.written == []


@pytest.mark.access_control
async def test_expired_token_is_reported_as_a_sync_error_until_the_catalog_is_in_sync(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    replicated, member = Replicated(), Member()
    here, told = local(replicated, member=member), member.flags
    await here.register_service(service(), [ttl(status=PASSING)])

    async def write(command: Command[bool]) -> bool:
        raise EXPIRED

    with monkeypatch.context() as during:
        during.setattr(replicated, "write", write)
        await here.update_ttl("c", CRITICAL, "")
        await here.sync.sync_full()
        assert here.sync.problem() == "the servers refuse the registration of service web: ACL not found"
        assert told == [True] and here.sync.metrics.count(ACL_BLOCKED["service", "registration"]).total == 2
        await here.update_ttl("c", PASSING, "")
        await here.sync.sync_full()
        assert told == [True, False], "the catalog is right again"
        await here.update_ttl("c", CRITICAL, "")
    assert await here.sync.sync_full() and not here.sync.status.is_failing


@pytest.mark.access_control
async def test_services_still_sync_after_the_agent_token_has_expired(monkeypatch: pytest.MonkeyPatch) -> None:
    async def read(mode: ReadMode) -> ReadMeta:
        raise EXPIRED

    replicated = Replicated()
    monkeypatch.setattr(replicated, "read", read)
    here = local(replicated)
    assert not await here.sync.sync_full()
    await here.register_service(service(), [])
    assert set(replicated.services()) == {"web"} and "its agent token: ACL not found" in here.sync.problem()


@pytest.mark.parametrize("error", [EXPIRED, ApplyError("no room"), NoLeaderError(), RateLimitError()], ids=repr)
async def test_sync_error_is_reported_only_for_the_service_whose_write_failed(
    monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    replicated = Replicated()
    here = local(replicated)
    await here.register_service(service("db"), [])
    with monkeypatch.context() as during:
        during.setattr(replicated, "write", mock.AsyncMock(side_effect=error))
        await here.register_service(service(), [ttl()])
        assert here.sync.problem_of("web").endswith(str(error)) and not here.sync.problem_of("db")
    await here.register_service(service(), [ttl()])
    await here.sync.retry_refused("web")
    assert not here.sync.problem_of("web") and "web" in replicated.services() and "c" in replicated.statuses()
    here.state.dirty_services.add("db")
    assert not here.sync.problem_of("db"), "a change that has not been tried yet is no problem"


async def test_lasting_absence_of_a_leader_is_reported_as_a_sync_error() -> None:
    replicated, clock = Replicated(), WallClock()
    here = local(replicated, clock=clock)
    replicated.leader = False
    await here.sync.sync_full()
    assert here.sync.status.is_failing
    clock.passed += LASTING_SECONDS
    assert here.sync.problem() == "No cluster leader"
    replicated.leader = True
    assert await here.sync.sync_full() and not here.sync.status.is_failing


async def test_long_unanswered_catalog_write_is_reported_as_a_sync_error(monkeypatch: pytest.MonkeyPatch) -> None:
    replicated, clock, problems = Replicated(), WallClock(), list[str]()
    here = local(replicated, clock=clock)

    async def write(command: Command[bool]) -> None:
        clock.passed += LASTING_SECONDS
        problems.append(here.sync.problem())

    monkeypatch.setattr(replicated, "write", write)
    await here.register_service(service(), [])
    assert problems == ["a write to the catalog gets no reply"] and not here.sync.problem()


async def test_sync_read_stuck_at_an_unhealthy_local_server_moves_to_the_leader() -> None:
    own, leader, watchers, is_sick = mock.Mock(), held_by(), list[Callable[[], None]](), False

    def watch(changed: Callable[[], None]) -> Callable[[], None]:
        watchers.append(changed)
        return watchers.clear

    def hold(mode: ReadMode, done: object) -> None:
        nonlocal is_sick
        is_sick = True
        watchers[0]()

    own.configure_mock(
        **{"read_now.return_value": None, "read_then": hold, "health.watch": watch, "write": leader.write}
    )
    here = local(leader, access=ServerCatalog(own, leader, lambda: is_sick))
    await here.register_service(service(), [])
    assert await here.sync.sync_full() and set(leader.services()) == {"web"} and not watchers
