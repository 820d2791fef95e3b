"""The change feed: publishes what each Raft log entry changed, for the topics that have subscribers.

A topic is, for example, a service, and its items are the service's instances. Tables mark the items that they touch.
After the whole log entry, each marked item is read and compared with its last published value, so a change costs the
same in a topic of any size.

Renames, changes of a node and transactions thus need no special handling. Only changes of a gateway with a wildcard or
many services are read later, topic by topic (``ChangeFeed.refresh``). See docs/design/change-feed.md.
"""

from collections import deque
from collections.abc import Callable, Hashable
from itertools import count, islice, takewhile
from typing import Any, Protocol

import msgspec

SERVICE, CONNECT = "service", "connect"
"""The kinds of ``ItemTopic``: the instances of a service, and its Connect instances."""

BUFFER_BYTES_MAX = 16 * 1024 * 1024
"""The limit on the total ``Event.size`` of the past events that a feed buffers, over all its topics."""

ITEM_BYTES = 1024
"""The minimum size estimate of a topic's item. It covers the Python objects and cached encodings of a small item."""

BATCH_ITEMS = 256
"""The number of items that a topic loads in one step, and that one event of its initial snapshot holds."""

_numbers = count()


class Source(Protocol):
    """The interface by which the change feed reads a topic's items, such as service instances, from the store."""

    @property
    def name(self) -> tuple[str, str]:
        """The kind of the topic, and its name in lower case."""

    def keys(self) -> list[Any]:
        """Returns the keys of all items, in a new list."""

    def gateway_keys(self) -> list[Any]:
        """Returns the keys of those items that are terminating gateways."""

    def read(self, key: Any) -> Any:
        """Returns the item with this key, or None if the topic has none. The item must be immutable."""

    def index(self) -> int:
        """Returns a Raft index since which the topic is unchanged. Right after a change, it is that change's index."""

    def size(self, item: Any) -> int:
        """Estimates the item's size in bytes."""


class FeedChange(msgspec.Struct, eq=False, gc=False):
    """The change of one item at a Raft index. ``old`` or ``new`` is None if the item did not or does not exist.

    Subscribers cache the serialized forms of the change in ``encoded``.
    """

    index: int
    old: Any
    new: Any
    encoded: dict[Hashable, bytes] = {}


class Event(msgspec.Struct, eq=False, gc=False):
    """A batch of changes in one topic: those of one log entry, or a part of the topic's initial snapshot.

    ``number`` identifies the event uniquely, for use in cache keys. ``is_published`` says that a topic has buffered it
    for all its subscribers.
    """

    index: int
    changes: list[FeedChange]
    size: int = 0
    number: int = msgspec.field(default_factory=_numbers.__next__)
    is_published: bool = False


class Topic:
    """A buffer of the latest events of one topic in the change feed, with the callbacks of its subscribers.

    An event's *position* is its sequence number since the topic was opened.

    - ``listeners``: called after each event, and when the topic is closed. They must not raise or use the feed.
    - ``closed``: the state was replaced or the last listener has left, so no event follows.
    - ``first``, ``head``: the positions of the oldest buffered event, and of the next one to come.
    - ``first_index``: the topic's Raft index at the position ``first``.
    """

    __slots__ = ("_events", "closed", "first", "first_index", "head", "listeners", "name")

    def __init__(self, name: Hashable, index: int) -> None:
        self.name = name
        self.listeners: list[Callable[[], None]] = []
        self.closed = False
        self.first = self.head = 0
        self.first_index = index
        self._events: deque[Event] = deque()

    @property
    def index(self) -> int:
        return self._events[-1].index if self._events else self.first_index

    def event(self, position: int) -> Event:
        return self._events[position - self.first]

    def after(self, index: int) -> list[Event]:
        """Returns the buffered events with a larger index, newest first."""
        return list(takewhile(lambda event: event.index > index, reversed(self._events)))

    # Methods that only the feed calls

    def append(self, event: Event) -> None:
        self._events.append(event)
        self.head += 1

    def evict(self) -> int:
        """Drops the oldest event. Returns its size."""
        event = self._events.popleft()
        self.first += 1
        self.first_index = event.index
        return event.size

    def release(self) -> int:
        """Closes the topic and frees its events. Returns their size."""
        size = sum(event.size for event in self._events)
        self.closed = True
        self._events.clear()
        return size


class ItemTopic(Topic):
    """A topic that keeps its current items as well as its events, so that it can give subscribers a snapshot.

    ``generation`` is the value that ``ChangeFeed.generation`` had when the topic last read its gateways.
    """

    __slots__ = ("_items", "_snapshot", "_unloaded", "generation", "source")

    def __init__(self, source: Source, generation: int) -> None:
        super().__init__(source.name, source.index())
        self.source = source
        self.generation = generation
        self._items: dict[Hashable, FeedChange] = {}
        self._unloaded = source.keys()
        self._snapshot: list[Event] | None = None

    def load(self) -> bool:
        """Loads the next batch of items from the store, and returns whether all items are loaded.

        Until then, the topic has neither events nor a snapshot.
        """
        if self._unloaded:
            self.first_index = self.source.index()
            for key in self._unloaded[-BATCH_ITEMS:]:
                self._update(key, self.first_index)
            del self._unloaded[-BATCH_ITEMS:]
        return not self._unloaded

    def position_of(self, index: int, floor: int) -> int | None:
        """Returns the position of the next event for a subscriber that resumes from ``index``.

        Indexes below ``floor`` are assumed to have been reported to subscribers as ``floor``. Returns None if the topic
        never had this index, or no longer buffers all events after it.
        """
        position = self.head
        for event in reversed(self._events):
            if event.index <= index:
                return position if max(event.index, floor) == index else None
            position -= 1
        return position if max(self.first_index, floor) == index else None

    @property
    def has_snapshot(self) -> bool:
        return self._snapshot is not None

    def snapshot(self) -> list[Event]:
        """Returns the topic's state at ``head``, as events that hold the last change of each item.

        The result is cached until the topic changes.
        """
        if self._snapshot is None:
            items = iter(self._items.values())
            self._snapshot = [Event(self.index, part) for part in iter(lambda: list(islice(items, BATCH_ITEMS)), [])]
        return self._snapshot

    # Methods that only the feed and ``Watches`` call

    def added_or_removed(self) -> list[Any]:
        """Returns the keys of the items that were added to or removed from the store since the topic read them."""
        return sorted({*self.source.keys()} ^ {*self._items, *self._unloaded})

    def read_again(self, keys: dict[Hashable, None]) -> Event | None:
        """Reads these items from the store again, and returns an event with their changes, or None if none is due."""
        index = self.source.index()
        changes = [change for key in keys if (change := self._update(key, index)) is not None]
        if not changes or self._unloaded:
            return None
        self._snapshot = None
        size = sum(self.source.size(change.old if change.new is None else change.new) for change in changes)
        return Event(index, changes, size)

    def _update(self, key: Hashable, index: int) -> FeedChange | None:
        last, new = self._items.get(key), self.source.read(key)
        old = None if last is None else last.new
        if new == old:
            return None
        change = FeedChange(index, old, new)
        if new is None:
            del self._items[key]
        else:
            self._items[key] = change
        return change

    def release(self) -> int:
        self._items.clear()
        self._snapshot = None
        return super().release()


class Feed[T: Topic]:
    """The topics that have subscribers, by name, with one shared size limit for their buffered events."""

    def __init__(self) -> None:
        self.topics: dict[Hashable, T] = {}
        self._buffered: deque[T] = deque()
        """The topic of each buffered event, oldest first. Closed topics are skipped."""
        self._bytes = 0

    @property
    def size(self) -> int:
        """About how many bytes are buffered."""
        return self._bytes

    def unfollow(self, topic: T, listener: Callable[[], None]) -> None:
        """Removes a listener, and closes the topic after the last."""
        topic.listeners.remove(listener)
        if not topic.listeners and not topic.closed:
            self._release(topic)

    def close(self) -> None:
        """Closes all topics, because the whole state was replaced."""
        for topic in list(self.topics.values()):
            self._release(topic)
            for listener in topic.listeners:
                listener()

    def _release(self, topic: T) -> None:
        del self.topics[topic.name]
        self._bytes -= topic.release()
        if not self._bytes:
            self._buffered.clear()

    def _evict(self) -> None:
        """Drops the oldest buffered events until the buffer is within its limits.

        Call it before adding the events of a log entry, so that those events are kept whatever their size.
        """
        buffered = self._buffered
        while self._bytes > BUFFER_BYTES_MAX or len(buffered) > BUFFER_BYTES_MAX // ITEM_BYTES:
            topic = buffered.popleft()
            if not topic.closed:
                self._bytes -= topic.evict()

    def _add(self, topic: T, event: Event) -> None:
        event.is_published = True
        topic.append(event)
        self._buffered.append(topic)
        self._bytes += event.size
        for listener in topic.listeners:
            listener()


class ChangeFeed(Feed[ItemTopic]):
    """The feed that publishes changes of service instances to subscribers, with an ``ItemTopic`` per service."""

    def __init__(self) -> None:
        super().__init__()
        self._touched: dict[ItemTopic, dict[Hashable, None]] = {}
        self.generation = 0
        """A counter of the gateway changes that affect too many Connect topics to update each at once.

        A Connect topic with another generation is outdated, and needs ``refresh``.
        """

    def open(self, source: Source) -> ItemTopic:
        """Returns the topic of ``source``, creating it if necessary. The caller must add a listener."""
        topic = self.topics.get(source.name)
        if topic is None:
            topic = self.topics[source.name] = ItemTopic(source, self.generation)
        return topic

    def is_outdated(self, topic: ItemTopic) -> bool:
        return topic.generation != self.generation and topic.source.name[0] == CONNECT

    def refresh(self, topic: ItemTopic) -> None:
        """Applies deferred gateway changes to a topic. Subscribers of Connect topics call it before each read."""
        if self.is_outdated(topic):
            self._evict()
            self._read_again(topic, {})

    # Methods that ``Watches`` calls while a log entry is applied

    def touch(self, kind: str, name: str, key: Hashable) -> bool:
        """Marks an item as possibly changed by the current log entry. Returns whether its topic has subscribers."""
        topic = self.topics.get((kind, name))
        if topic is not None:
            self._touched.setdefault(topic, {})[key] = None
        return topic is not None

    def discard(self) -> None:
        self._touched.clear()

    def publish(self) -> None:
        """Reads the items that the current log entry marked with ``touch``, and publishes their changes as events."""
        if not self._touched:
            return
        touched, self._touched = self._touched, {}
        self._evict()
        for topic, keys in touched.items():
            self._read_again(topic, keys)

    def _read_again(self, topic: ItemTopic, keys: dict[Hashable, None]) -> None:
        # An event must cover all changes up to its index, so it has to include the deferred changes of gateways.
        if self.is_outdated(topic):
            topic.generation = self.generation
            keys |= dict.fromkeys(topic.added_or_removed() + topic.source.gateway_keys())
        event = topic.read_again(keys)
        if event is not None:
            self._add(topic, event)
