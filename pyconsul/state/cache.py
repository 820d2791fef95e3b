"""A cache for values derived from the state, such as encoded responses, valid until that part of the state changes.

A version identifies the state that a value was derived from, for example the index of a service. It must change with
everything that the value contains. Include ``Store.epoch``: after a restore, the same index may mean another state.

An outdated entry stays until it is replaced or evicted, so it must not keep anything alive that its size omits. Values
that depend on ACLs are therefore keyed by ``Store.catalog_scope``, or by a weak reference to the token's authorizer
(``Store.viewer_key``).

No local version changes with responses from remote datacenters: api/cache/agent_cache.py is for those.
"""

from collections import OrderedDict
from collections.abc import Hashable

ENTRY_BYTES = 768
"""Python's memory overhead per entry, including key and version."""
ENTRIES_MAX = 24_576
"""The most entries of a cache. If more keys than this are read in turn, every read misses."""
SHARE_MAX = 8
"""By default, a value larger than ``bytes_max / SHARE_MAX`` is not cached."""


class Cache[V]:
    """A cache whose values are each valid for one version.

    Above ``bytes_max`` or ``ENTRIES_MAX``, the oldest entries are evicted. A value larger than ``bytes_max / share``
    is not cached. A new value of the attribute ``bytes_max`` applies from the next ``put``.
    """

    __slots__ = ("_entries", "_share", "bytes_max", "size")

    def __init__(self, bytes_max: int, share: int = SHARE_MAX) -> None:
        self.bytes_max = bytes_max
        self._share = share
        self.size = 0
        self._entries: OrderedDict[Hashable, tuple[Hashable, V, int]] = OrderedDict()
        """The version, value and size by key, oldest first.

        A plain dict would have to scan the slots of all evicted entries to find its oldest.
        """

    def find(self, key: Hashable, version: Hashable) -> V | None:
        """Returns the cached value, or None if the key is missing or was cached for another version."""
        found = self._entries.get(key)
        return found[1] if found is not None and found[0] == version else None

    def drop(self, key: Hashable) -> None:
        """Removes the entry for the key, if there is one."""
        old = self._entries.pop(key, None)
        if old is not None:
            self.size -= old[2]

    def put(self, key: Hashable, version: Hashable, value: V, size: int) -> None:
        """Replaces the entry for the key. ``size``: the bytes of key and value together."""
        size += ENTRY_BYTES
        self.drop(key)
        if size > self.bytes_max // self._share:
            return
        self._entries[key] = (version, value, size)
        self.size += size
        while self.size > self.bytes_max or len(self._entries) > ENTRIES_MAX:
            self.size -= self._entries.popitem(last=False)[1][2]
