"""``/v1/snapshot``: the whole state out and in."""

import asyncio
import gzip
import io
import json
import tarfile
import tempfile
import threading
from types import SimpleNamespace
from typing import Any

import msgpack
import pytest

from pyconsul.net.http.response import StreamedResponse
from pyconsul.server.backend import ReadMode
from pyconsul.server.backups.archives import Archives
from pyconsul.state.archive import kinds
from pyconsul.state.archive.container import ArchiveWriter, Meta
from pyconsul.state.store import PendingRestore
from pyconsul.system.clock import SystemClock
from pyconsul.system.descriptors import memory_file
from pyconsul.system.time_slices import TimeSlices
from pyconsul.system.work_thread import WorkThread
from pyconsul.testing.local_backend import tokens_of
from tests.kit.memory import MemoryAgent
from tests.support.paths import ROOT

pytestmark = pytest.mark.storage

ARCHIVES = ROOT / "tests/unit/state/archive/data"


async def saved(api: MemoryAgent) -> bytes:
    answer = await api.respond("GET", "/v1/snapshot")
    assert isinstance(answer, StreamedResponse) and answer.status == 200
    return b"".join([piece async for piece in answer.pieces])


async def test_a_saved_snapshot_restores_the_state() -> None:
    api = MemoryAgent()
    await api.ask("PUT", "/v1/kv/a?flags=7", "first")
    archive = await saved(api)
    await api.ask("PUT", "/v1/kv/a", "second")
    await api.ask("PUT", "/v1/kv/b", "second")
    assert (await api.respond("PUT", "/v1/snapshot", archive)).status == 200
    (entry,) = await api.ask("GET", "/v1/kv/?recurse")
    assert (entry["Key"], entry["Flags"], entry["Value"]) == ("a", 7, "ImZpcnN0Ig==")


async def test_a_restore_warns_if_it_changes_autopilots_min_quorum() -> None:
    api = MemoryAgent()
    await api.ask("PUT", "/v1/operator/autopilot/configuration", {"MinQuorum": 5, "CleanupDeadServers": True})
    archive = await saved(api)
    assert not (await api.respond("PUT", "/v1/snapshot", archive)).info.warnings
    await api.ask("PUT", "/v1/operator/autopilot/configuration", {"MinQuorum": 3, "CleanupDeadServers": True})
    [warning] = (await api.respond("PUT", "/v1/snapshot", archive)).info.warnings
    assert "MinQuorum is now the snapshot's 5" in warning and warning.endswith("set-config -min-quorum=3")


@pytest.mark.linux
async def test_temporary_files_of_a_save_or_restore_are_closed_off_the_event_loop_thread(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Freeing their space on the disk takes long."""
    closed_by: list[int] = []

    class File(io.FileIO):
        def close(self) -> None:
            if not self.closed:
                closed_by.append(threading.get_ident())
            super().close()

    def opened(*_: Any) -> File:
        return File(memory_file("archive"), "r+b")

    monkeypatch.setattr(tempfile, "TemporaryFile", opened)
    api = MemoryAgent()
    archive = await saved(api)
    assert len(closed_by) == 1
    assert (await api.respond("PUT", "/v1/snapshot", archive)).status == 200
    assert len(closed_by) == 2 and threading.get_ident() not in closed_by


async def test_a_save_that_is_cancelled_while_its_temporary_file_is_made_closes_the_file(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    opening, cancelled, closed = threading.Event(), threading.Event(), threading.Event()

    def open_slowly() -> SimpleNamespace:
        opening.set()
        cancelled.wait(30)
        return SimpleNamespace(close=closed.set)

    monkeypatch.setattr(tempfile, "TemporaryFile", open_slowly)
    archives = Archives(MemoryAgent().backend.consensus, SystemClock(), TimeSlices(SystemClock()))
    saving = asyncio.create_task(archives.save(ReadMode.STALE))
    assert await asyncio.to_thread(opening.wait, 30)
    saving.cancel()
    await asyncio.wait([saving])
    cancelled.set()
    assert await asyncio.to_thread(closed.wait, 30)


async def test_a_restore_that_is_cancelled_while_it_waits_to_close_its_temporary_file_closes_it(monkeypatch) -> None:
    thread, is_free, is_closing = WorkThread("test"), threading.Event(), asyncio.Event()

    async def interrupted_upload():
        yield b""
        thread.submit(is_free.wait, 30)
        is_closing.set()
        raise ConnectionResetError

    with tempfile.TemporaryFile() as file:
        monkeypatch.setattr(tempfile, "TemporaryFile", lambda: file)
        monkeypatch.setattr("pyconsul.server.backups.archives._threads", thread)
        archives = Archives(MemoryAgent().backend.consensus, SystemClock(), TimeSlices(SystemClock()))
        restoring = asyncio.create_task(archives.restore(interrupted_upload()))
        await is_closing.wait()
        restoring.cancel()
        await asyncio.wait([restoring])
        is_free.set()
        assert await thread.run(lambda: file.closed)


async def test_writes_after_a_restore_get_higher_indexes_than_those_in_the_archive() -> None:
    api = MemoryAgent()
    assert (await api.respond("PUT", "/v1/snapshot", (ARCHIVES / "kv.snap").read_bytes())).status == 200
    await api.ask("PUT", "/v1/kv/new", 1)
    (entry,) = await api.ask("GET", "/v1/kv/new")
    assert entry["CreateIndex"] > 35
    again = MemoryAgent()
    await again.respond("PUT", "/v1/snapshot", await saved(api))
    await again.ask("PUT", "/v1/kv/newer", 1)
    (newer,) = await again.ask("GET", "/v1/kv/newer")
    assert newer["CreateIndex"] > entry["CreateIndex"]


async def test_a_snapshot_saved_during_a_restore_has_the_state_from_before_the_restore() -> None:
    api, other = MemoryAgent(), MemoryAgent()
    await api.ask("PUT", "/v1/kv/a", 1)
    api.backend.consensus.store.restoring = PendingRestore("id")
    assert (await other.respond("PUT", "/v1/snapshot", await saved(api))).status == 200
    assert await other.ask("GET", "/v1/kv/?keys") == ["a"]


async def test_a_damaged_archive_changes_nothing() -> None:
    api = MemoryAgent()
    await api.ask("PUT", "/v1/kv/a", 1)
    before = api.backend.consensus.store
    whole = (ARCHIVES / "full.snap").read_bytes()
    unreadable = gzip.compress(gzip.decompress(whole).replace(b"\xa3Key", b"\xa3Kei"))
    for damaged in (b"", whole[:-100], unreadable, b"no archive at all"):
        answer = await api.respond("PUT", "/v1/snapshot", damaged)
        assert answer.status == 500 and answer.body
    assert api.backend.consensus.store is before and before.restoring is None


def archive_of(kind: int, record: dict[str, Any]) -> bytes:
    pack = msgpack.Packer(use_bin_type=False).pack
    state = pack({"LastIndex": 5}) + bytes((kind,)) + pack(record)
    writer = ArchiveWriter(0)
    return writer.begin(Meta(index=5, size=len(state))) + writer.write(state) + writer.end()


async def test_a_restore_refuses_undecodable_records_and_leaves_the_store_writable() -> None:
    """All servers would fail at it, at each start."""
    api = MemoryAgent()
    answer = await api.respond("PUT", "/v1/snapshot", archive_of(kinds.SESSION, {"ID": "1", "Name": 5}))
    assert answer.status == 500 and b"unreadable Session record" in answer.body
    answer = await api.respond("PUT", "/v1/snapshot", archive_of(kinds.TOMBSTONE, {"Key": 5, "ModifyIndex": 1}))
    assert answer.status == 500 and b"Expected `bytes`, got `int`" in answer.body
    assert api.backend.consensus.store.restoring is None
    await api.ask("PUT", "/v1/kv/a", 1)


async def test_a_restore_replaces_invalid_utf_8_in_check_output() -> None:
    api = MemoryAgent()
    check = {"Node": "n", "CheckID": "c", "Output": b"caf\xe9"}
    record = {"Node": "n", "Address": "10.0.0.1", "Check": check}
    assert (await api.respond("PUT", "/v1/snapshot", archive_of(kinds.REGISTRATION, record))).status == 200
    assert [found["Output"] for found in await api.ask("GET", "/v1/health/node/n")] == ["caf\ufffd"]


async def test_a_restore_replaces_the_stores_watch_registry() -> None:
    api = MemoryAgent()
    await api.ask("PUT", "/v1/kv/config/a", 1)
    waiting = api.backend.consensus.store.watches
    answer = await api.respond("PUT", "/v1/snapshot", (ARCHIVES / "full.snap").read_bytes())
    assert answer.status == 200 and api.backend.consensus.store.watches is not waiting
    assert await api.ask("GET", "/v1/kv/config/a?raw") == "1"


async def test_restored_tokens_take_effect_at_once() -> None:
    """Also for whoever restores it: the own token may be gone afterwards."""
    here, there = MemoryAgent(), MemoryAgent()
    here.api.resolver = await tokens_of(here.backend, "here")
    there.api.resolver = await tokens_of(there.backend, "there")
    await there.ask("PUT", "/v1/kv/a", 1, token="there")
    answer = await there.respond("GET", "/v1/snapshot", token="there")
    assert isinstance(answer, StreamedResponse)
    archive = b"".join([piece async for piece in answer.pieces])
    assert (await here.respond("PUT", "/v1/snapshot", archive, "there")).status == 403
    assert (await here.respond("PUT", "/v1/snapshot", archive, "here")).status == 200
    assert await here.ask("GET", "/v1/kv/a?raw", status=403, token="here") == "ACL not found"
    assert await here.ask("GET", "/v1/kv/a?raw", token="there") == "1"


async def test_the_metadata_lists_the_servers_in_consuls_format() -> None:
    api = MemoryAgent()
    with tarfile.open(fileobj=io.BytesIO(await saved(api))) as archive:
        meta = json.load(archive.extractfile("meta.json"))
    [server] = (await api.ask("GET", "/v1/operator/raft/configuration"))["Servers"]
    assert meta["Configuration"] == {"Servers": [{"Suffrage": 0, "ID": server["ID"], "Address": server["Address"]}]}
