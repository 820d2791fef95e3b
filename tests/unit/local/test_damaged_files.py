"""Damaged local files and a full disk (docs/operate/recovery.md, "A local file is damaged"): nothing fails open."""

import errno
import logging
import random
import shutil
from collections.abc import Callable
from pathlib import Path
from unittest import mock

import pytest

from pyconsul.acl.agent_tokens import AgentTokens
from pyconsul.agent.node_id import setup_node_id, uuid_error
from pyconsul.errors import ConfigError, DiskFullError, StorageError
from pyconsul.gossip.pool.keyring_file import open_keyring, save_keyring
from pyconsul.gossip.pool.snapshot_file import MemberSnapshotFile
from pyconsul.local.agent_tokens import FILE
from pyconsul.local.definitions import CheckDefinition
from pyconsul.local.lost_checks import LOST_REASON, are_stand_ins
from pyconsul.local.state import maintenance_id
from pyconsul.model.catalog import CRITICAL, PASSING, Service
from pyconsul.state.fsm.commands import Command
from pyconsul.storage.files import Files
from pyconsul.storage.text_file import TextFile
from tests.unit.local.harness import AgentOnDisk, full_disk, passing, service, token_store, ttl

pytestmark = pytest.mark.storage

Damage = Callable[[Path], object]
DAMAGES: dict[str, Callable[[bytes], bytes]] = {
    "empty": lambda data: b"",
    "zeroed": lambda data: bytes(len(data)),
    "truncated": lambda data: data[:5],
    "garbage": lambda data: random.Random(1).randbytes(5000),
}
LOG = logging.getLogger("agent")


@pytest.fixture(params=DAMAGES)
def damage(request: pytest.FixtureRequest) -> Damage:
    return lambda path: path.write_bytes(DAMAGES[request.param](path.read_bytes()))


@pytest.fixture(autouse=True)
def _no_syncs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Files, "sync", lambda self, handle: None)
    monkeypatch.setattr(Files, "sync_dir", lambda self, path: None)


@pytest.fixture
async def agent(tmp_path: Path) -> AgentOnDisk:
    made = AgentOnDisk(tmp_path)
    await made.start()
    await made.register("web")
    await made.register("db")
    return made


async def test_service_with_a_damaged_check_file_is_critical_until_it_is_registered_again(
    agent: AgentOnDisk, damage: Damage, caplog: pytest.LogCaptureFixture
) -> None:
    path = agent.file("checks", "of-web")
    damage(path)
    content = path.read_bytes()
    assert await agent.start() == {"db"}
    assert not path.exists() and Path(f"{path}.damaged").read_bytes() == content
    assert "Skipping a damaged file" in caplog.messages
    assert await agent.start() == {"db"}
    assert await agent.register("web") == await agent.start() == {"web", "db"}


async def test_service_with_a_damaged_check_file_is_never_briefly_healthy_during_sync(
    agent: AgentOnDisk, monkeypatch: pytest.MonkeyPatch
) -> None:
    await agent.here.update_ttl("of-web", CRITICAL, "")
    agent.file("checks", "of-web").write_bytes(b"")
    apply = agent.catalog.apply

    def checked(command: Command[bool]) -> None:
        apply(command)
        assert agent.healthy() == {"db"}

    monkeypatch.setattr(agent.catalog, "apply", checked)
    await agent.start()
    await agent.here.register_service(service(), [ttl("new")])
    assert set(agent.catalog.statuses()) == {"of-db", "new"}


async def test_service_is_healthy_again_once_its_lost_check_is_registered(agent: AgentOnDisk) -> None:
    agent.file("checks", "of-web").write_bytes(b"")
    await agent.start()
    await agent.here.register_check(passing("another", "web"))
    assert agent.healthy() == {"db"}
    await agent.here.register_check(passing("of-web", "web"))
    assert agent.healthy() == await agent.start() == {"web", "db"}


@pytest.mark.parametrize(("service_id", "left"), [("web", {"db"}), ("given", {"web", "db"}), ("", set())])
@pytest.mark.parametrize("is_old", [False, True])
async def test_maintenance_with_a_damaged_file_stays_on_until_disabled(
    agent: AgentOnDisk, service_id: str, left: set[str], is_old: bool
) -> None:
    given: list[tuple[Service, list[CheckDefinition]]] = [(service("given"), [])] if service_id == "given" else []
    everything = await agent.start(given)
    await agent.here.set_maintenance(service_id, True, "")
    agent.file("checks", f"_service_maintenance:{service_id}" if service_id else "_node_maintenance").write_bytes(b"")
    if is_old:
        shutil.rmtree(agent.folder / "checks" / "owners")
    assert await agent.start(given) == await agent.start(given) == left
    await agent.here.set_maintenance(service_id, False, "")
    assert agent.healthy() == await agent.start(given) == everything


async def test_all_services_are_critical_if_the_owner_of_a_damaged_check_is_unknown(agent: AgentOnDisk) -> None:
    shutil.rmtree(agent.folder / "checks" / "owners")
    agent.file("checks", "of-web").write_bytes(b"")
    assert await agent.start() == await agent.start() == set()
    assert await agent.register("db") == {"db"}


async def test_service_stays_critical_if_the_check_that_stands_in_for_its_damaged_check_is_damaged_too(
    agent: AgentOnDisk,
) -> None:
    check_id = "of-web"
    for _ in range(2):
        agent.file("checks", check_id).write_bytes(b"")
        assert await agent.start() == {"db"}
        [check_id] = [each.record.check_id for each in agent.here.state.checks_of("web")]


async def test_damaged_service_and_check_files_do_not_affect_other_services(agent: AgentOnDisk, damage: Damage) -> None:
    damage(agent.file("services", "web"))
    damage(agent.file("checks", "of-web"))
    assert await agent.start() == {"db"} and set(agent.catalog.services()) == {"db"}
    assert await agent.register("web") == await agent.start() == {"web", "db"}


async def test_service_with_a_damaged_file_regains_maintenance_and_checks_on_reregistration(agent: AgentOnDisk) -> None:
    await agent.here.set_maintenance("web", True, "")
    agent.file("services", "web").write_bytes(b"")
    configured = [ttl("given", 1e6)]
    assert await agent.start(checks=configured) == await agent.start(checks=configured) == {"db"}
    assert await agent.register("web") == {"db"}
    assert set(agent.catalog.statuses()) == {"of-db", "of-web", "given", "_service_maintenance:web"}


async def test_ttl_check_with_a_damaged_state_file_is_critical_until_the_next_update(
    agent: AgentOnDisk, damage: Damage
) -> None:
    await agent.here.update_ttl("of-web", CRITICAL, "")
    damage(agent.file("checks/state", "of-web"))
    assert await agent.start() == await agent.start() == {"db"}
    await agent.here.update_ttl("of-web", PASSING, "")
    assert await agent.start() == {"web", "db"}


async def test_unreadable_or_newer_format_check_file_fails_the_start_and_is_not_moved_aside(agent: AgentOnDisk) -> None:
    path = agent.file("checks", "of-web")
    failing = mock.patch.object(Files, "read", side_effect=OSError(errno.EIO, "Input/output error"))
    with failing, pytest.raises(StorageError, match="Input/output error"):
        await agent.start()
    path.write_text('{"format": 2, "definition": "of another shape"}')
    with pytest.raises(StorageError, match="start the newer version"):
        await agent.start()
    assert not list(agent.folder.rglob("*.damaged"))


async def test_damaged_check_file_is_kept_until_its_placeholder_check_is_persisted(agent: AgentOnDisk) -> None:
    path = agent.file("checks", "of-web")
    path.write_bytes(b"")
    with full_disk():
        assert await agent.start() == await agent.start() == {"db"} and path.exists()
    await agent.here.repair_files()
    assert not path.exists() and await agent.start() == {"db"}


async def test_critical_status_and_maintenance_reach_the_catalog_despite_a_full_disk(agent: AgentOnDisk) -> None:
    await agent.here.update_ttl("of-web", PASSING, "")
    with full_disk():
        with pytest.raises(DiskFullError):
            await agent.here.update_ttl("of-web", CRITICAL, "")
        assert agent.healthy() == {"db"}
        await agent.here.set_maintenance("db", True, "")
        assert agent.healthy() == await agent.start() == set()


@pytest.mark.parametrize("service_id", ["", "web", "given"])
async def test_maintenance_enabled_on_a_full_disk_is_restored_as_maintenance_without_its_reason(
    agent: AgentOnDisk, service_id: str
) -> None:
    given: list[tuple[Service, list[CheckDefinition]]] = [(service("given"), [])]
    await agent.start(given)
    with full_disk():
        await agent.here.set_maintenance(service_id, True, "why")
        before, healthy = agent.here.state.checks[maintenance_id(service_id)].record, agent.healthy()
        assert await agent.start(given) == await agent.start(given) == healthy
    assert await agent.register("web") == healthy
    await agent.here.repair_files()
    assert await agent.start(given) == healthy
    after = agent.here.state.checks[before.check_id].record
    assert (after.name, after.type, after.notes) == (before.name, before.type, LOST_REASON)
    assert not are_stand_ins(agent.here.state.checks.values())


async def test_maintenance_is_saved_when_there_is_space_again(agent: AgentOnDisk) -> None:
    with full_disk():
        await agent.here.set_maintenance("", True, "why")
    await agent.here.repair_files()
    await agent.start()
    assert agent.here.state.checks["_node_maintenance"].record.notes == "why"


async def test_a_deregistration_reaches_the_catalog_with_a_broken_disk(agent: AgentOnDisk) -> None:
    failing = mock.patch.object(Files, "remove", side_effect=OSError(errno.EROFS, "Read-only file system"))
    with failing, pytest.raises(StorageError):
        await agent.here.deregister_service("web")
    assert set(agent.catalog.services()) == {"db"}


async def test_damaged_token_file_disables_the_configured_default_and_recovery_tokens(
    tmp_path: Path, damage: Damage
) -> None:
    configured = AgentTokens(default="mighty", agent="own", agent_recovery="leaked")
    await token_store(configured, tmp_path).set("default", "modest")
    damage(tmp_path / FILE)
    for _ in range(2):
        tokens = token_store(configured, tmp_path)
        [warning] = tokens.load()
        assert f"{FILE}.damaged" in warning and tokens.now == AgentTokens(agent="own")
    await tokens.set("default", "modest")
    assert tokens.default == "modest"


def test_damaged_keyring_falls_back_to_the_configured_key_or_fails_the_start(tmp_path: Path, damage: Damage) -> None:
    path, key = tmp_path / "local.keyring", bytes(range(32))
    save_keyring(path, [bytes(32)])
    damage(path)
    with pytest.raises(ConfigError, match=f"{path} is damaged.*-encrypt"):
        open_keyring(path, [], LOG)
    with full_disk():
        assert open_keyring(path, [key], LOG) == [key]
    with pytest.raises(ConfigError, match=f"{path} was damaged"):
        open_keyring(path, [], LOG)
    assert open_keyring(path, [key], LOG) == open_keyring(path, [], LOG) == [key]


def test_damaged_node_id_is_regenerated_unless_the_server_is_a_raft_member(tmp_path: Path, damage: Damage) -> None:
    file, warnings = TextFile(tmp_path / "node-id"), list[str]()
    first = setup_node_id("", str(tmp_path), file)
    damage(tmp_path / "node-id")
    with pytest.raises(ConfigError, match="node-id is damaged, and this server has no vote"):
        setup_node_id("", str(tmp_path), file, in_raft=True)
    second = setup_node_id("", str(tmp_path), file, warn=warnings.append)
    assert first != second == file.read() and uuid_error(second) is None and "node-id.damaged" in warnings[0]


def test_damaged_gossip_snapshot_is_moved_aside_and_replaced_by_an_empty_file(tmp_path: Path, damage: Damage) -> None:
    path = tmp_path / "local.snapshot"
    path.write_text("alive: a 10.0.0.1:8301\n")
    damage(path)
    has_content = path.stat().st_size > 0
    file, lines = MemberSnapshotFile.open(path)
    file.close()
    assert lines == [] and (file.moved_aside is not None) == has_content and path.read_bytes() == b""
