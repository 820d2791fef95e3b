"""A cache for values that all become outdated at once, such as lists of keys, which any write of a key outdates."""

from collections.abc import Hashable

from pyconsul.state.cache import SHARE_MAX, Cache


class SingleVersionCache[V](Cache[V]):
    """A ``Cache`` that is emptied when it gets a value of another version, so that outdated values do not fill it."""

    __slots__ = ("_version",)

    def __init__(self, bytes_max: int, share: int = SHARE_MAX) -> None:
        super().__init__(bytes_max, share)
        self._version: Hashable = None

    def put(self, key: Hashable, version: Hashable, value: V, size: int) -> None:
        if version != self._version:
            self._entries.clear()
            self._version, self.size = version, 0
        super().put(key, version, value, size)
