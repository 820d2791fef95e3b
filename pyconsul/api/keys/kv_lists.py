"""Serves reads of all KV entries or key names under a prefix. See docs/reference/http/keys.md."""

from collections.abc import AsyncGenerator, Iterable, Iterator
from itertools import chain, islice

from pyconsul.acl.authorizer import Authorizer
from pyconsul.api.acl_filter import AclFilter, FilteredStore
from pyconsul.api.blocking import Wake, WatchHandle
from pyconsul.api.body_format import BodyFormat, Forms
from pyconsul.api.call import Call
from pyconsul.api.context import CachedBody
from pyconsul.api.query import Query
from pyconsul.api.state_query import SharedQuery
from pyconsul.codec.field_table import reply_converter
from pyconsul.codec.utf8 import to_texts
from pyconsul.model.kv import KV_ENTRY, KVEntry, serialize_entry, value_bytes
from pyconsul.net.http.response import Response, StreamedResponse
from pyconsul.net.http.streaming import PART_BYTES, PART_ROWS, in_parts
from pyconsul.state.kv import truncate_keys
from pyconsul.state.store import Store

UNSTREAMED_ENTRIES_MAX = 4096
UNSTREAMED_BYTES_MAX = 1_048_576
NAME_LISTS_PER_CHUNK = 16
"""The most blocks of key names, of up to 1,024 names each, that are encoded at once.

Longer responses are streamed with backpressure, so only one chunk is buffered.
"""

Body = bytes | AsyncGenerator[bytes]

ENTRY_FORMS = Forms(serialize_entry, reply_converter(KV_ENTRY))


def encode_list(entries: Iterable[KVEntry], body_format: BodyFormat) -> bytes:
    return body_format.encode(list(map(body_format.form(ENTRY_FORMS), entries)))


def separator_of(query: Query) -> bytes:
    return query.raw("separator" if "separator" in query else "seperator")


class PrefixQuery(SharedQuery):
    """A read of all entries under a prefix, filtered by ACLs.

    Responses are cached by parameters and permissions.
    """

    __slots__ = ("_cache", "_cache_key", "_call", "prefix")

    def __init__(self, call: Call) -> None:
        self._cache = call.api.key_lists
        self._call = call
        self._cache_key = call.cache_key
        self.prefix = call.argument

    def index(self, store: Store) -> int:
        found = self._cache.find((self._cache_key, None), _version(store))
        return found.index if found is not None else store.kv.index_of_prefix(self.prefix)

    def watch(self, store: Store, wake: Wake) -> WatchHandle:
        return store.watches.prefix(self.prefix, wake)

    def is_unfiltered_for(self, authorizer: Authorizer) -> bool:
        return authorizer.allows("key_prefix:read", self.prefix)

    def evaluate(self, store: Store) -> tuple[int, Response]:
        acl_filter = store.acl_filter if isinstance(store, FilteredStore) else None
        key, body_format = (self._cache_key, store.viewer_key), self._call.body_format
        found = self._cache.find(key, _version(store))
        if found is None:
            index, body = self.encoded(store, acl_filter)
            if not isinstance(body, bytes):
                return index, StreamedResponse(pieces=body, head=body_format.head, is_json=body_format.is_json)
            found = CachedBody(index, body, acl_filter is not None and acl_filter.filtered_by_acls)
            self._cache.put(key, _version(store), found, len(body) + len(repr(self._cache_key)))
        elif acl_filter is not None:
            acl_filter.filtered_by_acls |= found.filtered_by_acls
        if not found.body:
            return found.index, Response(404)
        return found.index, Response(200, found.body, body_format.head, body_format.is_json)

    def encoded(self, store: Store, acl_filter: AclFilter | None) -> tuple[int, Body]:
        """Returns the index of the prefix and the encoded list of its readable entries (see ``entries_body``)."""
        index, found = store.kv.index_of_prefix(self.prefix), store.kv.under(self.prefix)
        if acl_filter is not None:
            found = acl_filter.keys(self.prefix, found)
        return index, entries_body(found, len(found), self._call.body_format, self._is_lone_watcher(acl_filter))

    def _is_lone_watcher(self, acl_filter: AclFilter | None) -> bool:
        """Returns whether this is a blocking query whose result may differ from those of all other watchers.

        One change can wake thousands of these, so each holds only one chunk of its response at a time.
        """
        return acl_filter is not None and bool(self._call.options.index)


def entries_body(entries: Iterable[KVEntry], count: int, body_format: BodyFormat, by_chunks: bool = False) -> Body:
    """Encodes KV entries as a response body. Returns a stream for a large list, and b"" for an empty one.

    With ``by_chunks``, a list is large as soon as it exceeds one chunk.
    """
    if count > (PART_ROWS if by_chunks else UNSTREAMED_ENTRIES_MAX):
        return _stream_entries(entries, body_format)
    entries = list(entries)
    if value_bytes(entries) > (PART_BYTES if by_chunks else UNSTREAMED_BYTES_MAX):
        return _stream_entries(entries, body_format)
    return encode_list(entries, body_format) if entries else b""


def _version(store: Store) -> tuple[object, int, int]:
    """Returns the version that validates cached lists. It changes with any key, and when a tombstone is removed."""
    return store.epoch, store.kv.index, store.kv.tombstones.oldest


def _parts(entries: Iterable[KVEntry]) -> Iterator[list[KVEntry]]:
    """Splits entries into batches that are quick to encode. Only batches with large values are split row by row."""
    rows = iter(entries)
    while batch := list(islice(rows, PART_ROWS)):
        yield from [batch] if value_bytes(batch) <= PART_BYTES else in_parts(batch, lambda entry: len(entry.value))


async def _stream_entries(entries: Iterable[KVEntry], body_format: BodyFormat) -> AsyncGenerator[bytes]:
    for part in _parts(entries):
        yield encode_list(part, body_format)


class KeyNamesQuery(PrefixQuery):
    """A read of the key names under a prefix, each cut after the separator."""

    __slots__ = ()

    def encoded(self, store: Store, acl_filter: AclFilter | None) -> tuple[int, Body]:
        index, found = store.kv.index_of_prefix(self.prefix), store.kv.under(self.prefix)
        if acl_filter is not None:
            found = acl_filter.keys(self.prefix, found)
        cut = truncate_keys(found.lists(), self.prefix, separator_of(self._call.query))
        lists_per_chunk = 1 if self._is_lone_watcher(acl_filter) else NAME_LISTS_PER_CHUNK
        names = list(chain.from_iterable(islice(cut, lists_per_chunk)))
        if len(found.blocks) > lists_per_chunk and len(found) > PART_ROWS:
            return index, self._stream(names, cut, lists_per_chunk)
        names += chain.from_iterable(cut)
        return index, self._encode(names) if names or not self.prefix else b""

    def _encode(self, names: list[bytes]) -> bytes:
        return self._call.body_format.encode(to_texts(names))

    async def _stream(self, names: list[bytes], more: Iterator[list[bytes]], count: int) -> AsyncGenerator[bytes]:
        """Yields the encoded key names in chunks: first ``names``, then ``count`` of the lists in ``more`` each.

        A chunk is empty if all of its keys, once cut at the separator, equal a name that was already sent.
        """
        yield self._encode(names)
        while lists := list(islice(more, count)):
            names = list(chain.from_iterable(lists))
            yield self._encode(names) if names else b""
