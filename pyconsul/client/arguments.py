"""Rejects a string or a dict where a list is expected, since iterating would silently yield letters or keys."""

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Protocol

from pyconsul.client.transport import Query

if TYPE_CHECKING:

    class Strings(Protocol):
        """A type for any collection of strings except ``str``, whose ``__contains__`` does not accept every object."""

        def __iter__(self) -> Iterator[str]: ...

        def __contains__(self, value: object, /) -> bool: ...

else:
    Strings = Sequence[str]


def list_of_tags(tags: Iterable[str]) -> list[str]:
    if tags and isinstance(tags, str):
        raise TypeError(f"tags is a list of strings, not one string: write tags=[{tags!r}]")
    return list(tags)


def list_of_parameters(query: Query) -> Query:
    pairs = list(query)
    if any(isinstance(pair, str) or len(pair) != 2 for pair in pairs):
        raise TypeError('query is a list of pairs, such as [("dc", "paris")]: for a dict, write list(query.items())')
    return pairs
