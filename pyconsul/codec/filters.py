"""Filter expressions for records. docs/reference/http/conventions.md, "Filters".

The selectors and their operators are derived from the record's field table.
"""

from collections.abc import Iterable
from functools import lru_cache

from pyconsul.codec.fields import TEXT, Field, Predicate

CACHED_MAX = 32


def always_empty(*names: str) -> tuple[Field, ...]:
    """Returns filter fields that are always empty, for data that only cluster peering or Consul Enterprise sets.

    In a table, these fields override earlier fields of the same names.
    """
    return tuple(Field(name, "", TEXT, empty="") for name in names)


class Filters:
    """A compiler of filter expressions for one type of record, with an LRU cache of the compiled predicates."""

    def __init__(self, fields: Iterable[Field]) -> None:
        self._fields = tuple(fields)
        self._cached = lru_cache(CACHED_MAX)(self._compiled)

    def compile(self, text: str) -> Predicate:
        """Compiles a filter expression to a predicate on records. Raises DecodeError if the expression is invalid."""
        return self._cached(text)

    def _compiled(self, text: str) -> Predicate:
        from pyconsul.codec.filter_compiler import compile_filter

        return compile_filter(text, self._fields)
