"""The transmit-limited queue of broadcasts. Each is piggybacked on a limited number of outgoing datagrams."""

import math
from bisect import bisect_left, insort
from collections.abc import Callable

from pyconsul.system.limits import limit_reached


def retransmit_limit(multiplier: int, members: int) -> int:
    """Returns how many times each member sends a broadcast, so that it very likely reaches a whole pool this large."""
    return multiplier * math.ceil(math.log10(members + 1))


class _Broadcast:
    __slots__ = ("message", "name", "number", "token", "transmits")

    def __init__(self, message: bytes, name: str | None, token: int | None, number: int) -> None:
        self.message = message
        self.name = name
        self.token = token
        self.number = number
        self.transmits = 0


_SortKey = tuple[int, int, int]
"""The queue's order: fewest transmits first, then the longest, then the newest."""


def _sort_key(item: _Broadcast) -> _SortKey:
    return (item.transmits, -len(item.message), -item.number)


class BroadcastQueue:
    """The messages that wait to be gossiped, each until it reaches the retransmit limit.

    ``finished(token)`` is called when a message with a token has reached the limit, or was replaced or dropped. If the
    messages exceed ``size_max`` bytes in total, those that were sent most often are dropped.
    """

    def __init__(
        self, multiplier: int, members: Callable[[], int], finished: Callable[[int], None], size_max: int
    ) -> None:
        self._multiplier = multiplier
        self._members = members
        self._finished = finished
        self._size_max = size_max
        self.size = 0
        # The queue rarely has more than hundreds of entries. At that size a sorted list is fastest: inserting is cheap.
        self._order: list[_SortKey] = []
        self._by_number: dict[int, _Broadcast] = {}
        self._by_name: dict[str, _Broadcast] = {}
        self._numbers = 0

    def __len__(self) -> int:
        return len(self._order)

    def push(self, message: bytes, name: str | None = None, token: int | None = None) -> None:
        """Queues a message. If it has a ``name``, it replaces the outdated message that is queued under that name."""
        self._numbers += 1
        item = _Broadcast(message, name, token, self._numbers)
        if name is not None:
            replaced = self._by_name.get(name)
            if replaced is not None:
                self._drop(replaced)
            self._by_name[name] = item
        self._by_number[item.number] = item
        self.size += len(message)
        insort(self._order, _sort_key(item))
        while self.size > self._size_max:
            limit_reached(
                "gossip.broadcast_bytes", self._size_max, "the messages that were sent most often are dropped"
            )
            self._drop_last()

    def fetch(self, overhead: int, limit: int) -> list[bytes]:
        """Returns messages that fit into ``limit`` bytes, with ``overhead`` added to each, and counts them as sent."""
        order = self._order
        if not order:
            return []
        taken: list[_Broadcast] = []
        free = limit
        transmits = order[0][0]
        position = 0
        while order:
            # The search finds the longest message with this transmit count that still fits. It can start at the
            # previous position, because the free space only shrinks.
            fits = free - overhead
            if fits <= 0:
                break
            position = bisect_left(order, (transmits, -fits, -self._numbers - 1), position)
            if position == len(order):
                break
            key = order[position]
            if key[0] != transmits:
                transmits = key[0]
                continue
            del order[position]
            item = self._by_number[-key[2]]
            taken.append(item)
            free -= overhead + len(item.message)
        limit_transmits = retransmit_limit(self._multiplier, self._members())
        for item in taken:
            item.transmits += 1
            if item.transmits >= limit_transmits:
                self._forget(item)
            else:
                insort(order, _sort_key(item))
        return [item.message for item in taken]

    def prune(self, length_max: int) -> int:
        """Drops the most often sent messages until at most ``length_max`` remain. Returns how many were dropped."""
        dropped = 0
        while len(self._order) > length_max:
            self._drop_last()
            dropped += 1
        return dropped

    def _drop_last(self) -> None:
        self._drop(self._by_number[-self._order[-1][2]])

    def _drop(self, item: _Broadcast) -> None:
        del self._order[bisect_left(self._order, _sort_key(item))]
        self._forget(item)

    def _forget(self, item: _Broadcast) -> None:
        del self._by_number[item.number]
        self.size -= len(item.message)
        if item.name is not None and self._by_name.get(item.name) is item:
            del self._by_name[item.name]
        if item.token is not None:
            self._finished(item.token)
