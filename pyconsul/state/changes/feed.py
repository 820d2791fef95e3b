"""The change feed: what each log entry changed, for the topics that somebody follows (docs/design/change-feed.md).

Tables mark the items that they touch. After the whole entry, each marked item is read and compared with its last
published value, so a change costs the same in a topic of any size.

Renames, changes of a node and transactions need no code of their own. Only a gateway of many services is read later,
topic by topic (``ChangeFeed.refresh``).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable
from itertools import count, islice, takewhile
from typing import Any, Generic, Protocol, TypeVar

import msgspec

SERVICE, CONNECT = "service", "connect"
"""The kinds of topics with items."""

BUFFER_BYTES_MAX = 16 * 1024 * 1024
"""For the past events of all topics of a feed together, by ``Event.size``."""

ITEM_BYTES = 1024
"""The least ``Source.size``: the objects and encodings of a small item."""

BATCH_ITEMS = 256
"""Items that are loaded in one step, and that one event of a snapshot has."""

_numbers = count()


class Source(Protocol):
    """Reads the items of one topic from the store."""

    @property
    def name(self) -> tuple[str, str]:
        """The kind of the topic, and its name in lower case."""

    def keys(self) -> list[Any]:
        """The keys of all items, in a new list."""

    def gateway_keys(self) -> list[Any]:
        """The keys of those items that are terminating gateways."""

    def read(self, key: Any) -> Any:
        """The item, which must be immutable; None if the topic has none with this key."""

    def index(self) -> int:
        """An index since which the topic is unchanged. Right after a change, it is the index of that change."""

    def size(self, item: Any) -> int:
        """About how many bytes the item takes."""


class FeedChange(msgspec.Struct, eq=False, gc=False):
    """An item before and after ``index``; None where it does not exist. Readers keep its encodings in ``encoded``."""

    index: int
    old: Any
    new: Any
    encoded: dict[Hashable, bytes] = {}


class Event(msgspec.Struct, eq=False, gc=False):
    """The changes of one log entry in one topic, or a part of a snapshot. ``number`` is unique, for cache keys."""

    index: int
    changes: list[FeedChange]
    size: int = 0
    number: int = msgspec.field(default_factory=_numbers.__next__)


class Topic:
    """The latest events of a topic. A *position* counts the events since it was opened.

    - ``listeners``: called after each event, and when the topic is closed. They must not raise or use the feed.
    - ``closed``: the state was replaced, so no event follows.
    - ``first``, ``head``: the positions of the oldest buffered event, and of the next one to come.
    - ``first_index``: the topic's index at the position ``first``.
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
        """The buffered events with a larger index, newest first."""
        return list(takewhile(lambda event: event.index > index, reversed(self._events)))

    # For the feed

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
    """A topic that also has its current items. ``generation``: that of the feed when its gateways were last read."""

    __slots__ = ("_items", "_snapshot", "_unloaded", "generation", "source")

    def __init__(self, source: Source, generation: int) -> None:
        super().__init__(source.name, source.index())
        self.source = source
        self.generation = generation
        self._items: dict[Hashable, FeedChange] = {}
        self._unloaded = source.keys()
        self._snapshot: list[Event] | None = None

    def load(self) -> bool:
        """Reads some more items. True once all are read: only then has the topic events and a snapshot."""
        if self._unloaded:
            self.first_index = self.source.index()
            for key in self._unloaded[-BATCH_ITEMS:]:
                self._update(key, self.first_index)
            del self._unloaded[-BATCH_ITEMS:]
        return not self._unloaded

    def position_of(self, index: int, floor: int) -> int | None:
        """The position of a reader who was given ``index``, if indexes below ``floor`` were given as ``floor``.

        None if this topic has had no such index, or does not buffer all events after it.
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
        """The last change of each item, at ``head``. The same events are returned until the topic changes."""
        if self._snapshot is None:
            items = iter(self._items.values())
            self._snapshot = [Event(self.index, part) for part in iter(lambda: list(islice(items, BATCH_ITEMS)), [])]
        return self._snapshot

    # For the feed

    def added_or_removed(self) -> list[Any]:
        """The keys that the source has gained or lost."""
        return sorted({*self.source.keys()} ^ {*self._items, *self._unloaded})

    def read_again(self, keys: dict[Hashable, None]) -> Event | None:
        """Reads these items again. Returns the event to append, if there is one."""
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


T = TypeVar("T", bound=Topic)


class Feed(Generic[T]):
    """Followed topics by name, with one bounded buffer for their events."""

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
        """Call it before the events of a log entry are added, so that an entry of any size fits."""
        buffered = self._buffered
        while self._bytes > BUFFER_BYTES_MAX or len(buffered) > BUFFER_BYTES_MAX // ITEM_BYTES:
            topic = buffered.popleft()
            if not topic.closed:
                self._bytes -= topic.evict()

    def _add(self, topic: T, event: Event) -> None:
        topic.append(event)
        self._buffered.append(topic)
        self._bytes += event.size
        for listener in topic.listeners:
            listener()


class ChangeFeed(Feed[ItemTopic]):
    """The topics whose items are followed."""

    def __init__(self) -> None:
        super().__init__()
        self._touched: dict[ItemTopic, dict[Hashable, None]] = {}
        self.generation = 0
        """Counts the changes of gateways that are in too many Connect topics to mark them there."""

    def open(self, source: Source) -> ItemTopic:
        """The source's topic. The caller must add a listener."""
        topic = self.topics.get(source.name)
        if topic is None:
            topic = self.topics[source.name] = ItemTopic(source, self.generation)
        return topic

    def is_outdated(self, topic: ItemTopic) -> bool:
        return topic.generation != self.generation and topic.source.name[0] == CONNECT

    def refresh(self, topic: ItemTopic) -> None:
        """Brings an outdated topic up to date. Readers of Connect topics call it before each of their steps."""
        if self.is_outdated(topic):
            self._evict()
            self._read_again(topic, {})

    # For ``Watches``

    def touch(self, kind: str, name: str, key: Hashable) -> bool:
        """Marks an item that may have changed. Returns whether its topic is followed."""
        topic = self.topics.get((kind, name))
        if topic is not None:
            self._touched.setdefault(topic, {})[key] = None
        return topic is not None

    def discard(self) -> None:
        self._touched.clear()

    def publish(self) -> None:
        """Turns the marks of one log entry into events."""
        if not self._touched:
            return
        touched, self._touched = self._touched, {}
        self._evict()
        for topic, keys in touched.items():
            self._read_again(topic, keys)

    def _read_again(self, topic: ItemTopic, keys: dict[Hashable, None]) -> None:
        if self.is_outdated(topic):  # the index of an event stands for all changes up to it
            topic.generation = self.generation
            keys |= dict.fromkeys(topic.added_or_removed() + topic.source.gateway_keys())
        event = topic.read_again(keys)
        if event is not None:
            self._add(topic, event)
