"""Runs the core of gossip/ on the event loop: feeds it with datagrams and time, and carries out its effects.

Each event is passed to one of the core's methods. Then ``flush`` carries out the effects that the core returns. All
decisions are the core's.
"""

import asyncio
import logging
import traceback
from collections.abc import Callable, Sequence

from pyconsul.codec.host_port import join_host_port
from pyconsul.errors import CallerError, DecodeError, PeerError, StorageError
from pyconsul.gossip.context import (
    AppendToSnapshot,
    BroadcastDone,
    Datagram,
    Effect,
    GossipEvent,
    KeyringChanged,
    OpenStream,
    QueryDone,
    QueryReply,
    WriteLog,
)
from pyconsul.gossip.core import GossipCore
from pyconsul.gossip.keyring import NoKeyError
from pyconsul.gossip.member import address_text
from pyconsul.gossip.pool.backlog import Backlog
from pyconsul.gossip.pool.config import GossipConfig
from pyconsul.gossip.pool.exchanges import Exchanges
from pyconsul.gossip.pool.pool_log import PoolLog
from pyconsul.gossip.pool.query_results import PendingQuery, QueryResult
from pyconsul.gossip.pool.snapshot_writer import RecordWriter
from pyconsul.gossip.pool.streams import GossipStreams
from pyconsul.net.udp import UdpEndpoint
from pyconsul.storage.file_queue import run_in_file_queue
from pyconsul.system.clock import Clock
from pyconsul.system.failures import report, reported_as
from pyconsul.system.limits import limit_reached
from pyconsul.system.tasks import Tasks

DATAGRAMS_MAX = 1024 * 1024
EVENTS_MAX = 1024 * 1024
"""The limits in bytes for queued datagrams and user events. Any excess is dropped, as by a full socket buffer."""
EVENT_OVERHEAD = 512

LATE_SECONDS = 0.1
READ_SECONDS = 0.01
"""How long a timer that fired late is postponed, so that waiting datagrams are read first."""
TIMER_RESOLUTION_SECONDS = 0.001
"""The unit to which uvloop rounds delays. It is added to each delay, because a timer that fires early would find
nothing due, and spin until the deadline."""

NOT_RUNNING = "gossip is not running"


class CoreDriver:
    """The adapter that runs a ``GossipCore`` on the event loop, and performs its IO.

    ``on_event`` is called, in order, for every event that is meant for the application. User events are dropped
    while too many are queued.
    """

    def __init__(
        self,
        core: GossipCore,
        config: GossipConfig,
        clock: Clock,
        log: PoolLog,
        udp: UdpEndpoint,
        streams: GossipStreams,
        records: RecordWriter | None,
        on_event: Callable[[GossipEvent], None],
    ) -> None:
        self.core = core
        self.exchanges = Exchanges(core, clock, streams, config.timings.stream_timeout, log, self.flush)
        self.running = False
        self._config = config
        self._clock = clock
        self._log = log
        self._udp = udp
        self._records = records
        self._on_event = on_event
        self._timer: asyncio.TimerHandle | None = None
        self._timer_when = 0.0
        self._flushing = False
        self._tasks = Tasks(reported_as("a gossip task"))
        self._broadcasts: dict[int, asyncio.Future[None]] = {}
        self._queries: dict[int, PendingQuery] = {}
        self._datagrams = Backlog(clock, self._handle, DATAGRAMS_MAX)
        self._events = Backlog(clock, self._deliver, EVENTS_MAX)

    def start(self) -> None:
        self.running = True
        self.core.start(self._clock.monotonic())
        self.flush()

    async def stop(self) -> None:
        """Cancels everything in progress. Idempotent."""
        self.running = False
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        await self._tasks.stop()
        for pending in self._queries.values():
            pending.finish()
        for future in self._broadcasts.values():
            future.cancel()

    def enter(self) -> GossipCore:
        """Returns the core, with its time updated. Raises CallerError if gossip has stopped."""
        if not self.running:
            raise CallerError(NOT_RUNNING, 500)
        self.core.context.enter(self._clock.monotonic())
        return self.core

    async def transmitted(self, token: int | None) -> None:
        """Waits until a broadcast was sent often enough, or until the broadcast timeout."""
        if token is None:
            self.flush()
            return
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._broadcasts[token] = future
        self.flush()
        try:
            async with asyncio.timeout(self._config.timings.broadcast_timeout):
                await future
        except TimeoutError:
            self._log.write("serf", logging.WARNING, "serf: timeout while waiting for a broadcast to be sent")
        finally:
            self._broadcasts.pop(token, None)

    async def responses(self, query_id: int, enough: int) -> QueryResult:
        """Collects a query's responses until its timeout, or until there are ``enough`` of them if that is not 0."""
        pending = self._queries[query_id] = PendingQuery(enough)
        self.flush()
        try:
            await pending.done
        finally:
            self._queries.pop(query_id, None)
        return pending.result

    # --- datagrams and the timer -------------------------------------------------------------------------------

    def receive(self, data: bytes, source: tuple[bytes, int]) -> None:
        if not self._datagrams.add((data, source), len(data)):
            limit_reached("gossip.datagram_bytes", DATAGRAMS_MAX, "further datagrams are dropped")

    def _handle(self, datagram: tuple[bytes, tuple[bytes, int]]) -> None:
        if not self.running:
            return
        core = self.core
        data, source = datagram
        try:
            core.receive(self._clock.monotonic(), data, source)
        except DecodeError as error:
            action = "Decrypt packet failed" if isinstance(error, NoKeyError) else "bad packet"
            self._log.bad(f"memberlist: {action}: {error} from={join_host_port(address_text(source[0]), source[1])}")
        finally:
            self.flush()

    def _on_timer(self) -> None:
        """Runs the core's due timers.

        If the event loop was stalled, datagrams are handled first: an ack that seems missing may be in the socket.
        """
        self._timer = None
        if self._clock.monotonic() - self._timer_when < LATE_SECONDS:
            self._tick()
        else:
            self._timer = asyncio.get_running_loop().call_later(READ_SECONDS, self._datagrams.after, self._tick)

    def _tick(self) -> None:
        self._timer = None
        if self.running:
            core, began = self.core, self._clock.monotonic()
            rounds = core.swim.gossip_rounds
            try:
                core.tick(began)
            except Exception as error:  # The other timers must go on. A periodic one is already rescheduled.
                report("a gossip timer", error)
            self.flush()
            # The driver times the gossip round, because the core's clock does not advance during a call.
            if core.swim.gossip_rounds != rounds:
                core.context.metrics.rounds.add((self._clock.monotonic() - began) * 1000)

    def _schedule(self) -> None:
        if not self.running:
            return
        deadline = self.core.deadline()
        if deadline is None or (self._timer is not None and self._timer_when <= deadline):
            return
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        left = deadline - self._clock.monotonic()
        delay = left + TIMER_RESOLUTION_SECONDS if left > 0 else 0.0
        self._timer_when = deadline
        self._timer = asyncio.get_running_loop().call_later(delay, self._on_timer)

    # --- effects -----------------------------------------------------------------------------------------------

    def flush(self) -> None:
        """Carries out the core's effects in order.

        If ``on_event`` calls the pool again, the new effects are carried out by the outer call.
        """
        if self._flushing:
            return
        self._flushing = True
        try:
            while effects := self.core.effects():
                for effect in effects:
                    try:
                        self._execute(effect)
                    except Exception as error:
                        report(f"the gossip effect {type(effect).__name__}", error)
        finally:
            self._flushing = False
            self._schedule()

    def _execute(self, effect: Effect) -> None:
        if isinstance(effect, Datagram):
            if len(effect.address) in (4, 16):
                self._udp.send(effect.data, address_text(effect.address), effect.port)
        elif isinstance(effect, WriteLog):
            self._log.core(effect)
        elif isinstance(effect, GossipEvent):
            size = len(effect.payload) + EVENT_OVERHEAD if effect.kind == "user" else 0
            if not self._events.add(effect, size):
                self._log.bad(f"serf: dropped user event {effect.name!r}: too many at once")
        elif isinstance(effect, OpenStream):
            if self.running:
                self._tasks.start(self.exchanges.try_request(effect))
        elif isinstance(effect, AppendToSnapshot):
            if self._records is not None:
                self._records.add(effect)
        elif isinstance(effect, BroadcastDone):
            future = self._broadcasts.get(effect.token)
            if future is not None and not future.done():
                future.set_result(None)
        elif isinstance(effect, QueryReply):
            pending = self._queries.get(effect.query_id)
            if pending is not None:
                pending.take(effect)
        elif isinstance(effect, QueryDone):
            pending = self._queries.get(effect.query_id)
            if pending is not None:
                pending.finish()
        elif isinstance(effect, KeyringChanged):
            self._tasks.start(self._save_keyring(effect.keys))

    def _deliver(self, event: GossipEvent) -> None:
        try:
            self._on_event(event)
        except PeerError as error:
            self._log.bad(f"serf: refused {event.kind} {event.name!r}: {error}")
        except Exception:
            # An error in the application must not lose the other effects: gossip would stop responding.
            self._log.write("serf", logging.ERROR, f"serf: failed to handle {event.kind}: {traceback.format_exc()}")

    async def _save_keyring(self, keys: Sequence[bytes]) -> None:
        save = self._config.save_keyring
        if save is None:
            return
        try:
            await run_in_file_queue(lambda: save(keys))
        except StorageError as error:
            self._log.write("serf", logging.ERROR, f"serf: failed to write the keyring file: {error}")
