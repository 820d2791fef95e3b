"""``pyconsul snapshot agent`` and ``snapshot drill``: which snapshots are kept, in a folder and in a bucket."""

import base64
import errno
import hashlib
import os
import socket
import ssl
import threading
from http.server import BaseHTTPRequestHandler
from io import BytesIO
from pathlib import Path
from types import SimpleNamespace
from typing import ClassVar

import pytest

from pyconsul.system.clock import GRACE_SECONDS, GracePeriod
from pyconsul.system.pem import use_pem
from pyconsul.testing.memory_server import server
from pyconsul_cli.atomic_file import atomic_file
from pyconsul_cli.backups.schedule import beyond_retention, is_overdue, name_at, taken_at, wait_seconds
from pyconsul_cli.backups.storage import Bucket, Folder
from pyconsul_cli.certificates import create_ca, create_certificate
from pyconsul_cli.command import CommandError
from pyconsul_cli.progress import ProgressLine
from tests.support.clouds import Mock, cloud, serving
from tests.support.paths import ROOT
from tests.support.set_clock import SetClock
from tests.support.web_server import WebServer
from tests.unit.cli.canned_agent import Run

pytestmark = pytest.mark.storage

__all__ = ["cloud"]

ARCHIVES = ROOT / "tests/unit/state/archive/data"
DAY = 86_400.0


def test_timestamps_in_snapshot_names_decide_when_a_backup_is_due_and_which_are_pruned() -> None:
    names = [name_at(day * DAY) for day in (3, 1, 2)]
    assert taken_at(names[0]) == 3 * DAY and names[0] == "consul-19700104T000000Z.snap"
    others = ["consul.snap", "consul-19700102T000000Z.snap.unverified", ""]
    assert [taken_at(name) for name in others] == [None] * 3
    assert wait_seconds([*names, *others], 1.5 * DAY, 4 * DAY) == 0.5 * DAY
    assert wait_seconds(names, DAY, 9 * DAY) == wait_seconds(others, DAY, 0) == 0
    assert wait_seconds(names, DAY, 2.5 * DAY) == 0.5 * DAY, "one from the future delays nothing"
    assert [is_overdue(DAY, DAY, now * DAY) for now in (1, 2.5, 3.5)] == [False, False, True]
    grace = GracePeriod[str](SetClock())
    assert beyond_retention([*names, *others], 2, names[0], grace) == [names[1]]
    assert beyond_retention(names, 0, names[0], grace) == beyond_retention(names, 3, names[0], grace) == []


def test_a_snapshot_dated_in_the_future_is_pruned_only_after_a_grace_period() -> None:
    clock = SetClock()
    grace = GracePeriod[str](clock)
    oldest, just_taken, later = (name_at(day * DAY) for day in (1, 2, 3))
    assert beyond_retention([oldest, just_taken, later], 2, just_taken, grace) == []
    clock.now += GRACE_SECONDS
    assert beyond_retention([oldest, just_taken, later], 2, just_taken, grace) == [later]


def test_backup_succeeds_and_logs_the_error_if_old_snapshots_cannot_be_deleted(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(self: Folder, name: str) -> None:
        raise CommandError("access denied")

    (tmp_path / name_at(DAY)).write_bytes(b"old")
    monkeypatch.setattr(Folder, "delete", refuse)
    with server() as consul:
        take = ("snapshot", "agent", f"-http-addr={consul.url}", "-interval=0", "-retain=1", f"-local-path={tmp_path}")
        code, _, log = run(*take)
    assert code == 0 and "Saved snapshot" in log and "Old snapshots stay: access denied" in log


def test_local_backups_are_pruned_to_the_retention_and_the_newest_passes_a_restore_drill(
    run: Run, tmp_path: Path
) -> None:
    place = f"-local-path={tmp_path}"
    assert run("snapshot", "drill", place) == (1, "", f"There is no snapshot in {tmp_path}\n")
    for day in (1, 2):
        (tmp_path / name_at(day * DAY)).write_bytes(b"old")
    (tmp_path / "notes").touch()
    with server() as consul:
        consul.client.kv["a"] = b"1"
        take = ("snapshot", "agent", f"-http-addr={consul.url}", "-interval=0", "-retain=2", place)
        code, _, log = run(*take)
        assert code == 0 and "Saved snapshot" in log and "Deleted old snapshot: name=consul-19700102" in log
        names = sorted(path.name for path in tmp_path.iterdir())
        assert names[0] == name_at(2 * DAY) and len(names) == 3 and names[2] == "notes"
        assert (tmp_path / names[1]).stat().st_mode & 0o777 == 0o600
        consul.fail_next(1, 403, "Permission denied")
        assert run(*take)[0] == 1
        assert sorted(path.name for path in tmp_path.iterdir()) == names
    code, out, err = run("snapshot", "drill", place)
    assert (code, err) == (0, "") and out.startswith(f"{names[1]} was restored in ")
    assert ["KVS", "1", "1"] in [line.split() for line in out.splitlines()]
    assert run("snapshot", "drill", str(tmp_path / names[0]))[2] == (
        f"Error reading {tmp_path / names[0]}: failed to decompress snapshot: unexpected EOF\n"
    )
    assert "no such file or directory" in run("snapshot", "agent", "-local-path=/nosuch")[2]


@pytest.mark.linux
def test_snapshot_agent_reports_a_full_disk_and_stays_registered_after_a_crash(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with server() as consul:
        take = ("snapshot", "agent", f"-http-addr={consul.url}", f"-local-path={tmp_path}")
        with monkeypatch.context() as patched, Path("/dev/full").open("r+b", buffering=0) as full:
            patched.setattr("pyconsul_cli.temporary_file.tempfile", SimpleNamespace(TemporaryFile=lambda: full))
            code, _, log = run(*take, "-interval=0")
            assert code == 1 and "No space left on device" in log

        def crash(*_: object) -> None:
            raise ZeroDivisionError

        monkeypatch.setattr("pyconsul_cli.backups.save.BackupWriter.save", crash)
        with pytest.raises(ZeroDivisionError):
            run(*take, "-interval=1s")
        assert consul.client.services.find("consul-snapshot", passing=False)


class Unreadable(BytesIO):
    def read(self, size: int | None = -1, /) -> bytes:
        if self.tell():
            raise OSError(errno.ENOSPC, "No space left on device")
        return super().read(1)


@pytest.mark.parametrize("suffix", [".0123456789ab.unverified", ".unverified"], ids=["now", "until 0.7.0"])
def test_partial_snapshot_files_are_deleted_when_failed_or_abandoned(tmp_path: Path, suffix: str) -> None:
    killed, others = tmp_path / f"{name_at(DAY)}{suffix}", tmp_path / f"{name_at(3 * DAY)}{suffix}"
    somebodys = tmp_path / f"backup.snap{suffix}"
    for file in (killed, others, somebodys):
        file.touch()
    for file in (killed, somebodys):
        os.utime(file, (DAY, DAY))
    with pytest.raises(CommandError, match="no space left on device"):
        Folder(str(tmp_path), pytest.fail).write(name_at(2 * DAY), Unreadable(b"12"))
    assert set(tmp_path.iterdir()) == {others, somebodys}


def test_the_name_of_a_real_temporary_file_is_recognised_as_abandoned(tmp_path: Path) -> None:
    with atomic_file(str(tmp_path / name_at(DAY))):
        (temporary,) = tmp_path.iterdir()
    temporary.touch()
    os.utime(temporary, (DAY, DAY))
    Folder(str(tmp_path), pytest.fail).write(name_at(2 * DAY), BytesIO(b"12"))
    assert not temporary.exists()


def test_restore_drill_preserves_records_of_unknown_types(run: Run) -> None:
    code, out, err = run("snapshot", "drill", str(ARCHIVES / "full.snap"))
    assert (code, err) == (0, "")
    counts = {kind: (saved, restored) for kind, saved, restored in (line.split() for line in out.splitlines()[2:-1])}
    assert counts["FederationState"] == ("1", "1")
    changed = {kind for kind, (saved, restored) in counts.items() if saved != restored}
    assert changed <= {"ChunkingState", "Index", "Register", "Session"}, (
        "the server's own node, and what depends on nodes"
    )


def test_progress_is_one_line_on_a_terminal_and_nothing_elsewhere() -> None:
    class Terminal(BytesIO):
        def isatty(self) -> bool:
            return True

    for stream, shown in ((Terminal(), b"\r\x1b[K1 MB\r\x1b[K3 MB\r\x1b[K"), (BytesIO(), b"")):
        with ProgressLine(stream) as progress:
            progress("1 MB")
            progress("2 MB")  # too soon
            progress("3 MB", at_once=True)
        assert stream.getvalue() == shown


@pytest.mark.gate
def test_snapshots_are_saved_to_an_s3_bucket_pruned_and_restored_by_the_drill(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    moto = pytest.importorskip("moto")
    import boto3

    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "test")
    monkeypatch.delenv("AWS_ENDPOINT_URL")
    monkeypatch.setattr("pyconsul.net.outbound.aws._Transport.send", lambda *_, **__: None)  # moto takes its place
    place = ("-aws-s3-bucket=backups", "-aws-s3-region=us-east-1", "-aws-s3-key-prefix=/a/")
    with moto.mock_aws(), server() as consul:
        take = ("snapshot", "agent", f"-http-addr={consul.url}", "-interval=0", "-retain=1", *place)
        code, _, err = run(*take)
        assert code == 1 and "NoSuchBucket" in err
        store = boto3.client("s3", region_name="us-east-1")
        store.create_bucket(Bucket="backups")
        store.put_object(Bucket="backups", Key=f"a/{name_at(DAY)}", Body=b"old")
        consul.client.kv["a"] = b"1"
        assert run(*take)[0] == 0
        [kept] = store.list_objects_v2(Bucket="backups")["Contents"]
        assert kept["Key"].startswith("a/consul-2")
        code, out, _ = run("snapshot", "drill", *place)
        assert code == 0 and "All 1 keys are there." in out


@pytest.mark.slow
def test_s3_credentials_are_looked_up_again_after_they_were_not_found(
    cloud: Mock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pytest.importorskip("boto3")
    monkeypatch.setenv("AWS_PROFILE", "backups")
    cloud.routes["/b"] = "<ListBucketResult><Contents><Key>a</Key></Contents></ListBucketResult>"
    warnings: list[str] = []
    bucket = Bucket("b", "", "us-east-1", cloud.url, warnings.append)
    assert warnings == ['Warning for s3://b/: there is no profile "backups"']
    with pytest.raises(CommandError, match='Unable to locate credentials; there is no profile "backups"'):
        bucket.names()
    (tmp_path / ".aws").mkdir()
    (tmp_path / ".aws/credentials").write_text("[backups]\naws_access_key_id=A\naws_secret_access_key=b")
    assert bucket.names() == ["a"]


@pytest.mark.gate
@pytest.mark.parametrize(
    ("lower", "upper", "is_direct"), [("s3.test", "other", True), ("other", "s3.test", True), ("other", "more", False)]
)
def test_an_s3_host_in_either_spelling_of_no_proxy_is_reached_directly(
    cloud: Mock, monkeypatch: pytest.MonkeyPatch, lower: str, upper: str, is_direct: bool
) -> None:
    pytest.importorskip("boto3")
    resolve = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda _, *more: resolve("127.0.0.1", *more))
    endpoint = cloud.url.replace("127.0.0.1", "s3.test")
    with serving() as proxy:
        cloud.routes["/b"] = proxy.routes[f"{endpoint}/b"] = "<ListBucketResult></ListBucketResult>"
        variables = {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b", "HTTP_PROXY": proxy.url}
        for name, value in {**variables, "no_proxy": lower, "NO_PROXY": upper}.items():
            monkeypatch.setenv(name, value)
        assert Bucket("b", "", "us-east-1", endpoint, pytest.fail).names() == []
    assert (len(cloud.requests), len(proxy.requests)) == ((1, 0) if is_direct else (0, 1))


class PlainStore(BaseHTTPRequestHandler):
    """Refuses bodies with checksums behind them, as several stores do that call themselves compatible with S3.

    Like a bucket with Object Lock, it also refuses an upload without ``Content-MD5``.
    """

    protocol_version = "HTTP/1.1"
    kept: ClassVar[dict[str, bytes]] = {}

    def do_GET(self) -> None:
        nothing = b"<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>"
        self.say(200, nothing if "list-type" in self.path else self.kept[self.path])

    def do_HEAD(self) -> None:
        self.say(200, self.kept[self.path])

    def do_PUT(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        if "aws-chunked" in self.headers.get("Content-Encoding", ""):
            self.say(501, b"<Error><Code>NotImplemented</Code></Error>")
        elif self.headers["Content-MD5"] != base64.b64encode(hashlib.md5(body).digest()).decode():
            self.say(400, b"<Error><Code>InvalidRequest</Code></Error>")
        else:
            self.kept[self.path] = body
            self.say(200, b"")

    def do_DELETE(self) -> None:
        self.say(204, b"")

    def say(self, status: int, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("ETag", '"x"')
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - the name of the base class
        """Nobody reads it."""


@pytest.mark.parametrize("by_flag", [True, False], ids=["named by the flag", "named in a profile"])
def test_uploads_work_with_an_s3_store_that_refuses_chunked_checksums_and_requires_md5(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, by_flag: bool
) -> None:
    pytest.importorskip("boto3")
    authority = create_ca(10, "consul", "", "", [])
    made = create_certificate(authority.certificate_pem, authority.key_pem, 10, ["s"], ["127.0.0.1"], True)
    (tmp_path / "ca.pem").write_bytes(authority.certificate_pem)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    use_pem(context, (made.key_pem + made.certificate_pem).decode())
    store = WebServer(("127.0.0.1", 0), PlainStore)
    store.socket = context.wrap_socket(store.socket, server_side=True)
    threading.Thread(target=store.serve_forever, args=(0.01,), daemon=True).start()
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "test")
    monkeypatch.setenv("AWS_CA_BUNDLE", str(tmp_path / "ca.pem"))
    url = f"https://127.0.0.1:{store.server_port}"
    (tmp_path / "config").write_text("" if by_flag else f"[default]\nendpoint_url = {url}\n")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    monkeypatch.delenv("AWS_ENDPOINT_URL")
    endpoint = [f"-aws-s3-endpoint={url}"] if by_flag else []
    with server() as consul:
        take = ("snapshot", "agent", f"-http-addr={consul.url}", "-interval=0", "-aws-s3-bucket=b", *endpoint)
        code, _, err = run(*take)
        assert code == 0, err
    store.shutdown()
    store.server_close()
