"""Exchanges over TCP, such as push/pull: one message in each direction, initiated by this member or by a peer."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

from pyconsul.codec.host_port import join_host_port
from pyconsul.errors import DecodeError, PeerError
from pyconsul.gossip.context import OpenStream
from pyconsul.gossip.core import GossipCore
from pyconsul.gossip.member import address_text
from pyconsul.gossip.messages import Err, PushPull
from pyconsul.gossip.pool.pool_log import PoolLog
from pyconsul.gossip.pool.streams import GossipStreams
from pyconsul.gossip.stream_codec import StreamError
from pyconsul.net.admission import peer_of
from pyconsul.net.stream import exchange
from pyconsul.system.clock import Clock
from pyconsul.system.time_slices import TimeSlices


class Exchanges:
    """``flush`` is called after each call of the core, to carry out its effects."""

    def __init__(
        self,
        core: GossipCore,
        clock: Clock,
        streams: GossipStreams,
        timeout: float,
        log: PoolLog,
        flush: Callable[[], None],
    ) -> None:
        self._core = core
        self._clock = clock
        self._streams = streams
        self._timeout = timeout
        self._log = log
        self._flush = flush
        self._time_slices = TimeSlices(clock)

    async def request(self, effect: OpenStream) -> None:
        """Sends the message and passes the reply to the core. Raises PeerError."""
        core = self._core
        try:
            with self._streams.open(initiator=True) as stream:
                data = await stream.encode(effect.message)
                host = address_text(effect.address)
                timeout = max(0.0, effect.deadline - self._clock.monotonic())
                message = await exchange(host, effect.port, data, stream.read, timeout)
                core.stream_reply(self._clock.monotonic(), effect.id, message)
        finally:
            core.stream_failed(self._clock.monotonic(), effect.id)  # no effect after a reply
            self._flush()

    async def try_request(self, effect: OpenStream) -> None:
        """Like ``request``, but only logs a failure."""
        try:
            await self.request(effect)
        except PeerError as error:
            target = join_host_port(address_text(effect.address), effect.port)
            self._log.write("memberlist", logging.DEBUG, f"memberlist: stream to {target} failed: {error}")

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serves a stream that a peer has opened."""
        core = self._core
        peer = peer_of(writer.transport) or "?"

        def failed(reason: object) -> None:
            core.counters.bad_streams += 1
            self._log.bad(f"memberlist: failed to receive: {reason} from={peer}")

        with self._streams.open(initiator=False) as stream:
            try:
                async with asyncio.timeout(self._timeout):
                    try:
                        message = await stream.read(reader)
                        if isinstance(message, PushPull):
                            await self._time_slices.next()  # the reply has all members
                        reply = core.serve(self._clock.monotonic(), message)
                        self._flush()
                    except DecodeError as error:
                        failed(error)
                        silent = not isinstance(error, StreamError) or error.silent
                        reply = None if silent else Err(str(error)).encode()
                    if reply is not None:
                        writer.write(await stream.encode(reply))
                        await writer.drain()
            except (EOFError, OSError, TimeoutError, PeerError) as error:
                if stream.started:
                    failed(str(error) or type(error).__name__)
