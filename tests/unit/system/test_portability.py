"""Systems and builds of Python that lack a function, a constant, a socket option or a hash."""

import errno
import fcntl
import hashlib
import os
import resource
import runpy
import socket
import sys
import time
from pathlib import Path

import pytest

from pyconsul.client import transport
from pyconsul.client.http.dial import connect_tcp
from pyconsul.codec import blake2
from pyconsul.errors import StorageError
from pyconsul.storage.files import Files
from pyconsul.storage.raft_storage import RaftStorage
from pyconsul.system import descriptors


def sync_file_and_folder(folder: Path, patch: pytest.MonkeyPatch, calls: list[str], failure: int = 0) -> None:
    """As on macOS, where ``F_FULLFSYNC`` ends with this error number."""

    def control(descriptor: int, command: int) -> None:
        assert command == fcntl.F_FULLFSYNC
        calls.append("full")
        if failure:
            raise OSError(failure, os.strerror(failure))

    files = Files()
    handle = files.create(folder / "file")
    with patch.context() as macos:
        macos.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
        macos.setattr(fcntl, "fcntl", control)
        macos.setattr(os, "fsync", lambda descriptor: calls.append("fsync"))
        macos.delattr(os, "fdatasync", raising=False)
        try:
            files.sync(handle)
            files.sync_dir(folder)
        finally:
            files.close(handle)


@pytest.mark.storage
@pytest.mark.parametrize(("failure", "each"), [(0, ["full"]), (errno.ENOTSUP, ["full", "fsync"])])
def test_a_sync_on_macos_flushes_the_drive_where_the_file_system_can(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, failure: int, each: list[str]
) -> None:
    """A plain fsync there returns while the data is in the drive's cache, so a power cut loses acknowledged writes."""
    calls: list[str] = []
    sync_file_and_folder(tmp_path, monkeypatch, calls, failure)
    assert calls == 2 * each


@pytest.mark.storage
def test_eio_from_full_fsync_on_macos_is_raised_without_falling_back_to_plain_fsync(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    calls: list[str] = []
    with pytest.raises(OSError) as caught:
        sync_file_and_folder(tmp_path, monkeypatch, calls, errno.EIO)
    assert (caught.value.errno, calls) == (errno.EIO, ["full"])


@pytest.mark.parametrize(("soft", "highest"), [(256, 10_240), (60_000, 60_000)])
def test_unlimited_hard_file_limit_requests_only_10240_or_the_current_soft_limit(
    monkeypatch: pytest.MonkeyPatch, soft: int, highest: int
) -> None:
    limits = [soft]

    def open_file() -> None:
        if len(limits) == 2:
            raise OSError(errno.EMFILE, "Too many open files")

    monkeypatch.setattr(resource, "getrlimit", lambda kind: (limits[-1], resource.RLIM_INFINITY))
    monkeypatch.setattr(resource, "setrlimit", lambda kind, new: limits.append(new[0]))
    descriptors.raise_limit()
    descriptors.from_reserve(open_file)
    assert limits[1:] == [highest - descriptors.FILE_RESERVE, highest, highest - descriptors.FILE_RESERVE]


@pytest.mark.parametrize(("platform", "clock"), [("linux", 7), ("darwin", time.CLOCK_MONOTONIC_RAW)])
def test_client_uses_a_clock_that_keeps_running_during_system_suspend(
    monkeypatch: pytest.MonkeyPatch, platform: str, clock: int
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(sys, "platform", platform)
        patch.delattr(time, "CLOCK_BOOTTIME", raising=False)
        patch.setattr(time, "clock_gettime", lambda number: number)
        assert runpy.run_path(transport.__file__)["now"]() == clock


def test_tcp_connect_succeeds_even_if_socket_options_are_unsupported(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.ENOPROTOOPT, "Protocol not available")

    with socket.create_server(("127.0.0.1", 0)) as listener:
        monkeypatch.setattr(socket.socket, "setsockopt", refuse)
        with connect_tcp(*listener.getsockname(), 60) as connection:
            assert connection.getpeername() == listener.getsockname()


def refuse_hash(*_: object, **__: object) -> None:
    raise ValueError("[digital envelope routines] unsupported")


def test_blake2b_fallback_gives_the_same_digest_when_hashlib_refuses_blake2b(monkeypatch: pytest.MonkeyPatch) -> None:
    expected = hashlib.blake2b(b"text", digest_size=32).digest()
    monkeypatch.setattr(hashlib, "blake2b", refuse_hash)
    assert runpy.run_path(blake2.__file__)["blake2b"](b"text", digest_size=32).digest() == expected


def test_raft_storage_refuses_to_open_when_blake2_is_unavailable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(blake2, "_blake2b", refuse_hash)
    with pytest.raises(StorageError, match="FIPS mode"):
        RaftStorage.open(tmp_path)
