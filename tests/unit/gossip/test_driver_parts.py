"""The parts of the driver that need no socket: bounded log, member snapshot writer, addresses, Consul's rules."""

import asyncio
import errno
import logging
import socket
import threading
from pathlib import Path

import pytest

from pyconsul.errors import ConfigError, PeerError
from pyconsul.gossip.context import AppendToSnapshot, WriteLog
from pyconsul.gossip.foreign import server_refusal
from pyconsul.gossip.member import FAILED, LEFT, NONE, Member
from pyconsul.gossip.pool.config import address_filter, lan_merge_check, wan_merge_check
from pyconsul.gossip.pool.pool_log import PoolLog, printable
from pyconsul.gossip.pool.resolve import resolve, with_default_port
from pyconsul.gossip.pool.snapshot_file import MemberSnapshotFile
from pyconsul.gossip.pool.snapshot_writer import RecordWriter
from pyconsul.storage.files import Files
from pyconsul.system.clock import SystemClock
from pyconsul.version import BUILD_TAG


class FixedClock(SystemClock):
    def __init__(self) -> None:
        self.time = 5.0

    def monotonic(self) -> float:
        return self.time


def test_pool_log_reports_the_number_of_suppressed_invalid_messages(caplog: pytest.LogCaptureFixture) -> None:
    clock = FixedClock()
    log = PoolLog(clock, logging.getLogger("test"), "lan")
    for _ in range(4):
        log.bad("bad")
    clock.time += 11
    log.bad("worse")
    log.bad("worst")
    assert caplog.messages == ["bad", "worse (3 more were not logged)"]


def test_pool_log_allows_a_burst_of_the_cores_lines_for_each_logger(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyconsul.gossip.pool.pool_log.LINES_MAX", 2)
    clock = FixedClock()
    log = PoolLog(clock, logging.getLogger("test"), "lan")
    for number in range(5):
        log.core(WriteLog(logger="serf", level=logging.ERROR, text=f"{number}"))
    log.core(WriteLog(logger="memberlist", level=logging.ERROR, text="other"))
    clock.time += 10
    log.core(WriteLog(logger="serf", level=logging.ERROR, text="later"))
    assert caplog.messages == ["0", "1", "other", "later (3 more were not logged)"]


def test_log_lines_hold_no_control_characters() -> None:
    assert printable("a\nb\x1b[1m\udcff é") == "a\\nb\\x1b[1m\\udcff é"


async def test_snapshot_records_are_written_in_order_on_flush_and_close(tmp_path: Path) -> None:
    path = tmp_path / "snapshot"
    file, _ = MemberSnapshotFile.open(path)
    errors: list[str] = []
    writer = RecordWriter(file, 60.0, errors.append)
    writer.add(AppendToSnapshot(("one",)))
    writer.add(AppendToSnapshot(("two",)))
    await writer.flush()
    assert path.read_text() == "one\ntwo\n"
    writer.add(AppendToSnapshot(("lost in the rewrite",)))
    writer.add(AppendToSnapshot(("all",), rewrite=True))
    writer.add(AppendToSnapshot(("leave",), sync=True))
    await writer.close()
    assert path.read_text() == "all\nleave\n"
    assert errors == []


async def test_snapshot_records_are_written_without_an_explicit_flush(tmp_path: Path) -> None:
    path = tmp_path / "snapshot"
    file, _ = MemberSnapshotFile.open(path)
    writer = RecordWriter(file, 0.0, print)
    writer.add(AppendToSnapshot(("one",)))
    async with asyncio.timeout(5.0):
        while path.read_text() != "one\n":
            await asyncio.sleep(0)
    await writer.close()


class SlowDisk(Files):
    def __init__(self) -> None:
        super().__init__()
        self.writing = threading.Event()
        self.may_go_on = threading.Event()

    def write(self, handle: int, data: bytes | memoryview, offset: int) -> int:
        self.writing.set()
        self.may_go_on.wait()
        return super().write(handle, data, offset)


async def test_a_record_that_arrives_during_a_write_is_written_too(tmp_path: Path) -> None:
    path = tmp_path / "snapshot"
    disk = SlowDisk()
    file, _ = MemberSnapshotFile.open(path, disk)
    writer = RecordWriter(file, 0.0, print)
    writer.add(AppendToSnapshot(("one",)))
    await asyncio.to_thread(disk.writing.wait)
    writer.add(AppendToSnapshot(("two",)))
    disk.may_go_on.set()
    async with asyncio.timeout(20.0):
        while path.read_text() != "one\ntwo\n":
            await asyncio.sleep(0)
    await writer.close()


class FullDisk(Files):
    full = False

    def write(self, handle: int, data: bytes | memoryview, offset: int) -> int:
        if self.full:
            raise OSError(errno.ENOSPC, "No space left on device")
        return super().write(handle, data, offset)


@pytest.mark.storage
async def test_snapshot_writer_reports_a_full_disk_and_resumes_when_there_is_space(tmp_path: Path) -> None:
    path = tmp_path / "snapshot"
    disk = FullDisk()
    file, _ = MemberSnapshotFile.open(path, disk)
    errors: list[str] = []
    writer = RecordWriter(file, 60.0, errors.append)
    disk.full = True
    writer.add(AppendToSnapshot(("one",)))
    await writer.flush()
    assert errors == [f"cannot write {path}: No space left on device"]
    disk.full = False
    writer.add(AppendToSnapshot(("two",)))
    await writer.close()
    assert path.read_text() == "two\n"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("10.0.0.1", ("10.0.0.1", 8301)),
        ("10.0.0.1:99", ("10.0.0.1", 99)),
        ("name/10.0.0.1:99", ("10.0.0.1", 99)),
        ("[::1]:99", ("::1", 99)),
        ("[::1]", ("::1", 8301)),
        ("::1", ("::1", 8301)),
        ("host:1", ("host", 1)),
    ],
)
def test_join_addresses_are_parsed(text: str, expected: tuple[str, int]) -> None:
    assert with_default_port(text, 8301) == expected


@pytest.mark.parametrize("text", ["", ":99", "[::1", "[::1]x", "h:0", "h:99999", "h:x"])
def test_invalid_join_addresses_are_refused(text: str) -> None:
    with pytest.raises(PeerError):
        with_default_port(text, 8301)


async def test_join_address_localhost_resolves_to_a_loopback_address_with_its_port() -> None:
    try:
        socket.getaddrinfo("localhost", None)
    except socket.gaierror as error:
        pytest.skip(f"this machine does not know localhost: {error}")
    found = await resolve("localhost:5", 8301)
    assert {item.packed for item in found} & {b"\x7f\0\0\1", bytes(15) + b"\1"}
    assert {item.port for item in found} == {5}


def test_allowed_cidrs_are_parsed_or_refused() -> None:
    allowed = address_filter(["10.0.0.0/8", "fd00::/8"])
    assert allowed is not None
    assert allowed(b"\x0a\1\2\3") and allowed(bytes(10) + b"\xff\xff\x0a\1\2\3")
    assert not allowed(b"\x0b\1\2\3") and not allowed(b"xyz")
    assert address_filter([]) is None
    with pytest.raises(ConfigError, match=r"invalid cidr: 10\.0\.0\.0/99"):
        address_filter(["10.0.0.0/99"])


WAN_MEMBER = "Member '{}' is in a WAN pool: join the LAN port, 8301 by default, or use -wan"


def member(name: str, status: int = NONE, **tags: str) -> Member:
    return Member(name, b"\x0a\0\0\1", 8301, {"role": "node", "dc": "dc1", "build": "1.10.7:"} | tags, status)


@pytest.mark.parametrize(
    ("members", "reason"),
    [
        ([member("a", id="1"), member("b", id="2")], None),
        ([member("me", id="mine")], None),
        ([member("a", id="mine")], "Member 'a' has conflicting node ID 'mine' with this agent's ID"),
        ([member("a", id="mine", status=LEFT, dc="dc9")], None),
        ([member("a", id="1"), member("b", id="1")], "Member 'b' has conflicting node ID '1' with member 'a'"),
        ([member("a", id="1", build="0.8.4"), member("b", id="1")], None),
        ([member("a", dc="dc2")], "Member 'a' part of wrong datacenter 'dc2'"),
        ([member("a", role="plain", dc="dc2")], None),
        ([member("a", segment="x")], "Member 'a' part of wrong segment 'x' (expected '')"),
        ([member("a", role="consul", build=BUILD_TAG)], None),
        ([member("a", role="consul", build="1.16.1:a0c2f1b5")], server_refusal("a")),
        ([member("a.dc1", role="consul", build=BUILD_TAG, ft_fs="1")], None),
        ([member("a.dc1", role="consul", build=BUILD_TAG)], WAN_MEMBER.format("a.dc1")),
        ([member("a.dc2", role="consul", dc="dc2", ft_fs="1")], WAN_MEMBER.format("a.dc2")),
        ([member("a", role="consul", build="1.16.1:a0c2f1b5", status=FAILED)], None),
    ],
)
def test_lan_merge_refuses_id_conflicts_other_datacenters_and_consul_servers(
    members: list[Member], reason: str | None
) -> None:
    assert lan_merge_check("me", "mine", "dc1")(members) == reason


def test_only_servers_may_be_in_the_wan_pool() -> None:
    assert wan_merge_check()([member("a.dc2", role="consul", dc="dc2")]) is None
    port = "this is a LAN port; join the WAN port of a server, 8302 by default"
    assert wan_merge_check()([member("a")]) == f"Member 'a' is not a server: {port}"
    for server in (member("a", role="consul"), member("a.dc1", role="consul", wan_join_port="8302")):
        assert wan_merge_check()([server]) == f"Member '{server.name}' is in a LAN pool: {port}"
