"""Serves ``/v1/event/…``, which fires and lists user events. See docs/reference/http/agent.md, "Events"."""

from functools import partial

from pyconsul.acl.resolver import UnknownTokenError
from pyconsul.api.acl_filter import AclFilter
from pyconsul.api.blocking import BlockedRequest, Wake, WatchHandle
from pyconsul.api.bodies import read_body
from pyconsul.api.call import Call
from pyconsul.api.callbacks import respond_when_fresh
from pyconsul.api.endpoint import BYTES, AgentEndpoint, Route, Write
from pyconsul.api.guards import filtered
from pyconsul.api.params import blocking_options
from pyconsul.api.schemas import list_of, ref
from pyconsul.codec.duration import SECOND
from pyconsul.codec.pattern import Pattern
from pyconsul.errors import CallerError, DecodeError, PermissionDeniedError
from pyconsul.local.events import EventBuffer, events_index
from pyconsul.model.user_event import EVENT, EVENT_PREFIX, UserEvent, encode_user_event
from pyconsul.net.http.response import Answer, Response, json_response
from pyconsul.net.http.response_info import ResponseInfo
from pyconsul.server.backend import ReadMode
from pyconsul.system.clock import random_uuid

EVENT_SIZE_MAX = 512
EVENT_TOO_LARGE = "error broadcasting event: user event exceeds configured limit of 512 bytes before encoding"

serialize_event = EVENT.serialize


def _check_event(call: Call) -> None:
    """Validates the name and the filters of an event that is to be fired.

    Raises CallerError if the name is missing, a tag filter has no service filter, or a filter is not a valid regular
    expression.
    """
    if not call.argument:
        raise CallerError("Missing name")
    query = call.query
    if query.get("tag") and not query.get("service"):
        raise CallerError("Cannot provide tag filter without service filter", 500)
    for kind in ("node", "service", "tag"):
        try:
            Pattern(query.get(kind))
        except DecodeError as error:
            raise CallerError(f"Invalid {kind} filter: error parsing regexp: {error}", 500) from error


class FireEndpoint(Write):
    """The endpoint that fires a user event.

    As in Consul, its "Permission denied" message is shorter than usual, and an unknown token gets status 500.
    """

    def authorize(self, call: Call) -> None:
        try:
            super().authorize(call)
        except UnknownTokenError as error:
            raise CallerError(str(error), 500) from error


def _may_fire(call: Call) -> None:
    if not call.access.allows("event:write", call.argument):
        raise PermissionDeniedError


def check_size(name: str, data: bytes) -> None:
    """Checks that an event's name and encoded ``data`` fit the size limit of gossip. Raises CallerError if not."""
    if len(name.encode()) + len(data) > EVENT_SIZE_MAX:
        raise CallerError(EVENT_TOO_LARGE, 500)


def event_of(call: Call) -> UserEvent:
    """Builds the event that a request fires, with a new ID. A payload without Content-Length is ignored."""
    return UserEvent(
        id=random_uuid(),
        name=call.argument_text,
        payload=read_body(call) if call.content_length else b"",
        node_filter=call.query.get("node"),
        service_filter=call.query.get("service"),
        tag_filter=call.query.get("tag"),
    )


def fire(call: Call) -> Answer:
    """Sends an event to all agents of the datacenter. As in Consul, that requires a leader."""
    return respond_when_fresh(call, ReadMode.DEFAULT, partial(_fire, call, event_of(call)))


def _fire(call: Call, event: UserEvent) -> Response:
    serf_name, data = EVENT_PREFIX + event.name, encode_user_event(event)
    check_size(serf_name, data)
    call.api.backend.agent.fire_event(serf_name, data)
    return json_response(serialize_event(event))


def list_events(call: Call) -> Answer:
    """Lists the recent user events. Blocks while the index of the list equals the ``index`` parameter."""
    index, wait_ns = blocking_options(call.query)
    events = EventsQuery(call.api.events, call, index)
    if not index or events.has_changed():
        return events.respond()
    longest = call.api.config.max_query_seconds
    return BlockedRequest(call, events, min(wait_ns / SECOND, longest) if wait_ns > 0 else longest)


class EventsQuery:
    """A blocking query for user events, optionally of one name, that waits until their index differs from ``index``."""

    __slots__ = ("_call", "_events", "_index", "_name")

    def __init__(self, events: EventBuffer, call: Call, index: int) -> None:
        self._events = events
        self._call = call
        self._name = call.query.get("name")
        self._index = index

    def has_changed(self) -> bool:
        return events_index(self._readable(AclFilter(self._call.access))) != self._index

    def watch(self, wake: Wake) -> WatchHandle:
        return self._events.watch(wake)

    def respond(self) -> Response:
        acl_filter = AclFilter(self._call.access)
        events = self._readable(acl_filter)
        info = acl_filter.report(ResponseInfo(events_index(events)))
        return json_response([serialize_event(event) for event in events], info=info)

    def _readable(self, acl_filter: AclFilter) -> list[UserEvent]:
        return acl_filter.only(self._events.named(self._name), "event:read", lambda event: event.name)


ROUTES = (
    Route(
        "/v1/event/fire/{name}",
        PUT=FireEndpoint(
            fire,
            "Sends an event to all agents",
            "event:write",
            "node service tag",
            ref("Event"),
            BYTES,
            guard=_may_fire,
            check=_check_event,
        ),
    ),
    Route(
        "/v1/event/list",
        GET=AgentEndpoint(
            list_events,
            "Lists the events that this agent keeps",
            "event:read",
            "name index wait",
            list_of(ref("Event")),
            guard=filtered,
        ),
    ),
)
