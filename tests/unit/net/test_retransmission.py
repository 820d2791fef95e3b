"""What Linux is told about retransmissions, and what it tells."""

import asyncio
import errno
import socket
import sys
from contextlib import suppress
from unittest.mock import Mock

import pytest

from pyconsul.net.connection import configure_socket
from pyconsul.net.frames import RAFT_PROTOCOL
from pyconsul.net.listener import Listener
from pyconsul.net.raft_transport import RaftTransport
from pyconsul.net.retransmission import LIMITS, TCP_RTO_MIN_US, in_flight, limit_backoff
from tests.unit.net.transports import LOGGER, deafen, transport

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has these socket options")


@pytest.fixture
def ends():
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()) as near,
        server.accept()[0] as far,
    ):
        yield near, far


@pytest.mark.parametrize("option", LIMITS)
def test_sockets_between_agents_get_limits_on_the_tcp_retransmission_timeout(ends, option):
    near, _ = ends
    try:
        near.getsockopt(socket.IPPROTO_TCP, option)
    except OSError:
        pytest.skip("this kernel lacks the option")
    configure_socket(Mock(get_extra_info=lambda name: near))
    rounding = 10_000 if option == TCP_RTO_MIN_US else 0  # to the kernel's ticks
    assert near.getsockopt(socket.IPPROTO_TCP, option) == pytest.approx(LIMITS[option], abs=rounding)


def test_retransmission_socket_options_that_the_kernel_lacks_raise_no_error():
    old = Mock(setsockopt=Mock(side_effect=OSError(errno.ENOPROTOOPT, "Protocol not available")))
    limit_backoff(old)
    assert old.setsockopt.call_count == len(LIMITS)


def test_bytes_are_in_flight_while_the_peers_host_does_not_acknowledge_them(ends):
    near, far = ends
    assert in_flight(near) is None
    deafen(Mock(get_extra_info=lambda name: far))
    near.sendall(b"dropped")
    assert in_flight(near).size == len(b"dropped")


def test_in_flight_is_none_for_a_closed_socket_or_truncated_tcp_info(ends):
    near, _ = ends
    near.close()
    assert in_flight(near) is None
    assert in_flight(Mock(getsockopt=lambda *_: bytes(104))) is None


@pytest.mark.consensus
async def test_a_raft_connection_whose_packets_are_dropped_is_replaced_and_later_messages_arrive(monkeypatch):
    monkeypatch.setattr("pyconsul.net.raft_transport.CHECK_SECONDS", 0.005)
    monkeypatch.setattr("pyconsul.net.raft_transport.STALL_SECONDS", 0.01)
    monkeypatch.setattr("pyconsul.net.connection.USER_TIMEOUT_SECONDS", 600)  # or the kernel would end it
    sender, lost = transport()
    receiver, received = RaftTransport(LOGGER), asyncio.Queue()
    listener = Listener(LOGGER)
    listener.protocols[RAFT_PROTOCOL] = lambda: receiver.accept(received.put_nowait)
    address = f"127.0.0.1:{await listener.start('127.0.0.1', 0)}"
    try:
        sender.send(address, b"first")
        assert await asyncio.wait_for(received.get(), 10) == [b"first"]
        for connection in listener.accepted:
            with suppress(AttributeError, OSError):  # that of a dial that lost the race may be closed already
                deafen(connection.transport)
        sender.send(address, b"dropped")
        assert await asyncio.wait_for(lost.get(), 30) == address
        sender.send(address, b"by a new connection")
        assert await asyncio.wait_for(received.get(), 10) == [b"by a new connection"]
    finally:
        sender.close()
        await listener.stop()
