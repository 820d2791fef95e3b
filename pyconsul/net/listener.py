"""The server port. The first byte of a connection selects the protocol that handles the rest."""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import Any, Protocol, cast
from urllib.parse import urlsplit

from pyconsul.net.admission import NO_DESCRIPTORS, ClientLimit, RefusalLog, accepting, address_of, are_descriptors_short
from pyconsul.net.buffer_budget import BufferBudget
from pyconsul.net.connection import FrameConnection
from pyconsul.net.frames import CERTIFICATE_PROTOCOL, CERTIFY_PROTOCOL, RAFT_PROTOCOL, RPC_PROTOCOL, TLS_PROTOCOL
from pyconsul.net.retransmission import undelivered_bytes
from pyconsul.net.rpc import REDIAL
from pyconsul.net.sliced import QueuedBytes, SlicedConnection
from pyconsul.net.stream import bind_tcp
from pyconsul.net.tls import TlsConnection, TlsServer
from pyconsul.system.clock import Clock, SystemClock
from pyconsul.system.fair_timers import FairTicker, fair_timeout
from pyconsul.system.time_slices import TimeSlices


class InboundProtocol(Protocol):
    """The protocol that handles an accepted connection after its first byte."""

    answers: bool
    """Pause reading while the peer does not read."""
    from_server: bool
    """False if certificates are verified, and the peer's is not that of a server."""
    unread_changed: Callable[[int, int], None]
    """Call it with a counter that grows as the peer reads, and the bytes that wait for the peer's flow control window
    although the socket is writable.
    """

    @property
    def unfinished(self) -> tuple[int, int]:
        """The sequence number of the partly received message, and its bytes so far. The number is ``OUR_TURN`` if
        the bytes wait only for this server.
        """

    @property
    def unsent_bytes(self) -> int: ...

    def connection_made(self, transport: asyncio.BaseTransport) -> None: ...

    def data_received(self, data: bytes) -> None: ...

    def pause_writing(self) -> None: ...

    def resume_writing(self) -> None: ...

    def eof_received(self) -> bool | None:
        """The peer closed its sending side. True: the connection stays open for the reply."""

    def connection_lost(self, exc: Exception | None) -> None: ...


Acceptor = Callable[[], InboundProtocol]
"""The protocol factory for accepted connections."""

BACKLOG = 4096
"""Connections that wait in the kernel to be accepted. The system may allow fewer (``net.core.somaxconn``)."""
ACCEPTS_PER_ITERATION = 16
"""uvloop accepts one connection per iteration and descriptor, so the port is listened to with this many."""
SWEEP_SECONDS = 1.0
REDIAL_SECONDS = 5.0
"""How long peers may take to replace a connection that new TLS settings do not allow."""


class _Accepted(asyncio.Protocol):
    """One accepted connection. Its first byte selects the protocol to which the rest is passed."""

    def __init__(self, listener: Listener) -> None:
        self.address = ""
        self.counted = False
        self.transport: SlicedConnection
        self._inner_transport: asyncio.Transport | None = None
        """The transport that the protocol writes to: the socket's, or the TLS connection on it."""
        self._listener = listener
        self._tls: TlsConnection | None = None
        self._frames: InboundProtocol | None = None
        self._timer: FairTicker | None = None
        self._full = False
        self._unfinished_bytes = self._undelivered_bytes = 0
        """As of the last ``count_progress``."""
        self._inner_protocol: int | None = None
        """The protocol inside TLS, if the byte before the handshake implies it."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(SlicedConnection, transport)
        why = self._listener.opened(self)
        if why:
            self.refuse(why)
            return
        self.await_protocol_byte()

    def await_protocol_byte(self) -> None:
        listener = self._listener
        refuse = partial(self.refuse, "no protocol byte in time")
        self._timer = fair_timeout(listener.admission, listener.handshake_seconds, refuse)

    def data_received(self, data: bytes) -> None:
        listener = self._listener
        if self._tls is None and self._frames is None:
            if data[0] in (TLS_PROTOCOL, CERTIFICATE_PROTOCOL) and listener.tls is not None:
                self._inner_protocol = data[0] if data[0] == CERTIFICATE_PROTOCOL else None
                self._stop_timer()  # the handshake has its own timeout
                context = listener.anonymous_tls if data[0] == CERTIFICATE_PROTOCOL else None
                self._tls = listener.tls.accept(
                    lambda: _Decrypted(self), context, urgent=listener.is_peer_host(self.address)
                )
                self._tls.connection_made(self.transport)
                data = data[1:]
            elif listener.only_tls:
                self.refuse("not encrypted, although tls.internal_rpc.verify_incoming is set")
                return
        if self._tls is None:
            self.received(data, self.transport)
        elif data:
            self._tls.data_received(data)

    def received(self, data: bytes, transport: asyncio.Transport) -> None:
        """Handles plaintext or decrypted data. ``transport``: where replies go."""
        frames = self._frames
        if frames is None:
            first = data[0] if self._inner_protocol is None else self._inner_protocol
            accept = self._listener.protocols.get(first)
            if accept is None or (first == CERTIFICATE_PROTOCOL and self._tls is None):
                self.refuse("unknown protocol byte")
                return
            allows_anonymous = first in (CERTIFY_PROTOCOL, CERTIFICATE_PROTOCOL)
            if self._listener.only_tls and not allows_anonymous and not certificate_of(transport):
                self.refuse("no certificate, although tls.internal_rpc.verify_incoming is set")
                return
            from_server = self._listener.is_server(transport)
            if first == RAFT_PROTOCOL and not from_server:
                self.refuse("no certificate of a server (tls.internal_rpc.verify_server_hostname)")
                return
            self._stop_timer()
            self._inner_transport = transport
            self.transport.time_slices = self._listener.time_slices_for(first, self.address)
            frames = self._frames = accept()
            frames.answers = True
            frames.from_server = from_server
            frames.unread_changed = self._unread_changed
            frames.connection_made(transport)
            if self._inner_protocol is None:
                data = data[1:]
        frames.data_received(data)
        self.count_unfinished()

    def count_unfinished(self) -> None:
        if self._frames is not None:
            self._listener.partial_frames.update(self, *self._frames.unfinished, self._listener.now)

    def count_progress(self) -> None:
        """Credits the peer with what it has sent of an unfinished message, and read from the socket."""
        if self._frames is None:
            return
        listener, unfinished = self._listener, self._frames.unfinished[1]
        undelivered = undelivered_bytes(self.transport)
        sent, read = unfinished - self._unfinished_bytes, self._undelivered_bytes - undelivered
        listener.partial_frames.note_progress(self, read if self._full else sent, listener.now)  # full: reading pauses
        listener.unread.note_progress(self, read, listener.now)
        self._unfinished_bytes, self._undelivered_bytes = unfinished, undelivered

    def eof_received(self) -> bool | None:
        if self._tls is not None:
            return self._tls.eof_received()
        return self.inner_eof_received()

    def inner_eof_received(self) -> bool | None:
        return self._frames.eof_received() if self._frames is not None else None

    def _unread_changed(self, number: int, size: int) -> None:
        if self._frames is None:
            return
        if self._full:
            number, size = 0, self._frames.unsent_bytes
        self._listener.unread.update(self, number, size, self._listener.now)

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def pause_writing(self) -> None:
        """The peer does not read."""
        self._full = True
        if self._frames is not None:
            self._frames.pause_writing()
            self._listener.unread.update(self, 0, self._frames.unsent_bytes, self._listener.now)

    def resume_writing(self) -> None:
        self._full = False
        self._listener.unread.forget(self)
        if self._frames is not None:
            self._frames.resume_writing()

    def is_allowed(self) -> bool:
        """Whether the current TLS settings still allow this connection."""
        if self._frames is None or self._inner_transport is None:
            return True
        if self._listener.only_tls and not certificate_of(self._inner_transport):
            return False
        return self._listener.is_server(self._inner_transport) or not self._frames.from_server

    def request_redial(self) -> None:
        if isinstance(self._frames, FrameConnection):
            self._frames.send(REDIAL)  # on a Raft connection any reply closes it, and Raft redials

    def refuse(self, why: str) -> None:
        self._listener.refusals.log(self.transport, why)
        self.transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        """Leaves no reference cycle: the garbage collector may never look at a connection again."""
        self._stop_timer()
        tls, frames = self._tls, self._frames
        self._tls = self._frames = self._inner_transport = None
        if tls is not None:
            tls.connection_lost(exc)
        self._listener.closed(self)
        if frames is not None:
            frames.connection_lost(exc)


DER = 2
"""OpenSSL's constant for the DER encoding, for which Python has no public name."""


class _Decrypted(asyncio.Protocol):
    """Receives the decrypted data of an accepted connection."""

    def __init__(self, accepted: _Accepted) -> None:
        self._accepted = accepted
        self._transport: asyncio.Transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._accepted.await_protocol_byte()

    def data_received(self, data: bytes) -> None:
        self._accepted.received(data, self._transport)

    def eof_received(self) -> bool | None:
        return self._accepted.inner_eof_received()


def certificate_of(transport: asyncio.Transport) -> dict[str, Any]:
    """The peer's certificate; empty if it presented none, or none was requested."""
    tls = transport.get_extra_info("ssl_object")
    return (tls.getpeercert() if tls is not None else None) or {}


def root_of(transport: asyncio.Transport) -> bytes:
    """The root (DER) against which the peer's certificate was verified; empty if there was nothing to verify."""
    tls: Any = transport.get_extra_info("ssl_object")
    if tls is None:
        return b""
    if hasattr(tls, "get_verified_chain"):  # since Python 3.13
        chain = tls.get_verified_chain()
    else:
        chain = [each.public_bytes(DER) for each in tls._sslobj.get_verified_chain() or ()]
    return bytes(chain[-1]) if chain else b""


def _is_connect_spiffe_id(uri: str) -> bool:
    """The Connect CA issues SPIFFE IDs of the form ``spiffe://CLUSTER.consul/…``."""
    parts = urlsplit(uri)
    return parts.scheme == "spiffe" and parts.netloc.endswith(".consul")


class Listener:
    """Listens on one address. ``handshake_seconds``: the timeout for the protocol byte. ``per_address``: the limit of
    connections from one address (0: none).

    ``tls``: None if there is no certificate. ``only_tls``: plaintext connections are refused. ``server_name``: only a
    peer with a certificate for this name counts as a server; empty: every peer does.
    """

    def __init__(
        self, logger: logging.Logger, handshake_seconds: float = 5.0, per_address: int = 100, clock: Clock | None = None
    ) -> None:
        clock = clock or SystemClock()
        self.admission = TimeSlices(clock)
        """For new connections, until their protocol is known, and for reading those of Raft peers."""
        self.reads = TimeSlices(clock)
        """For reading established connections, so that a keepalive is answered however many calls wait."""
        self.time_slices = TimeSlices(clock)
        """For their calls and subscriptions."""
        self.is_peer_host: Callable[[str], bool] = lambda host: False
        """Whether a Raft peer has this IP address. That shortens waits, and permits nothing."""
        self.now = 0.0
        """The clock of the buffer budgets, in seconds. It stands still while this server is behind."""
        self.queued = QueuedBytes()
        self.protocols: dict[int, Acceptor] = {}
        self.tls: TlsServer | None = None
        self.anonymous_tls: ssl.SSLContext | None = None
        """For agents that request a certificate. It requests no client certificate: they would present an expired
        one.
        """
        self.only_tls = False
        self.server_name = ""
        self.agents_roots: frozenset[bytes] = frozenset()
        """Roots (DER) that sign for client agents and services: their certificates never identify a server."""
        self.handshake_seconds = handshake_seconds
        self.clients = ClientLimit(per_address)
        self.partial_frames: BufferBudget[_Accepted] = BufferBudget("unfinished frames", _Accepted.refuse)
        self.unread: BufferBudget[_Accepted] = BufferBudget("answers that are not read", _Accepted.refuse)
        self.refusals = RefusalLog(logger, "RPC connection refused")
        self.accepted: set[_Accepted] = set()
        self._servers: list[asyncio.Server] = []
        self._sweeper: FairTicker | None = None

    async def start(self, host: str, port: int) -> int:
        """Listens, and returns the bound port (``port`` 0: any). Raises OSError."""
        loop = asyncio.get_running_loop()
        with closing(bind_tcp(host, port)) as bound:
            for _ in range(ACCEPTS_PER_ITERATION):
                server = await loop.create_server(accepting(self._accept), sock=bound.dup(), backlog=BACKLOG)
                self._servers.append(server)
            self._sweeper = FairTicker(self.time_slices, SWEEP_SECONDS, self.sweep)
            return int(bound.getsockname()[1])

    def _accept(self) -> SlicedConnection:
        return SlicedConnection(_Accepted(self), self.admission, self.queued)

    def time_slices_for(self, protocol: int, address: str) -> TimeSlices | None:
        """Where the data of an established connection waits. Raft's never does, and other servers' not for agents."""
        if protocol == RAFT_PROTOCOL:
            return None
        return self.admission if protocol == RPC_PROTOCOL and self.is_peer_host(address) else self.reads

    def opened(self, connection: _Accepted) -> str:
        """Counts the connection. Returns why it is refused, or ""."""
        self.accepted.add(connection)
        if are_descriptors_short(connection.transport, from_agent=True):
            return NO_DESCRIPTORS
        connection.address = address_of(connection.transport)
        connection.counted = self.clients.enter(connection.address)
        return "" if connection.counted else "too many connections of one address (limits.rpc_max_conns_per_client)"

    def is_server(self, transport: asyncio.Transport) -> bool:
        """Whether a connection may do what only servers may. Certificates of client agents and services never do."""
        if self.agents_roots and self.only_tls:
            root = root_of(transport)
            if not root or root in self.agents_roots:  # a resumed session has no chain; servers never resume
                return False
        names = certificate_of(transport).get("subjectAltName", ())
        if any(kind == "URI" and _is_connect_spiffe_id(name) for kind, name in names):
            return False
        any_server = "*." + self.server_name.partition(".")[2]
        return not self.server_name or ("DNS", self.server_name) in names or ("DNS", any_server) in names

    def apply_rules(self) -> None:
        """Tells peers to replace connections that new TLS settings do not allow, and later closes those that remain."""
        disallowed = [connection for connection in self.accepted if not connection.is_allowed()]
        for connection in disallowed:
            connection.request_redial()
        if disallowed:
            asyncio.get_running_loop().call_later(REDIAL_SECONDS, self._close_disallowed)

    def _close_disallowed(self) -> None:
        for connection in list(self.accepted):
            if not connection.is_allowed():
                connection.refuse("tls.internal_rpc has changed")

    def closed(self, connection: _Accepted) -> None:
        self.accepted.discard(connection)
        self.partial_frames.forget(connection)
        self.unread.forget(connection)
        if connection.counted:
            self.clients.leave(connection.address)

    def sweep(self) -> None:
        """Another second has passed, not counting delays of this server. Closes connections that take too long."""
        self.now += SWEEP_SECONDS
        for connection in list(self.partial_frames):
            connection.count_unfinished()  # what waited for a time slice has been handled since
        for connection in {*self.partial_frames, *self.unread}:
            connection.count_progress()
        self.partial_frames.expire(self.now)
        self.unread.expire(self.now)

    async def stop(self) -> None:
        if self._sweeper is not None:
            self._sweeper.cancel()
        for server in self._servers:
            server.close()
        for connection in list(self.accepted):
            connection.transport.abort()
