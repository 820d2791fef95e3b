"""Exchanges over TCP, such as push/pull: one message in each direction, initiated by this member or by a peer."""

import asyncio
import logging
from collections.abc import Callable

from pyconsul.codec.host_port import join_host_port
from pyconsul.errors import DecodeError, PeerError
from pyconsul.gossip.context import OpenStream
from pyconsul.gossip.core import NO_MEMBERS, GossipCore
from pyconsul.gossip.foreign import Endpoint, endpoint_of, has_servers
from pyconsul.gossip.member import address_text
from pyconsul.gossip.messages import STATE_DEAD, Err, PushPull
from pyconsul.gossip.pool.pool_log import PoolLog
from pyconsul.gossip.pool.streams import GossipStreams
from pyconsul.gossip.stream_codec import StreamError, StreamMessage
from pyconsul.net.admission import peer_of
from pyconsul.net.stream import exchange
from pyconsul.system.clock import Clock
from pyconsul.system.limits import limit_reached
from pyconsul.system.time_slices import TimeSlices

HOLD_SHARE = 0.7
"""The fraction of the stream timeout for which the join of a restarted agent of Consul may be delayed. The joining
agent waits for the full timeout."""
HOLD_POLL_SECONDS = 0.1
LOOKUP_SECONDS = 3.0
HELD_MAX = 64
"""How many joins may be delayed at a time. Further ones are answered at once, so that streams do not run out."""


class Exchanges:
    """The client and server side of a pool's TCP exchanges. The callback ``flush`` carries out the core's effects."""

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
        self._held = 0
        self._metrics = core.context.metrics

    async def request(self, first: OpenStream) -> None:
        """Sends the message and passes the reply to the core, which may have another to send. Raises PeerError."""
        core = self._core
        effect: OpenStream | None = first
        while effect is not None:
            stream = effect.id
            try:
                reply = await self._exchange((effect.address, effect.port), effect.message, effect.deadline, stream)
                effect = core.stream_reply(self._clock.monotonic(), stream, reply)
            finally:
                # ``stream_failed`` also runs after a reply, when it does no harm.
                core.stream_failed(self._clock.monotonic(), stream)
                self._flush()

    async def _exchange(self, peer: Endpoint, message: bytes, deadline: float, stream_id: int = 0) -> StreamMessage:
        """Sends a message over a new TCP connection, and returns the reply. Raises PeerError.

        ``stream_id`` is the core's ID for the stream, or 0 if the core has not requested it.
        """

        async def read(reader: asyncio.StreamReader) -> StreamMessage:
            self._metrics.tcp_sent.total += len(data)
            if stream_id:
                self._core.stream_connected(self._clock.monotonic(), stream_id)
            return await stream.read(reader)

        with self._streams.open(initiator=True) as stream:
            data = await stream.encode(message)
            timeout = max(0.0, deadline - self._clock.monotonic())
            return await exchange(address_text(peer[0]), peer[1], data, read, timeout)

    async def try_request(self, effect: OpenStream) -> None:
        """Performs the exchange as ``request`` does, but logs a failure instead of raising it."""
        try:
            await self.request(effect)
        except PeerError as error:
            target = join_host_port(address_text(effect.address), effect.port)
            self._log.write("memberlist", logging.DEBUG, f"memberlist: stream to {target} failed: {error}")

    async def look_up(self, peer: Endpoint, name: str) -> Endpoint | None:
        """Asks a peer for the address of the live member ``name``, without merging the peer's state.

        Returns None if the peer knows no such member, or does not reply.
        """
        try:
            state = await self._exchange(peer, NO_MEMBERS, self._clock.monotonic() + LOOKUP_SECONDS)
        except PeerError as error:
            self._log.write("serf", logging.DEBUG, f"serf: Failed to read the members of a peer: {error}")
            return None
        nodes = state.nodes if isinstance(state, PushPull) else ()
        return next((endpoint_of(node) for node in nodes if node.name == name and node.state < STATE_DEAD), None)

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serves a stream that a peer has opened."""
        core = self._core
        self._metrics.tcp_accepts.total += 1
        peer = peer_of(writer.transport) or "?"

        def failed(reason: object) -> None:
            self._log.bad(f"memberlist: failed to receive: {reason} from={peer}")

        with self._streams.open(initiator=False) as stream:
            try:
                async with asyncio.timeout(self._timeout):
                    try:
                        message = await stream.read(reader)
                        if isinstance(message, PushPull):
                            message = await self._hold(message)
                            # The reply lists all members, so it is built in a new time slice.
                            await self._time_slices.next()
                        reply = core.serve(self._clock.monotonic(), message)
                        self._flush()
                    except DecodeError as error:
                        failed(error)
                        silent = not isinstance(error, StreamError) or error.silent
                        reply = None if silent else Err(str(error)).encode()
                    if reply is not None:
                        data = await stream.encode(reply)
                        self._metrics.tcp_sent.total += len(data)
                        writer.write(data)
                        await writer.drain()
            except (EOFError, OSError, TimeoutError, PeerError) as error:
                if stream.started:
                    failed(str(error) or type(error).__name__)

    async def _hold(self, join: PushPull) -> PushPull:
        """Delays the join of a restarted agent of Consul, to see whether it also rejoins its former servers.

        Such an agent joins and rejoins at the same time. Returns the push/pull by which to judge the join: the agent's
        latest state if it has found servers in time, and otherwise ``join``. Raises DecodeError.
        """
        peer = self._core.doubtful_joiner(join)
        if peer is None:
            return join
        if self._held >= HELD_MAX:
            limit_reached("gossip.held_joins", HELD_MAX, "further joins are answered at once")
            return join
        name = join.nodes[0].name
        self._log.write(
            "serf", logging.INFO, f"serf: Waiting to see whether {name} rejoins the cluster in its serf/local.snapshot"
        )
        deadline = self._clock.monotonic() + self._timeout * HOLD_SHARE
        self._held += 1
        try:
            while self._clock.monotonic() + HOLD_POLL_SECONDS < deadline:
                state = await self._exchange(peer, NO_MEMBERS, deadline)
                if isinstance(state, PushPull) and has_servers(state.nodes):
                    return PushPull(True, state.nodes, state.user_state)
                await asyncio.sleep(HOLD_POLL_SECONDS)
        except PeerError as error:
            self._log.write("serf", logging.DEBUG, f"serf: Failed to read the members of {name}: {error}")
        finally:
            self._held -= 1
        return join
