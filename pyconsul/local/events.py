"""Keeps the 256 most recent user events that this agent has received. See "Events" in docs/reference/http/agent.md.

An event's filters are regular expressions, whose cost is limited (docs/decisions/0011-regular-expressions.md).
"""

import uuid
from collections import deque
from collections.abc import Collection, Iterator, Mapping

from pyconsul.codec.pattern import Pattern
from pyconsul.errors import DecodeError, OverBudgetError
from pyconsul.model.catalog import Service
from pyconsul.model.user_event import EVENT_PREFIX, UserEvent, decode_user_event
from pyconsul.state.watch import Handle, Wake, Watches

BUFFERED_EVENTS_MAX = 256
STEPS_MAX = 2_000_000
"""The budget for one event's filters: pattern instructions times characters; 20 ms in the worst case."""
HIDDEN_EVENT = "_rexec"


class EventBuffer:
    """The recent events, oldest first."""

    def __init__(self) -> None:
        self._events: deque[UserEvent] = deque(maxlen=BUFFERED_EVENTS_MAX)
        self._watches = Watches()

    def __len__(self) -> int:
        return len(self._events)

    def add(self, event: UserEvent) -> None:
        """Stores an event and wakes all blocking queries."""
        self._events.append(event)
        self._watches.fire_all()

    def receive(
        self, serf_name: str, payload: bytes, lamport_time: int, node: str, services: Mapping[str, list[str]]
    ) -> UserEvent | None:
        """Decodes a gossip event and stores it if it is meant for this agent (see ``concerns``).

        Returns the stored event, or None. Malformed events are dropped. Raises OverBudgetError.
        """
        if not serf_name.startswith(EVENT_PREFIX):
            return None
        try:
            event = decode_user_event(payload, lamport_time)
            events_index([event])  # This raises ValueError unless the event's ID is a UUID.
        except DecodeError, ValueError:
            return None
        if event.name == HIDDEN_EVENT or not concerns(event, node, services):
            return None
        self.add(event)
        return event

    def named(self, name: str) -> list[UserEvent]:
        """Returns the events with this name, or all events if the name is empty."""
        return [event for event in self._events if not name or event.name == name]

    def watch(self, wake: Wake) -> Handle:
        """Calls ``wake`` once, after the next event."""
        return self._watches.table("events", wake)


def events_index(events: list[UserEvent]) -> int:
    """Returns the blocking query index of a list of events: the XOR of the last ID's halves, or 1 without events."""
    if not events:
        return 1
    number = uuid.UUID(events[-1].id).int
    return (number >> 64) ^ (number & (1 << 64) - 1)


class ServiceTags(Mapping[str, list[str]]):
    """A view of the tags of services, by service ID. It copies nothing, because few events filter by service."""

    def __init__(self, services: Mapping[str, Service]) -> None:
        self._services = services

    def __getitem__(self, service_id: str) -> list[str]:
        return self._services[service_id].tags or []

    def __iter__(self) -> Iterator[str]:
        return iter(self._services)

    def __len__(self) -> int:
        return len(self._services)


class _Filters:
    """Matches the filters of one event, within a limit on the total work."""

    def __init__(self) -> None:
        self._steps_left = STEPS_MAX

    def matching(self, expression: str, texts: Collection[str]) -> list[str]:
        """Returns the texts that match a regular expression.

        Raises DecodeError for an invalid pattern, and OverBudgetError if matching would cost too much.
        """
        pattern = Pattern(expression)
        self._steps_left -= pattern.size * sum(map(len, texts))
        if self._steps_left < 0:
            raise OverBudgetError("event with filters that are too expensive for this agent's services")
        return [text for text in texts if pattern.search(text)]


def concerns(event: UserEvent, node: str, services: Mapping[str, list[str]]) -> bool:
    """Returns whether an event's node, service and tag filters match this agent.

    ``services`` has the tags of the agent's services by ID. Raises OverBudgetError if the filters cost too much to
    evaluate.
    """
    filters = _Filters()
    try:
        if event.node_filter and not filters.matching(event.node_filter, [node]):
            return False
        if not event.service_filter:
            return True
        matching = filters.matching(event.service_filter, services)
        if not event.tag_filter:
            return bool(matching)
        return bool(filters.matching(event.tag_filter, {tag for service in matching for tag in services[service]}))
    except OverBudgetError:
        raise
    except DecodeError:  # The sender may use regex syntax that is invalid here. Such a filter matches nothing.
        return False
