"""Buffers the latest changes of all keys and service instances, in log order (docs/design/change-feed.md).

Every server keeps these changes even without subscribers, so that a subscriber can resume at any server.
"""

from bisect import bisect_left, bisect_right
from collections import Counter, deque
from collections.abc import Callable, Iterable
from itertools import groupby
from operator import attrgetter, itemgetter
from typing import Any

import msgspec

from pyconsul.model.catalog import Node, Service
from pyconsul.model.kv import KVEntry
from pyconsul.state.changes.feed import Event, Feed, FeedChange, Topic
from pyconsul.state.sorted_map import Slice, prefix_end

RECENT_BYTES_MAX = 16 * 1024 * 1024
CHANGE_BYTES = 256
"""The estimated memory overhead of one change, in addition to its key and value."""

EVENT_BYTES_MAX = 8 * 1024 * 1024
DELETED_KEYS_MAX = 16_384
INSTANCES_MAX = 1000
"""The limits on the bytes, recursively deleted keys and service instances that are listed for one log entry.

Listing more would take too long, so an entry above a limit gets an event with an empty list of changes.
"""

BATCH_RECORDS, BATCH_BYTES = 1024, 256 * 1024
"""The approximate limits for one call of ``after``: the records that it scans, and the bytes that it returns."""

Name = bytes | str
"""A key or prefix, or the name of a service in lower case."""

Record = tuple[int, Name, Any, Any, int]
"""One buffered change: Raft index, key or service name, ``FeedChange.old``, ``FeedChange.new``, and size.

``old`` is set only for a removal. For a deleted key, it is the key itself. For a bulk change, it is a ``Many``.
"""

NotedInstances = dict[tuple[int, str, tuple[str, str]], tuple[Node | None, Service]]
"""The service instances that a log entry has changed, by Raft index, service name and primary key.

Each has the rows of its node and of itself as they were when the log entry first reported it under that name.
"""
ReadInstances = Callable[[NotedInstances], Iterable[Record]]


class Many(msgspec.Struct, frozen=True, gc=False):
    """A bulk change, such as a recursive delete.

    ``keys`` has the deleted keys, sorted. It is empty if too many keys or service instances changed to list them.
    """

    keys: tuple[bytes, ...] = ()

    def under(self, prefix: bytes) -> tuple[bytes, ...]:
        keys, end = self.keys, prefix_end(prefix)
        return keys[bisect_left(keys, prefix) : None if end is None else bisect_left(keys, end)]


def _size_of(deleted: tuple[bytes, ...]) -> int:
    return CHANGE_BYTES * len(deleted) + sum(map(len, deleted))


_index_of, _bytes_of = itemgetter(0), itemgetter(4)


class Selection(msgspec.Struct, frozen=True):
    """The key prefixes and services that one subscriber follows. No prefix begins with another."""

    prefixes: tuple[bytes, ...]
    services: tuple[str, ...]

    @classmethod
    def of(cls, prefixes: Iterable[bytes], services: Iterable[str]) -> Selection:
        outermost: list[bytes] = []
        for prefix in sorted(prefixes):
            if not outermost or not prefix.startswith(outermost[-1]):
                outermost.append(prefix)
        return cls(tuple(outermost), tuple(sorted({name.lower() for name in services})))

    @property
    def names(self) -> tuple[Name, ...]:
        return self.prefixes + self.services

    def includes(self, record: Record) -> bool:
        name = record[1]
        if isinstance(name, str):
            return name in self.services
        if type(record[2]) is Many and any(prefix.startswith(name) for prefix in self.prefixes):
            return True
        return name.startswith(self.prefixes)


def _event(records: list[Record], names: Iterable[Name]) -> Event | None:
    """Builds the event for the records of one log entry, or returns None if no change remains.

    From a recursive delete, only the keys under the prefixes in ``names`` are included.
    """
    changes, size, index = [], 0, records[0][0]
    for _, _, old, new, record_size in records:
        if type(old) is not Many:
            changes.append(FeedChange(index, old, new))
            size += record_size
        elif not old.keys:
            return Event(index, [], CHANGE_BYTES)
        else:
            for keys in (old.under(name) for name in names if isinstance(name, bytes)):
                changes += [FeedChange(index, key, None) for key in keys]
                size += _size_of(keys)
    if size > EVENT_BYTES_MAX:
        return Event(index, [], CHANGE_BYTES)
    return Event(index, changes, size) if changes else None


class RecentChanges(Feed[Topic]):
    """A buffer of all KV and service changes after ``first_index``, with a topic per subscribed prefix or service.

    Subscribers that keep up share the events of these topics. The events are buffered apart from those of
    ``ChangeFeed``, because a burst of writes must not evict events that client agents wait for.

    The topics keep no current items, so a prefix of a million keys costs no memory. If a subscriber resumes, falls
    behind, or reaches a log entry that affects several of its topics, its events are built from the buffered records.
    """

    def __init__(self) -> None:
        super().__init__()
        self.first_index = 0
        self._records: deque[Record] = deque()
        self._record_bytes = 0
        self._keys: list[Record] = []
        self._instances: NotedInstances = {}
        self._read: ReadInstances | None = None
        self._deleted = 0
        """How many keys the current log entry deleted recursively. ``_keys`` and ``_instances`` collect its changes."""
        self._prefix_lengths: Counter[int] = Counter()

    @property
    def size(self) -> int:
        return super().size + self._record_bytes

    def open(self, name: Name) -> Topic:
        """Returns the topic of a key prefix or service, creating it if necessary. The caller must add a listener."""
        topic = self.topics.get(name)
        if topic is None:
            topic = self.topics[name] = Topic(name, self._records[-1][0] if self._records else self.first_index)
            if isinstance(name, bytes):
                self._prefix_lengths[len(name)] += 1
        return topic

    def _release(self, topic: Topic) -> None:
        super()._release(topic)
        if isinstance(topic.name, bytes):
            self._prefix_lengths -= Counter((len(topic.name),))

    def after(self, index: int, selection: Selection) -> tuple[list[Event], int] | None:
        """Returns the next batch of a selection's events after ``index``, and the index to continue from.

        That index is 0 if no more events follow. Returns None if some of the changes are no longer buffered. The
        selection's topics must be open.
        """
        topics = [self.topics[name] for name in selection.names]
        if all(topic.first_index <= index for topic in topics):
            events = sorted((event for topic in topics for event in topic.after(index)), key=attrgetter("index"))
            # A repeated index means that one log entry affects several topics, and `_scan` must merge its changes.
            if len({event.index for event in events}) == len(events):
                size = 0
                for count, event in enumerate(events):
                    if size >= BATCH_BYTES:
                        return events[:count], events[count - 1].index
                    size += event.size
                return events, 0
        return self._scan(index, selection) if index >= self.first_index else None

    def _scan(self, index: int, selection: Selection) -> tuple[list[Event], int]:
        records, found, size = self._records, [], 0
        begin = bisect_right(records, index, key=_index_of)
        for position in range(begin, len(records)):
            record = records[position]
            if record[0] != index and (position - begin >= BATCH_RECORDS or size >= BATCH_BYTES):
                break
            index = record[0]
            if selection.includes(record):
                found.append(record)
                size += record[4]
        else:
            index = 0
        events = (_event(list(of_entry), selection.prefixes) for _, of_entry in groupby(found, _index_of))
        return [event for event in events if event is not None], index

    # Methods that ``Watches`` calls while a log entry is applied

    def note_key(self, index: int, key: bytes, entry: KVEntry | None) -> None:
        """Records that the current log entry wrote a key, or deleted it if ``entry`` is None."""
        if entry is None:
            self._keys.append((index, key, key, None, CHANGE_BYTES + len(key)))
        else:
            self._keys.append((index, key, None, entry, CHANGE_BYTES + len(key) + len(entry.value)))

    def note_tree(self, index: int, prefix: bytes, deleted: Slice[KVEntry]) -> None:
        self._deleted += len(deleted)
        keys = tuple(deleted.names()) if self._deleted <= DELETED_KEYS_MAX else ()
        self._keys.append((index, prefix, Many(keys), None, _size_of(keys or (prefix,))))

    def note_instances(self, read: ReadInstances) -> NotedInstances:
        """Returns the service instances that the current log entry has changed, for the caller to add to.

        The callback ``read`` builds the records of all of them after the whole entry.
        """
        self._read = read
        return self._instances

    def discard(self) -> None:
        self._keys.clear()
        self._instances.clear()
        self._deleted = 0

    def publish(self) -> None:
        """Adds the current log entry's changes to the buffer, and publishes them as events to the open topics."""
        records, kept = self._keys, self._records
        self._keys, self._deleted = [], 0
        if self._instances:
            records += self._read_instances()
            self._instances.clear()
        kept.extend(records)
        self._record_bytes += _bytes_of(records[0]) if len(records) == 1 else sum(map(_bytes_of, records))
        while self._record_bytes > RECENT_BYTES_MAX:
            self.first_index, _, _, _, size = kept.popleft()
            self._record_bytes -= size
        if self.topics and records:
            self._evict()
            for name, of_name in self._by_topic(records).items():
                if (event := _event(of_name, (name,))) is not None:
                    self._add(self.topics[name], event)

    def _read_instances(self) -> list[Record]:
        if len(self._instances) > INSTANCES_MAX:
            services = dict.fromkeys(each[:2] for each in self._instances)
            return [(index, name, Many(), None, CHANGE_BYTES) for index, name in services]
        assert self._read is not None
        # Removals come first: a renamed instance keeps its node and ID, so a later removal would cancel its addition.
        return sorted(self._read(self._instances), key=lambda each: each[3] is not None)

    def _by_topic(self, records: list[Record]) -> dict[Name, list[Record]]:
        found: dict[Name, list[Record]] = {}
        topics, lengths = self.topics, self._prefix_lengths
        for record in records:
            name = record[1]
            names: list[Name] = [name] if isinstance(name, str) else [name[:n] for n in lengths if n <= len(name)]
            if type(record[2]) is Many and isinstance(name, bytes):
                names += [each for each in topics if isinstance(each, bytes) and each != name and each.startswith(name)]
            for each in names:
                if each in topics:
                    found.setdefault(each, []).append(record)
        return found

    def close(self) -> None:
        self._records.clear()
        self.first_index = self._record_bytes = 0
        super().close()
