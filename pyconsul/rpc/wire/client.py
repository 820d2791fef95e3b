"""A client of Consul's RPC for one server: many calls on one connection, each on its own yamux stream."""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Any

import msgpack

from pyconsul.errors import DecodeError, PyconsulError, RpcError
from pyconsul.net.connection import UNSENT_BYTES_MAX, OutboundProtocol, configure_socket
from pyconsul.net.dial import Dialer, dial_failure
from pyconsul.peer_errors import remote_error
from pyconsul.rpc.wire.calls import ValueReader, pack
from pyconsul.rpc.wire.grpc_client import GrpcClient
from pyconsul.rpc.wire.yamux import STREAM_IDS, STREAMS_MAX, ClientSession
from pyconsul.system.failures import INTERNAL, call_each

MULTIPLEXED = b"\x04"
REPLY_BYTES_MAX = 64 * 1024 * 1024
REPLICATED_LISTS, REPLICATED_FACTOR = ("ACL.TokenList", "ACL.PolicyList", "ACL.RoleList"), 3
"""The methods whose replies get higher size limits, and by what factor. ACL replication cannot fetch them in parts."""
INITIAL_BUFFER_BYTES = 4096
"""The initial size of each call's reply buffer, which is allocated for as long as the call waits."""

KEEPALIVE_SECONDS = 1.0
"""The keepalive interval. A server that has sent nothing for a whole interval is pinged."""
SILENT_INTERVALS, SILENT_INTERVALS_MAX = 3, 30
"""After how many keepalive intervals without data a server counts as unresponsive, and after how many its connection is
closed. The writes in flight fail only when it is closed."""

OnCallResult = Callable[[Any], None]
"""A callback that takes the result or a PyconsulError. It is called once, never before ``call`` returns."""


class _SizeScanner(ValueReader):
    """Checks a reply's limits before it is decoded: a few bytes could announce arrays of any length."""

    VALUES_MAX = 5_000_000
    factor = 1
    """The multiplier for the limits on a reply's bytes and on its number of values."""

    def widen(self) -> None:
        self.factor = REPLICATED_FACTOR
        self.VALUES_MAX = type(self).VALUES_MAX * self.factor

    def scan(self, chunk: bytes) -> bool:
        """Scans the next chunk, and returns whether the reply is complete. Raises DecodeError if it is too large."""
        self.feed(chunk)
        complete = self.is_complete()
        seen = min(self._at, len(self._data))
        del self._data[:seen]
        self._at -= seen
        return complete


def _too_large(factor: int) -> DecodeError:
    return DecodeError(
        f"an answer of more than {REPLY_BYTES_MAX * factor} bytes or {_SizeScanner.VALUES_MAX * factor} values: "
        "ask for less at a time, or ask an agent of that datacenter"
    )


class _PartialReply:
    """A reply that is arriving. It is decoded incrementally, because it may be large."""

    __slots__ = ("_received", "_sizes", "_unpacker", "_values")

    def __init__(self) -> None:
        self._received = 0
        self._values: list[Any] = []
        self._sizes = _SizeScanner(REPLY_BYTES_MAX, 2)
        self._unpacker = msgpack.Unpacker(
            raw=False, unicode_errors="surrogateescape", strict_map_key=False, max_buffer_size=REPLY_BYTES_MAX,
            read_size=INITIAL_BUFFER_BYTES,
        )  # fmt: skip

    def feed(self, chunk: bytes) -> bool:
        """Decodes the next chunk, and returns whether the reply is complete. Raises DecodeError."""
        self._received += len(chunk)
        if self._received > REPLY_BYTES_MAX * self._sizes.factor:
            raise _too_large(self._sizes.factor)
        try:
            complete = self._sizes.scan(chunk)
        except DecodeError as error:
            raise _too_large(self._sizes.factor) from error
        try:
            self._unpacker.feed(chunk)
            self._values.extend(self._unpacker)
        except (ValueError, TypeError, msgpack.UnpackException) as error:
            raise DecodeError(f"unreadable answer: {error!r}") from error
        match self._values:
            case [{"ServiceMethod": method}] if method in REPLICATED_LISTS:
                self._sizes.widen()
        return complete

    def result(self) -> Any:
        head, result = self._values[:2]
        if not isinstance(head, dict):
            return DecodeError("unreadable answer: it has no head")
        return remote_error(str(head["Error"])) if head.get("Error") else result


class ConsulRpcClient:
    """A client that calls Consul's RPC methods on one server.

    It dials when it has no connection, or when the current one has no room for another stream. ``server_name`` is the
    name that the server's certificate must have, if hostnames are verified. ``on_silence`` is called repeatedly while
    the server does not even answer pings.
    """

    def __init__(
        self, address: str, dialer: Dialer, server_name: str = "", on_silence: Callable[[], None] = lambda: None
    ) -> None:
        self._on_silence = on_silence
        self.address = address
        self._dialler = dialer
        self._server_name = server_name
        self.grpc = GrpcClient(address, dialer, server_name)
        self._connection: ClientConnection | None = None
        self._exhausted: list[ClientConnection] = []
        """Earlier connections that had no room for more streams. Each stays open until its calls are complete."""
        self._dialling: asyncio.Task[None] | None = None
        self._queued: dict[int, tuple[bytes, OnCallResult]] = {}
        """Calls to send once connected."""
        self._number = 0
        self._finishing = False

    def call(self, method: str, argument: dict[str, Any] | str, done: OnCallResult) -> int:
        """Starts a call whose result goes to ``done``. Returns the call's number, with which ``forget`` cancels it."""
        self._number += 1
        data = pack({"ServiceMethod": method, "Seq": self._number}) + pack(argument)
        self._send(self._number, data, done)
        return self._number

    def _send(self, number: int, data: bytes, done: OnCallResult) -> None:
        connection = self._connection
        if connection is not None and (connection.calls_left <= 0 or len(connection.waiting) >= STREAMS_MAX):
            self._exhausted.append(connection)
            connection = self._connection = None
        if connection is not None and not connection.closed:
            connection.call(number, data, done)
            return
        self._queued[number] = data, done
        if self._dialling is None:
            self._dialling = asyncio.get_running_loop().create_task(self._dial())

    def forget(self, number: int) -> None:
        """Cancels a call: its stream is closed, and ``done`` is not called."""
        self._queued.pop(number, None)
        for connection in self._connections:
            connection.forget(number)
        self._close_if_finished()

    @property
    def _connections(self) -> list[ClientConnection]:
        return self._exhausted if self._connection is None else [*self._exhausted, self._connection]

    async def _dial(self) -> None:
        try:
            connection = ClientConnection(self._close_if_finished, self._on_silence)
            await self._dialler.reach(self.address, connection, self._server_name)
        except Exception as error:
            self._dialling = None
            queued, self._queued = self._queued, {}
            call_each((done for _, done in queued.values()), dial_failure(self.address, error))
            return
        self._dialling = None
        self._connection = connection
        queued, self._queued = self._queued, {}
        for number, (data, done) in queued.items():
            self._send(number, data, done)
        self._close_if_finished()

    def finish(self) -> None:
        """Closes the client as soon as all pending calls are complete."""
        self._finishing = True
        self._close_if_finished()

    def _close_if_finished(self) -> None:
        for connection in [each for each in self._exhausted if not each.waiting]:
            self._exhausted.remove(connection)
            connection.close()
        if self._finishing and not self._queued and not any(each.waiting for each in self._connections):
            self.close()

    @property
    def is_silent(self) -> bool:
        """Whether the server has stopped answering pings."""
        return any(connection.is_silent for connection in self._connections)

    def drain(self, reason: str) -> None:
        """Fails the gRPC streams and the calls that wait for a connection, with this reason. Other calls go on."""
        self.grpc.close(reason)
        if self._dialling is not None:
            self._dialling.cancel()
            self._dialling = None
        queued, self._queued = self._queued, {}
        call_each((done for _, done in queued.values()), RpcError(reason, sent=False))

    def close(self, reason: str = "closed") -> None:
        """Closes now; pending calls fail with this reason."""
        self.drain(reason)
        connections, self._connection, self._exhausted = self._connections, None, []
        for connection in connections:
            connection.close(reason)


class ClientConnection(OutboundProtocol):
    """The client side of a connection. ``waiting``: the pending calls, by number."""

    def __init__(self, on_idle: Callable[[], None], on_silence: Callable[[], None] = lambda: None) -> None:
        self._closed = False
        self.waiting: dict[int, OnCallResult] = {}
        self.calls_left = STREAM_IDS
        self._on_idle = on_idle
        self._on_silence = on_silence
        self._keepalive: asyncio.TimerHandle | None = None
        self._silent_intervals = 0
        self._session = ClientSession()
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._streams: dict[int, tuple[int, _PartialReply]] = {}
        """For each stream, the number of its call and the reply so far."""
        self._stream_of: dict[int, int] = {}
        self._unsent_calls: deque[tuple[int, bytes]] = deque()
        """Calls that have no stream yet."""
        self._flush_scheduled = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = configure_socket(transport)
        self._transport.write(MULTIPLEXED)
        self._keepalive = self._loop.call_later(KEEPALIVE_SECONDS, self._keep_alive)

    def _keep_alive(self) -> None:
        """Pings a quiet server, and reports and finally disconnects one that does not answer.

        TCP cannot detect a server that hangs, because the server's kernel keeps acknowledging.
        """
        if self.is_silent:
            self._on_silence()
        if self.closed:  # The callback may have moved the last call elsewhere, which can close the connection.
            return
        if self._silent_intervals >= SILENT_INTERVALS_MAX:
            self.close("keepalive timeout")
            return
        self._keepalive = self._loop.call_later(KEEPALIVE_SECONDS, self._keep_alive)
        self._silent_intervals += 1
        if self._silent_intervals == 2:
            self._session.ping()
            self._flush_soon()

    @property
    def is_silent(self) -> bool:
        return self._silent_intervals >= SILENT_INTERVALS

    @property
    def closed(self) -> bool:
        return self._closed

    def call(self, number: int, data: bytes, done: OnCallResult) -> None:
        if self.closed or self._unsent_bytes > UNSENT_BYTES_MAX:
            why = "the connection is closed" if self.closed else "the server does not keep up"
            self._loop.call_soon(done, RpcError(why, sent=False))
            return
        self.calls_left -= 1
        self.waiting[number] = done
        self._unsent_calls.append((number, data))
        self._flush_soon()

    @property
    def _unsent_bytes(self) -> int:
        assert self._transport is not None
        return self._session.unsent_bytes + self._transport.get_write_buffer_size()

    def forget(self, number: int) -> None:
        self.waiting.pop(number, None)
        stream = self._stream_of.pop(number, None)
        if stream is not None:
            del self._streams[stream]
            self._session.end(stream)
            self._flush_soon()

    def data_received(self, data: bytes) -> None:
        if self.closed:
            return
        self._silent_intervals = 0
        try:
            for stream, chunk in self._session.feed(data):
                self._on_chunk(stream, chunk)
        except DecodeError as error:
            self._end(RpcError(str(error), sent=True))
            return
        self._flush_soon()

    def _on_chunk(self, stream: int, chunk: bytes | None) -> None:
        if stream not in self._streams:
            return
        number, reply = self._streams[stream]
        if chunk is None:
            self._complete(number, RpcError("the server ended the call", sent=True))
            return
        try:
            if reply.feed(chunk):
                self._complete(number, reply.result())
            else:
                self._session.take(stream, len(chunk))
        except DecodeError as error:
            self._complete(number, error)

    def _complete(self, number: int, result: Any) -> None:
        done = self.waiting.get(number)
        self.forget(number)
        if done is not None:
            done(result)
        if not self.waiting:
            self._on_idle()

    def _flush_soon(self) -> None:
        if not self._flush_scheduled and not self.closed:
            self._flush_scheduled = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._flush_scheduled = False
        if self.closed or self._transport is None:
            return
        try:
            while self._unsent_calls and self._session.may_open:
                number, data = self._unsent_calls.popleft()
                if number in self.waiting:
                    stream = self._session.open()
                    self._streams[stream] = number, _PartialReply()
                    self._stream_of[number] = stream
                    self._session.send(stream, data)
            data = self._session.to_send()
            if data:
                self._transport.write(data)
        except Exception:  # Some outgoing bytes may be lost, so the connection cannot go on.
            self.close(INTERNAL)
            raise

    def connection_lost(self, exc: Exception | None) -> None:
        self._end(RpcError(str(exc) if exc else "EOF", sent=True))

    def close(self, reason: str = "closed") -> None:
        self._end(RpcError(reason, sent=True))

    def _end(self, error: PyconsulError) -> None:
        if self.closed:
            return
        self._closed = True
        if self._keepalive is not None:
            self._keepalive.cancel()
        if self._transport is not None:
            self._transport.abort()
        waiting, self.waiting = self.waiting, {}
        self._streams.clear()
        self._stream_of.clear()
        call_each(waiting.values(), error)
