"""A gRPC connection on a transport that records what is done to it."""

import asyncio
import gc
import logging
import weakref
from typing import Any

from pyconsul.net.admission import RefusalLog
from pyconsul.net.buffer_budget import OUR_TURN
from pyconsul.rpc.consul.grpc import GrpcConnection
from pyconsul.rpc.wire import http2
from pyconsul.rpc.wire.grpc_server import GrpcRequest, ServerStream
from pyconsul.rpc.wire.shared_bytes import SharedBytes
from pyconsul.system.clock import SystemClock
from pyconsul.system.time_slices import TimeSlices
from tests.support.http2_frames import OPENING, REQUEST_BLOCK, frame, request

PING, PONG = frame(http2.PING, 0, 0, bytes(8)), frame(http2.PING, http2.ACK, 0, bytes(8))


class Recorder(asyncio.Transport):
    def __init__(self) -> None:
        super().__init__()
        self.writes: list[bytes] = []
        self.reading, self.closed = True, False

    def write(self, data: Any) -> None:
        self.writes.append(data)

    def get_write_buffer_size(self) -> int:
        return 0

    def pause_reading(self) -> None:
        self.reading = False

    def resume_reading(self) -> None:
        self.reading = True

    def close(self) -> None:
        self.closed = True


class Connection(GrpcConnection):
    """Leaves the replies to the test."""

    def __init__(self, data: bytes) -> None:
        self.slices = TimeSlices(SystemClock())
        super().__init__(None, self.slices, SharedBytes(), RefusalLog(logging.getLogger("test"), ""))
        self.streams: list[ServerStream] = []
        self.wire = Recorder()
        self.connection_made(self.wire)
        self.data_received(OPENING + data)

    def _reply(self, request: GrpcRequest) -> None:
        if request.body == b"fail":
            raise KeyError("a secret")
        self.streams.append(request.stream)

    async def settled(self) -> list[bytes]:
        """The writes since the last call, once no work is left."""
        await self.slices.next()
        while self._has_turn or self._is_starting:
            await self.slices.next()
        writes, self.wire.writes = self.wire.writes, []
        return writes


async def test_the_events_of_all_streams_go_out_in_one_write() -> None:
    connection = Connection(request(1) + request(3) + request(5))
    await connection.settled()
    for stream in connection.streams:
        stream.write(b"event")
    assert await connection.settled() == [b"".join(frame(http2.DATA, 0, number, b"event") for number in (1, 3, 5))]


async def test_a_ping_flood_is_processed_in_batches_with_reading_paused() -> None:
    connection = Connection(PING * 5000)
    assert (connection.wire.writes[0].count(PONG) <= 128, connection.wire.reading) == (True, False)
    assert connection.unfinished[0] == OUR_TURN
    assert b"".join(await connection.settled()).count(PONG) == 5000
    assert (connection.wire.reading, connection.unfinished[1]) == (True, 0)


async def test_ping_acks_and_requests_are_held_back_until_the_peer_resumes_reading() -> None:
    connection = Connection(request(1))
    connection.pause_writing()
    connection.data_received(PING * 3)
    assert PONG not in b"".join(await connection.settled())
    assert (connection.wire.reading, connection.streams) == (False, [])
    connection.resume_writing()
    assert b"".join(await connection.settled()).count(PONG) == 3
    assert (connection.wire.reading, len(connection.streams)) == (True, 1)


async def test_the_partial_request_timeout_runs_only_while_waiting_for_the_peer() -> None:
    connection = Connection(frame(http2.HEADERS, http2.END_HEADERS, 1, REQUEST_BLOCK))
    number, size = connection.unfinished
    connection.data_received(PING + frame(http2.DATA, 0, 1, bytes(10)))
    assert connection.unfinished == (number, size + 10)
    assert number != OUR_TURN
    connection.data_received(frame(http2.DATA, http2.END_STREAM, 1))
    assert connection.unfinished == (OUR_TURN, size + 10)
    await connection.settled()
    connection.data_received(PING[:12])
    first = connection.unfinished
    connection.data_received(PING[12:] + PING[:12])
    assert len({OUR_TURN, first[0], connection.unfinished[0]}) == 3
    assert first[1] == connection.unfinished[1] == 12


async def test_bytes_blocked_by_flow_control_are_reported_as_unread() -> None:
    connection, reports = Connection(request(1)), []
    connection.unread_changed = lambda number, size: reports.append((number, size))
    await connection.settled()
    connection.streams[0].write(bytes(100_000))
    await connection.settled()
    moves, size = reports[-1]
    assert size >= 100_000
    connection.data_received(PING)
    assert reports[-1] == (moves, size)
    more = (2**20).to_bytes(4, "big")
    connection.data_received(frame(http2.WINDOW_UPDATE, 0, 0, more) + frame(http2.WINDOW_UPDATE, 0, 1, more))
    assert (reports[-1][0] > moves, reports[-1][1]) == (True, 0)


async def test_an_http2_protocol_violation_is_answered_with_goaway_and_closes_the_streams() -> None:
    connection, closed = Connection(request(1)), []
    await connection.settled()
    connection.streams[0].on_close = lambda: closed.append(1)
    connection.data_received(request(2))
    assert connection.wire.writes == [frame(http2.GOAWAY, 0, 0, b"\0\0\0\1\0\0\0\1")]
    assert (connection.wire.closed, closed) == (True, [1])


async def test_an_unexpected_error_is_logged_and_ends_only_its_stream() -> None:
    loop, logged = asyncio.get_running_loop(), []
    before = loop.get_exception_handler()
    loop.set_exception_handler(lambda _, context: logged.append(context["exception"]))
    connection = Connection(request(1, b"fail") + request(3))
    written = b"".join(await connection.settled())
    loop.set_exception_handler(before)
    assert (b"internal error" in written, b"secret" in written) == (True, False)
    assert ([type(error) for error in logged], len(connection.streams)) == ([KeyError], 1)


async def test_a_lost_connection_is_freed_without_the_garbage_collector() -> None:
    connection = Connection(request(1))
    await connection.settled()
    connection.streams[0].write(bytes(100_000))
    await connection.settled()
    gc.disable()
    try:
        connection.connection_lost(None)
        alive = weakref.ref(connection)
        del connection
        assert alive() is None
    finally:
        gc.enable()
