"""UDP and TCP between simulated processes, as event loops offer them: real streams and endpoints run on top.

A datagram is lost, late, doubled or cut off like any message. A stream keeps its order: what is lost is sent again
after 0.2 s, then twice as long each time, a connection that does not come about after 1 s; what is cut off waits until
it is not, or until its ``TCP_USER_TIMEOUT``. A process that dies resets its connections, a machine that loses power is
silent until it runs again. Bytes take time only on a thin link, where streams send a segment each in turn. Not in the
model: limits of windows and of backlogs, congestion control, keepalive probes.
"""

import asyncio
import errno
import math
import os
import socket
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from pyconsul.net.retransmission import InFlight
from tests.sim.runtime import IO, Process

if TYPE_CHECKING:
    from tests.sim.servers.network import Network
    from tests.sim.servers.node import Node

SYN_RETRY = 1.0
DATA_RETRY = 0.2
RETRY_MAX = 4.0
SEGMENT_BYTES = 4096
SPLIT_CHANCE = 0.1
"""How often a piece of a stream arrives as two."""

USER_TIMEOUT = socket.IPPROTO_TCP, getattr(socket, "TCP_USER_TIMEOUT", None)

Address = tuple[str, int]


class SimSocket:
    """A bound socket, or that of a connection. It has no descriptor."""

    family = socket.AF_INET

    def __init__(self, address: Address, stream: SimStream | None = None) -> None:
        self.address = address
        self.stream = stream
        self.user_timeout_seconds = math.inf

    def fileno(self) -> int:
        return -1

    def setsockopt(self, level: int, name: int, value: int) -> None:
        if (level, name) == USER_TIMEOUT:
            self.user_timeout_seconds = value / 1000

    def getsockname(self) -> Address:
        return self.address

    def dup(self) -> SimSocket:
        return self

    def close(self) -> None:
        """Nothing is open yet."""


class Sockets:
    """All of one process."""

    def __init__(self, owner: Node, process: Process) -> None:
        self.owner = owner
        self.process = process
        self.network: Network = owner.cluster.network
        self.datagrams: dict[int, SimDatagrams] = {}
        self.servers: dict[int, Callable[[], Any]] = {}
        self.streams: dict[SimStream, None] = {}  # a set would have another order in each run

    async def create_datagram_endpoint(self, factory: Callable[[], Any], sock: SimSocket) -> Any:
        protocol = factory()
        transport = self.datagrams[sock.address[1]] = SimDatagrams(self, sock.address, protocol)
        protocol.connection_made(transport)
        return transport, protocol

    async def create_server(self, factory: Callable[[], Any], sock: SimSocket) -> SimServer:
        self.servers[sock.address[1]] = factory
        return SimServer(self, sock)

    async def create_connection(self, factory: Callable[[], Any], host: str, port: int) -> Any:
        """Raises ConnectionRefusedError."""
        attempt = _Attempt(self, host, port)
        attempt.send(SYN_RETRY)
        try:
            stream: SimStream = await attempt.done
        except asyncio.CancelledError:
            attempt.give_up()
            raise
        protocol = factory()
        stream.begin(protocol)
        return stream, protocol

    def died(self, power: bool) -> None:
        """Nothing of this process is sent any more; others hear of its end, unless the machine is without power."""
        self.datagrams.clear()
        self.servers.clear()
        for stream in list(self.streams):
            stream.die(power)
        self.streams.clear()


class SimServer:
    def __init__(self, sockets: Sockets, sock: SimSocket) -> None:
        self.sockets = [sock]
        self._sockets = sockets
        self._port = sock.address[1]

    def close(self) -> None:
        self._sockets.servers.pop(self._port, None)


class SimDatagrams(asyncio.DatagramTransport):
    def __init__(self, sockets: Sockets, address: Address, protocol: Any) -> None:
        super().__init__()
        self._sockets = sockets
        self._address = address
        self.protocol = protocol

    def sendto(self, data: Any, addr: Any = None) -> None:
        sockets = self._sockets
        target = sockets.network.by_host.get(addr[0])
        if target is None or sockets.process.dead:
            return
        network = sockets.network
        network.checker.count("datagrams")
        for _ in range(network.copies()):
            if not network.lost():
                arrive = partial(self._arrive, target, bytes(data), addr[1])
                network.runtime.push(network.delay() + network.lateness(sockets.owner, target), IO, arrive)

    def _arrive(self, target: Node, data: bytes, port: int) -> None:
        sockets, process = self._sockets, target.process
        if process is None or process.dead or sockets.network.cut(sockets.owner, target):
            sockets.network.checker.count("datagram cut off")
            return
        endpoint = target.sockets.datagrams.get(port)
        if endpoint is not None:
            receive = partial(endpoint.protocol.datagram_received, data, self._address)
            sockets.network.runtime.push(0.0, IO, receive, process)

    def is_closing(self) -> bool:
        return self._address[1] not in self._sockets.datagrams

    def close(self) -> None:
        self._sockets.datagrams.pop(self._address[1], None)


class _Attempt:
    """A connection that is to come about. ``done``: its end here."""

    def __init__(self, sockets: Sockets, host: str, port: int) -> None:
        self.done: asyncio.Future[SimStream] = sockets.process.loop.create_future()
        self._sockets = sockets
        self._host = host
        self._port = port
        self._there: SimStream | None = None

    def send(self, retry: float) -> None:
        sockets = self._sockets
        network, target = sockets.network, sockets.network.by_host.get(self._host)
        again = partial(self.send, min(2 * retry, RETRY_MAX))
        if self.done.done() or sockets.process.dead:
            return
        if target is None or network.lost():
            network.runtime.push(retry, IO, again)
        else:
            delay = network.delay() + network.lateness(sockets.owner, target)
            network.runtime.push(delay, IO, partial(self._arrive, target, retry, again))

    def _arrive(self, target: Node, retry: float, again: Callable[[], None]) -> None:
        sockets = self._sockets
        network, runtime = sockets.network, sockets.network.runtime
        if self._there is not None or self.done.done() or sockets.process.dead:
            return
        is_closed = (sockets.owner.name, target.name, self._port) in network.closed
        # The answer is lost with the way back; both are tried again together.
        is_cut = network.cut(sockets.owner, target) or network.cut(target, sockets.owner)
        if is_cut or target.dark or (is_closed and not network.rejects):
            runtime.push(retry, IO, again)
            return
        process = target.process
        factory = target.sockets.servers.get(self._port) if process is not None and not process.dead else None
        if process is None or factory is None or is_closed:
            runtime.push(network.delay(), IO, self._refused, sockets.process)
            return
        here = SimStream(sockets, (sockets.owner.host, 40000), (self._host, self._port))
        there = self._there = SimStream(target.sockets, here.remote, here.local)
        here.peer, there.peer = there, here
        network.checker.count("streams")
        runtime.push(0.0, IO, lambda: there.begin(factory()), process)
        delay = network.delay() + network.lateness(target, sockets.owner)
        runtime.push(delay, IO, partial(self._made, here), sockets.process)

    def _made(self, here: SimStream) -> None:
        if self.done.done():
            here.abort()
        else:
            self.done.set_result(here)

    def _refused(self) -> None:
        if not self.done.done():
            self.done.set_exception(ConnectionRefusedError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED)))

    def give_up(self) -> None:
        self.done.cancel()
        if self._there is not None:
            self._there.peer.abort()


class SimStream(asyncio.Transport):
    """One end of a connection. ``peer``: the other end."""

    peer: SimStream

    def __init__(self, sockets: Sockets, local: Address, remote: Address) -> None:
        self._socket = SimSocket(local, self)
        super().__init__({"sockname": local, "peername": remote, "socket": self._socket})
        self.sockets = sockets
        self.local = local
        self.remote = remote
        self._protocol: Any = None
        self._closing = False
        self._outgoing: deque[tuple[float, int, Callable[[], None]]] = deque()  # when it was sent, and its size
        self._delivered_at = sockets.network.runtime.now
        self._reading = True
        self._sending = self._wrote_eof = False
        self._unread: deque[bytes] = deque()  # b"": the end
        sockets.streams[self] = None

    def begin(self, protocol: Any) -> None:
        self._protocol = protocol
        protocol.connection_made(self)
        loop = self.sockets.process.loop
        if self._closing:
            loop.call_soon(protocol.connection_lost, None)
        if self._unread:
            loop.call_soon(self._read)

    # What the process does

    def set_protocol(self, protocol: Any) -> None:
        self._protocol = protocol

    def write(self, data: Any) -> None:
        if self._closing or not data:
            return
        runtime = self.sockets.network.runtime
        cut = runtime.random.randrange(1, len(data)) if len(data) > 1 and runtime.chance(SPLIT_CHANCE) else len(data)
        pieces = [data[:cut], data[cut:]]
        if self.sockets.network.is_thin(self.sockets.owner, self.peer.sockets.owner):
            pieces = [data[at : at + SEGMENT_BYTES] for at in range(0, len(data), SEGMENT_BYTES)]
        for piece in pieces:
            if piece:
                self._send(partial(self.peer._receive, bytes(piece)), len(piece))

    def is_closing(self) -> bool:
        return self._closing

    def close(self) -> None:
        if not self._closing:
            self.write_eof()
            self._end(None)

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        if not self._wrote_eof:
            self._wrote_eof = True
            self._send(partial(self.peer._receive, b""))

    def get_write_buffer_size(self) -> int:
        return 0

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """The network takes everything at once."""

    def send_queue_bytes(self) -> int:
        return sum(size for _, size, _ in self._outgoing)

    def in_flight(self) -> InFlight | None:
        """What the kernel would tell. All that has arrived counts as acknowledged."""
        if not self._outgoing:
            return None
        network, size = self.sockets.network, self.send_queue_bytes()
        here, there = self.sockets.owner, self.peer.sockets.owner
        distance = min(network.lateness(here, there), network.lateness(there, here))  # a delay one way is a queue
        return InFlight(size, network.runtime.now - self._delivered_at, network.setting.slow_network + 2 * distance)

    def pause_reading(self) -> None:
        self._reading = False

    def resume_reading(self) -> None:
        if not self._reading:
            self._reading = True
            self.sockets.process.loop.call_soon(self._read)

    def abort(self, error: Exception | None = None) -> None:
        if not self._closing:
            self._outgoing.clear()
            self._send(partial(self._on_reset, self.peer))
            self._end(error)

    def _end(self, error: Exception | None) -> None:
        self._closing = True
        self.sockets.streams.pop(self, None)
        if self._protocol is not None and not self.sockets.process.dead:
            self.sockets.process.loop.call_soon(self._protocol.connection_lost, error)

    def die(self, power: bool) -> None:
        self._closing = True
        self._outgoing.clear()
        if not power:
            self._send(partial(self._on_reset, self.peer))

    # What the network does

    def _send(self, action: Callable[[], None], size: int = 0) -> None:
        self._outgoing.append((self.sockets.network.runtime.now, size, action))
        if not self._sending:
            self._sending = True
            self._try(DATA_RETRY)

    def _try(self, retry: float) -> None:
        network = self.sockets.network
        again = partial(self._try, min(2 * retry, RETRY_MAX))
        if network.lost():
            network.runtime.push(retry, IO, again)
            return
        sent_at, size = self._outgoing[0][:2] if self._outgoing else (0.0, 0)
        link, arrive = (self.sockets.owner, self.peer.sockets.owner), partial(self._arrive, retry, again)
        if network.is_thin(*link):
            arrive = partial(network.transmit, *link, size, arrive)
        left = sent_at + network.lateness(*link) - network.runtime.now
        network.runtime.push(max(0.0, left) + network.delay(), IO, arrive)

    def _arrive(self, retry: float, again: Callable[[], None]) -> None:
        network, peer = self.sockets.network, self.peer
        if not self._outgoing:  # the process died meanwhile
            self._sending = False
            return
        if network.cut(self.sockets.owner, peer.sockets.owner) or peer.sockets.owner.dark:
            if network.runtime.now - self._outgoing[0][0] > self._socket.user_timeout_seconds:
                timeout = TimeoutError(errno.ETIMEDOUT, os.strerror(errno.ETIMEDOUT))
                network.runtime.push(0.0, IO, partial(self.abort, timeout), self.sockets.process)
            network.runtime.push(retry, IO, again)
            return
        *_, action = self._outgoing.popleft()
        self._delivered_at = network.runtime.now
        if not peer.sockets.process.dead:
            network.runtime.push(0.0, IO, action, peer.sockets.process)
        elif not self._closing and not self.sockets.process.dead:
            # The machine knows nothing of this connection.
            network.runtime.push(network.delay(), IO, partial(self._on_reset, self), self.sockets.process)
        if self._outgoing:
            self._try(DATA_RETRY)
        else:
            self._sending = False

    def _receive(self, data: bytes) -> None:
        self._unread.append(data)
        self._read()

    def _read(self) -> None:
        while self._unread and self._protocol is not None and self._reading and not self._closing:
            if data := self._unread.popleft():
                self._protocol.data_received(data)
            elif not self._protocol.eof_received():
                self.close()

    @staticmethod
    def _on_reset(end: SimStream) -> None:
        if not end._closing:
            end._outgoing.clear()
            end._end(ConnectionResetError(errno.ECONNRESET, os.strerror(errno.ECONNRESET)))
