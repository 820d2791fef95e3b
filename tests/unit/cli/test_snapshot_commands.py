"""``pyconsul snapshot``: files of Consul, and whole ways with an agent."""

import gzip
import json
import os
import tarfile
import urllib.request
from pathlib import Path

import pytest

from pyconsul.client.http.client import Client
from pyconsul.state.archive.bump import default_bump
from pyconsul.state.changes.timeline import BUMP_MIN
from pyconsul.testing.local_thread import running_in_thread
from pyconsul_cli.main import main
from tests.support.paths import ROOT

pytestmark = pytest.mark.storage

FULL = ROOT / "tests/unit/state/archive/data" / "full.snap"
OF_SERVERS = sorted(ROOT.glob("tests/releases/raft/*/snapshots/*.snap"))
WITHOUT_KEYS = ("f6094e4", "246c517e", "8c1dd303", "0dabb0d1", "8e59dad8", "1bfd9bf3", "94974f956")
"""The releases whose recorded snapshot happens to contain no key."""

SHOWN = """\
 ID           2-30-1795429324374
 Size         12803
 Index        30
 Term         2
 Version      1

 Type                       Count      Size
 ----                       ----       ----
"""


def run(*argv: str) -> int:
    return main(["snapshot", *argv])


def test_inspect_prints_the_metadata_and_the_count_of_each_record_type(
    capfdbinary: pytest.CaptureFixture[bytes],
) -> None:
    assert run("inspect", str(FULL)) == 0
    text = capfdbinary.readouterr().out.decode()
    assert text.startswith(SHOWN)
    assert "\n Register                   14         " in text and "\n KVS                        2          " in text
    assert text.endswith(
        "\n ----                       ----       ----\n Total                                 12.5KB\n"
    )


def test_inspect_with_kvdetails_counts_keys_by_prefix(capfdbinary: pytest.CaptureFixture[bytes]) -> None:
    assert run("inspect", "-format=json", "-kvdetails", "-kvdepth=1", str(FULL)) == 0
    found = json.loads(capfdbinary.readouterr().out)
    assert found["TotalSize"] == found["Meta"]["Size"] == 12803
    assert {each["Name"]: each["Count"] for each in found["StatsKV"]} == {"config": 1, "service": 1}
    assert found["TotalSizeKV"] == next(each["Sum"] for each in found["Stats"] if each["Name"] == "KVS")


@pytest.mark.parametrize("file", OF_SERVERS, ids=lambda file: file.parts[-3])
def test_inspect_reads_the_raft_snapshot_files_written_by_servers_of_each_release(
    file: Path, capfdbinary: pytest.CaptureFixture[bytes]
) -> None:
    assert run("inspect", "-format=json", "-kvdetails", str(file)) == 0
    found = json.loads(capfdbinary.readouterr().out)
    counts = {each["Name"]: each["Count"] for each in found["Stats"]}
    assert found["Meta"]["Index"] == int(file.name.split("-")[1])
    assert counts["Register"] and counts.get("KVS", 0) == sum(each["Count"] for each in found["StatsKV"] or ())
    assert ("KVS" in counts) == (file.parts[-3] not in WITHOUT_KEYS)


def test_inspect_refuses_a_damaged_snapshot_of_a_server(
    tmp_path: Path, capfdbinary: pytest.CaptureFixture[bytes]
) -> None:
    damaged = tmp_path / "damaged.snap"
    damaged.write_bytes(OF_SERVERS[0].read_bytes()[:-1])
    assert run("inspect", str(damaged)) == 1
    assert capfdbinary.readouterr().err.decode().startswith(f"Error reading snapshot: {damaged}: its length is not")


HEAD = "failed to decompress snapshot: gzip: invalid header"
TAR = "failed to read snapshot file: failed reading snapshot: archive/tar: invalid tar header"


def test_inspect_refuses_an_invalid_truncated_or_wrongly_compressed_archive_with_the_cause(
    tmp_path: Path, capfdbinary: pytest.CaptureFixture[bytes]
) -> None:
    damaged = tmp_path / "damaged.snap"
    for data, why in (
        (b"this is no snapshot", HEAD),
        (
            FULL.read_bytes()[:1000],
            "failed to read snapshot file: failed to read or write snapshot data: unexpected EOF",
        ),
        (gzip.decompress(FULL.read_bytes()), f"{HEAD}: it is unpacked, so pack it: gzip < FILE > NEW_FILE"),
        (
            gzip.compress(FULL.read_bytes()),
            f"{TAR}: it is packed twice, so unpack it: gunzip < FILE > NEW_FILE",
        ),
    ):
        damaged.write_bytes(data)
        assert run("inspect", str(damaged)) == 1
        assert capfdbinary.readouterr().err.decode() == f"Error reading snapshot: {why}\n"


def test_restore_of_a_saved_snapshot_brings_back_a_deleted_key(
    tmp_path: Path, capfdbinary: pytest.CaptureFixture[bytes]
) -> None:
    file = tmp_path / "a.snap"
    with running_in_thread() as site:
        address = f"-http-addr={site.address}"
        assert main(["kv", "put", address, "a", "1"]) == 0
        assert run("save", address, str(file)) == 0
        assert main(["kv", "delete", address, "a"]) == 0
        assert run("restore", address, str(file)) == 0
        assert main(["kv", "get", address, "a"]) == 0
        lines = capfdbinary.readouterr().out.decode().splitlines()
        assert lines[1].startswith("Saved and verified snapshot to index ")
        assert lines[3:] == ["Restored snapshot", "1"]
        assert file.stat().st_mode & 0o777 == 0o600 and list(tmp_path.iterdir()) == [file]
        assert run("restore", address, __file__) == 1
        assert capfdbinary.readouterr().err.decode() == (
            "Error restoring snapshot: failed to decompress snapshot: gzip: invalid header\n"
        )


def test_a_snapshot_is_restored_from_a_pipe(capfdbinary: pytest.CaptureFixture[bytes]) -> None:
    reading, writing = os.pipe()
    with os.fdopen(reading, "rb"), running_in_thread() as site:
        with os.fdopen(writing, "wb") as pipe:
            pipe.write(FULL.read_bytes())  # it fits into the pipe's buffer
        assert run("restore", f"-http-addr={site.address}", f"/dev/fd/{reading}") == 0
        assert main(["kv", "get", f"-http-addr={site.address}", "config/a"]) == 0
    assert capfdbinary.readouterr().out == b"Restored snapshot\n1\n"


def index_of_a_write(address: str) -> int:
    assert main(["kv", "put", f"-http-addr={address}", "new", os.urandom(8).hex()]) == 0
    with urllib.request.urlopen(f"http://{address}/v1/kv/new") as response:
        return int(json.load(response)[0]["ModifyIndex"])


@pytest.mark.parametrize("bump", [0, 5000])
def test_bump_index_sets_by_how_much_the_indexes_of_later_writes_rise(bump: int) -> None:
    with running_in_thread() as site:
        assert run("restore", f"-http-addr={site.address}", f"-bump-index={bump}", str(FULL)) == 0
        assert bump + 30 < index_of_a_write(site.address) < bump + 100


def test_a_new_cluster_continues_above_the_indexes_that_the_lost_one_used_after_its_snapshot(tmp_path: Path) -> None:
    """Otherwise the next holder of a lock would get a lower fencing token than the last one."""
    file = tmp_path / "a.snap"
    with running_in_thread() as lost:
        assert run("save", f"-http-addr={lost.address}", str(file)) == 0
        used = max(index_of_a_write(lost.address) for _ in range(30))
    with running_in_thread() as new:
        assert run("restore", f"-http-addr={new.address}", str(file)) == 0
        assert used < index_of_a_write(new.address) < 2 * BUMP_MIN


@pytest.mark.parametrize(
    ("snapshot_id", "amount"),
    [
        pytest.param("2-31-1700000000000", 1_000_000, id="just saved"),
        pytest.param("2-31-1699996400000", 4_600_000, id="an hour old"),
        pytest.param("2-31-1600000000000", 1_001_000_000, id="years old"),
        pytest.param("2-31-1800000000000", 1_000_000, id="dated in the future"),
        pytest.param("by hand", 1_001_000_000, id="without a time"),
    ],
)
def test_the_default_bump_grows_with_the_snapshots_age(snapshot_id: str, amount: int) -> None:
    assert default_bump(snapshot_id, 1_700_000_000) == amount


def test_an_archive_with_its_metadata_last_is_restored_from_a_file_but_not_from_a_pipe(
    tmp_path: Path, capfdbinary: pytest.CaptureFixture[bytes]
) -> None:
    file = tmp_path / "repacked.snap"
    with tarfile.open(FULL) as old, tarfile.open(file, "w:gz", format=tarfile.USTAR_FORMAT) as new:
        for member in reversed(old.getmembers()):
            new.addfile(member, old.extractfile(member))
    reading, writing = os.pipe()
    with os.fdopen(reading, "rb"), running_in_thread() as site:
        with os.fdopen(writing, "wb") as pipe:
            pipe.write(file.read_bytes())
        assert run("restore", f"-http-addr={site.address}", f"/dev/fd/{reading}") == 1
        assert b"restore it from a file instead of a pipe" in capfdbinary.readouterr().err
        assert run("restore", f"-http-addr={site.address}", str(file)) == 0
        assert index_of_a_write(site.address) > BUMP_MIN


def test_bump_index_restores_nothing_after_an_error(tmp_path: Path, capfdbinary: pytest.CaptureFixture[bytes]) -> None:
    """The command computes new checksums, which must not hide damage."""
    damaged = tmp_path / "damaged.snap"
    damaged.write_bytes(gzip.compress(gzip.decompress(FULL.read_bytes()).replace(b"config/a", b"config/b")))
    with running_in_thread() as site:
        for bump, file, why in ((1000, damaged, b"hash check failed"), (2**52, FULL, b"raise it by less")):
            assert run("restore", f"-http-addr={site.address}", f"-bump-index={bump}", str(file)) == 1
            assert why in capfdbinary.readouterr().err
        assert index_of_a_write(site.address) < 30


def test_save_writes_through_a_symlink_and_refuses_a_named_pipe(
    tmp_path: Path, capfdbinary: pytest.CaptureFixture[bytes]
) -> None:
    pipe, link, file = (tmp_path / name for name in ("pipe", "latest", "a.snap"))
    os.mkfifo(pipe)
    link.symlink_to(file)
    with running_in_thread() as site:
        address = f"-http-addr={site.address}"
        assert run("save", address, str(pipe)) == 1
        assert b"not a regular file" in capfdbinary.readouterr().err and pipe.is_fifo()
        assert run("save", address, str(link)) == 0
    assert link.is_symlink() and file.is_file() and len(list(tmp_path.iterdir())) == 3


def test_save_into_a_missing_folder_fails_with_no_such_file_or_directory(
    tmp_path: Path, capfdbinary: pytest.CaptureFixture[bytes]
) -> None:
    with running_in_thread() as site:
        assert run("save", f"-http-addr={site.address}", str(tmp_path / "nosuch" / "a.snap")) == 1
    assert b"no such file or directory" in capfdbinary.readouterr().err


@pytest.mark.parametrize("chunk_bytes", [1, 700, 1 << 20])
def test_save_keeps_the_last_backup_if_the_download_is_damaged(tmp_path, capfdbinary, monkeypatch, chunk_bytes):
    whole, file = FULL.read_bytes(), tmp_path / "a.snap"

    def save(data):
        chunks = [data[at : at + chunk_bytes] for at in range(0, len(data), chunk_bytes)]
        monkeypatch.setattr(Client, "stream", lambda *_: iter(chunks))
        return run("save", str(file))

    assert save(whole) == 0
    altered = gzip.compress(gzip.decompress(whole).replace(b"config/a", b"config/b"))
    for damaged in (b"", b"<html>not a snapshot</html>", whole[:-1], whole + b"x", altered):
        assert save(damaged) == 1
        assert capfdbinary.readouterr().err.startswith(b"Error verifying snapshot file: ")
        assert file.read_bytes() == whole and list(tmp_path.iterdir()) == [file]
