"""``pyconsul snapshot agent`` with a storage that fails: no backup is displaced, and uploads stay few."""

import asyncio
import os
from collections.abc import Callable, Iterator
from io import BytesIO
from pathlib import Path
from types import SimpleNamespace
from typing import BinaryIO

import pytest

from pyconsul.testing.memory_server import server
from pyconsul_cli.backups.schedule import MARKER_SUFFIX, name_at, snapshot_names
from pyconsul_cli.backups.storage import Bucket, Folder, ReadDeniedError
from pyconsul_cli.command import CommandError
from tests.support.clouds import Mock, cloud
from tests.unit.cli.canned_agent import Run

pytestmark = pytest.mark.storage

__all__ = ["cloud"]

MINUTE, HOUR = 60.0, 3600.0
START = 1000 * HOUR
EARLIER = [name_at(START - hours * HOUR) for hours in (3, 2, 1)]


class KilledError(Exception):
    """Ends the snapshot agent."""


class FaultyFolder(Folder):
    """Has three hourly backups, and the wall clock. ``faults``: what goes wrong at present."""

    def __init__(self, path: Path) -> None:
        super().__init__(str(path), pytest.fail)
        for name in EARLIER:
            (path / name).write_bytes(b"old")
        self.now = START
        self.faults: set[str] = set()
        self.uploads: list[str] = []

    def _fail(self, fault: str) -> None:
        if fault in self.faults:
            raise CommandError(f"fault: {fault}")

    def names(self) -> list[str]:
        if self.uploads:
            self._fail("list")
        return super().names()

    def _remove_abandoned(self) -> None:
        """A bucket has none."""

    def write(self, name: str, file: BinaryIO) -> None:
        if name.endswith(MARKER_SUFFIX):
            self._fail("mark")
        else:
            self.uploads.append(name)
        self._fail("write")
        super().write(name, BytesIO(b"damaged") if "damage" in self.faults else file)
        self._fail("reply")

    def read(self, name: str, file: BinaryIO) -> None:
        if "read-denied" in self.faults:
            raise ReadDeniedError("denied")
        self._fail("read")
        super().read(name, file)

    def delete(self, name: str) -> None:
        self._fail("delete")
        super().delete(name)

    def files(self) -> list[str]:
        return sorted(super().names())


RunAgent = Callable[..., str]
"""Runs a new snapshot agent through phases, each with its seconds and its faults. Returns the log."""


@pytest.fixture
def folder(tmp_path: Path) -> FaultyFolder:
    return FaultyFolder(tmp_path)


@pytest.fixture
def run_agent(run: Run, folder: FaultyFolder, monkeypatch: pytest.MonkeyPatch) -> Iterator[RunAgent]:
    log: list[str] = []

    def run_agent(*phases: tuple[float, str]) -> str:
        left, end = list(phases), folder.now

        async def pause(lost: asyncio.Event, seconds: float) -> bool:
            nonlocal end
            while folder.now + seconds >= end:
                if not left:
                    folder.now = end
                    raise KilledError
                duration_seconds, faults = left.pop(0)
                end, folder.faults = end + duration_seconds, set(faults.split())
            folder.now += seconds
            return False

        log.clear()
        folder.faults = set()
        monkeypatch.setattr("pyconsul_cli.backups.snapshot_agent.is_set_within", pause)
        with pytest.raises(KilledError):
            run("snapshot", "agent", f"-http-addr={consul.url}", "-interval=1h", "-retain=3")
        return "\n".join(log)

    for module in ("save", "snapshot_agent"):
        monkeypatch.setattr(f"pyconsul_cli.backups.{module}.time", SimpleNamespace(time=lambda: folder.now))
    monkeypatch.setattr("pyconsul_cli.backups.snapshot_agent.storage_from_flags", lambda _: folder)
    monkeypatch.setattr("pyconsul_cli.command.Context.log", lambda _, *words: log.append(" ".join(words)))
    with server() as consul:
        yield run_agent


def test_backups_are_saved_and_rotated_even_if_read_back_is_denied(run_agent: RunAgent, folder: FaultyFolder) -> None:
    log = run_agent((1.5 * HOUR, "read-denied"))
    assert folder.files() == [EARLIER[2], name_at(START), name_at(START + HOUR)]
    assert log.count("WARN The snapshot is unverified") == len(folder.uploads) == 2 and "ERROR" not in log


@pytest.mark.parametrize(
    "faults", ["read", "read delete", "read list", "damage", "damage delete", "damage mark", "damage list"]
)
def test_uploads_that_fail_verification_back_off_and_never_count_as_backups(
    run_agent: RunAgent, folder: FaultyFolder, faults: str
) -> None:
    run_agent((20 * MINUTE, faults))
    assert len(folder.uploads) == 5 and snapshot_names(folder.files()) == EARLIER
    if faults in ("read", "damage"):
        assert (set(folder.files()) & set(folder.uploads)) == ({folder.uploads[-1]} if faults == "read" else set())
    run_agent((MINUTE, ""))
    assert folder.files() == [*EARLIER[1:], name_at(START + 20 * MINUTE)]


@pytest.mark.parametrize("later", ["", "delete", "mark"])
def test_a_damaged_upload_that_could_not_be_deleted_or_marked_is_followed_by_a_new_backup(
    run_agent: RunAgent, folder: FaultyFolder, later: str
) -> None:
    run_agent((5 * MINUTE, "damage delete mark"), (5 * MINUTE, later))
    assert snapshot_names(folder.files()) == [*EARLIER[later != "delete" :], folder.uploads[-1]]


@pytest.mark.parametrize(
    "phases",
    [[(50 * MINUTE, "reply")], [(5 * MINUTE, "reply list"), (45 * MINUTE, "reply")]],
    ids=["found at once", "found later"],
)
def test_a_stored_upload_whose_reply_is_lost_is_kept_and_not_repeated_before_the_next_interval(
    run_agent: RunAgent, folder: FaultyFolder, phases: list[tuple[float, str]]
) -> None:
    run_agent(*phases)
    assert folder.files() == [*EARLIER[1:], name_at(START)]
    run_agent((15 * MINUTE, ""))
    assert folder.uploads == [name_at(START), name_at(START + HOUR)]


def test_a_backup_is_made_within_a_minute_after_a_long_write_outage_of_the_storage_ends(
    run_agent: RunAgent, folder: FaultyFolder
) -> None:
    run_agent((20 * MINUTE, "write"), (MINUTE, ""))
    assert folder.files() == [*EARLIER[1:], folder.uploads[-1]]


def test_an_upload_is_repeated_as_soon_as_an_outage_is_over(run_agent: RunAgent, folder: FaultyFolder) -> None:
    run_agent((10 * MINUTE, "write list"), (MINUTE, ""))
    assert len(folder.uploads) == 2 and folder.files() == [*EARLIER[1:], folder.uploads[1]]


@pytest.mark.parametrize("faults", ["list", "delete", "list reply"])
def test_backups_keep_their_interval_when_listing_or_deleting_fails(
    run_agent: RunAgent, folder: FaultyFolder, faults: str
) -> None:
    assert "ERROR" in run_agent((1.1 * HOUR, faults))
    assert len(folder.uploads) == 2 and folder.files() == [*EARLIER, *folder.uploads]


@pytest.mark.usefixtures("run_agent")
@pytest.mark.parametrize(("faults", "code"), [("read", 1), ("damage", 1), ("write", 1), ("reply", 0)])
def test_a_single_run_exits_with_1_unless_it_has_made_a_backup(
    run: Run, folder: FaultyFolder, faults: str, code: int
) -> None:
    with server() as consul:
        once = ("snapshot", "agent", f"-http-addr={consul.url}", "-interval=0")
        folder.faults = {faults}
        assert run(*once)[0] == code
        folder.faults = set()
        assert run(*once)[0] == 0
    assert folder.files() == [*EARLIER, name_at(START)], "also in the same second"


def test_an_abandoned_file_that_cannot_be_deleted_prevents_no_backup(tmp_path: Path) -> None:
    abandoned = tmp_path / f"{EARLIER[0]}.unverified"
    abandoned.mkdir()
    os.utime(abandoned, (START, START))
    warnings: list[str] = []
    Folder(str(tmp_path), warnings.append).write(EARLIER[1], BytesIO(b"new"))
    assert (tmp_path / EARLIER[1]).exists() and len(warnings) == 1


@pytest.mark.slow
def test_s3_errors_raise_command_error_and_only_403_raises_read_denied_error(
    cloud: Mock, monkeypatch: pytest.MonkeyPatch
) -> None:
    def expired(*_: object, **__: object) -> None:
        raise RuntimeError("the refreshed credentials are still expired")

    pytest.importorskip("boto3")
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "test")
    monkeypatch.setattr(cloud.RequestHandlerClass, "do_HEAD", lambda handler: handler.respond(), raising=False)
    bucket = Bucket("b", "", "us-east-1", cloud.url, pytest.fail)
    cloud.routes["/b/denied"] = lambda _: (403, "")
    for name, kind in (("denied", ReadDeniedError), ("missing", CommandError)):
        with pytest.raises(CommandError) as raised:
            bucket.read(name, BytesIO())
        assert raised.type is kind
    for step in ("_Transport.send", "AwsSession.open"):
        monkeypatch.setattr(f"pyconsul.net.outbound.aws.{step}", expired)
        with pytest.raises(CommandError, match="still expired"):
            bucket.names()
