"""The latest changes of all keys and service instances, in log order (docs/design/change-feed.md).

Every server keeps them, followed or not, so that a reader can resume at any of them.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter, deque
from collections.abc import Callable, Hashable, Iterable
from itertools import groupby
from operator import attrgetter, itemgetter
from typing import Any

import msgspec

from pyconsul.model.kv import KVEntry
from pyconsul.state.changes.feed import Event, Feed, FeedChange, Topic
from pyconsul.state.sorted_map import Slice, prefix_end

RECENT_BYTES_MAX = 16 * 1024 * 1024
CHANGE_BYTES = 256
"""The objects of a change, beside its key and value."""

EVENT_BYTES_MAX = 8 * 1024 * 1024
DELETED_KEYS_MAX = 16_384
INSTANCES_MAX = 1000
"""A log entry that changes more, or deletes more keys recursively, has an event without changes: it would take long."""

BATCH_RECORDS, BATCH_BYTES = 1024, 256 * 1024
"""About how many records ``after`` looks at, and how much it returns."""

Name = bytes | str
"""A key or prefix, or the name of a service in lower case."""

Record = tuple[int, Name, Any, Any, int]
"""Index, name, ``FeedChange.old``, ``new`` and size. ``old`` is only set if something is gone; for a key, it is the
name. It may also be ``Many``.
"""


class Many(msgspec.Struct, frozen=True, gc=False):
    """The sorted keys that were deleted under a record's name. Empty: too many keys or instances to list."""

    keys: tuple[bytes, ...] = ()

    def under(self, prefix: bytes) -> tuple[bytes, ...]:
        keys, end = self.keys, prefix_end(prefix)
        return keys[bisect_left(keys, prefix) : None if end is None else bisect_left(keys, end)]


def _size_of(deleted: tuple[bytes, ...]) -> int:
    return CHANGE_BYTES * len(deleted) + sum(map(len, deleted))


_index_of, _bytes_of = itemgetter(0), itemgetter(4)


class Selection(msgspec.Struct, frozen=True):
    """Keys and services that are followed together. No prefix begins with another."""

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
    """The event for records of one log entry, of whose recursive deletes only these prefixes count."""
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
    """The changes after ``first_index``, and a topic for each prefix or service that is followed in log order.

    Readers that keep up share the events of these topics. Their buffer is not that of ``ChangeFeed``: a burst of writes
    must not evict what client agents wait for.

    The topics have no items, so a prefix of a million keys costs no memory. A reader that resumes, falls behind its
    topics, or meets a log entry that is in several of them gets events that are built for it from the records.
    """

    def __init__(self) -> None:
        super().__init__()
        self.first_index = 0
        self._records: deque[Record] = deque()
        self._record_bytes = 0
        self._keys: list[Record] = []
        self._instances: dict[tuple[int, str, Hashable], Callable[[], Record]] = {}
        self._deleted = 0
        """These three are of the log entry that is being applied."""
        self._prefix_lengths: Counter[int] = Counter()

    @property
    def size(self) -> int:
        return super().size + self._record_bytes

    def open(self, name: Name) -> Topic:
        """The topic of a prefix or service. The caller must add a listener."""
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
        """The next events of a selection whose topics are open, and the index that they reach: 0 if no more follow.

        None if some are not kept any more.
        """
        topics = [self.topics[name] for name in selection.names]
        if all(topic.first_index <= index for topic in topics):
            events = sorted((event for topic in topics for event in topic.after(index)), key=attrgetter("index"))
            if len({event.index for event in events}) == len(events):  # else one log entry is in several topics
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

    # For ``Watches``

    def note_key(self, index: int, key: bytes, entry: KVEntry | None) -> None:
        """``entry``: None for a delete."""
        if entry is None:
            self._keys.append((index, key, key, None, CHANGE_BYTES + len(key)))
        else:
            self._keys.append((index, key, None, entry, CHANGE_BYTES + len(key) + len(entry.value)))

    def note_tree(self, index: int, prefix: bytes, deleted: Slice[KVEntry]) -> None:
        self._deleted += len(deleted)
        keys = tuple(deleted.names()) if self._deleted <= DELETED_KEYS_MAX else ()
        self._keys.append((index, prefix, Many(keys), None, _size_of(keys or (prefix,))))

    def note_instance(self, index: int, name: str, key: Hashable, read: Callable[[], Record]) -> None:
        """The first ``read`` for a service's name and an instance's key is called after the log entry."""
        self._instances.setdefault((index, name, key), read)

    def discard(self) -> None:
        self._keys.clear()
        self._instances.clear()
        self._deleted = 0

    def publish(self) -> None:
        """Keeps the changes of one log entry, and turns them into events."""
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
        # Removals first: a renamed instance keeps its node and ID.
        return sorted((read() for read in self._instances.values()), key=lambda each: each[3] is not None)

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
