"""The stream's wire format: Server-Sent Events, each with one line of JSON."""

from __future__ import annotations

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
"""Bytes are the name of a deleted key."""

MEDIA_TYPE = "text/event-stream"
HEAD = EVENT_STREAM_HEAD + b"Cache-Control: no-cache\r\nX-Accel-Buffering: no\r\n"
"""The last one keeps nginx from buffering."""

BOUNDARY = b"\n\n"
"""Ends each event, and occurs nowhere else."""
RETRY_MS, RESUME_MS = 1000, 250
"""How long a standard client waits before it reconnects: after a refusal, and after a stream that has worked."""

SNAPSHOT_PART_BYTES = 60 * 1024
"""Of its changes. By default, Go's SSE clients read no event above 64 KiB."""

HEARTBEAT = b": heartbeat\n\n"

_CHANGES = b'event: %b\nid: %d\ndata: {"Index":%d,"Changes":[%b]}\n\n'


def heartbeat_at(index: int) -> bytes:
    """An ID without data is no event, but is what a client resumes from."""
    return b": heartbeat\nid: %d\n\n" % index


def position(name: bytes, index: int, timeline: str) -> bytes:
    """An event that says from where a client can resume."""
    return b"event: %b\nid: %d\ndata: %b\n\n" % (name, index, json.encode({"Index": index, "Timeline": timeline}))


def reset(reason: str) -> bytes:
    return b"event: reset\nid: 0\ndata: %b\n\n" % json.encode({"Reason": reason})


def is_temporary(status: int) -> bool:
    return status >= 500 or status == 429


def end(error: Response, retry_ms: int = RESUME_MS) -> bytes:
    retry = b"retry: %d\n" % retry_ms if is_temporary(error.status) else b""
    return b"event: end\n%bdata: %b\n\n" % (retry, json.encode({"Status": error.status, "Error": to_text(error.body)}))


class ServerSentEvents:
    """A ``WireFormat``. The parts of a snapshot have the ID 0, since a client cannot resume from them."""

    new_snapshot = b""  # the endpoint sends ``reset``, with a reason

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
        """As ``snapshot``, but faster: nobody shares the encodings."""
        puts = json.encode([{"Op": "put", "KV": serialize_entry(entry)} for entry in entries])
        return self.snapshot(index, puts[1:-1].replace(b',{"Op":', b'\n{"Op":').split(b"\n"))  # keys escape both

    def end_of_snapshot(self, index: int, timeline: str = NO_TIMELINE) -> bytes:
        return position(b"end-of-snapshot", index, timeline)


def _in_small_parts(changes: list[bytes]) -> Iterator[list[bytes]]:
    """A change above ``SNAPSHOT_PART_BYTES`` is a part of its own."""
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
