"""An agent's disk that stalls, fails for a while, or is full keeps no result from the catalog."""

import asyncio
import errno
import itertools
import threading
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from unittest import mock

import pytest

from pyconsul.errors import StorageError
from pyconsul.local import file_writer
from pyconsul.local.agent_tokens import AgentTokenStore
from pyconsul.local.persistence import MANY_CHECKS, RESERVE
from pyconsul.model.catalog import CRITICAL, PASSING
from pyconsul.storage.files import Files
from pyconsul.system.clock import SystemClock
from pyconsul.system.tasks import poll_until
from tests.unit.local.harness import AgentOnDisk, full_disk, service, ttl

pytestmark = pytest.mark.storage

BROKEN = OSError(errno.EIO, "Input/output error")


@pytest.fixture
async def disk(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[threading.Event]:
    """Syncs stall while it is cleared."""
    runs = threading.Event()
    runs.set()
    for name in ("sync", "sync_dir"):
        monkeypatch.setattr(Files, name, mock.Mock(side_effect=lambda _: runs.wait()))
    yield runs
    runs.set()


@pytest.fixture
async def agent(tmp_path: Path, disk: threading.Event) -> AgentOnDisk:
    made = AgentOnDisk(tmp_path)
    await made.start()
    for id_ in ("web", "db", "api"):
        await made.register(id_)
    return made


async def until(condition: Callable[[], bool]) -> None:
    assert await poll_until(condition, 30, SystemClock(), 0.001)


async def test_check_results_are_synced_while_a_registration_waits_for_a_stalled_disk(
    agent: AgentOnDisk, disk: threading.Event
) -> None:
    here = agent.here
    await here.register_check(ttl("short", 60, "api", status=PASSING))
    disk.clear()
    waiting = asyncio.ensure_future(agent.register("new"))
    await until(lambda: "new" in here.state.services)
    async with asyncio.timeout(30):
        await here._report("of-web", CRITICAL, "")
        agent.clock.passed += file_writer.STALLED_SECONDS - 0.05
        await here.update_ttl("of-db", CRITICAL, "")
        agent.clock.passed += 60
        await here.catch_up()
    assert agent.healthy() == set() and not waiting.done() and "its disk" in here.sync.problem()
    disk.set()
    await waiting
    await here.writer.flush()
    assert not here.sync.problem() and agent.healthy() == await agent.start() == {"new"}


async def test_ttl_update_waits_for_a_busy_disk_only_if_the_status_gets_worse(
    agent: AgentOnDisk, disk: threading.Event
) -> None:
    disk.clear()
    await agent.here._report("of-api", CRITICAL, "")
    agent.clock.passed += file_writer.PATIENCE_SECONDS
    failure = asyncio.ensure_future(agent.here.update_ttl("of-db", CRITICAL, ""))
    await until(lambda: agent.healthy() == {"web"})
    await asyncio.wait_for(agent.here.update_ttl("of-web", PASSING, ""), 30)
    assert not failure.done()
    disk.set()
    await failure
    await agent.here.writer.flush()
    assert await agent.start() == {"web"}


async def test_deregistration_and_maintenance_reach_the_catalog_before_they_are_persisted(
    agent: AgentOnDisk, disk: threading.Event
) -> None:
    disk.clear()
    changes = agent.here.deregister_service("web"), agent.here.set_maintenance("db", True, "")
    waiting = [asyncio.ensure_future(each) for each in changes]
    await until(lambda: agent.healthy() == {"api"})
    assert not any(each.done() for each in waiting)
    disk.set()
    await asyncio.gather(*waiting)
    assert await agent.start() == {"api"}


async def test_ttl_updates_during_a_disk_stall_are_coalesced_instead_of_each_being_fsynced(
    agent: AgentOnDisk, disk: threading.Event
) -> None:
    disk.clear()
    Files.sync.reset_mock()
    async with asyncio.timeout(30):
        await agent.here._report("of-db", CRITICAL, "")
        agent.clock.passed += file_writer.STALLED_SECONDS
        for status in [PASSING, CRITICAL] * 20:
            await agent.here.update_ttl("of-web", status, "")
    disk.set()
    await agent.here.writer.flush()
    assert Files.sync.call_count == 2 and await agent.start() == {"api"}


async def test_a_registration_whose_caller_hangs_up_is_synced(agent: AgentOnDisk, disk: threading.Event) -> None:
    disk.clear()
    waiting = asyncio.ensure_future(agent.register("new"))
    await until(lambda: "new" in agent.here.state.services)
    waiting.cancel()
    await asyncio.wait([waiting])
    disk.set()
    await agent.here.writer.flush()
    await agent.here.catch_up()
    assert "new" in agent.healthy()


async def test_changes_are_persisted_later_after_a_transient_io_error(agent: AgentOnDisk) -> None:
    here = agent.here
    with mock.patch.object(Files, "remove", side_effect=BROKEN), mock.patch.object(Files, "rename", side_effect=BROKEN):
        for change in (
            here.deregister_service("web"),
            here.deregister_service("api"),
            here.update_ttl("of-db", CRITICAL, ""),
        ):
            with pytest.raises(StorageError):
                await change
    assert await agent.register("api") == {"api"} and "Input/output error" in here.sync.problem()
    await here.repair_files()
    assert not here.sync.problem() and await agent.start() == {"api"}


async def test_token_store_saves_again_after_a_transient_io_error(tmp_path: Path, disk: threading.Event) -> None:
    tokens, again = AgentTokenStore(tmp_path), AgentTokenStore(tmp_path)
    with mock.patch.object(Files, "write", side_effect=BROKEN), pytest.raises(StorageError):
        await tokens.set("default", "first")
    await tokens.set("default", "second")
    assert not again.load() and again.default == "second"


async def test_maintenance_survives_a_restart_on_a_disk_too_full_to_create_files(
    tmp_path: Path, disk: threading.Event
) -> None:
    agent, given, create = AgentOnDisk(tmp_path), [(service(), [])], Files.create
    reserve, full = tmp_path / "checks" / "state" / RESERVE, OSError(errno.ENOSPC, "No space left on device")

    def create_if_room(files: Files, path: Path) -> int:
        if reserve.exists():
            raise full
        return create(files, path)

    await agent.start(given)
    with (
        full_disk(),
        mock.patch.object(Path, "mkdir", side_effect=full),
        mock.patch.object(Files, "create", create_if_room),
    ):
        await agent.here.set_maintenance("", True, "")
        assert agent.healthy() == await agent.start(given) == set()
        await agent.here.set_maintenance("", False, "")
        assert agent.healthy() == await agent.start(given) == {"web"}
    await agent.here.repair_files()
    assert reserve.exists()


async def test_many_check_files_are_fsynced_concurrently_and_each_folder_only_once(agent: AgentOnDisk) -> None:
    pairs, calls = threading.Barrier(2, timeout=30), itertools.count()
    Files.sync.side_effect = lambda _: next(calls) < 2 and pairs.wait()
    Files.sync_dir.reset_mock()
    await agent.here.register_service(service(), [ttl(f"c{number}") for number in range(MANY_CHECKS)])
    assert [call.args[0].name for call in Files.sync_dir.call_args_list] == ["owners", "checks", "services"]
    await agent.start()
    assert len(agent.here.state.checks_of("web")) == MANY_CHECKS + 1
