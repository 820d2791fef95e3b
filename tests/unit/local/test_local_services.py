"""Services and checks of an agent: in memory, on the disk, and in the catalog."""

from __future__ import annotations

import asyncio
import logging
from pathlib import Path

import layouts
import msgspec
import pytest

from pyconsul.acl.agent_tokens import AgentTokens
from pyconsul.errors import ApplyError, CallerError, DiskFullError, NoLeaderError, StorageError
from pyconsul.formats import FORMAT
from pyconsul.local.check_runner import must_be_runnable
from pyconsul.local.definitions import CheckDefinition, check_rules, cut_output
from pyconsul.local.differences import done, given_secret, mark_differences, next_command
from pyconsul.local.files import LocalFiles, SavedCheck, SavedReport, SavedService
from pyconsul.local.own_tokens import FILE as TOKENS
from pyconsul.local.services import LocalServices
from pyconsul.local.state import NODE_MAINTENANCE, LocalState
from pyconsul.model.catalog import CONSUL_SERVICE, CRITICAL, PASSING, SERF_CHECK_ID, WARNING, Check, Node, Service
from pyconsul.server.backend import ReadMeta, ReadMode
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import Command, Deregister, Register
from pyconsul.state.store import Store
from pyconsul.system.clock import Clock, SystemClock, seeded_random
from pyconsul.testing.local_backend import LocalBackend

NODE = Node("11111111-2222-3333-4444-555555555555", "here", "10.0.0.1", "dc1", {}, {})


class Replicated:
    """A store that takes commands at once, or has no leader."""

    def __init__(self) -> None:
        self.machine = StateMachine(Store())
        self.leader = True
        self.written: list[Command[bool]] = []
        check = Check("here", SERF_CHECK_ID, "", PASSING)
        self.apply(Register(NODE, Service("here", CONSUL_SERVICE, CONSUL_SERVICE), [check]))
        self.written.clear()

    @property
    def store(self) -> Store:
        return self.machine.store

    def apply(self, command: Command[bool]) -> None:
        self.written.append(command)
        result = self.machine.apply(self.machine.applied_index + 1, command)
        if isinstance(result, Exception):
            raise result

    async def read(self, mode: ReadMode) -> ReadMeta:
        if not self.leader:
            raise NoLeaderError
        return ReadMeta(True, 0, False)

    async def write(self, command: Command[bool]) -> bool:
        if not self.leader:
            raise NoLeaderError
        self.apply(command)
        return True

    def services(self) -> dict[str, Service]:
        return {each.id: each for each in self.store.catalog.services_of_node("here") if each.id != CONSUL_SERVICE}

    def statuses(self) -> dict[str, str]:
        checks = self.store.catalog.checks_of_node("here")
        return {each.check_id: each.status for each in checks if each.check_id != SERF_CHECK_ID}


def service(id_: str = "web", name: str = "web", port: int = 80, tags: list[str] | None = None) -> Service:
    return Service("here", id_, name, tags or [], port=port, meta={})


def ttl(check_id: str = "c", seconds: float = 10.0, service_id: str = "web", **more: object) -> CheckDefinition:
    return CheckDefinition(check_id=check_id, name=check_id, ttl_ns=int(seconds * 1e9), service_id=service_id, **more)  # type: ignore[arg-type]


def state() -> LocalState:
    return LocalState("here", seeded_random(1))


class WallClock:
    """The hands are moved by the test; what is monotonic goes on."""

    def __init__(self) -> None:
        self.now = 1_000_000.0
        self.passed = 0.0

    def monotonic(self) -> float:
        return SystemClock().monotonic() + self.passed

    def wall(self) -> float:
        return self.now


def local(
    replicated: Replicated, files: LocalFiles | None = None, clock: Clock | None = None, scripts: bool = False
) -> LocalServices:
    return LocalServices(
        state(), lambda: replicated, lambda: NODE, clock or SystemClock(), seeded_random(1),
        logging.getLogger("agent"), files, scripts,
    )  # fmt: skip


# In memory


def test_a_ttl_check_becomes_critical_when_it_is_not_renewed() -> None:
    here = state()
    here.add_service(service(), [ttl(seconds=10)], now=0.0)
    assert here.checks["c"].record.status == CRITICAL
    here.update_ttl("c", PASSING, "fine", now=5.0)
    assert here.next_deadline() == 10.0
    assert here.expire(14.9) == []
    assert here.next_deadline() == 15.0
    assert [each.record.check_id for each in here.expire(15.0)] == ["c"]
    record = here.checks["c"].record
    assert (record.status, record.output) == (CRITICAL, "TTL expired (last output before timeout follows): fine")
    here.update_ttl("c", PASSING, "", now=20.0)
    assert here.checks["c"].record.status == PASSING


def test_a_check_that_is_registered_again_keeps_its_status() -> None:
    here = state()
    here.add_service(service(), [ttl()], 0.0)
    here.update_ttl("c", WARNING, "hot", 1.0)
    here.add_service(service(), [ttl(status=PASSING, notes="new")], 2.0)
    record = here.checks["c"].record
    assert (record.status, record.output, record.notes) == (WARNING, "hot", "new")


def test_a_check_that_expires_again_and_again_says_so_once_and_writes_nothing() -> None:
    here = state()
    here.add_service(service(), [ttl()], 0)
    here.update_ttl("c", PASSING, "fine", 1)
    here.expire(11)
    expired = here.checks["c"].record
    here.forget_changes()
    for now in (20, 40, 60):
        here.add_service(service(), [ttl()], now)
        assert here.expire(now + 10)
    assert here.checks["c"].record == expired and not here.has_changes


def test_a_registration_does_not_make_a_new_output_urgent() -> None:
    here = state()
    here.add_service(service(), [ttl()], 0)
    here.update_ttl("c", PASSING, "", 0)
    here.forget_changes()
    here.update_ttl("c", PASSING, "new", 1)
    due = here.checks["c"].output_due
    here.add_service(service(), [ttl()], 2)
    assert due is not None and here.checks["c"].output_due == due and not here.has_changes
    here.update_ttl("c", PASSING, "newer", due)
    here.expire(due)
    assert here.dirty_checks == {"c"}


def test_a_status_is_urgent_and_an_output_alone_is_not() -> None:
    here = state()
    here.add_service(service(), [ttl(seconds=1e6)], 0.0)
    here.dirty_services.clear()
    here.dirty_checks.clear()
    here.update_ttl("c", PASSING, "one", 1.0)
    assert here.dirty_checks == {"c"}
    here.dirty_checks.clear()
    here.update_ttl("c", PASSING, "two", 2.0)
    assert not here.has_changes
    due = here.checks["c"].output_due
    assert due is not None and 152.0 <= due <= 452.0
    here.expire(due)
    assert here.dirty_checks == {"c"}
    assert here.next_deadline() == here.checks["c"].deadline, "nothing more is due while it cannot be written"


def test_why_a_check_fails_from_the_start_is_urgent() -> None:
    here = state()
    here.add_service(service(), [ttl(seconds=1e6)], 0.0)
    here.forget_changes()
    here.update_ttl("c", CRITICAL, "connection refused", 1.0)
    assert here.dirty_checks == {"c"}
    here.forget_changes()
    for now, output in enumerate(("", "refused", "", "refused"), 2):  # which would fill the log
        here.update_ttl("c", CRITICAL, output, now)
    assert not here.has_changes


def test_checks_go_with_their_service_and_maintenance_too() -> None:
    here = state()
    here.add_service(service(), [ttl()], 0.0)
    here.set_maintenance("web", True, "", 0.0)
    here.set_maintenance("", True, "why", 0.0)
    assert here.checks[NODE_MAINTENANCE].record.notes == "why"
    assert here.remove_service("web") is not None
    assert set(here.checks) == {NODE_MAINTENANCE}
    assert here.remove_service("web") is None


def test_replacing_checks_ends_maintenance() -> None:
    here = state()
    here.add_service(service(), [ttl("a"), ttl("b")], 0.0)
    here.set_maintenance("web", True, "", 0.0)
    assert here.add_service(service(), [ttl("b")], 1.0, replace_checks=True) == ["a", "_service_maintenance:web"]
    assert set(here.checks) == {"b"}


def test_a_check_needs_its_service() -> None:
    with pytest.raises(CallerError, match='ServiceID "none" does not exist'):
        state().add_check(ttl(service_id="none"), 0.0)


def test_services_that_are_critical_for_long_are_overdue() -> None:
    here = state()
    here.add_service(service(), [ttl(seconds=1e6, deregister_after_ns=1)], -1000.0)  # a minute at least
    assert here.overdue_services(0.0) == [], "nobody has told that it is critical"
    here.update_ttl("c", CRITICAL, "", 0.0)
    assert here.overdue_services(60.0) == []
    assert here.overdue_services(60.1) == ["web"]
    here.update_ttl("c", PASSING, "", 61.0)
    here.update_ttl("c", CRITICAL, "", 70.0)
    assert here.overdue_services(130.0) == []
    here.add_service(service(), [ttl(seconds=1e6, deregister_after_ns=1)], 125.0)
    here.update_ttl("c", CRITICAL, "", 126.0)
    assert here.overdue_services(185.0) == [], "it came back, so it has its time again"


def test_events_are_for_services_by_id() -> None:
    here = state()
    here.add_service(service("1", tags=["a"]), [], 0.0)
    here.add_service(service("2", tags=["b"]), [], 0.0)
    assert here.tags_by_service() == {"1": ["a"], "2": ["b"]}


def test_long_outputs_are_cut_at_bytes() -> None:
    assert cut_output("ä" * 4, 8) == "ä" * 4
    assert cut_output("ä" * 5, 8) == "ä" * 4 + " ... (captured 8 of 10 bytes)"


@pytest.mark.parametrize(
    ("definition", "text"),
    [
        (CheckDefinition(), "TTL must be > 0 for TTL checks"),
        (CheckDefinition(ttl_ns=1, interval_ns=1), "Interval and TTL cannot both be specified"),
        (CheckDefinition(alias_service="a", ttl_ns=1), "TTL must be not be set for Alias checks"),
        (CheckDefinition(ttl_ns=1, output_max_bytes=-1), "MaxOutputMaxSize must be positive"),
        (CheckDefinition(udp="h:1"), "Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks"),
        (
            CheckDefinition(ttl_ns=1, failures_before_warning=5, failures_before_critical=4),
            "FailuresBeforeWarning can't be higher than FailuresBeforeCritical",
        ),
    ],
)
def test_rules_of_checks(definition: CheckDefinition, text: str) -> None:
    with pytest.raises(CallerError, match=f"^Invalid check: {text}"):
        check_rules(definition)


def test_scripts_are_off_unless_configured() -> None:
    script = CheckDefinition(script_args=["true"], interval_ns=1)
    with pytest.raises(CallerError, match="Scripts are disabled"):
        must_be_runnable(script, scripts_enabled=False)
    must_be_runnable(script, scripts_enabled=True)


# In the catalog


def alias(check_id: str, of: str, **more: str) -> CheckDefinition:
    return CheckDefinition(check_id=check_id, name=check_id, alias_service=of, **more)


async def test_what_is_registered_is_in_the_catalog_when_the_call_returns() -> None:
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


async def test_names_that_dns_cannot_say_are_warned_of(caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level("DEBUG"):
        for name, tags in (("web", ["v1"]), ("web_1", ["v 1"]), ("w" * 64, [])):
            await LocalBackend().local.register_service(Service("local", name, name, tags), [])
    found = [(each.levelname, each.message) for each in caplog.records if "discoverable via DNS" in each.message]
    assert [level for level, _ in found] == ["WARNING", "DEBUG", "WARNING"]
    assert found[0][1].startswith('Service name "web_1" will not be discoverable via DNS due to invalid characters')


async def test_an_alias_is_in_the_catalog_with_the_change_that_it_follows() -> None:
    replicated = Replicated()
    here = local(replicated)
    await here.register_service(service(), [ttl()])
    await here.register_check(alias("a", "web"))
    assert replicated.statuses() == {"c": CRITICAL, "a": CRITICAL}
    await here.update_ttl("c", PASSING, "")
    assert replicated.statuses() == {"c": PASSING, "a": PASSING}


async def test_an_alias_of_another_node_asks_the_catalog() -> None:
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


async def test_the_same_again_writes_nothing() -> None:
    replicated = Replicated()
    here = local(replicated)
    await here.register_service(service(), [ttl()])
    replicated.written.clear()
    await here.register_service(service(), [ttl()])
    assert await here.sync.compare()
    assert replicated.written == []


async def test_without_a_leader_a_change_is_made_up_for() -> None:
    replicated = Replicated()
    here = local(replicated)
    replicated.leader = False
    await here.register_service(service(), [ttl()])
    assert replicated.services() == {} and not await here.sync.compare()
    replicated.leader = True
    assert await here.sync.write_changes()
    assert set(replicated.services()) == {"web"}


async def test_what_its_token_may_not_do_keeps_nothing_else_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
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
    assert await here.sync.write_changes()
    assert asked == {"web": "reads", "db": "writes", "own": "writes", "of-node": ""}
    assert replicated.services()["web"].port == 80 and set(replicated.statuses()) == {"own", "of-node"}
    asked.clear()
    assert await here.sync.compare()
    assert asked == {"web": "reads"}, "it is tried again"


async def test_what_the_catalog_refuses_keeps_nothing_else_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    replicated = Replicated()
    here = local(replicated)
    await here.register_service(service(), [ttl()])
    assert await here.sync.write_changes()

    async def write(command: Command[bool]) -> bool:
        """As for a token without ``node:write``, which may deregister only checks whose service is there."""
        if isinstance(command, Deregister) and command.check_id and command.check_id not in replicated.statuses():
            raise CallerError(f"Unknown check ID '{command.check_id}'", 500)
        if isinstance(command, Register) and command.service is not None and command.service.id == "bad":
            raise ApplyError("refused")
        replicated.apply(command)
        return True

    monkeypatch.setattr(replicated, "write", write)
    await here.deregister_service("web")
    await here.register_service(service("bad"), [])
    await here.register_service(service("db"), [ttl("d", service_id="db")])
    assert await here.sync.write_changes()
    assert set(replicated.services()) == {"db"} and set(replicated.statuses()) == {"d"}


async def test_a_full_comparison_mends_what_others_did() -> None:
    replicated = Replicated()
    here = local(replicated)
    await here.register_service(service(), [ttl()])
    replicated.apply(Register(NODE, service(port=81), skip_node_update=True))
    replicated.apply(Register(NODE, service("foreign", "foreign"), [Check("here", "f", "f")], skip_node_update=True))
    replicated.apply(Deregister("here", check_id="c"))
    assert await here.sync.compare()
    assert replicated.services()["web"].port == 80 and set(replicated.services()) == {"web"}
    assert set(replicated.statuses()) == {"c"}
    assert replicated.store.catalog.check("here", SERF_CHECK_ID) is not None
    assert replicated.store.catalog.service("here", CONSUL_SERVICE) is not None


async def test_tags_may_be_overridden_in_the_catalog() -> None:
    replicated = Replicated()
    here = local(replicated)
    mine = msgspec.structs.replace(service(tags=["old"]), enable_tag_override=True)
    await here.register_service(mine, [])
    replicated.apply(Register(NODE, msgspec.structs.replace(mine, tags=["new"]), skip_node_update=True))
    assert await here.sync.compare()
    assert here.state.services["web"].tags == replicated.services()["web"].tags == ["new"]


async def test_every_step_brings_the_end_nearer() -> None:
    replicated, here = Replicated(), state()
    here.add_service(service(), [ttl("a"), ttl("b")], 0.0)
    here.add_check(ttl("n", service_id=""), 0.0)
    steps = 0
    while (command := next_command(here, NODE)) is not None:
        replicated.apply(command)
        done(here, command, NODE)
        steps += 1
    assert steps == 2 and set(replicated.statuses()) == {"a", "b", "n"}
    await mark_differences(here, NODE, replicated.store.catalog)
    assert not here.has_changes


async def test_a_change_during_the_write_is_written_afterwards() -> None:
    replicated = Replicated()
    here = local(replicated)
    await here.register_service(service(), [])
    command = Register(NODE, service(port=1), skip_node_update=True)
    here.state.add_service(service(port=2), [], 0.0)
    done(here.state, command, NODE)
    assert here.state.dirty_services == {"web"}


# On the disk


async def test_a_restarted_agent_has_its_services_and_the_status_of_checks(tmp_path: Path) -> None:
    replicated = Replicated()
    here = local(replicated, LocalFiles(tmp_path))
    await here.register_service(service("w/1 ü"), [ttl(service_id="w/1 ü", seconds=1e6)])
    await here.register_check(ttl("of the node", service_id="", seconds=1e6))
    await here.update_ttl("c", PASSING, "fine")
    await here.set_maintenance("", True, "why")
    await here.register_service(service("gone"), [ttl("gone", service_id="gone")])
    await here.deregister_service("gone")
    again = local(replicated, LocalFiles(tmp_path))
    await again.load()
    assert again.state.services == {"w/1 ü": here.state.services["w/1 ü"]}
    assert {id_: each.record for id_, each in again.state.checks.items()} == {
        id_: each.record for id_, each in here.state.checks.items()
    }
    replicated.written.clear()
    assert await again.sync.compare()
    assert replicated.written == [], "nothing has changed"


async def test_a_check_whose_service_went_is_not_brought_back(tmp_path: Path) -> None:
    files = LocalFiles(tmp_path)
    files.save_check(SavedCheck(ttl(), PASSING, "", "ttl"))
    again = local(Replicated(), files)
    await again.load()
    await again.configure([], [])
    assert again.state.checks == {} and files.load() == ([], [])


def test_the_files_of_all_versions_are_read(tmp_path: Path) -> None:
    kinds = {
        "services/*.json": SavedService,
        "checks/*.json": SavedCheck,
        "checks/state/*.json": SavedReport,
        TOKENS: AgentTokens,
    }
    layouts.check_json("local", kinds, FORMAT)
    names = []
    for number, layout in enumerate(layouts.read("local")):
        path = tmp_path / layout.name.replace("*", str(number))
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(layout.data)
        names.append(layout.name)
    files = LocalFiles(tmp_path)
    services, checks = files.load()
    assert [len(services), len(checks)] == [names.count("services/*.json"), names.count("checks/*.json")]
    assert (files.load_secrets(), list(files.load_reports())) == ({"id": "secret"}, ["check_id"])


async def test_a_file_of_a_newer_version_is_not_taken_for_an_old_one(tmp_path: Path) -> None:
    files = LocalFiles(tmp_path)
    files.save_check(SavedCheck(ttl(), PASSING, "", "ttl", format=2))
    with pytest.raises(StorageError, match="start the newer version"):
        files.load()


async def test_a_service_of_the_files_keeps_what_was_added_over_http(tmp_path: Path) -> None:
    replicated, files, given = Replicated(), LocalFiles(tmp_path), [(service(), [ttl("given", 1e6)])]
    here = local(replicated, files)
    await here.load()
    await here.configure(given, [])
    await here.set_maintenance("web", True, "broken")
    await here.register_check(ttl("extra", 1e6))
    await here.update_ttl("extra", PASSING, "fine")
    before = dict(replicated.statuses())
    again = local(replicated, files)
    await again.load()
    await again.configure(given, [])
    assert await again.sync.compare() and replicated.statuses() == before
    assert set(before) == {"given", "extra", "_service_maintenance:web"}
    assert record(again, "extra") == (PASSING, "fine")


async def test_stored_services_move_to_the_new_name_of_their_node(tmp_path: Path) -> None:
    files = LocalFiles(tmp_path)
    files.save_service(msgspec.structs.replace(service(), node="before"))
    replicated = Replicated()
    again = local(replicated, files)
    await again.load()
    assert await again.sync.compare() and set(replicated.services()) == {"web"}
    replicated.written.clear()
    assert await again.sync.compare() and replicated.written == [], "nothing has changed"


@pytest.mark.parametrize("refused", ["service", "check"])
async def test_a_registration_that_the_disk_refuses_is_not_there(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, refused: str
) -> None:
    replicated, files = Replicated(), LocalFiles(tmp_path)
    here = local(replicated, files)
    await here.register_service(service("old", port=1), [])

    def full(*_: object) -> None:
        raise DiskFullError("make room on the disk")

    with monkeypatch.context() as during:
        during.setattr(files, f"save_{refused}", full)
        with pytest.raises(DiskFullError):
            await here.register_service(service(), [ttl()])
        if refused == "service":
            with pytest.raises(DiskFullError):
                await here.register_service(service("old", port=2), [])
        else:
            with pytest.raises(DiskFullError):
                await here.register_check(ttl("alone", service_id=""))
    assert (list(here.state.services), list(here.state.checks)) == (["old"], [])
    assert here.state.services["old"].port == (2 if refused == "service" else 1), "a change is kept, as in Consul"
    assert [each.id for each in files.load()[0]] == ["old"] and files.load()[1] == []
    assert await here.sync.compare() and set(replicated.services()) == {"old"}


async def test_a_check_that_a_reload_takes_away_ends() -> None:
    here, asked = local(Replicated()), asyncio.Event()

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        asked.set()
        writer.close()

    server = await asyncio.start_server(answer, "127.0.0.1", 0)
    async with server:
        port = server.sockets[0].getsockname()[1]
        check = CheckDefinition(check_id="c", name="c", tcp=f"127.0.0.1:{port}", interval_ns=10**9)
        await here.configure([], [check])
        here.start()
        async with asyncio.timeout(60):
            await asked.wait()
        await here.configure([], [])
        assert here._runner._running == {}
        await here.stop()


def test_a_damaged_file_is_told(tmp_path: Path) -> None:
    files = LocalFiles(tmp_path)
    files.save_service(service())
    [path] = (tmp_path / "services").iterdir()
    assert path.stat().st_mode & 0o777 == 0o600
    path.write_text("{")
    with pytest.raises(StorageError, match=f"{path} cannot be read"):
        files.load()
    path.rename(path.with_suffix(".tmp"))  # what a crash left
    assert files.load() == ([], [])


def record(here: LocalServices, check_id: str) -> tuple[str, str]:
    found = here.state.checks[check_id].record
    return found.status, found.output


@pytest.mark.parametrize("away_s", [590.0, 601.0])
async def test_a_report_counts_after_a_restart_for_as_long_as_its_ttl(tmp_path: Path, away_s: float) -> None:
    clock, files = WallClock(), LocalFiles(tmp_path)
    here = local(Replicated(), files, clock)
    await here.configure([(service(), [ttl("given", 600), ttl("hopeful", 600, status=WARNING)])], [])
    await here.register_check(ttl("by http", 600, service_id=""))
    for check_id in ("given", "hopeful", "by http"):
        await here.update_ttl(check_id, WARNING, "hot")
        clock.now += 1.0
        await here.update_ttl(check_id, PASSING, "fine")
    clock.now += away_s

    again = local(Replicated(), files, clock)
    await again.load()
    await again.configure([(service(), [ttl("given", 600), ttl("hopeful", 600, status=WARNING)])], [])
    in_time = away_s < 600
    assert record(again, "given") == ((PASSING, "fine") if in_time else (CRITICAL, ""))
    assert record(again, "hopeful") == ((PASSING, "fine") if in_time else (WARNING, ""))
    assert record(again, "by http") == ((PASSING, "fine") if in_time else (CRITICAL, ""))
    assert again.state.next_deadline() is not None, "the TTL begins anew"


async def test_reports_go_with_their_checks(tmp_path: Path) -> None:
    clock, files = WallClock(), LocalFiles(tmp_path)
    here = local(Replicated(), files, clock)
    await here.configure([(service(), [ttl("given", 600)])], [ttl("lost", 600, service_id="")])
    await here.register_check(ttl("by http", 600, service_id=""))
    for check_id in ("given", "lost", "by http"):
        await here.update_ttl(check_id, PASSING, "fine")
    assert set(files.load_reports()) == {"given", "lost", "by http"}
    await here.deregister_check("by http")
    assert set(files.load_reports()) == {"given", "lost"}
    again = local(Replicated(), files, clock)
    await again.load()
    await again.configure([(service(), [ttl("given", 600)])], [])
    assert set(files.load_reports()) == {"given"}, "the files had lost one meanwhile"
    await again.configure([], [])
    assert files.load_reports() == {}
    await again.configure([(service(), [ttl("given", 600)])], [])
    assert record(again, "given") == (CRITICAL, ""), "it was away: nothing is known of it"


async def test_a_report_of_a_check_that_has_become_another_kind_is_nothing(tmp_path: Path) -> None:
    clock, files = WallClock(), LocalFiles(tmp_path)
    here = local(Replicated(), files, clock)
    await here.configure([], [ttl("c", 600, service_id="")])
    await here.update_ttl("c", PASSING, "fine")
    again = local(Replicated(), files, clock)
    await again.load()
    await again.configure([], [CheckDefinition(check_id="c", name="c", tcp="127.0.0.1:1", interval_ns=10**9)])
    assert record(again, "c") == (CRITICAL, "")


async def test_a_stored_script_does_not_run_where_scripts_are_off(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    files = LocalFiles(tmp_path)
    script = CheckDefinition(check_id="s", name="s", script_args=["true"], interval_ns=10**9)
    await local(Replicated(), files, scripts=True).register_check(script)
    off = local(Replicated(), files)
    await off.load()
    assert off.state.checks == {}
    assert [each.message for each in caplog.records] == ["Failed to restore check"]
    on = local(Replicated(), files, scripts=True)
    await on.load()
    assert on.state.checks["s"].definition == script


async def test_a_client_that_hangs_up_leaves_no_change_half_done(tmp_path: Path) -> None:
    files = LocalFiles(tmp_path)
    here = local(Replicated(), files)
    for _ in range(20):
        hung_up = asyncio.ensure_future(here.register_service(service(), [ttl()]))
        while not here.state.services:
            await asyncio.sleep(0)
        hung_up.cancel()
        await here.deregister_service("web")
        assert files.load() == ([], [])


async def test_a_broken_disk_keeps_no_service_in_the_catalog(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    clock, replicated = WallClock(), Replicated()
    here = local(replicated, LocalFiles(tmp_path), clock)
    short = ttl(seconds=1, deregister_after_ns=60 * 10**9)
    await here.register_service(service(), [short])
    await here.register_service(service("other"), [ttl("other", 150, "other", status=PASSING)])
    (tmp_path / "services").rename(tmp_path / "aside")
    (tmp_path / "services").touch()
    clock.passed += 100.0
    await here.catch_up()
    clock.passed += 100.0
    await here.catch_up()
    assert set(replicated.services()) == {"other"} and replicated.statuses() == {"other": CRITICAL}
    assert "failed to remove a service from the disk" in [each.message for each in caplog.records]


# Configuration files


async def test_what_files_give_is_replaced_whole_and_not_kept_on_the_disk(tmp_path: Path) -> None:
    replicated, files = Replicated(), LocalFiles(tmp_path)
    here = local(replicated, files)
    await here.register_service(service("http", "http"), [])
    await here.configure([(service(), [ttl("web-c")]), (service("gone", "gone"), [])], [ttl("node-c", service_id="")])
    assert set(here.state.services) == {"http", "web", "gone"} and set(here.state.checks) == {"web-c", "node-c"}
    await here.update_ttl("web-c", PASSING, "fine")
    await here.configure([(service(port=81), [ttl("web-c")])], [])
    assert set(here.state.services) == {"http", "web"} and set(here.state.checks) == {"web-c"}
    assert here.state.services["web"].port == 81 and here.state.checks["web-c"].record.status == PASSING
    assert await here.sync.compare() and set(replicated.services()) == {"http", "web"}
    services, checks = files.load()
    assert [each.id for each in services] == ["http"] and checks == []


async def test_a_check_whose_service_has_another_id_keeps_its_status() -> None:
    here = local(Replicated())
    await here.configure([(service("old"), [ttl("c", service_id="old")])], [])
    await here.update_ttl("c", PASSING, "fine")
    await here.configure([(service("new"), [ttl("c", service_id="new")])], [])
    assert record(here, "c") == (PASSING, "fine")


async def test_a_service_of_the_files_that_http_takes_over_stays(tmp_path: Path) -> None:
    files = LocalFiles(tmp_path)
    here = local(Replicated(), files)
    await here.configure([(service(), [])], [])
    await here.register_service(service(port=90), [])
    assert [each.port for each in files.load()[0]] == [90]
    await here.configure([], [])
    assert set(here.state.services) == {"web"}
    await here.configure([(service(), [])], [])
    assert here.state.services["web"].port == 80 and files.load()[0] == [], "files come first for the same id"


async def test_a_check_without_its_service_leaves_everything_as_it_was() -> None:
    here = local(Replicated())
    await here.configure([(service(), [])], [])
    with pytest.raises(CallerError, match="Failed to register check 'c': ServiceID \"web\" does not exist"):
        await here.configure([], [ttl("c", service_id="web")])
    assert set(here.state.services) == {"web"}


async def test_agents_of_large_clusters_compare_less_often() -> None:
    pauses = []
    for size in (1, 128, 129, 5000):
        here = local(Replicated())
        here.sync.cluster_size = lambda size=size: size  # type: ignore[misc]
        here.sync.due_at = SystemClock().monotonic()
        before = here.sync.due_at
        assert await here.sync.compare_if_due()
        pauses.append((here.sync.due_at - before) // 60)
    assert pauses == sorted(pauses) and pauses[0] == pauses[1] == 1 and pauses[3] >= 7


async def test_the_log_tells_once_that_the_catalog_has_the_node(caplog: pytest.LogCaptureFixture) -> None:
    here = local(Replicated())
    with caplog.at_level(logging.INFO, "agent"):
        assert await here.sync.compare() and await here.sync.compare()
    assert [each.message for each in caplog.records].count("Synced node info") == 1
