"""Under packet loss, Raft's transport races dials and replaces stalled connections. The clock and the peer are fake."""

import asyncio
import logging
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pyconsul.errors import RpcError
from pyconsul.net.raft_transport import (
    CHECK_SECONDS,
    DIALS_MAX,
    LOSSY_SECONDS,
    LOSSY_STALLS,
    STALLED_BYTES_MAX,
    RaftTransport,
    _Peer,
)
from pyconsul.net.retransmission import InFlight
from tests.sim.runtime import IO, Process, Runtime

PEER = "peer:8300"
STALLED = InFlight(size=100, silent_seconds=60.0, round_trip_seconds=0.001)


class Link:
    """``dials``: a future for each dial so far. ``lost``, ``lossy``: what the transport has reported."""

    def __init__(self) -> None:
        self.process = Process(Runtime(1), "sender", 1.0, lambda: 0.0, None)
        self.dials, self.lost, self.lossy = [], [], []
        self.transport = RaftTransport(logging.getLogger("test"), SimpleNamespace(dial=self._dial))
        self.transport.on_lost, self.transport.on_lossy = self.lost.append, self.lossy.append

    async def _dial(self, *_):
        self.dials.append(asyncio.get_running_loop().create_future())
        return await self.dials[-1]

    @property
    def pending(self):
        return [dial for dial in self.dials if not dial.done()]

    def wait(self, seconds):
        self.process.runtime.run(self.process.runtime.now + seconds)

    def call(self, function, *arguments):
        self.process.runtime.push(0.0, IO, lambda: function(*arguments), self.process)
        self.wait(0)

    def send(self, payload=b"heartbeat"):
        self.call(self.transport.send, PEER, payload)

    def connect(self):
        """The newest dial succeeds."""
        connection = Mock(in_flight=None, unsent_bytes=0)
        self.call(self.pending[-1].set_result, connection)
        return connection

    def stall(self, connection, flight=STALLED):
        connection.in_flight = flight
        self.send()
        self.wait(0.3)


@pytest.fixture
def link():
    made = Link()
    made.send(b"first")
    yield made
    made.call(made.transport.close)
    dials = len(made.dials)
    made.wait(10)
    assert not made.pending and len(made.dials) == dials


def test_slow_dial_starts_bounded_parallel_dials_and_the_first_to_connect_wins(link):
    link.wait(1.5 * CHECK_SECONDS)
    assert len(link.pending) == 2
    link.wait(4)
    assert len(link.pending) == DIALS_MAX
    link.connect().send_now.assert_called_once_with(b"first")
    assert not link.pending and not link.lost


def test_a_dial_that_timed_out_is_repeated_without_a_backoff(link):
    link.wait(5)
    link.call(link.pending[0].set_exception, RpcError("i/o timeout", sent=False))
    assert not link.pending and link.lost == [PEER]
    link.send()
    assert len(link.pending) == 1


def test_a_dial_that_was_refused_is_repeated_after_a_backoff(link):
    link.call(link.pending[0].set_exception, RpcError("connection refused", sent=False))
    link.send()
    assert not link.pending
    link.wait(1)
    link.send()
    assert len(link.pending) == 1


@pytest.mark.parametrize(
    ("size", "silent_seconds", "moves"), [(10**6, 0.01, True), (10**6, 1, False), (99, 0.01, False)]
)
def test_on_progress_is_called_only_while_tcp_acks_arrive_for_a_large_send_backlog(link, size, silent_seconds, moves):
    link.transport.on_progress = Mock()
    link.stall(link.connect(), InFlight(size, silent_seconds, 0.001))
    assert link.transport.on_progress.called is moves


def test_a_stalled_connection_is_used_until_a_new_one_replaces_it(link):
    old = link.connect()
    link.stall(old)
    link.send(b"meanwhile")
    old.send_now.assert_called_with(b"meanwhile")
    assert not old.close.called and not link.lost
    new = link.connect()
    link.send(b"afterwards")
    new.send_now.assert_called_once_with(b"afterwards")
    assert old.close.called and link.lost == [PEER]


@pytest.mark.parametrize("flight", [None, STALLED._replace(silent_seconds=0.0)])
def test_a_stalled_connection_that_recovers_is_kept(link, flight):
    old = link.connect()
    link.stall(old)
    assert link.pending
    old.in_flight = flight
    link.wait(CHECK_SECONDS)
    assert not link.pending and not old.close.called


def test_a_stalled_connection_is_kept_if_no_new_one_can_be_made(link):
    old = link.connect()
    link.stall(old)
    link.call(link.pending[0].set_exception, RpcError("too many open files", sent=False))
    assert not old.close.called and not link.lost


@pytest.mark.parametrize(
    ("flight", "unsent_bytes"),
    [
        pytest.param(STALLED._replace(silent_seconds=0.01), 0, id="busy"),
        pytest.param(STALLED._replace(round_trip_seconds=0.2), 0, id="far away"),
        pytest.param(STALLED._replace(size=STALLED_BYTES_MAX + 1), 0, id="a large message in the kernel"),
        pytest.param(STALLED, STALLED_BYTES_MAX, id="a large message in the process"),
    ],
)
def test_a_connection_that_is_only_slow_is_not_replaced(link, flight, unsent_bytes):
    connection = link.connect()
    connection.unsent_bytes = unsent_bytes
    link.stall(connection, flight)
    assert len(link.dials) == 1


def test_a_connection_that_stalls_just_after_a_periodic_stall_check_is_still_redialed(link):
    connection = link.connect()
    link.wait(CHECK_SECONDS)
    connection.in_flight = STALLED
    link.wait(0.3)
    assert link.pending


def test_the_time_that_a_connection_was_idle_does_not_count_as_a_stall(link):
    connection = link.connect()
    link.wait(60)
    connection.in_flight = STALLED
    link.send()
    link.wait(1.5 * CHECK_SECONDS)
    assert len(link.dials) == 1


@pytest.mark.parametrize(("pause", "reports", "warnings"), [(0, 2, 1), (LOSSY_SECONDS / 2, 0, 0)])
def test_a_link_that_stalls_often_is_reported_as_lossy_and_logged_once(link, caplog, pause, reports, warnings):
    connection = link.connect()
    for _ in range(LOSSY_STALLS + 1):
        link.stall(connection)
        connection = link.connect()
        link.wait(pause)
    assert link.lossy == [PEER] * reports
    assert caplog.messages == ["the link to a raft peer loses packets"] * warnings


def test_heartbeats_on_a_working_link_postpone_the_check_so_that_it_never_runs(link, monkeypatch):
    link.connect()
    link.wait(1)
    monkeypatch.setattr(_Peer, "_check", check := Mock())
    for _ in range(10):
        link.send()
        link.wait(0.1)
    check.assert_not_called()


def test_heartbeats_on_a_stalled_link_do_not_postpone_the_check(link):
    connection = link.connect()
    link.wait(1)
    link.send()
    connection.in_flight = STALLED
    link.wait(0.1)
    link.send()
    link.wait(CHECK_SECONDS)
    assert link.pending
