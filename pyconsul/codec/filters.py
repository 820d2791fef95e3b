"""Filter expressions for records. docs/reference/http/conventions.md, "Filters".

The selectors and their operators are derived from the record's field table.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache

from pyconsul.codec.fields import TEXT, Field, Predicate

CACHED_MAX = 32


def always_empty(*names: str) -> tuple[Field, ...]:
    """Selectors for what only cluster peering or Consul Enterprise sets. They replace earlier fields of these names."""
    return tuple(Field(name, "", TEXT, empty="") for name in names)


class Filters:
    """The filters of one kind of record. ``compile`` has an LRU cache."""

    def __init__(self, fields: Iterable[Field]) -> None:
        self._fields = tuple(fields)
        self._cached = lru_cache(CACHED_MAX)(self._compiled)

    def compile(self, text: str) -> Predicate:
        """Returns the expression's predicate. Raises DecodeError."""
        return self._cached(text)

    def _compiled(self, text: str) -> Predicate:
        from pyconsul.codec.filter_compiler import compile_filter

        return compile_filter(text, self._fields)
