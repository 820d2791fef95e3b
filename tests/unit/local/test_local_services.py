"""Services and checks of an agent on the disk, and from configuration files."""

import asyncio
import json
import logging
from pathlib import Path

import msgspec
import pytest

from pyconsul.acl.agent_tokens import AgentTokens
from pyconsul.errors import CallerError, DiskFullError, StorageError
from pyconsul.formats import FORMAT
from pyconsul.local.agent_tokens import FILE as TOKENS
from pyconsul.local.definitions import CheckDefinition
from pyconsul.local.persistence import LocalFiles
from pyconsul.local.saved import SavedCheck, SavedReport, SavedService
from pyconsul.local.services import LocalServices
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING
from pyconsul.system.clock import SystemClock
from tests.releases import layouts
from tests.unit.local.harness import Member, Replicated, WallClock, local, service, ttl


async def test_services_and_check_statuses_are_restored_after_a_restart(tmp_path: Path) -> None:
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
    assert await again.sync.sync_full()
    assert replicated.written == [], "nothing has changed"


async def test_persisted_check_whose_service_no_longer_exists_is_deleted_at_startup(tmp_path: Path) -> None:
    files = LocalFiles(tmp_path)
    files.save_check(SavedCheck(ttl(), PASSING, "", "ttl"))
    again = local(Replicated(), files)
    await again.load()
    await again.configure([], [])
    assert again.state.checks == {} and files.load() == ([], [])


def test_persisted_services_and_checks_have_a_token_field_that_consul_cannot_decode(tmp_path):
    """Consul skips such a file. After a return to Consul, its agent would otherwise crash at every start."""
    files = LocalFiles(tmp_path)
    files.save_service(service(), "secret")
    files.save_check(SavedCheck(ttl(), PASSING, "", "ttl"))
    assert [json.loads(path.read_text())["Token"] for path in tmp_path.glob("*/*.json")] == [0, 0]


def test_persisted_services_checks_and_tokens_in_every_released_layout_are_loaded(tmp_path: Path) -> None:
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


async def test_check_file_of_a_newer_format_raises_storage_error(tmp_path: Path) -> None:
    files = LocalFiles(tmp_path)
    files.save_check(SavedCheck(ttl(), PASSING, "", "ttl", format=2))
    with pytest.raises(StorageError, match="start the newer version"):
        files.load()


async def test_configured_service_keeps_checks_added_over_http_across_a_restart(tmp_path: Path) -> None:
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
    assert await again.sync.sync_full() and replicated.statuses() == before
    assert set(before) == {"given", "extra", "_service_maintenance:web"}
    assert record(again, "extra") == (PASSING, "fine")


async def test_stored_services_move_to_the_new_name_of_their_node(tmp_path: Path) -> None:
    files = LocalFiles(tmp_path)
    files.save_service(msgspec.structs.replace(service(), node="before"))
    replicated = Replicated()
    again = local(replicated, files)
    await again.load()
    assert await again.sync.sync_full() and set(replicated.services()) == {"web"}
    replicated.written.clear()
    assert await again.sync.sync_full() and replicated.written == [], "nothing has changed"


@pytest.mark.storage
@pytest.mark.parametrize("refused", ["service", "check"])
async def test_new_registration_is_rolled_back_if_the_disk_is_full(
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
    assert await here.sync.sync_full() and set(replicated.services()) == {"old"}


@pytest.mark.virtual_time
async def test_check_removed_by_a_reload_stops_running() -> None:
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


def test_service_files_have_mode_0600_and_leftover_temporary_files_are_ignored(tmp_path: Path) -> None:
    files = LocalFiles(tmp_path)
    files.save_service(service())
    [path] = (tmp_path / "services").iterdir()
    assert path.stat().st_mode & 0o777 == 0o600
    path.rename(path.with_suffix(".tmp"))  # what a crash left
    assert files.load() == ([], []) and not files.damaged


def record(here: LocalServices, check_id: str) -> tuple[str, str]:
    found = here.state.checks[check_id].record
    return found.status, found.output


@pytest.mark.parametrize("away_s", [590.0, 601.0])
async def test_ttl_status_is_restored_after_a_restart_only_if_it_has_not_expired(tmp_path: Path, away_s: float) -> None:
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


async def test_persisted_ttl_status_is_deleted_with_its_check(tmp_path: Path) -> None:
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


async def test_persisted_ttl_status_is_ignored_if_the_check_has_changed_its_type(tmp_path: Path) -> None:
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


async def test_cancelled_registration_leaves_no_file_after_the_service_is_deregistered(tmp_path: Path) -> None:
    files = LocalFiles(tmp_path)
    here = local(Replicated(), files)
    for _ in range(20):
        hung_up = asyncio.ensure_future(here.register_service(service(), [ttl()]))
        while not here.state.services:
            await asyncio.sleep(0)
        hung_up.cancel()
        await here.deregister_service("web")
        assert files.load() == ([], [])


@pytest.mark.storage
async def test_critical_service_is_deregistered_from_the_catalog_despite_a_broken_disk(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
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
    await here.writer.flush()
    assert "failed to save services or checks, which is retried" in caplog.messages


# Configuration files


@pytest.mark.storage
async def test_configured_services_are_replaced_on_reload_and_not_persisted(tmp_path: Path) -> None:
    replicated, files = Replicated(), LocalFiles(tmp_path)
    here = local(replicated, files)
    await here.register_service(service("http", "http"), [])
    await here.configure([(service(), [ttl("web-c")]), (service("gone", "gone"), [])], [ttl("node-c", service_id="")])
    assert set(here.state.services) == {"http", "web", "gone"} and set(here.state.checks) == {"web-c", "node-c"}
    await here.update_ttl("web-c", PASSING, "fine")
    await here.configure([(service(port=81), [ttl("web-c")])], [])
    assert set(here.state.services) == {"http", "web"} and set(here.state.checks) == {"web-c"}
    assert here.state.services["web"].port == 81 and here.state.checks["web-c"].record.status == PASSING
    assert await here.sync.sync_full() and set(replicated.services()) == {"http", "web"}
    services, checks = files.load()
    assert [each.id for each in services] == ["http"] and checks == []


async def test_check_keeps_its_status_when_a_reload_changes_its_service_id() -> None:
    here = local(Replicated())
    await here.configure([(service("old"), [ttl("c", service_id="old")])], [])
    await here.update_ttl("c", PASSING, "fine")
    await here.configure([(service("new"), [ttl("c", service_id="new")])], [])
    assert record(here, "c") == (PASSING, "fine")


async def test_service_reregistered_over_http_survives_its_removal_from_the_config(tmp_path: Path) -> None:
    files = LocalFiles(tmp_path)
    here = local(Replicated(), files)
    await here.configure([(service(), [])], [])
    await here.register_service(service(port=90), [])
    assert [each.port for each in files.load()[0]] == [90]
    await here.configure([], [])
    assert set(here.state.services) == {"web"}
    await here.configure([(service(), [])], [])
    assert here.state.services["web"].port == 80 and files.load()[0] == [], "files come first for the same id"


async def test_reload_with_a_check_of_an_unknown_service_fails_and_changes_nothing() -> None:
    here = local(Replicated())
    await here.configure([(service(), [])], [])
    with pytest.raises(CallerError, match="Failed to register check 'c': ServiceID \"web\" does not exist"):
        await here.configure([], [ttl("c", service_id="web")])
    assert set(here.state.services) == {"web"}


async def test_full_sync_interval_grows_with_the_cluster_size() -> None:
    pauses = []
    for size in (1, 128, 129, 5000):
        here = local(Replicated(), member=Member(size=size))
        here.sync.schedule.due_at = SystemClock().monotonic()
        before = here.sync.schedule.due_at
        assert await here.sync.sync_full_if_due()
        pauses.append((here.sync.schedule.due_at - before) // 60)
    assert pauses == sorted(pauses) and pauses[0] == pauses[1] == 1 and pauses[3] >= 7


async def test_synced_node_info_is_logged_only_once_for_two_full_syncs(caplog: pytest.LogCaptureFixture) -> None:
    here = local(Replicated())
    with caplog.at_level(logging.INFO, "agent"):
        assert await here.sync.sync_full() and await here.sync.sync_full()
    assert [each.message for each in caplog.records].count("Synced node info") == 1
