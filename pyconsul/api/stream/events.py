"""Encodes the events of ``/v1/stream`` as Server-Sent Events (SSE), each with one line of JSON."""

from collections.abc import Hashable, Iterable, Iterator

from pyconsul.api.catalog.as_json import serialize_health
from pyconsul.codec import json
from pyconsul.codec.timeline import NO_TIMELINE
from pyconsul.codec.utf8 import to_text
from pyconsul.model.catalog import Health
from pyconsul.model.kv import KVEntry, serialize_entry
from pyconsul.net.http.response import EVENT_STREAM_HEAD, Response
from pyconsul.state.catalog import spelling_of

Item = KVEntry | Health | bytes
"""An item in a stream: a KV entry, a service instance, or the name of a deleted key as bytes."""

MEDIA_TYPE = "text/event-stream"
HEAD = EVENT_STREAM_HEAD + b"Cache-Control: no-cache\r\nX-Accel-Buffering: no\r\n"
"""The response headers of a stream. ``X-Accel-Buffering`` keeps nginx from buffering the events."""

FORGET_POSITION = b"id: 0\n\n"
"""Makes the client ask for a new snapshot when it reconnects, since another token may see other keys."""
BOUNDARY = b"\n\n"
"""The separator that ends each event, and occurs nowhere else in a stream."""
RETRY_MS, RESUME_MS = 1000, 250
"""How long a standard SSE client waits to reconnect: after a refused request, and after a working stream has ended."""

SNAPSHOT_PART_BYTES = 60 * 1024
"""The size limit for the changes in one snapshot event. By default, Go's SSE clients read no event above 64 KiB."""

HEARTBEAT = b": heartbeat\n\n"

_CHANGES = b'event: %b\nid: %d\ndata: {"Index":%d,"Changes":[%b]}\n\n'


def heartbeat_at(index: int) -> bytes:
    """Encodes a heartbeat that advances the client's last event ID to ``index``.

    In SSE, an ID without data triggers no event, but the client resumes from that ID.
    """
    return b": heartbeat\nid: %d\n\n" % index


def position(name: bytes, index: int, timeline: str) -> bytes:
    """Encodes an event that tells the client the index and the timeline from which it can resume."""
    return b"event: %b\nid: %d\ndata: %b\n\n" % (name, index, json.encode({"Index": index, "Timeline": timeline}))


def reset(reason: str) -> bytes:
    return b"event: reset\nid: 0\ndata: %b\n\n" % json.encode({"Reason": reason})


def is_temporary(status: int) -> bool:
    return status >= 500 or status == 429


def end(error: Response, retry_ms: int = RESUME_MS) -> bytes:
    retry = b"retry: %d\n" % retry_ms if is_temporary(error.status) else b""
    return b"event: end\n%bdata: %b\n\n" % (retry, json.encode({"Status": error.status, "Error": to_text(error.body)}))


class ServerSentEvents:
    """The ``WireFormat`` that encodes changes as Server-Sent Events.

    The events of the initial snapshot have the ID 0, since a client cannot resume from the middle of a snapshot.
    """

    new_snapshot = b""  # The handler sends its own `reset` event instead, which includes a reason.

    def identity(self, item: Item) -> Hashable:
        return spelling_of(item) if isinstance(item, Health) else item

    def upsert(self, index: int, item: KVEntry | Health) -> bytes:
        if isinstance(item, Health):
            return json.encode({"Op": "put", "Instance": serialize_health(item)})
        return json.encode({"Op": "put", "KV": serialize_entry(item)})

    def removal(self, index: int, item: Health | bytes) -> bytes:
        if isinstance(item, bytes):
            return json.encode({"Op": "delete", "KV": {"Key": to_text(item)}})
        node, service_id, service = spelling_of(item)
        instance = {"Node": {"Node": node}, "Service": {"ID": service_id, "Service": service}}
        return json.encode({"Op": "delete", "Instance": instance})

    def event(self, index: int, changes: list[bytes]) -> bytes:
        return _CHANGES % (b"change", index, index, b",".join(changes))

    def snapshot(self, index: int, upserts: list[bytes]) -> bytes:
        return b"".join(_CHANGES % (b"snapshot", 0, index, b",".join(part)) for part in _in_small_parts(upserts))

    def snapshot_of_keys(self, index: int, entries: Iterable[KVEntry]) -> bytes:
        """Encodes KV entries as snapshot events.

        It encodes all entries in one call, which is faster than ``upsert`` for each, and possible because subscribers
        do not share these encodings.
        """
        puts = json.encode([{"Op": "put", "KV": serialize_entry(entry)} for entry in entries])
        # Splitting the JSON text this way is safe, because quotes and newlines inside a key are escaped.
        return self.snapshot(index, puts[1:-1].replace(b',{"Op":', b'\n{"Op":').split(b"\n"))

    def end_of_snapshot(self, index: int, timeline: str = NO_TIMELINE) -> bytes:
        return position(b"end-of-snapshot", index, timeline)


def _in_small_parts(changes: list[bytes]) -> Iterator[list[bytes]]:
    """Groups encoded changes into lists of at most ``SNAPSHOT_PART_BYTES``. A larger change gets its own list."""
    part: list[bytes] = []
    size = 0
    for change in changes:
        if part and size + len(change) > SNAPSHOT_PART_BYTES:
            yield part
            part, size = [], 0
        part.append(change)
        size += len(change) + 1
    yield part


SSE = ServerSentEvents()
