"""User events: small messages to all members, each with a Lamport time. Duplicates are not delivered.

Events are delivered in the order of their arrival. A member that has missed events gets them with a later push/pull, as
long as the peer still has them in its buffer. In a pool of five agents, about one delivery in a thousand is that late.
"""

from pyconsul.codec.utf8 import valid_text
from pyconsul.errors import CallerError
from pyconsul.gossip.context import GossipContext, GossipEvent
from pyconsul.gossip.lamport import LamportClock
from pyconsul.gossip.serf_messages import EVENTS_PER_TIME_MAX, EventSlot, UserEventMessage
from pyconsul.gossip.snapshot import Recorder

BUFFER_SIZE = 512
SIZE_MAX = 4 * 1024 * 1024
"""The size limit of all buffered events together, in bytes."""
OVERHEAD = 200


class SeenEvents:
    """The events of the last 512 Lamport times, so that none is delivered twice."""

    def __init__(self, context: GossipContext, recorder: Recorder | None, size_max: int) -> None:
        self._context = context
        self._recorder = recorder
        self._size_max = size_max
        self._slots: list[EventSlot | None] = [None] * BUFFER_SIZE
        self._minimum = 0
        self.size = 0
        self.clock = LamportClock()

    def restore(self, ltime: int) -> None:
        """Restores the event clock after a restart, so that events up to ``ltime`` are not delivered again."""
        self.clock.witness(ltime)
        self._minimum = ltime + 1 if ltime else 0

    def ignore_before(self, ltime: int) -> None:
        self._minimum = max(self._minimum, ltime)

    def slots(self) -> tuple[EventSlot, ...]:
        """Returns the buffered events, grouped by Lamport time."""
        return tuple(slot for slot in self._slots if slot is not None)

    def fire(self, name: str, payload: bytes) -> bytes:
        """Delivers an event locally and returns the message to broadcast. Raises CallerError if it is too large."""
        event = UserEventMessage(self.clock.time, name, payload)
        message = event.encode()
        size = len(name.encode("utf-8", "surrogateescape")) + len(payload)
        if max(size, len(message)) > self._size_max:
            raise CallerError(f"user event exceeds sane limit of {self._size_max} bytes before encoding", 500)
        self.clock.increment()
        self.receive(event.ltime, name, payload)
        return message

    def receive(self, ltime: int, name: str, payload: bytes) -> bool:
        """Delivers an event unless it is a duplicate, too old or over the limit. Returns whether to rebroadcast it."""
        self.clock.witness(ltime)
        if ltime < self._minimum:
            return False
        if self.clock.time > BUFFER_SIZE and ltime < self.clock.time - BUFFER_SIZE:
            return False
        slot = self._slots[ltime % BUFFER_SIZE]
        if slot is None or slot.ltime != ltime:
            self._forget(slot)
            slot = EventSlot(ltime, ())
        event = (name, payload)
        if event in slot.events or len(slot.events) >= EVENTS_PER_TIME_MAX:
            return False
        self._slots[ltime % BUFFER_SIZE] = EventSlot(ltime, (*slot.events, event))
        self.size += _size(event)
        while self.size > SIZE_MAX:  # The oldest events are evicted, and their Lamport times count as delivered.
            oldest = min(self.slots(), key=lambda slot: slot.ltime)
            self._forget(oldest)
            self._minimum = max(self._minimum, oldest.ltime + 1)
        if self._recorder is not None:
            self._recorder.event(ltime)
        self._context.metrics.user_events.total += 1
        self._context.emit(GossipEvent("user", name=valid_text(name), payload=payload, ltime=ltime))
        return True

    def _forget(self, slot: EventSlot | None) -> None:
        if slot is not None:
            self._slots[slot.ltime % BUFFER_SIZE] = None
            self.size -= sum(map(_size, slot.events))


def _size(event: tuple[str, bytes]) -> int:
    return len(event[0]) + len(event[1]) + OVERHEAD
