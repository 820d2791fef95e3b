"""What systemd is told, by a real socket in its place."""

import asyncio
import logging
import os
import socket
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from pyconsul.agent.process.systemd import Systemd

LOGGER = logging.getLogger("agent")


class StoppedClock:
    def monotonic(self) -> float:
        return 12.5

    def wall(self) -> float:
        raise AssertionError("systemd wants the monotonic time")


@pytest.fixture(params=["path", pytest.param("abstract", marks=pytest.mark.linux)])
def listener(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[tuple[socket.socket, str]]:
    address = str(tmp_path / "notify") if request.param == "path" else f"@pyconsul-test-{os.getpid()}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as made:
        made.bind(address.replace("@", "\0"))
        made.setblocking(False)
        yield made, address


def test_systemd_is_notified_of_each_state(listener: tuple[socket.socket, str]) -> None:
    systemd, address = listener
    environ = {"NOTIFY_SOCKET": address, "HOME": "/"}
    here = Systemd(environ, StoppedClock(), LOGGER)
    assert environ == {"HOME": "/"}
    here.ready()
    assert systemd.recv(100) == b"READY=1"
    with pytest.raises(ZeroDivisionError), here.reloading():
        assert systemd.recv(100) == b"RELOADING=1\nMONOTONIC_USEC=12500000"
        raise ZeroDivisionError
    assert systemd.recv(100) == b"READY=1"
    here.stopping()
    assert systemd.recv(100) == b"STOPPING=1"


async def test_watchdog_notifications_are_sent_until_the_watchdog_is_stopped(
    listener: tuple[socket.socket, str],
) -> None:
    systemd, address = listener
    loop = asyncio.get_running_loop()
    environ = {"NOTIFY_SOCKET": address, "WATCHDOG_USEC": "20000", "WATCHDOG_PID": str(os.getpid())}
    here = Systemd(environ, StoppedClock(), LOGGER)
    here.start_watchdog()
    for _ in range(3):
        assert await loop.sock_recv(systemd, 100) == b"WATCHDOG=1"
    here.stop_watchdog()
    here.stopping()
    told = [await loop.sock_recv(systemd, 100)]
    while told[-1] != b"STOPPING=1":  # what was sent before the stop
        told.append(await loop.sock_recv(systemd, 100))
    assert len(told) <= 2


async def test_notifications_arrive_in_order_after_the_socket_queue_was_full(
    listener: tuple[socket.socket, str],
) -> None:
    systemd, address = listener
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as others:
        others.setblocking(False)
        told = 0
        with suppress(BlockingIOError):
            while True:
                others.sendto(b"STATUS=", address.replace("@", "\0"))
                told += 1
    here = Systemd({"NOTIFY_SOCKET": address}, StoppedClock(), LOGGER)
    with here.reloading():
        here.stopping()
    heard = [await asyncio.get_running_loop().sock_recv(systemd, 100) for _ in range(told + 3)]
    assert heard[told:] == [b"RELOADING=1\nMONOTONIC_USEC=12500000", b"STOPPING=1", b"READY=1"]


@pytest.mark.parametrize("environ", [{}, {"WATCHDOG_USEC": "20000", "WATCHDOG_PID": "1"}])
async def test_systemd_notifications_log_no_error_when_not_running_under_systemd(
    environ: dict[str, str], caplog: pytest.LogCaptureFixture
) -> None:
    here = Systemd(environ, StoppedClock(), LOGGER)
    here.start_watchdog()
    here.ready()
    here.stopping()
    here.stop_watchdog()
    assert caplog.records == []


def test_missing_notify_socket_is_logged_as_a_failure_to_notify_systemd(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    Systemd({"NOTIFY_SOCKET": str(tmp_path / "none")}, StoppedClock(), LOGGER).ready()
    assert [record.message for record in caplog.records] == ["Failed to notify systemd"]
