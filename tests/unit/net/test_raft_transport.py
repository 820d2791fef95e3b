"""The connections that carry Raft's messages."""

import asyncio

import pytest

from pyconsul.net.frames import RAFT_PROTOCOL
from pyconsul.net.listener import Listener
from pyconsul.net.raft_transport import RaftTransport
from tests.support.refusing_port import refusing_port
from tests.unit.net.transports import LOGGER, transport

pytestmark = pytest.mark.consensus


async def test_messages_arrive_and_a_lost_connection_is_reported() -> None:
    """On both event loops: uvloop's transports are no ``asyncio.Transport``, and code that expects one would leave the
    servers without connections.
    """
    sender, lost = transport()
    receiver, received = RaftTransport(LOGGER), asyncio.Queue()
    listener = Listener(LOGGER)
    listener.protocols[RAFT_PROTOCOL] = lambda: receiver.accept(received.put_nowait)
    address = f"127.0.0.1:{await listener.start('127.0.0.1', 0)}"
    sender.send(address, b"first")
    assert await asyncio.wait_for(received.get(), 10) == [b"first"]
    assert lost.empty()
    await listener.stop()
    assert await asyncio.wait_for(lost.get(), 10) == address
    sender.close()


async def test_a_refused_connection_is_reported() -> None:
    with refusing_port() as port:
        address = f"127.0.0.1:{port}"
        sender, lost = transport()
        sender.send(address, b"in vain")
        assert await asyncio.wait_for(lost.get(), 10) == address
        sender.close()


async def test_a_closed_transport_dials_no_peer() -> None:
    sender, _ = transport()
    sender.close()
    before = asyncio.all_tasks()
    sender.send("127.0.0.1:1", b"too late")
    assert asyncio.all_tasks() == before


async def test_partly_received_message_signals_progress_only_once_it_is_large() -> None:
    receiver, received = RaftTransport(LOGGER), asyncio.Queue()
    connection = receiver.accept(received.put_nowait)
    connection.data_received((100_000).to_bytes(4, "big") + bytes(100))
    assert received.empty()
    connection.data_received(bytes(50_000))
    assert received.get_nowait() == []
