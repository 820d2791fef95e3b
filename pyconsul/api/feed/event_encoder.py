"""Filters the events of the change feed by ACLs and encodes them, sharing that work between subscribers.

An event is encoded once per wire format, and filtered once per scope. Tokens have the same scope if they may read the
same items (``Subject.scope``).
"""

from collections import deque
from collections.abc import Hashable, Iterator
from typing import NamedTuple

from pyconsul.acl.resolver import ResolvedToken
from pyconsul.api.acl_filter import AclFilter
from pyconsul.api.feed.subscriber import Subscriber, WireFormat
from pyconsul.state.cache import ENTRY_BYTES, Cache
from pyconsul.state.changes.feed import Event, FeedChange
from pyconsul.system.clock import Clock
from pyconsul.system.time_slices import BATCH_ROWS
from pyconsul.telemetry.metrics import Metrics
from pyconsul.telemetry.names import FEED_ENCODED, FEED_FILTERED

CACHE_BYTES_MAX = 32 * 1024 * 1024
KEEP_SECONDS = 1.0
"""The interval at which the caches of encoded events are emptied.

Subscribers get an event within moments of each other. For a late subscriber, the event is filtered and assembled again.
Saving memory with a smaller cache instead would keep large events from being shared.

The encodings of single changes are dropped too, since the feed buffers its events for much longer. Those made for a
snapshot stay, because every new subscriber needs them.
"""

ENCODINGS_PER_STEP = 16


class Encoded(NamedTuple):
    """An event after ACL filtering and encoding.

    ``data`` is empty if the token may see nothing of the event. ``whole`` is true if the ACL filter removed nothing.
    """

    data: bytes
    whole: bool


class EventEncoder:
    """The encoder that filters, encodes and caches events for all subscriptions of a server.

    Its caches are keyed by scope (the read permissions), never by token.
    """

    def __init__(self, metrics: Metrics, clock: Clock) -> None:
        self._clock, self._kept_until = clock, 0.0
        self._filtered, self._encoded = metrics.count(FEED_FILTERED), metrics.count(FEED_ENCODED)
        self._by_scope: Cache[Encoded] = Cache(CACHE_BYTES_MAX)
        self._by_content: Cache[bytes] = Cache(CACHE_BYTES_MAX)
        """Encoded events by their visible changes, so that different scopes with the same result share the bytes."""
        self._unfinished: dict[Hashable, Iterator[Encoded | None]] = {}
        self._fresh: deque[tuple[FeedChange, int]] = deque()
        """The changes that were encoded for events in this interval, oldest first, with the size of each encoding."""
        self._fresh_bytes = 0

    @property
    def size(self) -> int:
        """The total size of the encoder's caches, in bytes."""
        return self._by_scope.size + self._by_content.size

    def encode(
        self, event: Event, subscriber: Subscriber, access: ResolvedToken, scope: Hashable, *, of_snapshot: bool = False
    ) -> Encoded | None:
        """Returns an event filtered and encoded for a subscriber, or None if more work remains.

        Each call works for a few milliseconds at most, so after None it must be called again. Raises ResetError if the
        event is too large for the wire format.
        """
        key = (event.number, subscriber.format, scope)
        found = self._by_scope.find(key, None)
        if found is None:
            if (now := self._clock.monotonic()) >= self._kept_until:
                self._kept_until = now + KEEP_SECONDS
                self._by_scope, self._by_content = Cache(CACHE_BYTES_MAX), Cache(CACHE_BYTES_MAX)
                self._drop_encodings(down_to=0)
            steps = self._unfinished.pop(key, None) or self._steps(event, subscriber, access, scope, of_snapshot)
            found = next(steps)
            if found is None:
                self._unfinished[key] = steps
            else:
                self._by_scope.put(key, None, found, len(found.data))
        return found

    def drop_unfinished(self) -> None:
        """Discards partly encoded events. Call it only when no subscription is waiting for one."""
        self._unfinished.clear()

    def _steps(
        self, event: Event, subscriber: Subscriber, access: ResolvedToken, scope: Hashable, of_snapshot: bool
    ) -> Iterator[Encoded | None]:
        """Filters and encodes an event, yielding None after each batch of changes, and finally the result."""
        wire, visible, acl_filter = subscriber.format, subscriber.subject.visible, AclFilter(access)
        parts: list[bytes] = []
        whole, encoded_before = True, self._encoded.total
        for number, change in enumerate(event.changes, 1):
            if number % BATCH_ROWS == 0 or self._encoded.total - encoded_before >= ENCODINGS_PER_STEP:
                yield None
                encoded_before = self._encoded.total
            old, new = None if of_snapshot else change.old, change.new
            if scope is not True:
                self._filtered.total += 1
                seen = [None if item is None else visible(acl_filter, item) for item in (old, new)]
                whole = whole and seen[0] is old and seen[1] is new
                old, new = seen
            if old is not None and (new is None or wire.identity(old) != wire.identity(new)):
                parts.append(self._removal(change, wire))
            if new is not None and new != old:
                parts.append(self._upsert(change, wire, new, of_snapshot))
        yield Encoded(self._joined(event, wire, parts, of_snapshot) if parts else b"", whole)

    def _removal(self, change: FeedChange, wire: WireFormat) -> bytes:
        found = change.encoded.get((wire, None))
        if found is None:
            self._encoded.total += 1
            found = change.encoded[wire, None] = wire.removal(change.index, change.old)
            self._drop_later(change, found)
        return found

    def _upsert(self, change: FeedChange, wire: WireFormat, item: object, of_snapshot: bool) -> bytes:
        """Encodes an added or changed item, and caches the bytes on the change.

        An item that the ACL filter has partly hidden is rare, so it is encoded again for each set of permissions.
        """
        found = change.encoded.get(wire) if item is change.new else None
        if found is None:
            self._encoded.total += 1
            found = wire.upsert(change.index, item)
            if item is change.new:
                change.encoded[wire] = found
                if not of_snapshot:
                    self._drop_later(change, found)
        return found

    def _drop_later(self, change: FeedChange, encoding: bytes) -> None:
        size = ENTRY_BYTES + len(encoding)
        self._fresh.append((change, size))
        self._fresh_bytes += size
        self._drop_encodings(down_to=CACHE_BYTES_MAX)

    def _drop_encodings(self, down_to: int) -> None:
        """Drops the oldest encodings of single changes until the others take at most ``down_to`` bytes."""
        while self._fresh_bytes > down_to:
            change, size = self._fresh.popleft()
            change.encoded.clear()
            self._fresh_bytes -= size

    def _joined(self, event: Event, wire: WireFormat, parts: list[bytes], of_snapshot: bool) -> bytes:
        # This key is cheap to look up: bytes objects cache their hash, and equal parts are the same object.
        key = (event.number, wire, *parts)
        found = self._by_content.find(key, None)
        if found is None:
            found = (wire.snapshot if of_snapshot else wire.event)(event.index, parts)
            self._by_content.put(key, None, found, 2 * len(found))
        return found
