"""Server-side TLS between a transport and a protocol, with time-sliced handshakes.

A step of a handshake takes up to a millisecond of CPU time. asyncio would do those of a thousand clients in one
iteration of the event loop. Here they are queued in time slices (``system/time_slices.py``).
"""

import asyncio
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any, cast

from pyconsul.net.admission import NO_DESCRIPTORS, ClientLimit, RefusalLog, address_of, are_descriptors_short
from pyconsul.net.direct_write import DirectWriter
from pyconsul.net.tls_rules import TlsRules
from pyconsul.system.fair_timers import FairTicker, fair_timeout
from pyconsul.system.time_slices import TimeSlices

RECORD_BYTES_MAX = 16_384
"""The largest TLS record: one read takes it whole. OpenSSL's memory buffers get no more than this at a time, because
they never shrink: each idle connection would keep the size of its largest request and response.
"""
HANDSHAKE_RECORD = 0x16
"""The first byte of every client that speaks TLS."""
INVALID_PURPOSE = 26
"""OpenSSL's code for a certificate whose extensions do not allow its use."""
PURPOSE_REMEDY = (
    "a client's certificate needs clientAuth if it has extendedKeyUsage (anyExtendedKeyUsage is not enough), "
    "digitalSignature if it has keyUsage, and client if it has nsCertType"
)


def _reason(error: ssl.SSLError) -> str:
    reason = (error.reason or str(error)).lower().replace("_", " ")
    if isinstance(error, ssl.SSLCertVerificationError):
        reason += f": {error.verify_message}"
        if error.verify_code == INVALID_PURPOSE:
            reason += f": {PURPOSE_REMEDY}"
    return reason


class TlsServer:
    """The TLS context, limits and handshake queues shared by all connections of one port.

    - ``context`` may be replaced, which affects only new connections.
    - ``plaintext_response`` is sent to clients that do not speak TLS.
    - ``for_agents`` is True if the port serves other agents rather than API clients.
    - ``handshakes`` limits concurrent handshakes per address. Only the HTTPS port has such a limit.
    """

    def __init__(
        self,
        context: ssl.SSLContext,
        time_slices: TimeSlices,
        refusals: RefusalLog,
        handshake_seconds: float,
        plaintext_response: bytes = b"",
        *,
        for_agents: bool = False,
    ) -> None:
        self.context = context
        self.first_steps = time_slices.child()
        self.later_steps = time_slices.child()
        """The queue for handshakes in progress, kept separate so that a flood of new handshakes cannot starve them."""
        self.refusals = refusals
        self.handshake_seconds = handshake_seconds
        self.plaintext_response = plaintext_response
        self.for_agents = for_agents
        self.handshakes = ClientLimit(0)

    def accept(
        self, protocol: Callable[[], asyncio.Protocol], context: ssl.SSLContext | None = None, *, urgent: bool = False
    ) -> TlsConnection:
        """Returns the TLS layer for a newly accepted connection.

        The factory ``protocol`` is called after the handshake. ``context`` overrides the server's TLS context. An
        ``urgent`` handshake does not queue behind other new connections.
        """
        return TlsConnection(self, protocol, context or self.context, self.later_steps if urgent else self.first_steps)


class TlsConnection(asyncio.Protocol, asyncio.Transport):
    """The server side of a TLS connection. It acts as the socket's protocol, and as the application's transport."""

    def __init__(
        self, server: TlsServer, protocol: Callable[[], asyncio.Protocol], context: ssl.SSLContext, steps: TimeSlices
    ) -> None:
        super().__init__()
        self._steps = steps
        self._server = server
        self._protocol_factory = protocol
        self._above: asyncio.Protocol | None = None
        self._below: asyncio.Transport
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._waiting = b""
        """The bytes received for the next handshake step. Reading pauses while they exceed the size of one record."""
        self._timer: FairTicker | None = None
        self._begun = self._step_queued = self._ended = False
        self._counted = ""
        """The client's address while its handshake counts against the per-address limit, and "" otherwise."""

    # Protocol methods, called by the socket's transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._below = cast(asyncio.Transport, transport)
        self._send = DirectWriter(self._below).write
        if are_descriptors_short(transport, from_agent=self._server.for_agents):
            self._refuse(NO_DESCRIPTORS)
            return
        address = address_of(transport)
        if address and not self._server.handshakes.enter(address):
            self._refuse("too many handshakes of one address at once (limits.http_max_conns_per_client)")
            return
        self._counted = address
        self._timer = fair_timeout(self._server.first_steps, self._server.handshake_seconds, self._on_timeout)

    def _on_timeout(self) -> None:
        if self._step_queued:  # The queued step may complete the handshake, so let it run first.
            self._steps.later(self._abort_unfinished)
        else:
            self._abort_unfinished()

    def _abort_unfinished(self) -> None:
        if self._above is None and not self._ended:
            # Log this only for agents, because browsers routinely open connections that they never use.
            if self._server.for_agents:
                self._server.refusals.log(self._below, "no TLS handshake in time")
            self.abort()

    def data_received(self, data: bytes) -> None:
        if self._ended:
            return
        if not self._begun:
            self._begun = True
            if data[0] != HANDSHAKE_RECORD:
                self._below.write(self._server.plaintext_response)
                self._end()
                return
        if self._above is not None:
            self._read(data)
            return
        self._waiting += data
        if len(self._waiting) > RECORD_BYTES_MAX:
            self._below.pause_reading()
        if not self._step_queued:
            self._step_queued = True
            self._steps.later(self._handshake_step)

    def _handshake_step(self) -> None:
        self._step_queued, self._steps = False, self._server.later_steps
        if self._ended:
            return
        self._incoming.write(self._waiting[:RECORD_BYTES_MAX])
        rest, self._waiting = self._waiting[RECORD_BYTES_MAX:], b""
        if rest:
            self._below.resume_reading()
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            self._flush()
            if rest:
                self.data_received(rest)
            return
        except ssl.SSLError as error:
            self._flush()  # Send the TLS alert to the client.
            self._refuse(f"TLS handshake: {_reason(error)}")
            return
        self._flush()
        # The server port judges a connection later, when it knows the protocol.
        if not (self._server.for_agents or TlsRules(self._server.context).allow(self._tls)):
            self._refuse("the TLS settings have changed during the handshake")
            return
        self._handshake_ended()
        self._above = self._protocol_factory()
        self._above.connection_made(self)
        self._read(rest)

    def _handshake_ended(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if self._counted:
            self._server.handshakes.leave(self._counted)
            self._counted = ""

    def _read(self, received: bytes) -> None:
        """Decrypts what is buffered and ``received``, and passes it to the protocol above."""
        data, ends, fed = b"", False, 0
        while not ends:
            if not self._incoming.pending:
                fed += self._incoming.write(received[fed : fed + RECORD_BYTES_MAX])
            try:
                piece = self._tls.read(RECORD_BYTES_MAX)
            except ssl.SSLWantReadError:
                if fed == len(received):
                    break
                continue
            except ssl.SSLError:
                self.abort()
                return
            data += piece
            ends = not piece  # An empty read means that the client has sent close_notify.
            if fed == len(received) and not self._incoming.pending:
                break  # another read would raise SSLWantReadError, which is slow
        self._flush()  # Reading may have produced TLS protocol messages to send.
        if data and self._above is not None:
            self._above.data_received(data)
        if ends and not self._ended and (self._above is None or not self._above.eof_received()):
            self.close()

    def eof_received(self) -> bool | None:
        # Handle the EOF after the queued handshake step, because a request may be buffered behind the handshake.
        if self._step_queued and self._steps is self._server.later_steps:
            self._steps.later(self._close_at_eof)
            return True
        if self._above is not None:
            self._above.eof_received()
        return False  # TLS has no half-close

    def _close_at_eof(self) -> None:
        if not self._ended:
            self.eof_received()
            self.close()

    def pause_writing(self) -> None:
        if self._above is not None:
            self._above.pause_writing()

    def resume_writing(self) -> None:
        if self._above is not None:
            self._above.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        self._ended = True
        self._handshake_ended()
        above, self._above = self._above, None
        if above is not None:
            above.connection_lost(exc)

    def _refuse(self, why: str) -> None:
        self._server.refusals.log(self._below, why)
        self._end()

    def _end(self) -> None:
        self._ended = True
        self._below.close()

    def _flush(self) -> None:
        if self._outgoing.pending:
            self._send(self._outgoing.read())

    # Transport methods, called by the application's protocol

    def write(self, data: Any) -> None:
        if not data or self._ended:
            return
        if len(data) <= RECORD_BYTES_MAX:
            self._tls.write(data)
            self._flush()
            return
        view, records = memoryview(data), []
        for at in range(0, len(view), RECORD_BYTES_MAX):
            self._tls.write(view[at : at + RECORD_BYTES_MAX])
            records.append(self._outgoing.read())
        self._send(b"".join(records))

    def close(self) -> None:
        if self._ended:
            return
        with suppress(ssl.SSLError):  # do not wait for the client's close_notify
            self._tls.unwrap()
        self._flush()
        self._end()

    def abort(self) -> None:
        self._ended = True
        self._below.abort()

    def is_closing(self) -> bool:
        return self._ended or self._below.is_closing()

    def can_write_eof(self) -> bool:
        return False

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        if name == "sslcontext":
            return self._tls.context
        if name == "ssl_object":
            return self._tls
        return self._below.get_extra_info(name, default)

    def pause_reading(self) -> None:
        self._below.pause_reading()

    def resume_reading(self) -> None:
        self._below.resume_reading()

    def get_write_buffer_size(self) -> int:
        return self._below.get_write_buffer_size()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._below.set_write_buffer_limits(high, low)
