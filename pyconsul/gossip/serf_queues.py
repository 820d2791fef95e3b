"""Serf's broadcast queues, in order of priority: intents, queries, events."""

from collections.abc import Callable, Iterator

from pyconsul.gossip.queue import BroadcastQueue

QUEUE_SIZE_MAX = 2 * 1024 * 1024
"""The size limit of each queue, in bytes."""
USER = b"\x08"
"""SWIM's type byte of a message for Serf."""


class SerfQueues:
    def __init__(self, multiplier: int, members: Callable[[], int], finished: Callable[[int], None]) -> None:
        self.intents, self.queries, self.events = (
            BroadcastQueue(multiplier, members, finished, QUEUE_SIZE_MAX) for _ in range(3)
        )

    @property
    def size(self) -> int:
        """The bytes in all queues."""
        return self.intents.size + self.queries.size + self.events.size

    def fetch(self, overhead: int, limit: int) -> list[bytes]:
        """Returns broadcasts, as SWIM user messages, that fit into ``limit`` bytes with ``overhead`` added to each."""
        messages: list[bytes] = []
        for queue in (self.intents, self.queries, self.events):
            for message in queue.fetch(overhead + 1, limit):
                messages.append(USER + message)
                limit -= overhead + 1 + len(message)
        return messages

    def prune(self, length_max: int) -> Iterator[tuple[str, int]]:
        """Shortens the queues. Yields which ones were too long, and how many messages were dropped."""
        for kind, queue in (("Intent", self.intents), ("Event", self.events), ("Query", self.queries)):
            if dropped := queue.prune(length_max):
                yield kind, dropped
