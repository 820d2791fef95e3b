"""No state of the catalog between two registrations is worse than both.

The order of a sync's writes does not achieve that in the following cases, so no test here requires it:

- A failing instance can pass for a moment if its only failing check moves to another instance with the status
  ``warning``, if instances swap their critical checks, or if a failing check moves from the node to a service.
- A service can be without a passing instance for a moment if one instance gets another service's name while another
  instance gets this service's name, or if its next passing instance passes only because a failing check moves away.
- If the servers refuse the write of a new instance or check, the agent still removes the one that it replaces.
- During a large reload, check results and deregistrations of other services can overtake the reload's writes.
"""

import asyncio
import random
from collections.abc import Callable

import pytest

from pyconsul.errors import CallerError, RateLimitError
from pyconsul.local.cluster import DirectCatalog
from pyconsul.local.definitions import CheckDefinition
from pyconsul.local.sync_plan import CHECKS_PER_WRITE
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING, Service
from pyconsul.state.fsm.commands import Command, Deregister, Register
from tests.support.seeds import seed
from tests.unit.local.harness import Replicated, local, service, ttl


class WatchedCatalog(Replicated):
    """``seen``: the passing instances after each write, in lower case."""

    def __init__(self) -> None:
        super().__init__()
        self.seen: list[set[str]] = []
        self.denies: Callable[[Command[bool]], bool] = lambda command: False

    async def write(self, command: Command[bool]) -> bool:
        if self.denies(command):
            raise CallerError("Permission denied", 403)
        await super().write(command)
        self.seen.append(self.passing())
        return True

    def allow_one_write(self, command: Command[bool]) -> bool:
        """For ``denies``: one until ``seen`` is cleared."""
        if self.seen:
            raise RateLimitError
        return False

    def passing(self) -> set[str]:
        checks_of = self.store.catalog.checks_of_instance
        return {id_.lower() for id_ in self.services() if all(c.status == PASSING for c in checks_of("here", id_))}


def definitions(chance: random.Random) -> tuple[list[tuple[Service, list[CheckDefinition]]], list[CheckDefinition]]:
    def spelled(id_: str) -> str:
        return id_.upper() if chance.random() < 0.2 else id_

    ids = [spelled(each) for each in chance.sample("abcd", chance.randint(1, 3))]
    checks = [
        ttl(spelled(f"{id_.lower()}-c{number}"), 1e6, id_, secret=chance.choice(["", "", "own"]))
        for id_ in ("", *ids)
        for number in chance.sample(range(3), chance.randint(0, 2 if id_ else 1))
    ]
    return [(service(id_, port=chance.randint(1, 2)), []) for id_ in ids], checks


async def test_random_changes_neither_make_a_failing_instance_pass_nor_empty_the_service() -> None:
    chance, catalog = random.Random(seed()), WatchedCatalog()
    here = local(catalog)
    for _ in range(400):
        before, catalog.seen = catalog.passing(), []
        if chance.random() < 0.2:
            here = local(catalog)  # a restart
        await here.configure(*definitions(chance))
        for check_id in here.state.checks:
            here.state.update_ttl(check_id, chance.choice([PASSING, PASSING, CRITICAL]), "", 0.0)
        assert await here.sync.sync_changes() and not here.state.has_changes
        after = catalog.passing()
        assert all(each <= before | after and (each or not (before and after)) for each in catalog.seen)
        assert catalog.services().keys() == here.state.services.keys()
        assert catalog.statuses() == {id_: check.record.status for id_, check in here.state.checks.items()}


@pytest.mark.parametrize("status", [PASSING, CRITICAL])
async def test_a_service_keeps_its_health_while_its_check_moves_to_another_id(status: str) -> None:
    here = local(catalog := WatchedCatalog())
    for id_ in ("old", "new"):
        await here.configure([(service(id_), [ttl(service_id=id_, status=status)])], [])
        await here.sync.sync_changes()
    assert {bool(each) for each in catalog.seen} == {status == PASSING} and catalog.statuses() == {"c": status}


async def test_a_sync_during_a_reload_registers_all_new_services_before_deregistering_the_old_ones() -> None:
    here = local(catalog := Replicated())
    for prefix in ("old", "new"):
        catalog.written.clear()
        reload = here.configure([(service(f"{prefix}{number}"), []) for number in range(260)], [])
        await asyncio.gather(reload, here.sync.sync_changes())
    assert [type(each) for each in catalog.written] == [Register] * 260 + [Deregister] * 260


async def test_a_service_that_the_catalog_has_lost_returns_with_its_failing_check() -> None:
    here = local(catalog := WatchedCatalog())
    await here.register_service(service(), [ttl("failing"), ttl("recovering")])
    catalog.apply(Deregister("here", service_id="web"))
    await here.update_ttl("recovering", PASSING, "")
    assert not any(catalog.seen)


async def test_deregistration_keeps_a_service_whose_id_differs_only_in_case() -> None:
    here = local(catalog := WatchedCatalog())
    for id_ in ("web", "WEB"):
        await here.register_service(service(id_), [])
    await here.deregister_service("WEB")
    assert all(catalog.seen) and set(catalog.services()) == {"web"}


@pytest.mark.access_control
@pytest.mark.parametrize("new", ["new", "OLD"])
async def test_registration_denied_by_acls_does_not_delay_the_removal_of_the_old_instance(new: str) -> None:
    here = local(catalog := WatchedCatalog())
    for id_ in ("old", new):
        await here.configure([(service(id_), [])], [])
        await here.sync.sync_changes()
        catalog.denies = lambda command: isinstance(command, Register)
    assert catalog.seen == [{"old"}, set()]


@pytest.mark.access_control
async def test_check_is_synced_with_its_service_only_if_its_own_token_has_service_write() -> None:
    async def may_write(secret: str, name: str) -> bool:
        return (secret, name) == ("writes", "web")

    access = DirectCatalog(catalog := WatchedCatalog())
    access.may_write = may_write
    here = local(catalog, access=access)
    catalog.denies = lambda command: isinstance(command, Register) and command.service is None
    await here.configure([(service(), [])], [ttl(each, secret=each) for each in ("reads", "writes")])
    await here.sync.sync_changes()
    assert set(catalog.statuses()) == {"writes"} and not any(catalog.seen)


async def test_many_checks_are_synced_in_batches_with_the_failing_check_first() -> None:
    here = local(catalog := WatchedCatalog())
    checks = [ttl(f"c{number}", status=PASSING) for number in range(CHECKS_PER_WRITE)]
    await here.register_service(service(), [*checks, ttl("last")])
    await here.deregister_service("web")
    assert catalog.seen == [set()] * 3 and not here.state.has_changes


async def test_planned_deregistration_is_skipped_if_the_service_is_registered_again_meanwhile() -> None:
    def bring_back(command: Command[bool]) -> bool:
        here.state.add_service(service("old"), [], 0.0)
        return False

    here = local(catalog := WatchedCatalog())
    for id_ in ("old", "new"):
        await here.configure([(service(id_), [])], [])
        await here.sync.sync_changes()
        catalog.denies = bring_back
    assert all("old" in each for each in catalog.seen) and catalog.passing() == {"old", "new"}


async def test_check_result_and_deregistration_are_synced_ahead_of_a_large_reload() -> None:
    class BusyCatalog(WatchedCatalog):
        async def write(self, command: Command[bool]) -> bool:
            has_begun.set()
            await asyncio.sleep(0)
            return await super().write(command)

    here, has_begun = local(catalog := BusyCatalog()), asyncio.Event()
    for id_ in ("dies", "leaves"):
        await here.register_service(Service("here", id_, "db"), [ttl(id_, service_id=id_, status=PASSING)])
    await here.configure([(service(f"web{number}"), []) for number in range(100)], [])
    has_begun.clear()
    reload = asyncio.create_task(here.sync.sync_changes())
    await has_begun.wait()
    await asyncio.gather(reload, here.update_ttl("dies", CRITICAL, ""), here.deregister_service("leaves"))
    assert sum(bool(each & {"dies", "leaves"}) for each in catalog.seen) < 25 and len(catalog.passing()) == 100


async def test_under_a_rate_limit_a_flapping_check_starves_no_other_change() -> None:
    here = local(catalog := WatchedCatalog())
    for id_ in ("flaps", "dies", "leaves"):
        await here.register_service(service(id_), [ttl(id_, service_id=id_, status=PASSING)])
    catalog.denies = catalog.allow_one_write
    await here.update_ttl("dies", CRITICAL, "")
    await here.deregister_service("leaves")
    await here.register_service(service("new", "db"), [])
    for status in 2 * (WARNING, PASSING):
        catalog.seen.clear()
        await here.update_ttl("flaps", status, "")
    assert catalog.passing() - {"flaps"} == {"new"}


async def test_under_a_rate_limit_a_deregistration_is_synced_ahead_of_the_updates_of_flapping_checks() -> None:
    here, ids = local(catalog := WatchedCatalog()), ("flaps1", "flaps2", "flaps3", "leaves")
    for id_ in ids:
        await here.register_service(Service("here", id_, id_), [ttl(id_, service_id=id_, status=PASSING)])
    catalog.denies = catalog.allow_one_write
    for id_ in ids:
        await here.update_ttl(id_, WARNING, "")
    for id_ in ids:  # each has its turn, and the flapping ones have changed again by then
        catalog.seen.clear()
        await here.sync.sync_changes()
        if id_ != "leaves":
            await here.update_ttl(id_, CRITICAL, "")
    catalog.seen.clear()
    await here.deregister_service("leaves")
    assert "leaves" not in catalog.services()


@pytest.mark.parametrize(("name", "expected"), [("db", {"stays"}), ("web", {"leaves", "a", "stays"})])
async def test_rate_limited_deregistration_waits_only_for_a_passing_result_of_the_same_service(
    name: str, expected: set[str]
) -> None:
    here = local(catalog := WatchedCatalog())
    for id_, of in (("leaves", "web"), ("a", name), ("stays", "other")):
        await here.register_service(service(id_, of), [ttl(id_, service_id=id_, status=PASSING)])
    await here.update_ttl("a", CRITICAL, "")
    catalog.denies = catalog.allow_one_write
    await here.update_ttl("a", PASSING, "")
    catalog.seen.clear()
    await here.deregister_service("leaves")
    assert catalog.passing() == expected


async def test_rate_limited_deregistration_waits_until_the_replacement_instance_is_passing() -> None:
    here = local(catalog := WatchedCatalog())
    for id_, name in (("blue", "web"), ("flaps", "db")):
        await here.register_service(service(id_, name), [ttl(id_, service_id=id_, status=PASSING)])
    catalog.denies = catalog.allow_one_write
    await here.register_service(service("green"), [ttl("green", service_id="green")])
    await here.register_service(service("more", "db"), [ttl("more", service_id="more")])
    catalog.seen.clear()
    await here.sync.sync_changes()
    assert "green" in catalog.services()
    await here.update_ttl("flaps", WARNING, "")
    await here.update_ttl("green", PASSING, "")
    await here.deregister_service("blue")
    for expected in ({"blue", "green"}, {"green"}):
        catalog.seen.clear()
        await here.sync.sync_changes()
        assert catalog.passing() - {"flaps"} == expected


@pytest.mark.parametrize(("before", "after"), [(10, 10), (10, 3), (3, 10)])
async def test_rate_limited_replacement_never_has_fewer_passing_instances_than_both_before_and_after(
    before: int, after: int
) -> None:
    here = local(catalog := WatchedCatalog())
    await here.configure([(service(f"old{number}"), []) for number in range(before)], [])
    await here.sync.sync_changes()
    catalog.denies, counts = catalog.allow_one_write, []
    await here.configure([(service(f"new{number}"), []) for number in range(after)], [])
    while not await here.sync.sync_changes():
        counts.append(len(catalog.passing()))
        catalog.seen.clear()
    assert min(counts) >= min(before, after) and len(catalog.passing()) == after


async def test_checks_with_long_outputs_are_synced_in_several_catalog_writes() -> None:
    here = local(catalog := WatchedCatalog())
    await here.configure([(service(), [ttl(f"c{number}") for number in range(100)])], [])
    for check_id in here.state.checks:
        here.state.update_ttl(check_id, PASSING, "x" * 4096, 0.0)
    await here.sync.sync_changes()
    assert [len(command.checks) for command in catalog.written] == [64, 36]


async def test_under_a_rate_limit_an_old_instance_is_deregistered_once_its_first_replacement_is_passing() -> None:
    here = local(catalog := WatchedCatalog())
    await here.configure([(service("old"), [])], [])
    await here.sync.sync_changes()
    catalog.denies = catalog.allow_one_write
    await here.configure([(service(id_), []) for id_ in "abc"], [])
    for expected in ({"old"}, {"old", "a"}, {"a"}, {"a", "b"}):
        assert not await here.sync.sync_changes() and catalog.passing() == expected
        catalog.seen.clear()


async def test_each_old_instance_is_deregistered_after_one_new_passing_instance_rather_than_after_all() -> None:
    here = local(catalog := WatchedCatalog())
    await here.configure([(service(id_), []) for id_ in ("stays", "leaves1", "leaves2")], [])
    await here.sync.sync_changes()
    catalog.seen.clear()
    others = [(service(f"db{number}", "db"), []) for number in range(20)]
    await here.configure([*others, (service("stays"), []), *((service(f"new{n}"), []) for n in range(20))], [])
    await here.sync.sync_changes()
    assert [len(each) for each in catalog.seen[:4]] == [4, 5, 4, 3]
    assert catalog.seen[3] == {"stays", "new0", "new1"}


async def test_first_registration_after_a_restart_overwrites_catalog_tags_despite_tag_override() -> None:
    catalog = Replicated()
    for tag in ("v1", "v2"):
        await local(catalog).register_service(Service("here", "web", "web", [tag], enable_tag_override=True), [])
        assert catalog.services()["web"].tags == [tag]
