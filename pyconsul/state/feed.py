"""The change feed: what each log entry changed, for the topics that somebody follows (docs/design/change-feed.md).

Tables mark the items that they touch. After the whole entry, each marked item is read and compared with its last
published value, so a change costs the same in a topic of any size.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable
from itertools import count, islice
from typing import Any, Protocol

import msgspec

SERVICE, CONNECT, KEY = "service", "connect", "key"
"""The kinds of topics."""

BUFFER_BYTES_MAX = 16 * 1024 * 1024
"""For the past events of all topics together, by ``Source.size``."""

ITEM_BYTES = 1024
"""The least ``Source.size``: the objects and encodings of a small item."""

BATCH_ITEMS = 256
"""Items that are loaded in one step, and that one event of a snapshot has."""

_numbers = count()


class Source(Protocol):
    """Reads the items of one topic from the store."""

    @property
    def kind(self) -> str: ...

    @property
    def name(self) -> Hashable: ...

    def keys(self) -> list[Any]:
        """The keys of all items, in a new list."""

    def read(self, key: Any) -> Any:
        """The item, which must be immutable; None if the topic has none with this key."""

    def index(self) -> int:
        """An index since which the topic is unchanged. Right after a change, it is the index of that change."""

    def size(self, item: Any) -> int:
        """About how many bytes the item takes."""


class Change(msgspec.Struct, eq=False, gc=False):
    """An item before and after ``index``; None where it does not exist. Readers keep its encodings in ``encoded``."""

    index: int
    old: Any
    new: Any
    encoded: dict[Hashable, bytes] = {}


class Event(msgspec.Struct, eq=False, gc=False):
    """The changes of one log entry in one topic, or a part of a snapshot. ``number`` is unique, for cache keys."""

    index: int
    changes: list[Change]
    size: int = 0
    number: int = msgspec.field(default_factory=_numbers.__next__)


class Topic:
    """The current items of a topic, and its latest events. A *position* counts the events since it was opened.

    - ``listeners``: called after each event, and when the topic is closed. They must not raise or use the feed.
    - ``closed``: the state was replaced, so no event follows.
    - ``first``, ``head``: the positions of the oldest buffered event, and of the next one to come.
    """

    __slots__ = (
        "_events", "_first_index", "_items", "_snapshot", "_unloaded", "closed", "first", "head", "listeners", "source",
    )  # fmt: skip

    def __init__(self, source: Source) -> None:
        self.source = source
        self.listeners: list[Callable[[], None]] = []
        self.closed = False
        self.first = self.head = 0
        self._items: dict[Hashable, Change] = {}
        self._unloaded = source.keys()
        self._events: deque[Event] = deque()
        self._first_index = source.index()
        """The topic's index at the position ``first``."""
        self._snapshot: list[Event] | None = None

    def load(self) -> bool:
        """Reads some more items. True once all are read: only then has the topic events and a snapshot."""
        if self._unloaded:
            self._first_index = self.source.index()
            for key in self._unloaded[-BATCH_ITEMS:]:
                self._update(key, self._first_index)
            del self._unloaded[-BATCH_ITEMS:]
        return not self._unloaded

    @property
    def index(self) -> int:
        return self._events[-1].index if self._events else self._first_index

    def event(self, position: int) -> Event:
        return self._events[position - self.first]

    def position_of(self, index: int, floor: int) -> int | None:
        """The position of a reader who was given ``index``, if indexes below ``floor`` were given as ``floor``.

        None if this topic has had no such index, or does not buffer all events after it.
        """
        position = self.head
        for event in reversed(self._events):
            if event.index <= index:
                return position if max(event.index, floor) == index else None
            position -= 1
        return position if max(self._first_index, floor) == index else None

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

    def publish(self, keys: dict[Hashable, None]) -> Event | None:
        """Reads these items again. Returns the new event, if there is one."""
        index = self.source.index()
        changes = [change for key in keys if (change := self._update(key, index)) is not None]
        if not changes or self._unloaded:
            return None
        size = sum(self.source.size(change.old if change.new is None else change.new) for change in changes)
        event = Event(index, changes, size)
        self._events.append(event)
        self.head += 1
        self._snapshot = None
        return event

    def evict(self) -> int:
        """Drops the oldest event. Returns its size."""
        event = self._events.popleft()
        self.first += 1
        self._first_index = event.index
        return event.size

    def _update(self, key: Hashable, index: int) -> Change | None:
        last, new = self._items.get(key), self.source.read(key)
        old = None if last is None else last.new
        if new == old:
            return None
        change = Change(index, old, new)
        if new is None:
            del self._items[key]
        else:
            self._items[key] = change
        return change

    def release(self) -> int:
        """Closes the topic and frees its items and events. Returns the size of these events."""
        size = sum(event.size for event in self._events)
        self.closed = True
        self._events.clear()
        self._items.clear()
        self._snapshot = None
        return size


class ChangeFeed:
    """The followed topics of a store. ``topics``: by kind and name."""

    def __init__(self) -> None:
        self.topics: dict[str, dict[Any, Topic]] = {SERVICE: {}, CONNECT: {}, KEY: {}}
        self._touched: dict[Topic, dict[Hashable, None]] = {}
        self._buffered: deque[Topic] = deque()
        """The topic of each buffered event, oldest first. Closed topics are skipped."""
        self._bytes = 0

    def follow(self, source: Source, listener: Callable[[], None]) -> Topic:
        """Adds a listener to the source's topic, and opens the topic if it is the first."""
        topics = self.topics[source.kind]
        topic = topics.get(source.name)
        if topic is None:
            topic = topics[source.name] = Topic(source)
        topic.listeners.append(listener)
        return topic

    def unfollow(self, topic: Topic, listener: Callable[[], None]) -> None:
        """Removes a listener, and closes the topic after the last."""
        topic.listeners.remove(listener)
        if not topic.listeners and not topic.closed:
            del self.topics[topic.source.kind][topic.source.name]
            self._bytes -= topic.release()
            if not self._bytes:
                self._buffered.clear()

    # For ``Watches``

    def touch(self, kind: str, name: Hashable, key: Hashable) -> bool:
        """Marks an item that may have changed. Returns whether its topic is followed."""
        topic = self.topics[kind].get(name)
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
        self._evict()  # first, so that an entry of any size fits
        for topic, keys in touched.items():
            event = topic.publish(keys)
            if event is not None:
                self._buffered.append(topic)
                self._bytes += event.size
                for listener in topic.listeners:
                    listener()

    def _evict(self) -> None:
        buffered = self._buffered
        while self._bytes > BUFFER_BYTES_MAX or len(buffered) > BUFFER_BYTES_MAX // ITEM_BYTES:
            topic = buffered.popleft()
            if not topic.closed:
                self._bytes -= topic.evict()

    def close(self) -> None:
        """Closes all topics, because the whole state was replaced."""
        closed = [topic for topics in self.topics.values() for topic in topics.values()]
        for topics in self.topics.values():
            topics.clear()
        self._buffered.clear()
        self._bytes = 0
        for topic in closed:
            topic.release()
            for listener in topic.listeners:
                listener()
