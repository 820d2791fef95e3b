"""Services and checks of an agent reach the catalog."""

import asyncio
from unittest.mock import AsyncMock

import msgspec
import pytest

from pyconsul.errors import ApplyError, CallerError, NoServersError
from pyconsul.local.catalog_diff import given_secret, mark_differences, mark_synced
from pyconsul.local.definitions import CheckDefinition
from pyconsul.local.sync_schedule import NODE_SECONDS
from pyconsul.model.catalog import CONSUL_SERVICE, CRITICAL, PASSING, SERF_CHECK_ID, WARNING, Check, Node, Service
from pyconsul.server.peer_rpc.rpc_methods import error_of, failure_of
from pyconsul.state.fsm.commands import Command, Deregister, Register
from pyconsul.testing.local_backend import LocalBackend
from tests.unit.local.harness import NODE, Replicated, WallClock, local, planned, service, state, ttl


def alias(check_id: str, of: str, **more: str) -> CheckDefinition:
    return CheckDefinition(check_id=check_id, name=check_id, alias_service=of, **more)


async def test_local_change_is_in_the_catalog_when_the_call_returns() -> None:
    replicated = Replicated()
    here = local(replicated)
    await here.register_service(service(), [ttl()])
    assert replicated.services()["web"].port == 80 and replicated.statuses() == {"c": CRITICAL}
    await here.update_ttl("c", PASSING, "")
    assert replicated.statuses() == {"c": PASSING}
    await here.set_maintenance("web", True, "")
    assert replicated.statuses()["_service_maintenance:web"] == CRITICAL
    await here.deregister_service("web")
    assert replicated.services() == {} and replicated.statuses() == {}


async def test_service_name_that_is_invalid_in_dns_logs_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level("DEBUG"):
        for name, tags in (("web", ["v1"]), ("web_1", ["v 1"]), ("w" * 64, [])):
            await LocalBackend().local.register_service(Service("local", name, name, tags), [])
    found = [(each.levelname, each.message) for each in caplog.records if "discoverable via DNS" in each.message]
    assert [level for level, _ in found] == ["WARNING", "DEBUG", "WARNING"]
    assert found[0][1].startswith('Service name "web_1" will not be discoverable via DNS due to invalid characters')


async def test_alias_check_is_synced_together_with_its_targets_status_change() -> None:
    replicated = Replicated()
    here = local(replicated)
    await here.register_service(service(), [ttl()])
    await here.register_check(alias("a", "web"))
    assert replicated.statuses() == {"c": CRITICAL, "a": CRITICAL}
    await here.update_ttl("c", PASSING, "")
    assert replicated.statuses() == {"c": PASSING, "a": PASSING}


async def test_alias_check_of_another_node_takes_its_status_from_the_catalog() -> None:
    replicated = Replicated()
    here = local(replicated)
    other = Node("", "there", "10.0.0.2", "dc1")
    checks = [Check("there", "disk", "disk", WARNING, output="full"), Check("there", "r", "r", service_id="r1")]
    replicated.apply(Register(other, Service("there", "r1", "db"), checks))
    here.state.add_check(alias("n", "", alias_node="there"), 0.0)
    here.state.add_check(alias("s", "r1", alias_node="there"), 0.0)
    here.state.add_check(alias("x", "none", alias_node="there"), 0.0)
    told = {each: await here.run_alias(here.state.checks[each].definition, 60.0) for each in "nsx"}
    assert told == {
        "n": (WARNING, 'Aliased check "disk" failing: full'),
        "s": (CRITICAL, 'Aliased check "r" failing: '),
        "x": (CRITICAL, "Service none could not be found on node there"),
    }
    gone = (CRITICAL, "Node gone could not be found")
    assert await here.run_alias(alias("n", "", alias_node="gone"), 60.0) == gone
    replicated.leader = False
    status, output = await here.run_alias(alias("n", "", alias_node="there"), 60.0)
    assert status == CRITICAL and output.startswith("Failure checking aliased node or service: ")
    here.catalog_about = lambda node: asyncio.Event().wait()
    timed_out = (CRITICAL, "Failure checking aliased node or service: no answer in time")
    assert await here.run_alias(alias("n", "", alias_node="there"), 0.0) == timed_out


async def test_an_identical_registration_writes_nothing() -> None:
    replicated = Replicated()
    here = local(replicated)
    await here.register_service(service(), [ttl()])
    replicated.written.clear()
    await here.register_service(service(), [ttl()])
    assert await here.sync.sync_full()
    assert replicated.written == []


async def test_a_change_without_a_leader_is_synced_later() -> None:
    replicated = Replicated()
    here = local(replicated)
    replicated.leader = False
    await here.register_service(service(), [ttl()])
    assert replicated.services() == {} and not await here.sync.sync_full()
    replicated.leader = True
    assert await here.sync.sync_changes()
    assert set(replicated.services()) == {"web"}


@pytest.mark.access_control
async def test_change_denied_by_acls_does_not_block_the_sync_of_other_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    replicated = Replicated()
    here = local(replicated)
    secrets = {"web": "reads", "db": "writes"}
    checks = [ttl("of-web"), msgspec.structs.replace(ttl("own"), secret="writes"), ttl("of-node", service_id="")]
    asked: dict[str, str] = {}

    async def write(command: Command[bool]) -> bool:
        assert isinstance(command, Register)
        secret = given_secret(here.state, command)
        asked[command.service.id if command.service is not None else command.checks[0].check_id] = secret
        if secret == "reads":
            raise CallerError("Permission denied", 403)
        replicated.apply(command)
        return True

    replicated.apply(Register(NODE, service("web"), [], True))
    monkeypatch.setattr(replicated, "write", write)
    await here.configure([(service("web", port=81), []), (service("db"), [])], checks, secrets)
    assert await here.sync.sync_changes()
    assert asked == {"web": "reads", "db": "writes", "own": "writes", "of-node": ""}
    assert replicated.services()["web"].port == 80 and set(replicated.statuses()) == {"own", "of-node"}
    asked.clear()
    assert await here.sync.sync_full()
    assert asked == {"web": "reads"}, "it is tried again"


async def test_a_change_that_the_catalog_refuses_blocks_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    replicated = Replicated()
    here = local(replicated)
    await here.register_service(service(), [ttl()])
    assert await here.sync.sync_changes()

    async def write(command: Command[bool]) -> bool:
        """As for a token without ``node:write``, which may deregister only checks whose service is there."""
        if isinstance(command, Deregister) and command.check_id and command.check_id not in replicated.statuses():
            raise error_of(failure_of(CallerError(f"Unknown check ID '{command.check_id}'", 500)))
        if isinstance(command, Register) and command.service is not None and command.service.id == "bad":
            raise ApplyError("refused")
        replicated.apply(command)
        return True

    monkeypatch.setattr(replicated, "write", write)
    await here.deregister_service("web")
    await here.register_service(service("bad"), [])
    await here.register_service(service("db"), [ttl("d", service_id="db")])
    assert await here.sync.sync_changes()
    assert set(replicated.services()) == {"db"} and set(replicated.statuses()) == {"d"}


async def test_a_full_sync_reverts_foreign_changes_of_the_catalog() -> None:
    replicated = Replicated()
    here = local(replicated)
    await here.register_service(service(), [ttl()])
    replicated.apply(Register(NODE, service(port=81), skip_node_update=True))
    replicated.apply(Register(NODE, service("foreign", "foreign"), [Check("here", "f", "f")], skip_node_update=True))
    replicated.apply(Deregister("here", check_id="c"))
    assert await here.sync.sync_full()
    assert replicated.services()["web"].port == 80 and set(replicated.services()) == {"web"}
    assert set(replicated.statuses()) == {"c"}
    assert replicated.store.catalog.check("here", SERF_CHECK_ID) is not None
    assert replicated.store.catalog.service("here", CONSUL_SERVICE) is not None


async def test_full_sync_adopts_the_catalogs_tags_if_tag_override_is_enabled() -> None:
    replicated = Replicated()
    here = local(replicated)
    mine = msgspec.structs.replace(service(tags=["old"]), enable_tag_override=True)
    await here.register_service(mine, [ttl()])
    replicated.apply(Register(NODE, msgspec.structs.replace(mine, tags=["new"]), skip_node_update=True))
    assert await here.sync.sync_full()
    assert here.state.services["web"].tags == replicated.services()["web"].tags == ["new"]
    await here.update_ttl("c", PASSING, "")  # the catalog gives the check the new tags
    replicated.written.clear()
    assert await here.sync.sync_full() and not replicated.written


async def test_missing_servers_are_logged_as_an_error_only_after_a_startup_grace_period(
    caplog: pytest.LogCaptureFixture,
) -> None:
    clock = WallClock()
    here = local(Replicated(), clock=clock)
    here.sync._catalog.read = AsyncMock(side_effect=NoServersError)
    assert not await here.sync.sync_full() and "ERROR" not in caplog.text
    clock.passed += NODE_SECONDS
    assert not await here.sync.sync_full() and "ERROR" in caplog.text


async def test_each_sync_step_reduces_the_pending_changes() -> None:
    replicated, here = Replicated(), state()
    here.add_service(service(), [ttl("a"), ttl("b")], 0.0)
    here.add_check(ttl("n", service_id=""), 0.0)
    steps = 0
    for command in await planned(here):
        replicated.apply(command)
        mark_synced(here, command, NODE)
        steps += 1
    assert steps == 2 and set(replicated.statuses()) == {"a", "b", "n"}
    await mark_differences(here, NODE, replicated.store.catalog)
    assert not here.has_changes


async def test_service_that_changes_during_its_catalog_write_stays_marked_for_sync() -> None:
    replicated = Replicated()
    here = local(replicated)
    await here.register_service(service(), [])
    command = Register(NODE, service(port=1), skip_node_update=True)
    here.state.add_service(service(port=2), [], 0.0)
    mark_synced(here.state, command, NODE)
    assert here.state.dirty_services == {"web"}
