"""Streams the change feed of a service's instances to the cache of a client agent (docs/reference/agent-cache.md).

The client agent forwards an ordinary read with the header ``SUBSCRIBE``. The body of the response is then a sequence of
MessagePack values (data format 4):

- ``[node, service ID, JSON]`` adds or replaces an instance.
- ``[node, service ID, nil]`` removes an instance.
- A number is the index at which the preceding changes take effect.
"""

from bisect import bisect_left
from collections.abc import AsyncGenerator, AsyncIterator, Hashable
from functools import partial

import msgpack
import msgspec
from msgspec.structs import replace

from pyconsul.acl.resolver import ResolvedToken
from pyconsul.api.acl_filter import AclFilter
from pyconsul.api.blocking import wait_seconds
from pyconsul.api.body_format import JSON
from pyconsul.api.call import Call
from pyconsul.api.catalog.as_json import serialize_health
from pyconsul.api.catalog.queries import CatalogQuery, has_tags, tag_filter
from pyconsul.api.catalog.subjects import HealthSubject
from pyconsul.api.chunked_json import Chunks
from pyconsul.api.feed.subscriber import BufferedStream, ResetError, Subscriber
from pyconsul.codec import json
from pyconsul.errors import CallerError, DecodeError, NoLeaderError, detached
from pyconsul.model.catalog import Health
from pyconsul.net.http.response import JSON_HEAD, Response, StreamedResponse
from pyconsul.net.http.response_info import STREAMING
from pyconsul.net.http.streaming import PART_BYTES, in_parts
from pyconsul.server.backend import ReadMeta, ReadMode
from pyconsul.state.store import Store

SUBSCRIBE = b"Subscribe"
"""The header with which a client agent asks for a stream of changes.

No HTTP client can send it, because the header names of HTTP requests are converted to lower case.
"""
EVENT_BYTES_MAX = 4 * 1024 * 1024

_pack = msgspec.msgpack.Encoder().encode


class _Rows:
    """The wire format that encodes changes of service instances as MessagePack values for a client agent's cache."""

    new_snapshot = b""  # These subscriptions never resume, so there is no old view to discard.

    def identity(self, item: Health) -> tuple[str, str]:
        return item.node.node.lower(), item.service.id.lower()

    def upsert(self, index: int, item: Health) -> bytes:
        return _pack((*self.identity(item), json.encode(serialize_health(item))))

    def removal(self, index: int, item: Health) -> bytes:
        return _pack((*self.identity(item), None))

    def event(self, index: int, changes: list[bytes]) -> bytes:
        if sum(map(len, changes)) > EVENT_BYTES_MAX:
            raise ResetError("the change is too large for one event")
        return b"".join((*changes, _pack(index)))

    def snapshot(self, index: int, upserts: list[bytes]) -> bytes:
        return b"".join(upserts)

    def end_of_snapshot(self, index: int) -> bytes:
        return _pack(index)


ROWS = _Rows()


class _TaggedSubject(HealthSubject, frozen=True):
    """The subject of a subscription to those instances of a service that have all of ``tags``."""

    tags: frozenset[str] = frozenset()

    def scope(self, access: ResolvedToken) -> Hashable:
        scope = HealthSubject.scope(self, access)
        return (scope, self.tags) if self.tags else scope

    def visible(self, acl_filter: AclFilter, item: Health) -> Health | None:
        return HealthSubject.visible(self, acl_filter, item) if has_tags(item.service, self.tags) else None


def is_subscription(call: Call) -> bool:
    """Returns whether to answer a health read with a stream of changes.

    The caller must have asked for a stream, and may select by no other parameters than ``dc`` and ``tag``.
    """
    if SUBSCRIBE not in call.headers or not call.api.is_server:
        return False
    return all(name in (b"dc", b"tag") for name, _ in call.query.selectors)


class StreamQuery:
    """A query that responds at once with a service's instances, and then streams their changes until ``wait`` ends.

    ``plain`` is the equivalent query without streaming.
    """

    def __init__(self, call: Call, plain: CatalogQuery, *, connect: bool) -> None:
        call.options = msgspec.structs.replace(call.options, index=0)
        self.index, self.watch, self._info = plain.index, plain.watch, plain.info
        self._call = call
        self._subject = _TaggedSubject(call.argument, connect, tags=frozenset() if connect else tag_filter(call.query))

    def respond(self, store: Store, meta: ReadMeta) -> Response:
        if refusal := self._call.api.consensus.health.refusal(ReadMode.STALE):
            raise detached(refusal)
        # Read the instances and their nodes once, so that the headers can say whether the ACL filter removes any.
        if store.viewer is not None:
            catalog, name = store.catalog, self._call.argument_text
            for instance in catalog.connect_instances(name) if self._subject.connect else catalog.instances(name):
                catalog.node(instance.node)
        info = replace(self._info(0, meta), backend=STREAMING)
        return StreamedResponse(200, head=JSON_HEAD, info=info, pieces=self._pieces())

    async def _pieces(self) -> AsyncGenerator[bytes]:
        call, stream, began = self._call, BufferedStream(), False
        subscriber = Subscriber(self._subject, ROWS, call.effective_token, 0, stream, stream.end, label=call.label)
        subscription = call.api.server.publisher.subscribe(subscriber)
        expire = partial(stream.end, ResetError("the wait time is over"))
        due = call.api.timeouts.start(wait_seconds(call.api, call.options.wait_ns), expire)
        try:
            while stream.ending is None and (piece := await stream.read()):
                began = True
                yield piece
                subscription.drained()
        finally:
            subscription.cancel()
            call.api.timeouts.cancel(due, expire)
        ending = stream.ending
        assert ending is not None
        if not isinstance(ending, ResetError | CallerError | NoLeaderError):
            raise ending
        if not began:  # A stream that has sent data just ends, and the client's next request gets the error.
            raise detached(ending) if isinstance(ending, CallerError) else CallerError(str(ending), 500)


class InstanceRows:
    """The service instances received from a stream of changes, as JSON, sorted by node and service ID.

    ``size`` is the total length of their JSON in bytes.
    """

    __slots__ = ("_keys", "_rest", "_rows", "size")

    def __init__(self) -> None:
        self.size = 0
        self._keys: list[tuple[str, str]] = []
        self._rows: list[bytes] = []
        self._rest = b""

    def apply(self, piece: bytes) -> int | None:
        """Applies the changes in the next chunk of the stream, and buffers an incomplete value at its end.

        Returns the last complete value if it is a Raft index, or else None. Raises DecodeError for malformed data.
        """
        values, self._rest = _unpack(self._rest + piece)
        for value in values:
            match value:
                case int():
                    pass
                case [str(node), str(service), bytes() | None as row]:
                    self._set((node, service), row)
                case _:
                    raise DecodeError("unreadable change of instances")
        return values[-1] if values and isinstance(values[-1], int) else None

    def _set(self, key: tuple[str, str], row: bytes | None) -> None:
        position = bisect_left(self._keys, key)
        if position < len(self._keys) and self._keys[position] == key:
            del self._keys[position]
            self.size -= len(self._rows.pop(position))
        if row is not None:
            self._keys.insert(position, key)
            self._rows.insert(position, row)
            self.size += len(row)

    def as_json(self) -> bytes:
        return JSON.list_of(self._rows)

    def as_chunks(self) -> Chunks:
        """Yields the instances as one or more JSON lists, so that a long result does not block the event loop.

        Changes that are applied after the first yield do not affect the result.
        """
        if self.size <= PART_BYTES:
            yield self.as_json()
            return
        rows = self._rows.copy()
        yield b""
        yield from map(JSON.list_of, in_parts(rows, len))


async def read_stream(pieces: AsyncIterator[bytes]) -> AsyncIterator[tuple[int, bytes]]:
    """Reads a stream of changes, and yields the index and the JSON list of all instances after each update.

    An update is complete when a chunk ends with an index. Raises DecodeError for malformed data.
    """
    rows = InstanceRows()
    async for piece in pieces:
        if (index := rows.apply(piece)) is not None:
            yield index, rows.as_json()


def _unpack(data: bytes) -> tuple[list[object], bytes]:
    """Decodes the complete MessagePack values in ``data``, and returns them with the remaining bytes.

    Each call creates its own ``Unpacker``, because keeping one per stream would take too much memory.
    """
    unpacker, values, end = msgpack.Unpacker(read_size=len(data) + 1), [], 0
    try:
        unpacker.feed(data)
        for value in unpacker:
            values.append(value)
            end = unpacker.tell()
    except (ValueError, msgpack.UnpackException) as error:
        raise DecodeError(f"unreadable change of instances: {error}") from error
    return values, data[end:]
