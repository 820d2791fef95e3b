"""Validates requests to ``/v1/stream``, and streams their responses. See docs/reference/http/stream.md."""

from collections.abc import AsyncGenerator

from pyconsul.api.call import Call
from pyconsul.api.caller import Caller
from pyconsul.api.endpoint import Read, Route
from pyconsul.api.errors import error_response
from pyconsul.api.feed.subscriber import BufferedStream, ResetError, Subscriber
from pyconsul.api.load_meter import RequestLabel
from pyconsul.api.query import Query
from pyconsul.api.schemas import NUMBER, TEXT, TEXTS
from pyconsul.api.stream import events
from pyconsul.api.stream.outages import for_client_later
from pyconsul.api.stream.subscription import LogSubscription, SelectionSubject
from pyconsul.codec.numbers import parse_uint
from pyconsul.codec.quote import quote
from pyconsul.errors import CallerError, DecodeError, PyconsulError, detached
from pyconsul.model.top import KEY, SERVICE
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Answer, StreamedResponse
from pyconsul.net.http.streaming import PIECE_BYTES
from pyconsul.server.backend import ReadMode
from pyconsul.state.changes.recent_changes import Selection

HEARTBEAT_SECONDS = 10.0
NAMES_MAX = 256

INTERRUPTED = "the last snapshot was not complete"
NOTHING = memoryview(b"")


class _StoppingError(Exception):
    """The signal that ends a stream because the agent is shutting down."""


class ChangeStream:
    """The body of one ``/v1/stream`` response. It subscribes to the change feed, and does so again after a reset.

    ``index`` is the index to resume from. It is 0 if the client has an incomplete snapshot, and None if the client has
    no data.
    """

    def __init__(self, call: Call, index: int | None) -> None:
        self._call = call
        self._index = index
        self._stream = BufferedStream()
        self._subscription: LogSubscription
        self._rest = NOTHING
        """The part of the subscription's last write that is not yielded yet."""
        self._due = 0.0
        self._is_stopping = False

    async def pieces(self) -> AsyncGenerator[bytes]:
        call, api, subject = self._call, self._call.api, _subject(self._call)
        index, reset = self._index or 0, events.reset(INTERRUPTED) if self._index == 0 else b""
        timeline = call.query.get("timeline") if "timeline" in call.query else None
        label = _label(call, subject.selection)
        while not self._is_stopping:
            stream = self._stream = BufferedStream()
            subscriber = Subscriber(
                subject, events.SSE, call.effective_token, index, stream, stream.end, timeline, call.options.mode, label
            )
            subscription = self._subscription = api.server.publisher.subscribe(subscriber, LogSubscription)
            self._due = api.timeouts.start(HEARTBEAT_SECONDS, self._on_timer)
            try:
                while self._begin_to_send(await stream.read()):
                    # Send the reset only with new data: if no snapshot can follow, the client keeps its old data.
                    if reset:
                        yield reset
                        reset = b""
                    while self._rest:
                        yield self._next_piece()
                    subscription.drained()
            finally:
                self._rest = NOTHING
                subscription.cancel()
                api.timeouts.cancel(self._due, self._on_timer)
            ending, index = stream.ending, 0
            if isinstance(ending, ResetError):
                reset = events.reset(str(ending))
            elif ending is not None and not self._is_stopping:
                yield events.end(error_response(ending))
                return

    def _begin_to_send(self, data: bytes) -> bool:
        self._rest = memoryview(data)
        return bool(data)

    def _next_piece(self) -> bytes:
        """Takes the next piece of the last write. With the last piece, the stream lets go of that write's bytes."""
        rest = self._rest
        self._rest = rest[PIECE_BYTES:] or NOTHING
        return bytes(rest[:PIECE_BYTES])

    def held_bytes(self) -> int:
        """Returns the memory that is taken by the write that is being sent, unless other streams share it."""
        return self._subscription.private_bytes if self._rest else 0

    def last_words(self) -> bytes:
        return b"" if self._rest else events.FORGET_POSITION  # Nothing can follow a part of an event.

    def stop(self) -> None:
        self._is_stopping = True
        if self._stream.ending is None and self._due:
            self._subscription.cancel()
            self._stream.end(_StoppingError())

    def _on_timer(self) -> None:
        self._due = self._call.api.timeouts.start(HEARTBEAT_SECONDS, self._on_timer)
        self._subscription.heartbeat()


def _subject(call: Call) -> SelectionSubject:
    prefixes = [value for name, value in call.query.pairs if name == b"kv"]
    selection = Selection.of(prefixes, call.query.all("service"))
    config = call.api.config
    return SelectionSubject(selection, config.acl.enable_key_list_policy, config.key_history.require_write)


def _label(call: Call, selection: Selection) -> RequestLabel:
    """Returns the load meter's label for a stream, which names the first key prefix or service that it follows."""
    if selection.prefixes:
        return call.label._replace(kind=KEY, name=selection.prefixes[0])
    return call.label._replace(kind=SERVICE, name=selection.services[0].encode())


def _check(call: Call) -> None:
    """Validates the parameters of a stream request, and refuses the request if this server is too unhealthy."""
    services, own = call.query.all("service"), call.api.backend.datacenter
    count = len(services) + len(call.query.all("kv"))
    if not count:
        raise CallerError("Nothing to stream: give kv=PREFIX or service=NAME. An empty prefix means all keys")
    if count > NAMES_MAX:
        raise CallerError(f"Too many prefixes and services: {count}. Give at most {NAMES_MAX} to one stream")
    if "" in services:
        raise CallerError("Missing service name")
    if call.datacenter not in ("", own):
        raise CallerError(
            f"Cannot stream from datacenter {quote(call.datacenter)}: a stream is not forwarded, and this agent is in "
            f"{quote(own)}. Connect to an agent of that datacenter, or use a blocking query"
        )
    _last_index(call)
    # Refuse here already, because resolving the token may wait for a leader.
    if refusal := call.api.consensus.health.refusal(call.options.mode):
        raise detached(refusal)


def _last_index(call: Call) -> int | None:
    """Returns the index to resume from, taken from ``Last-Event-ID`` or ``?index``, or None if there is none.

    The header takes precedence, because a browser reconnects with the original URL.
    """
    text = call.header(b"last-event-id")
    try:
        return parse_uint(text) if text else call.options.index or None
    except DecodeError as error:
        raise CallerError(f"Invalid Last-Event-ID {quote(text)}: give the id of the last event, or none") from error


async def stream(call: Call) -> StreamedResponse:
    index, consensus = _last_index(call), call.api.consensus
    await call.read()
    store, timeline = consensus.store, call.query.get("timeline")
    if index and (index > store.state_index or (timeline and not store.timeline.includes(timeline, index))):
        await call.read(ReadMode.CONSISTENT)  # The client's previous server may have been ahead of this server.
    changes = ChangeStream(call, index)
    return StreamedResponse(
        head=events.HEAD, pieces=changes.pieces(), hurry=changes.stop, held_bytes=changes.held_bytes,
        last_words=changes.last_words,
    )  # fmt: skip


class StreamRead(Read):
    """The endpoint of ``/v1/stream``, a read whose response is an endless stream of Server-Sent Events."""

    def serve(self, caller: Caller, request: Request, argument: bytes, query: Query) -> Answer:
        try:
            answer = super().serve(caller, request, argument, query)
        except PyconsulError as error:
            answer = error_response(error)
        return for_client_later(request.headers, answer)


ROUTES = (
    Route(
        "/v1/stream",
        GET=StreamRead(
            stream,
            "Keys and service instances, then each change in log order, as Server-Sent Events",
            "key:read service:read node:read",
            "kv service index timeline",
            TEXT,
            guard=lambda call: _subject(call).authorize(call.access),
            check=_check,
            media_type=events.MEDIA_TYPE,
            own_parameters={
                "kv": (TEXTS, "A prefix of keys; empty for all keys"),
                "service": (TEXTS, "Name of a service"),
                "index": (NUMBER, "Resume after this index, without a snapshot"),
                "timeline": (TEXT, "The timeline of that index, or empty to learn it; another one gives a reset"),
            },
            headers={"Last-Event-ID": (NUMBER, "As index, and takes precedence")},
        ),
    ),
)
