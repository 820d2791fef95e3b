"""The in-memory server, when the transport that asyncio uses on Windows fails to close a connection."""

import asyncio
import socket
from asyncio.proactor_events import _ProactorBaseWritePipeTransport
from unittest.mock import Mock

import pytest

from pyconsul import Client
from pyconsul.testing.local_thread import DEADLINE_S, Running, running_in_thread


class ResetSocket(socket.socket):
    """A socket of Windows whose peer has reset the connection."""

    def shutdown(self, how: int) -> None:
        raise ConnectionResetError


@pytest.fixture(autouse=True)
def without_uvloop(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyconsul.net.loop.loop_factory", lambda: asyncio.SelectorEventLoop)


def close_as_on_windows(running: Running, sock: socket.socket, protocol: Mock) -> None:
    async def close() -> None:
        transport = _ProactorBaseWritePipeTransport(running.loop, sock, protocol)
        transport.close()
        transport._force_close(None)  # as after a failed write: it schedules the closing again

    asyncio.run_coroutine_threadsafe(close(), running.loop).result(DEADLINE_S)


def test_the_server_closes_a_reset_connection_and_keeps_serving(caplog: pytest.LogCaptureFixture) -> None:
    failures, protocol = [], Mock()
    with running_in_thread(on_failure=failures.append) as running, ResetSocket() as sock:
        close_as_on_windows(running, sock, protocol)
        assert (failures, caplog.records) == ([], [])
        assert (sock.fileno(), protocol.connection_lost.call_count) == (-1, 1)
        with Client(running.address, retry_s=0) as client:
            assert client.kv.get("a") is None


@pytest.mark.parametrize("shutdown_error", [None, ConnectionResetError])
def test_an_exception_in_connection_lost_is_reported_as_a_failure_of_the_test_server(
    shutdown_error: type | None,
) -> None:
    failures, error = [], BrokenPipeError()
    sock = Mock(shutdown=Mock(side_effect=[shutdown_error, None]))
    with running_in_thread(on_failure=failures.append) as running:
        close_as_on_windows(running, sock, Mock(connection_lost=Mock(side_effect=[error, None])))
    assert [failure.__context__ or failure for failure in failures] == [error]
