"""Peers that end their connections in each way: clients of an agent, and targets of its checks."""

import asyncio
import socket
import struct
from contextlib import suppress
from typing import NamedTuple

from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import StreamEnded

from pyconsul.net.frames import TLS_PROTOCOL

NONSENSE = b"\xff\xfe nonsense\r\n\r\n" * 8
RPC_PORT = 8300


class Opening(NamedTuple):
    """What a client sends first. ``answered``: it then waits for a first byte. ``times_out``: the agent closes the
    connection if the client does no more.
    """

    port: int
    data: bytes
    answered: bool = True
    times_out: bool = False


async def hang_up(reader, writer):
    writer.close()


async def reset(reader, writer):
    with suppress(OSError, AttributeError):  # the agent was first
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    writer.transport.abort()


async def read_to_end(reader, writer):
    with suppress(OSError):  # a reset is an end, too
        while await reader.read(1 << 20):
            pass


async def half_close(reader, writer):
    if writer.can_write_eof():
        with suppress(OSError):
            writer.write_eof()
        await read_to_end(reader, writer)
    writer.close()


async def talk_nonsense(reader, writer):
    writer.write(NONSENSE)
    await half_close(reader, writer)


async def stay_silent(reader, writer):
    """Reads nothing until the agent has closed its side, which a full socket learns only by TCP's state."""
    writer.transport.pause_reading()
    established = b"\x01"
    with suppress(OSError, AttributeError):
        while writer.get_extra_info("socket").getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) == established:
            if reader._buffer:  # the agent's FIN waits behind unread data, so provoke its reset
                writer.write(b"\n")
            await asyncio.sleep(0.2)
    writer.transport.abort()


async def connect_and_end(address, openings, tls, while_open):
    """Makes a connection for each opening and each ending, and calls ``while_open`` before it ends them."""

    transports = []

    async def connect(opening, ending):
        reader, writer = await asyncio.open_connection(address, opening.port)
        transports.append(writer.transport)
        if opening.port in tls:
            writer.write(bytes([TLS_PROTOCOL]) if opening.port == RPC_PORT else b"")
            await writer.start_tls(tls[opening.port])
        writer.write(opening.data)
        if opening.answered:
            with suppress(ConnectionError):  # refused
                await reader.read(1)
        return ending(reader, writer)

    endings = [hang_up, reset, half_close, talk_nonsense]
    async with asyncio.timeout(120):
        ends = [await connect(each, end) for each in openings for end in endings + each.times_out * [stay_silent]]
        await asyncio.to_thread(while_open)
        await asyncio.gather(*ends)
    for transport in transports:  # one that waits for the end of TLS would outlive the event loop
        transport.abort()


async def answer_http(reader, writer):
    await reader.read(65_536)
    writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")


async def cut_http(reader, writer):
    await reader.read(65_536)
    writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 20\r\n\r\nok")


async def answer_http2(reader, writer):
    """Answers pings, and requests as a healthy gRPC service."""
    peer = H2Connection(H2Configuration(client_side=False))
    peer.initiate_connection()
    with suppress(OSError):
        while (data := await reader.read(65_536)).startswith(b"PRI") or (data and data[0] == 0):
            for event in peer.receive_data(data):
                if isinstance(event, StreamEnded):
                    peer.send_headers(event.stream_id, [(":status", "200"), ("content-type", "application/grpc")])
                    peer.send_data(event.stream_id, b"\0\0\0\0\2\x08\1")
                    peer.send_headers(event.stream_id, [("grpc-status", "0")], end_stream=True)
            writer.write(peer.data_to_send())


TARGETS = (answer_http, cut_http, answer_http2, hang_up, reset, talk_nonsense, read_to_end)
